//! Tests of the whole server on the real kernel. A veth pair replaces the tap of a VM, and a bridge replaces the VRF.
#![expect(clippy::disallowed_methods, reason = "the tests start their peers, and poll for states")]

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::os::fd::AsRawFd as _;
use std::os::unix::net::{UnixListener, UnixStream};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use nix::sched::{CloneFlags, setns};
use simple_dns::TYPE;
use socket2::{Domain, Protocol, SockRef, Socket, Type};
use tempfile::TempDir;
use trilith_lab::command::sh;
use trilith_lab::network::Network;
use trilith_node::vm_networks::answers::Answers;

use crate::example::{self, MAC, query, summary};

/// The time after which a test gives up.
const PATIENCE: Duration = Duration::from_secs(90);

/// Repeats an attempt until it succeeds.
pub(crate) fn until<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        if let Some(value) = attempt() {
            return value;
        }
        assert!(start.elapsed() < PATIENCE, "timed out waiting for {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// A node with a running server, and the VM of the port `tap1`. Each has its own network namespace.
struct Lab {
    node: File,
    vm: File,
    folder: TempDir,
    answers: Answers,
}

impl Lab {
    /// Leaves the calling thread in the namespace of the VM. The file of the server and its folder do not exist yet.
    fn start() -> Self {
        let [vm, node] = [(); 2].map(|()| {
            Network::isolate().unwrap();
            File::open("/proc/thread-self/ns/net").unwrap()
        });
        let lab = Self { node, vm, folder: TempDir::new().unwrap(), answers: example::answers() };
        sh("ip link add vrf1 address 02:74:72:00:00:07 type bridge mcast_snooping 0").unwrap();
        for address in ["10.1.0.1/24", "10.2.0.1/16", "169.254.169.254/32", "fd01::1/64 nodad"] {
            sh(&format!("ip addr add {address} dev vrf1")).unwrap();
        }
        sh("ip link set vrf1 up").unwrap();
        let file = lab.folder.path().join("run/network/answers.json");
        let socket = lab.folder.path().join("user-data.sock");
        std::thread::spawn(move || {
            crate::serve::run(&file, socket, std::future::pending()).unwrap();
        });
        lab.plug(101);
        lab
    }

    fn on_node<T>(&self, action: impl FnOnce() -> T) -> T {
        setns(&self.node, CloneFlags::CLONE_NEWNET).unwrap();
        let result = action();
        setns(&self.vm, CloneFlags::CLONE_NEWNET).unwrap();
        result
    }

    /// Creates the port with this index, and the card of the VM.
    fn plug(&self, index: u32) {
        let vm = format!("/proc/{}/fd/{}", std::process::id(), self.vm.as_raw_fd());
        self.on_node(|| {
            sh(&format!("ip link add tap1 index {index} type veth peer name card netns {vm}"))
                .unwrap();
            sh("ip link set tap1 master vrf1 up").unwrap();
        });
        sh("ip link set card address 52:54:00:00:00:01 up").unwrap();
        for address in ["10.1.0.5/24", "10.1.0.77/24", "fd01::5/64 nodad"] {
            sh(&format!("ip addr add {address} dev card")).unwrap();
        }
        sh("ip route add default via 10.1.0.1").unwrap();
    }

    fn write(&self, text: &str) {
        let folder = self.folder.path().join("run/network");
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join("new"), text).unwrap();
        fs::rename(folder.join("new"), folder.join("answers.json")).unwrap();
    }

    fn publish(&self) {
        self.write(&serde_json::to_string(&self.answers).unwrap());
    }

    /// The inode of the packet socket on an interface of the node.
    fn socket(&self, index: u32) -> Option<String> {
        let table = self.on_node(|| fs::read_to_string("/proc/thread-self/net/packet").unwrap());
        let mut rows = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
        rows.find(|row| row[4] == index.to_string()).map(|row| row[8].to_owned())
    }
}

/// Sends a request until an answer arrives.
fn exchange(socket: &UdpSocket, to: &str, request: &[u8]) -> (Vec<u8>, SocketAddr) {
    socket.set_read_timeout(Some(Duration::from_millis(500))).unwrap();
    until(to, || {
        let mut buffer = [0; 2000];
        socket.send_to(request, to).ok()?;
        let (length, from) = socket.recv_from(&mut buffer).ok()?;
        Some((buffer[..length].to_vec(), from))
    })
}

