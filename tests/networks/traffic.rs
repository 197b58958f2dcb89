//! Servers, connections and frames. Each function works in the namespace of the calling thread.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{IpAddr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use nix::ifaddrs::getifaddrs;
use nix::sys::socket::{self, AddressFamily, LinkAddr, MsgFlags, SockFlag, SockProtocol, SockType};
use trilith_types::names::MacAddr;

use crate::namespace::Namespace;
use crate::world::until;

/// The time after which a packet counts as dropped.
pub(crate) const SILENCE: Duration = Duration::from_secs(2);

/// Serves a port by TCP and UDP. A client of TCP gets the name and its own address, and then each line back. A client of UDP
/// gets its datagram back.
pub(crate) fn serve(name: &str, port: u16) -> Result<()> {
    let any = (Ipv6Addr::UNSPECIFIED, port);
    let (listener, udp, name) = (TcpListener::bind(any)?, UdpSocket::bind(any)?, name.to_owned());
    let echo = |name: String, mut stream: TcpStream| -> Result<u64> {
        stream.write_all(
            format!("{name} {}\n", stream.peer_addr()?.ip().to_canonical()).as_bytes(),
        )?;
        Ok(std::io::copy(&mut stream.try_clone()?, &mut stream)?)
    };
    thread::spawn(move || {
        for (name, stream) in std::iter::repeat(name).zip(listener.incoming().flatten()) {
            thread::spawn(move || echo(name, stream));
        }
    });
    thread::spawn(move || {
        let mut buffer = [0; 64];
        while let Ok((length, from)) = udp.recv_from(&mut buffer) {
            let _lost = udp.send_to(&buffer[..length], from);
        }
    });
    Ok(())
}

/// A connection to a server of [`serve`].
pub(crate) struct Stream {
    reader: BufReader<TcpStream>,
    /// The name of the server, and the address of the client as it sees it.
    pub(crate) greeting: String,
}

impl Stream {
    /// Connects once.
    pub(crate) fn once(from: &Namespace, to: &str, port: u16) -> Result<Self> {
        let to = SocketAddr::new(to.parse()?, port);
        let stream = from.enter(|| {
            TcpStream::connect_timeout(&to, SILENCE)
                .with_context(|| format!("cannot connect to {to}"))
        })?;
        stream.set_read_timeout(Some(Duration::from_secs(30)))?;
        let mut stream = Self { reader: BufReader::new(stream), greeting: String::new() };
        stream.greeting = stream.line()?;
        Ok(stream)
    }

    /// Connects as soon as that is possible, and checks the greeting.
    pub(crate) fn open(from: &Namespace, to: &str, port: u16, greeting: &str) -> Result<Self> {
        let stream = until("the connection is open", || Self::once(from, to, port))?;
        ensure!(
            stream.greeting == greeting,
            "{to} port {port} answers {:?}, not {greeting:?}",
            stream.greeting
        );
        Ok(stream)
    }

    fn line(&mut self) -> Result<String> {
        let mut line = String::new();
        ensure!(self.reader.read_line(&mut line)? > 0, "the connection was closed");
        Ok(line.trim_end().to_owned())
    }

    /// Sends a line of this many bytes, and waits until it is back.
    pub(crate) fn echo(&mut self, bytes: usize) -> Result<()> {
        let (line, mut writer) = ("x".repeat(bytes), self.reader.get_ref().try_clone()?);
        thread::scope(|scope| {
            scope.spawn(|| writer.write_all(format!("{line}\n").as_bytes()));
            ensure!(
                self.line().with_context(|| format!("the stream to {} is lost", self.greeting))?
                    == line
            );
            Ok(())
        })
    }
}

/// Checks that no connection to any of these ports is possible.
pub(crate) fn refused(from: &Namespace, to: &[(&str, u16)]) -> Result<()> {
    let reached = thread::scope(|scope| {
        let tries: Vec<_> = to
            .iter()
            .map(|(to, port)| scope.spawn(|| Stream::once(from, to, *port).is_ok()))
            .collect();
        tries
            .into_iter()
            .map(|it| it.join().unwrap_or(true))
            .zip(to)
            .filter(|(is_open, _)| *is_open)
            .collect::<Vec<_>>()
    });
    ensure!(reached.is_empty(), "these are reachable: {reached:?}");
    Ok(())
}

