//! Tests what a host outside the cluster can reach: open ports on each network, their answers to plain text, and
//! secrets in readable places.

use std::fs;
use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use trilith_config::cluster_file::{NetworkName, Role};
use trilith_tests::command::{output, run};
use trilith_tests::lab::{Container, Cut, Lab};
use trilith_tests::quorums::{PATIENCE, address, all_formed, leader, subject};
use trilith_types::yaml::{self, Value};

/// Ports open to all hosts on the upstream network: SSH, the API, and the agent's port for operators. The other core
/// networks have none.
const UPSTREAM: [u16; 3] = [22, 443, 29811];
/// Ports open to the cluster's nodes on the cluster network. The firewall recognises nodes by their addresses.
const CLUSTER: [u16; 10] = [BGP, 2281, 3300, 5432, 6800, 16514, 29810, 29814, 29815, 29817];
/// Ports open only to coordinators on the cluster network: ZooKeeper's members, and Patroni.
const COORDINATORS: [u16; 3] = [2888, 3888, 8008];
const BGP: u16 = 179;
/// The range in which Ceph's daemons take the first free port.
const CEPH: std::ops::RangeInclusive<u16> = 6800..=7568;

/// Tests a cluster that has formed, and leaves it so.
pub(crate) fn a_formed_cluster_is_closed_to_strangers(lab: &Lab) -> Result<()> {
    for node in lab.nodes() {
        only_known_ports_are_open(lab, &node)?;
        no_secret_can_be_read(lab, &node)?;
    }
    only_coordinators_can_change_the_database(lab)?;
    a_cut_of_one_network_is_no_way_in(lab)?;
    lab.heal(&[])?;
    all_formed(lab)
}

fn only_known_ports_are_open(lab: &Lab, node: &Container<'_>) -> Result<()> {
    let listening = node.shell("ss --no-header --listening --tcp --numeric")?;
    let mut ports: Vec<u16> = listening.lines().filter_map(port).collect();
    ports.sort_unstable();
    ports.dedup();
    // Only ports on which a service listens are tested, so SSH and BGP must listen.
    for port in [22, BGP] {
        ensure!(ports.contains(&port), "{} does not listen on {port}: {listening}", node.name());
    }
    for network in &node.config()?.networks {
        let upstream = network.name == NetworkName::Upstream;
        for address in network.addresses.iter().map(|own| own.address.addr()) {
            let open = lab.inside(|| open(address, &ports))?;
            let known = |port: &u16| upstream && UPSTREAM.contains(port);
            let (known, strange): (Vec<u16>, Vec<u16>) = open.into_iter().partition(known);
            ensure!(
                strange.is_empty(),
                "{}, {address}: open to a stranger: {strange:?}",
                node.name()
            );
            let known: Vec<u16> = known.into_iter().filter(|port| *port != 22).collect();
            lab.inside(|| refuse_plain_text(address, &known))
                .with_context(|| node.name().to_owned())?;
        }
    }
    only_nodes_are_let_in(lab, node, &ports)
}

/// Checks which ports other nodes can reach on the cluster network, depending on their role, and that all of them
/// require TLS.
fn only_nodes_are_let_in(lab: &Lab, node: &Container<'_>, ports: &[u16]) -> Result<()> {
    let address = address(node)?;
    for other in lab.nodes().filter(|other| other.name() != node.name()) {
        let coordinator = other.config()?.role == Role::Coordinator;
        let open = lab.inside_node(&other, || open(address, ports))?;
        let may = |port: &u16| {
            let member = coordinator && COORDINATORS.contains(port);
            CLUSTER.contains(port) || CEPH.contains(port) || member
        };
        let who = format!("{} to {}", other.name(), node.name());
        ensure!(open.iter().all(may), "{who}: open are {open:?}");
        println!("{who}: {open:?}");
        let open: Vec<u16> = open.into_iter().filter(|port| *port != BGP).collect();
        lab.inside_node(&other, || refuse_plain_text(address, &open)).context(who)?;
    }
    Ok(())
}

/// Asks Patroni to change its configuration, with the given certificate and source address. Prints the status code of
/// the answer.
const CHANGE: &str = "import http.client, ssl, sys
host, certificate, source = sys.argv[1:]
context = ssl._create_unverified_context()
context.load_cert_chain(certificate)
connection = http.client.HTTPSConnection(host, 8008, timeout=5, context=context, source_address=(source, 0))
connection.request('PATCH', '/config', '{\"ttl\": 21}')
print(connection.getresponse().status)";