fn by_udp(server: &str, request: &[u8]) -> Vec<u8> {
    let socket = UdpSocket::bind("[::]:0").unwrap();
    let (answer, from) = exchange(&socket, server, request);
    assert_eq!(from.ip().to_canonical(), server.parse::<SocketAddr>().unwrap().ip());
    answer
}

fn by_tcp(stream: &mut TcpStream, query: &[u8]) -> io::Result<String> {
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.write_all(&[&u16::try_from(query.len()).unwrap().to_be_bytes()[..], query].concat())?;
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;
    let mut answer = vec![0; u16::from_be_bytes(length).into()];
    stream.read_exact(&mut answer)?;
    Ok(summary(&answer))
}

/// Waits until a query gets this answer by UDP and by TCP.
fn resolves(server: &str, query: &[u8], udp: &str, tcp: &str) {
    until(udp, || (summary(&by_udp(server, query)) == udp).then_some(()));
    until(tcp, || by_tcp(&mut TcpStream::connect(server).ok()?, query).ok().filter(|it| it == tcp));
}

/// Waits until DHCP for IPv4 acknowledges the address of the VM.
fn acknowledges(server: &str, own: Ipv4Addr) {
    let socket = until("the client port", || UdpSocket::bind("0.0.0.0:68").ok());
    socket.set_broadcast(true).unwrap();
    let request = example::dhcp4(MAC, 3, own, &[50, 4, 10, 1, 0, 5]);
    let (answer, from) = exchange(&socket, server, &request);
    assert_eq!(from.to_string(), "10.1.0.1:67");
    assert_eq!((&answer[16..20], &answer[240..243]), (&[10, 1, 0, 5][..], &[53, 1, 5][..]));
}

#[test]
#[ignore = "needs root"]
fn a_vm_gets_its_addresses_and_its_router() {
    let lab = Lab::start();
    lab.publish();
    acknowledges("255.255.255.255:67", Ipv4Addr::UNSPECIFIED);
    acknowledges("10.1.0.1:67", Ipv4Addr::new(10, 1, 0, 5));
    let socket = UdpSocket::bind("[::]:546").unwrap();
    SockRef::from(&socket).bind_device(Some(b"card")).unwrap();
    let solicit = example::dhcp6(1, &[&[0, 3, 0, 12][..], &[0; 12]].concat());
    let (answer, _) = exchange(&socket, "[ff02::1:2]:547", &solicit);
    let own = "fd01::5".parse::<Ipv6Addr>().unwrap().octets();
    assert!(answer.windows(16).any(|it| it == own), "{answer:?}");
    // After a restart of the card, only a solicitation can restore the route.
    sh("ip link set card down").unwrap();
    sh("ip link set card up").unwrap();
    let has = |text| sh("ip -6 route").unwrap().contains(text).then_some(());
    until("the default route", || has("default via fe80::74:72ff:fe00:7"));
    until("the prefix", || has("fd01::/64"));
    assert_eq!(sh("ip -6 addr show scope global").unwrap().trim(), "");
}

#[test]
#[ignore = "needs root"]
fn sockets_follow_the_file_and_outlast_faults() {
    let mut lab = Lab::start();
    lab.publish();
    let first = until("the socket of tap1", || lab.socket(101));
    // The interface of this port appears after its record, and is down.
    lab.on_node(|| sh("ip link add tap3 index 103 type veth peer name card3").unwrap());
    let third = until("the socket of tap3", || lab.socket(103));
    lab.write("{ broken");
    lab.on_node(|| ["down", "up"].map(|it| sh(&format!("ip link set tap1 {it}")).unwrap()));
    acknowledges("255.255.255.255:67", Ipv4Addr::UNSPECIFIED);
    assert_eq!(lab.socket(101), Some(first));
    lab.on_node(|| sh("ip link del tap1").unwrap());
    lab.plug(111);
    lab.answers.ports.get_mut("tap1").unwrap().index = 111;
    lab.answers.ports.get_mut("tap3").unwrap().mtu = 1400;
    fs::remove_dir_all(lab.folder.path().join("run")).unwrap();
    lab.publish();
    acknowledges("255.255.255.255:67", Ipv4Addr::UNSPECIFIED);
    assert_eq!(lab.socket(103), Some(third));
    lab.answers = Answers::default();
    lab.publish();
    until("closed packet sockets", || lab.socket(103).or(lab.socket(111)).is_none().then_some(()));
    until("closed tenant sockets", || {
        lab.on_node(|| sh("ss -Hltun").unwrap().trim().is_empty().then_some(()))
    });
}