/// Sends a datagram, and returns the answer from exactly this address.
pub(crate) fn ask(from: &Namespace, to: &str, port: u16, question: &[u8]) -> Result<Vec<u8>> {
    let to = SocketAddr::new(to.parse::<IpAddr>()?, port);
    let socket = from.enter(|| Ok(UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))?))?;
    socket.set_read_timeout(Some(SILENCE))?;
    socket.connect(to)?;
    socket.send(question)?;
    let mut answer = vec![0; 1500];
    let length = socket.recv(&mut answer).with_context(|| format!("no answer from {to}"))?;
    Ok(answer[..length].to_vec())
}

/// A packet socket at an interface.
pub(crate) struct Frames(OwnedFd, LinkAddr);

impl Frames {
    pub(crate) fn open(link: &str) -> Result<Self> {
        let mut all = getifaddrs()?.filter(|it| it.interface_name == link);
        let address =
            all.find_map(|it| it.address?.as_link_addr().copied()).context("no such link")?;
        let socket = socket::socket(
            AddressFamily::Packet,
            SockType::Raw,
            SockFlag::SOCK_CLOEXEC,
            SockProtocol::EthAll,
        )?;
        socket::bind(socket.as_raw_fd(), &address)?;
        Ok(Self(socket, address))
    }

    pub(crate) fn send(&self, frame: &[u8]) -> Result<()> {
        Ok(socket::sendto(self.0.as_raw_fd(), frame, &self.1, MsgFlags::empty()).map(drop)?)
    }

    /// The frames that have arrived since the last call.
    pub(crate) fn received(&self) -> Vec<Vec<u8>> {
        let mut buffer = [0; 2048];
        let next = || {
            socket::recv(self.0.as_raw_fd(), &mut buffer, MsgFlags::MSG_DONTWAIT)
                .ok()
                .map(|it| buffer[..it].to_vec())
        };
        std::iter::from_fn(next).collect()
    }
}

/// A broadcast frame.
pub(crate) fn frame(from: MacAddr, kind: u16, payload: &[u8]) -> Vec<u8> {
    [&[0xff; 6], &from.0, &kind.to_be_bytes()[..], payload].concat()
}

fn length(bytes: usize) -> [u8; 2] {
    u16::try_from(bytes).unwrap_or_default().to_be_bytes()
}

/// A broadcast of IPv4 with a datagram.
pub(crate) fn udp(mac: MacAddr, from: [u8; 4], ports: [u16; 2], data: &[u8]) -> Vec<u8> {
    let ports = ports.map(u16::to_be_bytes).concat();
    ipv4(mac, [from, [0xff; 4]], 17, &[&ports, &length(8 + data.len())[..], &[0, 0], data].concat())
}

/// A broadcast frame with a packet of IPv4.
pub(crate) fn ipv4(
    mac: MacAddr,
    [from, to]: [[u8; 4]; 2],
    protocol: u8,
    payload: &[u8],
) -> Vec<u8> {
    let mut header = [
        &[0x45, 0],
        &length(20 + payload.len())[..],
        &[0, 0, 0, 0, 64, protocol, 0, 0],
        &from,
        &to,
    ]
    .concat();
    let sum: u32 = header.chunks(2).map(|two| u32::from(two[0]) << 8 | u32::from(two[1])).sum();
    header[10..12].copy_from_slice(&(!((sum & 0xffff) + (sum >> 16))).to_be_bytes()[2..]);
    frame(mac, 0x0800, &[&header, payload].concat())
}

/// A multicast of IPv6 to all nodes, with the checksum of ICMP or UDP at this offset of the payload.
pub(crate) fn ipv6(
    mac: MacAddr,
    from: Ipv6Addr,
    (protocol, at): (u8, usize),
    payload: &[u8],
) -> Vec<u8> {
    let ends = [from.octets(), Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1).octets()].concat();
    let covered = [&ends, &length(payload.len())[..], &[0, protocol], payload, &[0]].concat();
    let sum: u32 =
        covered.as_chunks().0.iter().map(|two| u32::from(u16::from_be_bytes(*two))).sum();
    let (sum, mut payload) = ((sum & 0xffff) + (sum >> 16), payload.to_vec());
    payload[at..at + 2].copy_from_slice(&(!((sum & 0xffff) + (sum >> 16))).to_be_bytes()[2..]);
    frame(
        mac,
        0x86dd,
        &[&[0x60, 0, 0, 0], &length(payload.len())[..], &[protocol, 255], &ends, &payload].concat(),
    )
}

/// Whether a frame contains these bytes.
pub(crate) fn contains(frame: &[u8], part: &[u8]) -> bool {
    frame.windows(part.len()).any(|window| window == part)
}
