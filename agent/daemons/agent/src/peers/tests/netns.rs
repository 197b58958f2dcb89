//! Tests the peer API between agents, and with clients that are not of the cluster.

use std::os::fd::AsRawFd as _;

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::{JoinHandle, LocalSet};
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;
use trilith_node::peers::PORT;
use trilith_tests::network::Network;

use super::*;

/// The longest time for news on a busy machine. Without the notification, they would take a long poll of a minute.
const AT_ONCE: Duration = Duration::from_secs(8);

/// The timeout of a test that hangs, longer than any test takes on a busy machine.
const HUNG: Duration = Duration::from_secs(30);

/// Runs a test in its own network.
fn lab(test: impl AsyncFnOnce()) {
    let _network = Network::isolate().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let local = LocalSet::new();
    runtime.block_on(local.run_until(async { timeout(HUNG, test()).await.expect("it hung") }));
}

/// The part of an agent that its peers see.
struct Agent {
    report: Report,
    membership: watch::Sender<Option<Membership>>,
    views: watch::Receiver<Views>,
    task: JoinHandle<anyhow::Result<()>>,
}

impl Agent {
    fn start(number: u16, identity: Identity) -> Self {
        let report = Report::new();
        let name = format!("node{number}");
        let node = NodeIdentity { cluster: "lab".into(), id: number, name };
        report.set_bundle(Some(node), BundleStatus::default());
        report.subject("network").set(State::Converged);
        let (conversation, sender) = Talk::new();
        sender.send_replace(Some(membership(number, identity)));
        let views = conversation.views();
        let routes = crate::daemon::routes(&report);
        let task = tokio::task::spawn_local(conversation.run(report.clone(), routes));
        Self { report, membership: sender, views, task }
    }