/// A process that ends with the test.
struct Peer(Child);

impl Drop for Peer {
    fn drop(&mut self) {
        let _killed = self.0.kill();
        let _status = self.0.wait();
    }
}

#[test]
#[ignore = "needs root"]
fn dns_answers_own_names_and_forwards_others_to_a_working_resolver() {
    let mut lab = Lab::start();
    lab.publish();
    for server in ["10.1.0.1:53", "10.2.0.1:53", "[fd01::1]:53"] {
        resolves(server, &query("web", TYPE::A, None), "NoError 10.1.0.5", "NoError 10.1.0.5");
    }
    let foreign = query("example.org", TYPE::A, Some(1400));
    resolves("10.1.0.1:53", &foreign, "Refused", "Refused");
    lab.answers.resolvers = vec!["127.0.0.1:5301".parse().unwrap()];
    lab.publish();
    resolves("10.1.0.1:53", &foreign, "ServerFailure", "ServerFailure");
    let options = "--no-daemon --conf-file=/dev/null --no-resolv --no-hosts --port=5302 \
        --edns-packet-max=4096 --host-record=example.org,192.0.2.1";
    let mut dnsmasq = Command::new("dnsmasq");
    dnsmasq.args(options.split_whitespace());
    dnsmasq.arg(format!("--txt-record=example.org{}", format!(",{}", "x".repeat(250)).repeat(6)));
    let _dnsmasq = lab.on_node(|| Peer(dnsmasq.spawn().unwrap()));
    let _silent = lab.on_node(|| UdpSocket::bind("127.0.0.1:5301").unwrap());
    lab.answers.resolvers.push("[::1]:5302".parse().unwrap());
    lab.publish();
    resolves("10.1.0.1:53", &foreign, "NoError 192.0.2.1", "NoError 192.0.2.1");
    let large = query("example.org", TYPE::TXT, Some(4096));
    resolves("[fd01::1]:53", &large, "NoError truncated", "NoError TXT");
}

/// Answers the next query at a resolver with a response code.
fn reply(resolver: &UdpSocket, code: u8) {
    let mut message = [0; 512];
    let (length, from) = resolver.recv_from(&mut message).unwrap();
    message[2..4].copy_from_slice(&[0x81, code]);
    resolver.send_to(&message[..length], from).unwrap();
}

#[test]
#[ignore = "needs root"]
fn dns_passes_over_a_failing_resolver_and_remembers_a_silent_one() {
    let mut lab = Lab::start();
    let [first, second] = [(); 2].map(|()| lab.on_node(|| UdpSocket::bind("127.0.0.1:0").unwrap()));
    lab.answers.resolvers = vec![first.local_addr().unwrap(), second.local_addr().unwrap()];
    lab.publish();
    by_udp("10.1.0.1:53", &query("web", TYPE::A, None));
    let client = UdpSocket::bind("0.0.0.0:0").unwrap();
    for socket in [&first, &second, &client] {
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
    }
    let ask = |replies: &[(&UdpSocket, u8)]| {
        client.send_to(&query("dc1.corp.internal", TYPE::A, None), "10.1.0.1:53").unwrap();
        for (resolver, code) in replies {
            reply(resolver, *code);
        }
        let mut answer = [0; 512];
        let length = client.recv(&mut answer).unwrap();
        summary(&answer[..length])
    };
    assert_eq!(ask(&[(&first, 2), (&second, 0)]), "NoError");
    assert_eq!(ask(&[(&first, 3)]), "NameError");
    for (code, expected) in [(0, "NoError"), (0, "NoError"), (2, "ServerFailure")] {
        assert_eq!(ask(&[(&second, code)]), expected);
    }
    first.set_nonblocking(true).unwrap();
    let unanswered = std::iter::from_fn(|| first.recv(&mut [0; 512]).ok());
    assert_eq!(unanswered.count(), 1, "queries that have waited for the silent resolver");
}