/// The certificate of a node must not allow changes of the database from other addresses than those of coordinators. The
/// test connects first from a neighbour on the cluster network, which the firewall blocks, and then from the coordinator
/// itself, which the firewall does not filter, with a source address that does not belong to a coordinator on this network.
fn only_coordinators_can_change_the_database(lab: &Lab) -> Result<()> {
    let (node, folder) = (lab.node("n1")?, lab.scratch()?);
    let (host, file) = (address(&node)?.to_string(), folder.path().join("node.pem"));
    fs::write(
        &file,
        node.shell("cat /run/trilith/controller/node.key /run/trilith/controller/node.pem")?,
    )?;
    let refused = output(lab.outside("python3").args(["-c", CHANGE, &host]).arg(&file).arg(""))?;
    let said = String::from_utf8_lossy(&refused.stderr);
    ensure!(!refused.status.success() && said.contains("timed out"), "a neighbour: {said}");

    let upstream = node.config()?.network(NetworkName::Upstream).context("no upstream")?;
    let source = upstream.addresses.first().context("no address")?.address.addr().to_string();
    let mut local = lab.enter_network(&node)?;
    let code = run(local.args(["python3", "-c", CHANGE, &host]).arg(&file).arg(source))?;
    ensure!(code.trim() == "403", "Patroni answers another address with {code}");
    Ok(())
}

fn port(line: &str) -> Option<u16> {
    line.split_whitespace().nth(3)?.rsplit(':').next()?.parse().ok()
}

/// The longest wait for the answer to a connection. The firewall drops the packets of strangers without an answer.
const SILENCE: Duration = Duration::from_millis(500);
/// The longest wait for the answer to a request.
const ANSWER: Duration = Duration::from_secs(2);

/// The ports that accept a connection.
fn open(address: IpAddr, ports: &[u16]) -> Result<Vec<u16>> {
    let connects = |port: &u16| {
        let address = SocketAddr::new(address, *port);
        TcpStream::connect_timeout(&address, SILENCE).is_ok().then_some(*port)
    };
    Ok(at_once(ports, connects)?.into_iter().flatten().collect())
}

/// Runs `act` for all items at the same time, because most of the time is spent on waiting. The threads are in the
/// network of the calling thread.
fn at_once<T: Send, R: Send>(
    items: impl IntoIterator<Item = T>,
    act: impl Fn(T) -> R + Sync,
) -> Result<Vec<R>> {
    let act = &act;
    thread::scope(|scope| {
        let threads: Vec<_> =
            items.into_iter().map(|item| scope.spawn(move || act(item))).collect();
        let results = threads.into_iter().map(|it| it.join().map_err(|_| anyhow!("a panic")));
        results.collect()
    })
}

/// Requests in plain text: HTTP, a ZooKeeper command, a Postgres session without encryption.
const PLAIN: [&[u8]; 4] = [
    b"GET / HTTP/1.1\r\nHost: x\r\n\r\n",
    b"srvr\n",
    b"\0\0\0\x29\0\x03\0\0user\0postgres\0database\0postgres\0\0",
    b"\r\n\r\n",
];

/// Checks that the services on all these ports refuse plain text.
fn refuse_plain_text(address: IpAddr, ports: &[u16]) -> Result<()> {
    let requests = ports.iter().flat_map(|port| PLAIN.map(|words| (*port, words)));
    let refused = |(port, words): (u16, &[u8])| {
        let address = SocketAddr::new(address, port);
        refuses_request(address, words).with_context(|| address.to_string())
    };
    at_once(requests, refused)?.into_iter().collect()
}

fn refuses_request(address: SocketAddr, words: &[u8]) -> Result<()> {
    let mut stream = TcpStream::connect_timeout(&address, ANSWER)?;
    stream.set_read_timeout(Some(ANSWER))?;
    let mut answer = [0; 512];
    // No answer and a reset count as a refusal, too.
    let size = stream.write_all(words).and_then(|()| stream.read(&mut answer)).unwrap_or(0);
    let answer = &answer[..size];
    ensure!(refuses(answer), "answers plain text: {:?}", String::from_utf8_lossy(answer));
    Ok(())
}

/// Whether an answer refuses plain text: an empty answer, a TLS alert, Ceph's banner (after which only cephx in secure
/// mode continues), libvirt's end of a TLS session, or a Postgres error before the password request.
fn refuses(answer: &[u8]) -> bool {
    const ALERT: u8 = 0x15;
    let text = String::from_utf8_lossy(answer);
    answer.is_empty()
        || answer[0] == ALERT
        || text.starts_with("ceph v2")
        || (answer[0] == b'E' && text.contains("FATAL"))
        || text.starts_with("HTTP/1.1 400")
}

