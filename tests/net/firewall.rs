//! Tests how the firewall answers TCP segments that belong to no connection, on this host's kernel.

use std::fs;
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsRawFd as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use nix::sys::socket::{
    AddressFamily, SockFlag, SockType, SockaddrStorage, bind, connect, setsockopt, socket, sockopt,
};
use trilith_config::cluster_file;
use trilith_node::desired;
use trilith_node::services::owned::firewall;
use trilith_tests::artifact::repository;
use trilith_tests::command::sh;
use trilith_tests::network::{Neighbour, Network};
use trilith_types::names::NodeId;

/// Node 1 of the lab's cluster file, on the cluster network.
const NODE: [&str; 2] = ["10.30.1.1", "fd30:1::1"];
/// Node 4 on the cluster network. It sends into a connection that node 1 has forgotten.
const OTHER: [&str; 2] = ["10.30.1.4", "fd30:1::4"];
/// A host in the same subnets that is not a node.
const STRANGER: [&str; 2] = ["10.30.1.200", "fd30:1::200"];
/// A client port on which no service listens.
const FORGOTTEN: u16 = 40_000;
/// The port of ZooKeeper's members. It is closed to node 4, which is not a coordinator.
const CLOSED: u16 = 2888;

/// How long to wait before concluding that a host does not answer.
const SILENCE: Duration = Duration::from_secs(1);

#[test]
fn the_firewall_resets_nodes_and_ignores_other_hosts() -> Result<()> {
    let _network = Network::isolate()?;
    let node = wired()?;
    for (at, family) in ["IPv4", "IPv6"].into_iter().enumerate() {
        let to = |port| Ok::<_, std::net::AddrParseError>(SocketAddr::new(NODE[at].parse()?, port));
        let (other, stranger) = (OTHER[at].parse()?, STRANGER[at].parse()?);
        let before = resets(&node)?;
        let answer = forgotten(other, to(FORGOTTEN)?)?;
        ensure!(answer == ErrorKind::ConnectionReset, "{family}, a node: {answer}");
        // The reset must come from the node's kernel. The firewall cannot sign a reset, so a BGP session would ignore
        // it.
        ensure!(resets(&node)? > before, "{family}: the node's kernel has sent no reset");
        let answer = forgotten(stranger, to(FORGOTTEN)?)?;
        ensure!(answer == ErrorKind::WouldBlock, "{family}, a stranger: {answer}");
    }
    // The first address is the source address of new connections.
    let refused = TcpStream::connect((NODE[0], CLOSED)).map_err(|error| error.kind());
    ensure!(refused.err() == Some(ErrorKind::ConnectionRefused), "a closed port does not refuse");
    Ok(())
}

#[test]
fn only_the_users_of_its_clients_reach_zookeeper() -> Result<()> {
    let _network = Network::isolate()?;
    sh("ip link set lo up")?;
    for address in NODE {
        sh(&with_prefix("lo", address))?;
    }
    let file = tempfile::NamedTempFile::new()?;
    fs::write(&file, rules()?)?;
    sh(&format!("nft --file {}", file.path().display()))?;
    for address in NODE {
        let _listeners = [TcpListener::bind((address, 2281))?, TcpListener::bind((address, 3300))?];
        let reaches = |user: u32, port: u16| -> Result<bool> {
            let mut shell = Command::new("bash");
            shell.args(["-c", &format!(": </dev/tcp/{address}/{port}")]).uid(user).current_dir("/");
            Ok(shell.output()?.status.success())
        };
        // The last ones are rsyslog and QEMU.
        for (user, is_client) in [(0, true), (432, true), (436, true), (434, false), (64055, false)]
        {
            ensure!(reaches(user, 2281)? == is_client, "{address}, user {user}");
            ensure!(reaches(user, 3300)?, "{address}: user {user} does not reach Ceph");
        }
    }
    Ok(())
}

/// Connects node 1, with its firewall rules, to all other hosts.
fn wired() -> Result<Neighbour> {
    let node = Neighbour::new()?;
    sh("ip link add others type veth peer name core")?;
    node.take("core")?;
    sh("ip link set others up")?;
    node.sh("ip link set core up")?;
    for address in NODE {
        node.sh(&with_prefix("core", address))?;
    }
    for address in OTHER.into_iter().chain(STRANGER) {
        sh(&with_prefix("others", address))?;
    }
    let mut nft = node.command();
    let mut nft = nft.args(["nft", "--file", "-"]).stdin(Stdio::piped()).spawn()?;
    nft.stdin.take().context("nft has no stdin")?.write_all(rules()?.as_bytes())?;
    ensure!(nft.wait()?.success(), "nft refuses the rules");
    Ok(node)
}

fn with_prefix(link: &str, address: &str) -> String {
    if address.contains(':') {
        format!("ip addr add {address}/64 dev {link} nodad")
    } else {
        format!("ip addr add {address}/24 dev {link}")
    }
}

/// The firewall rules of node 1. The `destroy` commands are removed, because nftables only knows them from 1.0.7 on,
/// and no table exists yet.
fn rules() -> Result<String> {
    let file = repository().join("tests/clusters/valid/lab.yaml");
    let config = cluster_file::load(&fs::read_to_string(file)?)
        .map_err(|problems| anyhow!("the cluster file is bad: {problems:?}"))?;
    let services = desired::services_outline(&config, NodeId::try_from(1)?).context("no node 1")?;
    let rules = services.files.get(firewall::CONFIG).context("no rules")?;
    Ok(rules.content.replace("destroy table inet trilith\n", ""))
}

/// The answer to data in a connection that the other end has forgotten.
fn forgotten(from: IpAddr, to: SocketAddr) -> Result<ErrorKind> {
    let family = if from.is_ipv6() { AddressFamily::Inet6 } else { AddressFamily::Inet };
    let socket = socket(family, SockType::Stream, SockFlag::empty(), None)?;
    // In this mode `connect` establishes the connection without sending a packet.
    setsockopt(&socket, sockopt::TcpRepair, &1)?;
    bind(socket.as_raw_fd(), &SockaddrStorage::from(SocketAddr::new(from, 0)))?;
    connect(socket.as_raw_fd(), &SockaddrStorage::from(to))?;
    setsockopt(&socket, sockopt::TcpRepair, &0)?;
    let mut stream = TcpStream::from(socket);
    stream.set_read_timeout(Some(SILENCE))?;
    let answer = stream.write_all(b"anybody?").and_then(|()| stream.read_exact(&mut [0]));
    Ok(answer.err().context("it answers with data")?.kind())
}

/// The number of TCP resets that the node's kernel has sent.
fn resets(node: &Neighbour) -> Result<u64> {
    let counters = node.sh("cat /proc/net/snmp")?;
    let mut lines = counters.lines().filter(|line| line.starts_with("Tcp:"));
    let (names, values) = lines.next().zip(lines.next()).context("no counters of TCP")?;
    let at = names.split(' ').position(|name| name == "OutRsts").context("no such counter")?;
    Ok(values.split(' ').nth(at).context("no value")?.parse()?)
}