fn curl(rest: &str) -> Option<String> {
    sh(&format!("curl --disable --silent --noproxy * --max-time 30 {rest}")).ok()
}

/// Sends a request for user data from the VM.
fn request_user_data() -> TcpStream {
    let mut stream = until("metadata", || TcpStream::connect("169.254.169.254:80").ok());
    stream.write_all(b"GET /openstack/latest/user_data HTTP/1.0\r\n\r\n").unwrap();
    stream
}

/// The status and the body of an HTTP answer.
fn outcome(stream: TcpStream) -> String {
    let answer = io::read_to_string(stream).unwrap();
    format!("{} {}", &answer[9..12], answer.split_once("\r\n\r\n").unwrap().1)
}

/// Sends a request for user data, and accepts the resulting connection to its source.
fn pending(source: &UnixListener) -> (TcpStream, UnixStream) {
    let client = request_user_data();
    source.set_nonblocking(true).unwrap();
    let (mut stream, _) = until("a request at the source", || source.accept().ok());
    let mut line = [0; 37];
    stream.read_exact(&mut line).unwrap();
    assert_eq!(&line, b"00000000-0000-4000-8000-000000000001\n");
    (client, stream)
}

/// Answers as the source, and returns the outcome for the VM.
fn finish((client, mut stream): (TcpStream, UnixStream), answer: &str) -> String {
    stream.write_all(answer.as_bytes()).unwrap();
    drop(stream);
    outcome(client)
}

#[test]
#[ignore = "needs root"]
fn user_data_reaches_only_its_vm_and_a_failure_is_not_its_absence() {
    let mut lab = Lab::start();
    lab.publish();
    assert_eq!(outcome(request_user_data()), "503 ");
    let source = UnixListener::bind(lab.folder.path().join("user-data.sock")).unwrap();
    let mut packets =
        Socket::new(Domain::IPV4, Type::RAW.nonblocking(), Some(Protocol::TCP)).unwrap();
    for (answer, expected) in [(r#""secret""#, "200 secret"), ("null", "404 "), (r#""sec"#, "503 ")]
    {
        assert_eq!(finish(pending(&source), answer), expected);
    }
    let hops = until("the packet with the user data", || {
        let mut packet = [0; 1500];
        let length = packets.read(&mut packet).ok()?;
        packet[..length].ends_with(b"secret").then_some(packet[8])
    });
    assert_eq!(hops, 1);
    assert_eq!(curl("--interface 10.1.0.77 169.254.169.254/openstack/latest/user_data"), None);
    let (first, second) = (pending(&source), pending(&source));
    assert_eq!(outcome(request_user_data()), "503 ", "over the limit of a VM");
    let large = "x".repeat(256 << 10);
    assert_eq!(finish(first, &format!("{large:?}")).len(), 4 + large.len());
    let other = example::port("tap4").vm;
    lab.answers.ports.get_mut("tap1").unwrap().vm.clone_from(&other);
    lab.publish();
    until("another VM at the address", || {
        curl("169.254.169.254/openstack/latest/meta_data.json")
            .filter(|it| it.contains(other.as_str()))
    });
    assert_eq!(finish(second, r#""secret""#), "503 ");
}

#[test]
#[ignore = "needs root"]
fn only_addresses_of_ports_get_time_names_and_metadata() {
    let lab = Lab::start();
    lab.publish();
    let time = [&[0x23][..], &[0; 47]].concat();
    for (server, request) in [("10.1.0.1:123", time), ("10.1.0.1:53", query("web", TYPE::A, None))]
    {
        by_udp(server, &request);
        let stranger = UdpSocket::bind("10.1.0.77:0").unwrap();
        stranger.send_to(&request, server).unwrap();
        // The server reads its socket in order, so the earlier request is finished after this answer.
        by_udp(server, &request);
        stranger.set_nonblocking(true).unwrap();
        assert_eq!(stranger.recv(&mut [0; 99]).unwrap_err().kind(), io::ErrorKind::WouldBlock);
    }
    let meta = until("metadata", || curl("169.254.169.254/openstack/latest/meta_data.json"));
    assert!(meta.contains(r#""hostname":"web""#), "{meta}");
    assert_eq!(curl("--interface 10.1.0.77 169.254.169.254/openstack"), None);
    assert_eq!(curl("10.1.0.1/openstack"), None);
}