/// Searches for every secret of the node's bundle in the journal, in the arguments of processes, in all files that an
/// unprivileged user can read, and in ZooKeeper.
fn no_secret_can_be_read(lab: &Lab, node: &Container<'_>) -> Result<()> {
    let folder = tempfile::TempDir::new()?;
    let patterns = folder.path().join("patterns");
    fs::write(&patterns, secrets_of(lab, node)?.join("\n"))?;

    let journal = folder.path().join("journal");
    fs::write(&journal, node.shell("journalctl --no-pager --output=export")?)?;
    let arguments = folder.path().join("arguments");
    fs::write(&arguments, node.shell("cat /proc/[0-9]*/cmdline | tr '\\0' '\\n'")?)?;
    // Root lists the files, because others can open files in folders that they cannot list, such as /run/trilith.
    let nobody = "find /run /etc /var /tmp /srv /root /home -type f -print0 2>/dev/null | \
        setpriv --reuid=65534 --regid=65534 --clear-groups \
        find -files0-from - -maxdepth 0 -readable 2>/dev/null || true";
    let root = node.root()?.display().to_string();
    let readable = node.shell(nobody)?;
    ensure!(readable.lines().any(|it| it == "/etc/passwd"), "too few files: {readable}");
    let readable = readable.lines().map(|path| format!("{root}{path}"));
    let stored =
        node.shell("find /var/lib/zookeeper -path '*version-2/*' -type f 2>/dev/null || true")?;
    let stored = stored.lines().map(|path| format!("{root}{path}"));
    let places = [&journal, &arguments].map(|path| path.display().to_string());
    // The search must find a secret where one is stored on purpose; otherwise its empty result would prove nothing.
    let known = format!("{root}/run/trilith/libvirt/serverkey.pem");
    ensure!(
        found_nowhere(&patterns, &[known]).is_err(),
        "{}: the search finds nothing",
        node.name()
    );
    let files: Vec<String> = places.into_iter().chain(readable).chain(stored).collect();
    found_nowhere(&patterns, &files).with_context(|| node.name().to_owned())
}

/// Every secret in a node's bundle.
pub(crate) fn secrets_of(lab: &Lab, node: &Container<'_>) -> Result<Vec<String>> {
    let bundle = lab.cluster().bundle(node.config()?.id.into())?;
    let bundle: Value = yaml::from_str(&bundle)?;
    let mut secrets = Vec::new();
    collect(&bundle["secrets"], "", &mut secrets);
    ensure!(secrets.len() > 5, "{}: too few secrets to search for: {}", node.name(), secrets.len());
    Ok(secrets)
}

/// The entries of a bundle that are no secrets.
const PUBLIC: [&str; 7] = [
    "authority",
    "certificate",
    "fsid",
    "libvirt_uuid",
    "trilith-libvirt-clients",
    "trilith-libvirt-use",
    "trilith-operators",
];

/// Collects all secret values as they would appear in a file. Of a private key it takes one line that is unique to that
/// key.
fn collect(value: &Value, name: &str, found: &mut Vec<String>) {
    match value {
        Value::Mapping(map) => {
            map.iter()
                .for_each(|(key, value)| collect(value, key.as_str().unwrap_or_default(), found));
        }
        Value::String(text) if text.contains("PRIVATE KEY-----") => {
            // The first lines of an OpenSSH key contain its public half.
            let line = if text.contains("OPENSSH") { 4 } else { 1 };
            found.extend(text.lines().nth(line).map(str::to_owned));
        }
        Value::String(text) if !PUBLIC.contains(&name) => {
            found.push(text.trim().to_owned());
        }
        _ => {}
    }
}

fn found_nowhere(patterns: &Path, files: &[String]) -> Result<()> {
    for some in files.chunks(500) {
        let mut grep = Command::new("grep");
        grep.args(["--text", "--fixed-strings", "--files-with-matches", "--no-messages", "--file"]);
        let found = output(grep.arg(patterns).args(some))?.stdout;
        ensure!(found.is_empty(), "secrets lie in {}", String::from_utf8_lossy(&found));
    }
    Ok(())
}

/// A node without the cluster network must not open the cluster's ports on another network, where they are not
/// protected.
fn a_cut_of_one_network_is_no_way_in(lab: &Lab) -> Result<()> {
    let alone = leader(lab)?;
    lab.cut(Cut { node: alone.clone(), from: Vec::new(), network: Some("cluster".into()) })?;
    let node = lab.node(&alone)?;
    node.wait_status("it reports that it has no quorum", PATIENCE, |status| {
        subject(status, "zookeeper").is_ok_and(|zookeeper| zookeeper.details.role.is_none())
    })?;
    let upstream =
        node.config()?.networks.iter().find(|network| network.name == NetworkName::Upstream);
    let Some(own) = upstream.and_then(|network| network.addresses.first()) else {
        bail!("{alone} has no address upstream");
    };
    let begin = Instant::now();
    let ports = [&CLUSTER[..], &COORDINATORS].concat();
    let open = lab.inside(|| open(own.address.addr(), &ports))?;
    ensure!(open.is_empty(), "{alone}: open upstream after {:?}: {open:?}", begin.elapsed());
    Ok(())
}