    /// Waits for a view of a node and returns it.
    async fn sees(&mut self, number: u16, wanted: impl Fn(&View) -> bool) -> View {
        let views = &mut self.views;
        let found = views.wait_for(|views| views.get(&id(number)).is_some_and(&wanted)).await;
        found.unwrap()[&id(number)].clone()
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn reachable(view: &View) -> bool {
    matches!(view, View::Reachable { .. })
}

fn unreachable(view: &View) -> bool {
    matches!(view, View::Unreachable { .. })
}

#[test]
#[ignore = "needs root"]
fn two_agents_see_each_other_and_every_change() {
    lab(async || {
        let authority = Authority::new();
        let mut one = Agent::start(1, authority.node(1));
        let View::Unreachable { reason, .. } = one.sees(2, unreachable).await else { panic!() };
        assert!(reason.contains("refused"), "{reason}");
        let mut two = Agent::start(2, authority.node(2));
        one.sees(2, reachable).await;
        let View::Reachable { facts, .. } = two.sees(1, reachable).await else { panic!() };
        assert_eq!((facts.node, &*facts.cluster), (id(1), "lab"));
        // A change arrives at once, not at the end of the long poll.
        let started = Instant::now();
        two.report.subject("network").set(State::Running);
        let state = |facts: &Facts| facts.subjects["network"].state.clone();
        one.sees(
            2,
            |view| matches!(view, View::Reachable { facts, .. } if state(facts) == "running"),
        )
        .await;
        assert!(started.elapsed() < AT_ONCE, "{:?}", started.elapsed());
        assert_eq!(one.report.subscribe().borrow().peers["node2"].silent, None);
    });
}

#[test]
#[ignore = "needs root"]
fn an_agent_that_stops_is_noticed_at_once_and_found_again() {
    lab(async || {
        let authority = Authority::new();
        let mut one = Agent::start(1, authority.node(1));
        let two = Agent::start(2, authority.node(2));
        one.sees(2, reachable).await;
        let started = Instant::now();
        drop(two);
        one.sees(2, unreachable).await;
        assert!(started.elapsed() < AT_ONCE, "{:?}", started.elapsed());
        let _two = Agent::start(2, authority.node(2));
        one.sees(2, reachable).await;
    });
}

/// A bundle with other certificates takes effect without a restart, and the old ones no longer count.
#[test]
#[ignore = "needs root"]
fn a_new_authority_takes_effect_without_a_restart() {
    lab(async || {
        let (old, new) = (Authority::new(), Authority::new());
        let mut one = Agent::start(1, old.node(1));
        let two = Agent::start(2, old.node(2));
        one.sees(2, reachable).await;
        two.membership.send_replace(Some(membership(2, new.node(2))));
        let View::Unreachable { reason, .. } =
            one.sees(2, |view| matches!(view, View::Unreachable { reason, .. } if reason.contains("authority"))).await
        else {
            panic!()
        };
        assert_eq!(reason, "the peer's certificate is not signed by this cluster's authority");
        one.membership.send_replace(Some(membership(1, new.node(1))));
        one.sees(2, reachable).await;
    });
}

/// The server at the address is a node of the same cluster, but not the expected one.
#[test]
#[ignore = "needs root"]
fn another_node_at_the_address_is_rejected() {
    lab(async || {
        let authority = Authority::new();
        let mut one = Agent::start(1, authority.node(1));
        let _false = Agent::start(2, authority.node(3));
        let wrong = |view: &View| matches!(view, View::Unreachable { reason, .. } if reason.ends_with("issued to another node"));
        one.sees(2, wrong).await;
    });
}

/// Sends a request and returns the client's answer or error, and the reason of the refusal that the listener logged.
async fn knock(
    door: &Rc<door::TlsListener>,
    tls: Option<Arc<rustls::ClientConfig>>,
) -> (String, String) {
    door.refused.borrow_mut().clear();
    let stream = TcpStream::connect(("127.0.0.1", PORT)).await.unwrap();
    let mut answer = Vec::new();
    let outcome = match tls {
        None => ask(stream, &mut answer).await,
        Some(tls) => {
            let name = rustls::pki_types::ServerName::try_from("node1.lab").unwrap();
            match TlsConnector::from(tls).connect(name, stream).await {
                Ok(stream) => ask(stream, &mut answer).await,
                Err(error) => Err(error),
            }
        }
    };
    let heard = match outcome {
        Ok(()) => String::from_utf8_lossy(&answer).into_owned(),
        Err(error) => tls::explain(&error),
    };
    // The listener logs its refusal when its side of the handshake fails.
    while door.refused.borrow().is_empty() && !heard.contains("200 OK") {
        tokio::task::yield_now().await;
    }
    (heard, door.refused.borrow().values().next().cloned().unwrap_or_default())
}

/// Connects as a node of the cluster and sends one request.
async fn guest(
    authority: &Authority,
    stream: TcpStream,
) -> tokio_rustls::client::TlsStream<TcpStream> {
    let tls = tls::client(&authority.node(2)).unwrap();
    let name = rustls::pki_types::ServerName::try_from("node1.lab").unwrap();
    let mut guest = TlsConnector::from(tls).connect(name, stream).await.unwrap();
    again(&mut guest).await;
    guest
}

/// Sends another request over the same connection.
async fn again(guest: &mut (impl tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin)) {
    guest.write_all(b"GET /v1/facts HTTP/1.1\r\nHost: node1.lab\r\n\r\n").await.unwrap();
    let mut answer = [0; 4096];
    let length = guest.read(&mut answer).await.unwrap();
    let answer = String::from_utf8_lossy(&answer[..length]);
    assert!(answer.starts_with("HTTP/1.1 200 OK"), "{answer}");
}

#[test]
#[ignore = "needs root"]
fn connections_stay_open_while_no_new_ones_can_be_accepted() {
    lab(async || {
        let authority = Authority::new();
        let (_door, task) = open(&authority).await;
        let one = TcpStream::connect(("127.0.0.1", PORT)).await.unwrap();
        let mut one = guest(&authority, one).await;

        let late = TcpSocket::new_v4().unwrap();
        let (most, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
        let open = std::fs::File::open("/dev/null").unwrap().as_raw_fd();
        setrlimit(Resource::RLIMIT_NOFILE, u64::try_from(open).unwrap(), hard).unwrap();
        let late = late.connect(([127, 0, 0, 1], PORT).into()).await.unwrap();
        again(&mut one).await;
        setrlimit(Resource::RLIMIT_NOFILE, most, hard).unwrap();
        guest(&authority, late).await;
        again(&mut one).await;
        task.abort();
    });
}

async fn ask(
    mut stream: impl tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin,
    answer: &mut Vec<u8>,
) -> std::io::Result<()> {
    stream
        .write_all(b"GET /v1/facts HTTP/1.1\r\nHost: node1.lab\r\nConnection: close\r\n\r\n")
        .await?;
    stream.read_to_end(answer).await.map(drop)
}

/// Starts the listener of node 1.
async fn open(authority: &Authority) -> (Rc<door::TlsListener>, JoinHandle<()>) {
    let tls = tls::server(&authority.node(1)).unwrap();
    let door = server::door(circle(1), tls, BTreeMap::new());
    let report = Report::new();
    let node = NodeIdentity { cluster: "lab".into(), id: 1, name: "node1".into() };
    report.set_bundle(Some(node), BundleStatus::default());
    let status = report.subscribe();
    let serving = Rc::clone(&door);
    let task = tokio::task::spawn_local(async move {
        let _keep = report;
        server::serve(serving, circle(1).me.addresses, status, Router::new()).await;
    });
    while TcpStream::connect(("127.0.0.1", PORT)).await.is_err() {
        tokio::task::yield_now().await;
    }
    (door, task)
}

#[test]
#[ignore = "needs root"]
fn clients_without_a_valid_certificate_are_refused_with_a_reason() {
    lab(async || {
        let (authority, other) = (Authority::new(), Authority::new());
        let (door, task) = open(&authority).await;
        let client = |identity: &Identity| Some(tls::client(identity).unwrap());

        let (heard, logged) = knock(&door, None).await;
        assert!(!heard.contains("HTTP"), "plain text: {heard}");
        assert_eq!(logged, "the peer does not speak TLS");

        let mut roots = rustls::RootCertStore::empty();
        roots.add(authority.0.der().clone()).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let anonymous = rustls::ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        let (heard, logged) = knock(&door, Some(Arc::new(anonymous))).await;
        assert_eq!(heard, "the peer refuses this node's certificate (CertificateRequired)");
        assert_eq!(logged, "the peer presented no certificate");

        // The certificate is of another cluster, although it names a node of this one, and the client trusts this one's
        // authority.
        let mut foreign = other.node(2);
        foreign.authority = pem("CERTIFICATE", authority.0.der());
        let (heard, logged) = knock(&door, client(&foreign)).await;
        assert!(heard.starts_with("the peer refuses this node's certificate"), "{heard}");
        assert_eq!(logged, "the peer's certificate is not signed by this cluster's authority");

        let (heard, logged) = knock(&door, client(&authority.node(9))).await;
        assert!(heard.starts_with("HTTP/1.1 403"), "{heard}");
        assert!(heard.ends_with("the certificate names no other node of this cluster"), "{heard}");
        assert_eq!(logged, "the certificate names no other node of this cluster");

        let (heard, logged) = knock(&door, client(&authority.node(2))).await;
        assert!(heard.starts_with("HTTP/1.1 200 OK"), "{heard}");
        assert_eq!(logged, "");
        task.abort();
    });
}

/// Requests the status of node 1 as an operator with this identity, and returns the answer or the error.
async fn look(identity: &Identity) -> String {
    read(identity, trilith_config::operators::PORT, "/v1/status").await
}

/// Requests a path from a port of node 1, and returns the answer or the error. Waits until the port is open.
async fn read(identity: &Identity, port: u16, path: &str) -> String {
    let tls = TlsConnector::from(tls::client(identity).unwrap());
    let stream = loop {
        match TcpStream::connect(("127.0.0.1", port)).await {
            Ok(stream) => break stream,
            Err(_) => tokio::task::yield_now().await,
        }
    };
    let name = rustls::pki_types::ServerName::try_from("node1.lab").unwrap();
    let mut stream = match tls.connect(name, stream).await {
        Ok(stream) => stream,
        Err(error) => return tls::explain(&error),
    };
    let mut answer = Vec::new();
    let request = format!("GET {path} HTTP/1.1\r\nHost: node1.lab\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    match stream.read_to_end(&mut answer).await {
        Ok(_) => String::from_utf8_lossy(&answer).into_owned(),
        Err(error) => tls::explain(&error),
    }
}

/// Holds connections open that never begin their TLS handshake, from many addresses and from the operator's own, more
/// than the listener accepts clients.
#[test]
#[ignore = "needs root"]
fn an_operator_gets_in_while_strangers_hold_connections_open() {
    lab(async || {
        let authority = Authority::new();
        let _one = Agent::start(1, authority.node(1));
        let operator = authority.operator("operator:alice");
        look(&operator).await;
        let mut held = Vec::new();
        for stranger in 1..=100 {
            let socket = TcpSocket::new_v4().unwrap();
            let host = if stranger % 10 == 0 { [127, 0, 0, 1] } else { [127, 0, 1, stranger] };
            socket.bind((host, 0).into()).unwrap();
            let door = ([127, 0, 0, 1], trilith_config::operators::PORT).into();
            held.push(socket.connect(door).await.unwrap());
        }
        let seen = look(&operator).await;
        assert!(seen.starts_with("HTTP/1.1 200 OK"), "{seen}");
    });
}

/// An operator may use the operators' port only, and a node the peers' port only; other certificates are refused by
/// both.
#[test]
#[ignore = "needs root"]
fn each_certificate_is_accepted_by_its_own_listener_only() {
    lab(async || {
        let (authority, other) = (Authority::new(), Authority::new());
        let one = Agent::start(1, authority.node(1));
        let operator = authority.operator("operator:alice");
        let seen = look(&operator).await;
        assert!(seen.starts_with("HTTP/1.1 200 OK") && seen.contains("\"network\""), "{seen}");
        let refused = look(&authority.node(2)).await;
        assert!(refused.starts_with("HTTP/1.1 403"), "{refused}");
        assert!(refused.ends_with("the certificate is not an operator's"), "{refused}");
        let refused = look(&authority.operator("operator.lab")).await;
        assert!(refused.starts_with("HTTP/1.1 403"), "{refused}");
        let mut stranger = other.operator("operator");
        stranger.authority = pem("CERTIFICATE", authority.0.der());
        let refused = look(&stranger).await;
        assert!(refused.starts_with("the peer refuses this node's certificate"), "{refused}");

        drop(one);
        let (door, task) = open(&authority).await;
        let (heard, logged) = knock(&door, Some(tls::client(&operator).unwrap())).await;
        assert!(heard.starts_with("HTTP/1.1 403"), "{heard}");
        assert_eq!(logged, "the certificate names no other node of this cluster");
        task.abort();
    });
}

/// The listener for metrics exists only while the cluster file names a network for them, and accepts only certificates of
/// operators.
#[test]
#[ignore = "needs root"]
fn metrics_are_available_to_operators_on_the_network_of_the_cluster_file() {
    const METRICS: u16 = 9555;
    lab(async || {
        let (authority, other) = (Authority::new(), Authority::new());
        let one = Agent::start(1, authority.node(1));
        let collector = authority.operator("operator:prometheus");
        look(&collector).await;
        let closed = TcpStream::connect(("127.0.0.1", METRICS)).await.unwrap_err();
        assert_eq!(closed.kind(), std::io::ErrorKind::ConnectionRefused);

        let mut named = membership(1, authority.node(1));
        named.circle.metrics = vec![([127, 0, 0, 1], METRICS).into()];
        one.membership.send_replace(Some(named));
        let seen = read(&collector, METRICS, "/metrics").await;
        assert!(seen.starts_with("HTTP/1.1 200 OK"), "{seen}");
        assert!(
            seen.contains("trilith_node_info{cluster=\"lab\",id=\"1\",name=\"node1\"} 1"),
            "{seen}"
        );
        let nothing_else = read(&collector, METRICS, "/v1/status").await;
        assert!(nothing_else.starts_with("HTTP/1.1 404"), "{nothing_else}");

        let refused = read(&authority.node(2), METRICS, "/metrics").await;
        assert!(refused.starts_with("HTTP/1.1 403"), "{refused}");
        let mut stranger = other.operator("operator:prometheus");
        stranger.authority = pem("CERTIFICATE", authority.0.der());
        let refused = read(&stranger, METRICS, "/metrics").await;
        assert!(refused.starts_with("the peer refuses this node's certificate"), "{refused}");
    });
}
