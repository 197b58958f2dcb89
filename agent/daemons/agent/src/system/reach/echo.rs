//! ICMP echo requests of a given size, as `ping` sends them.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use nix::sys::socket::{getsockopt, setsockopt, sockopt};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::UdpSocket;
use tokio::time::{Instant, sleep, timeout};

/// Number of requests, because a packet may be lost.
const ROUNDS: u32 = 3;
/// Timeout of an answer.
const WAIT: Duration = Duration::from_millis(500);

/// The number of requests by which the loss is measured.
pub(super) const COUNTED: u32 = 200;
/// Their size, and the pause between them.
const COUNTING: (u16, Duration) = (120, Duration::from_millis(5));
/// The bytes that are on their way during a measurement of the throughput. Other traffic waits for at most these: 1 ms at
/// 1 Gbit/s.
const WINDOW: u32 = 128 << 10;
/// The number of such measurements. The best one counts, because the node and the link have other work.
const SLICES: u32 = 5;
/// The time and the bytes after which one ends.
const SLICE: (Duration, u128) = (Duration::from_millis(200), 16 << 20);

/// The protocol for one address family.
struct Family {
    domain: Domain,
    protocol: Protocol,
    /// The length of an IP header.
    header: usize,
    /// The type of an echo request (RFC 792, RFC 4443).
    request: u8,
    /// The type of its reply.
    reply: u8,
}

const IPV4: Family =
    Family { domain: Domain::IPV4, protocol: Protocol::ICMPV4, header: 20, request: 8, reply: 0 };
const IPV6: Family = Family {
    domain: Domain::IPV6,
    protocol: Protocol::ICMPV6,
    header: 40,
    request: 128,
    reply: 129,
};

/// Whether a machine answers an echo request in one packet of `size` bytes with its IP header. The kernel does not divide
/// it, if that is at most the MTU of the route.
pub(super) async fn answers(address: IpAddr, size: u16) -> io::Result<bool> {
    let (socket, family) = open(address)?;
    Ok(is_answered(&socket, &family, size).await)
}

/// Like [`answers`], but false if the kernel divides the request. It does so if the MTU of the card is too small, and after
/// a router has reported a smaller one.
pub(super) async fn answers_whole(address: IpAddr, size: u16) -> io::Result<bool> {
    let (socket, family) = open(address)?;
    if address.is_ipv6() {
        setsockopt(&socket, sockopt::Ipv6DontFrag, &true)?;
        return Ok(is_answered(&socket, &family, size).await);
    }
    let has_answered = is_answered(&socket, &family, size).await;
    // A new socket has the present MTU of the route.
    Ok(has_answered && getsockopt(&open(address)?.0, sockopt::IpMtu)? >= i32::from(size))
}

async fn is_answered(socket: &UdpSocket, family: &Family, size: u16) -> bool {
    let request = request(family, size);
    for _ in 0..ROUNDS {
        // A packet that the kernel refuses is lost as well.
        let _sent = socket.send(&request).await;
        if timeout(WAIT, reply(socket, family, &request)).await.is_ok_and(|it| it.is_ok()) {
            return true;
        }
    }
    false
}

/// The number of [`COUNTED`] small requests that get no reply.
pub(super) async fn lost(address: IpAddr) -> io::Result<u32> {
    let (socket, family) = open(address)?;
    let request = request(&family, COUNTING.0);
    let send = async {
        for _ in 0..COUNTED {
            let _sent = socket.send(&request).await;
            sleep(COUNTING.1).await;
        }
        sleep(WAIT).await;
    };
    let mut lost = COUNTED;
    let count = async {
        while lost > 0 && reply(&socket, &family, &request).await.is_ok() {
            lost -= 1;
        }
    };
    // Replies that have arrived count before the end.
    tokio::select! {
        biased;
        () = count => {}
        () = send => {}
    }
    Ok(lost)
}

/// The throughput of requests of this size and their replies, in Mbit/s. Unlike a connection, they need no open port.
pub(super) async fn throughput(address: IpAddr, size: u16) -> io::Result<u32> {
    let (socket, family) = open(address)?;
    let request = request(&family, size);
    let window = (WINDOW / u32::from(size).max(1)).max(1);
    let (mut best, mut missing) = (0_u128, window);
    for _ in 0..SLICES {
        let (begin, mut bytes) = (Instant::now(), 0_u128);
        while begin.elapsed() < SLICE.0 && bytes < SLICE.1 {
            let next = timeout(SLICE.0, exchange(&socket, &family, &request, missing)).await;
            let is_answered = next.ok().transpose()?.is_some();
            // After a silence, the whole window is lost.
            missing = if is_answered { 1 } else { window };
            bytes += u128::from(is_answered) * u128::from(size);
        }
        best = best.max(bytes * 8 / begin.elapsed().as_micros().max(1));
    }
    Ok(u32::try_from(best).unwrap_or(u32::MAX))
}

/// Sends a request so many times, and waits for one reply.
async fn exchange(
    socket: &UdpSocket,
    family: &Family,
    request: &[u8],
    times: u32,
) -> io::Result<()> {
    for _ in 0..times {
        let _sent = socket.send(request).await;
    }
    reply(socket, family, request).await
}

/// Opens a socket for the ICMP packets of one machine.
fn open(address: IpAddr) -> io::Result<(UdpSocket, Family)> {
    let family = if address.is_ipv4() { IPV4 } else { IPV6 };
    let socket = Socket::new(family.domain, Type::RAW, Some(family.protocol))?;
    socket.set_nonblocking(true)?;
    // Room for the replies to a whole window. The kernel lowers the value to its limit.
    socket.set_recv_buffer_size(1 << 20)?;
    socket.connect(&SocketAddr::new(address, 0).into())?;
    // tokio has no raw sockets, but a connected one is used like one for UDP.
    Ok((UdpSocket::from_std(socket.into())?, family))
}

/// An echo request without data but zeros. Its identifier is the size, so that the answers to requests of different sizes
/// differ.
fn request(family: &Family, size: u16) -> Vec<u8> {
    let mut request = vec![0; usize::from(size).saturating_sub(family.header).max(8)];
    // The Internet checksum (RFC 1071) of the only two words that are not zero. For IPv6, the kernel replaces it.
    let (sum, carry) = u16::from_be_bytes([family.request, 0]).overflowing_add(size);
    let checksum = !(sum + u16::from(carry));
    let header = [[family.request, 0], checksum.to_be_bytes(), size.to_be_bytes()].concat();
    request.iter_mut().zip(header).for_each(|(byte, value)| *byte = value);
    request
}

/// Waits for the reply to a request. The socket receives all ICMP packets of the other machine.
async fn reply(socket: &UdpSocket, family: &Family, request: &[u8]) -> io::Result<()> {
    // With options, an IPv4 header has up to 60 bytes.
    let mut packet = vec![0; request.len() + 60];
    loop {
        let length = socket.recv(&mut packet).await?;
        // A raw socket for IPv4 receives the IP header as well.
        let start = length.checked_sub(request.len());
        let answer = start.and_then(|start| packet.get(start..length));
        if answer.is_some_and(|it| it[0] == family.reply && it[4..] == request[4..]) {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_has_its_size_and_a_valid_checksum() {
        for (family, size, length) in [(IPV4, 9000, 8980), (IPV6, 1500, 1460), (IPV4, 65534, 65514)]
        {
            let request = request(&family, size);
            assert_eq!(request.len(), length);
            let words = request.chunks(2).map(|pair| u64::from(pair[0]) << 8 | u64::from(pair[1]));
            let sum: u64 = words.sum();
            assert_eq!((sum & 0xffff) + (sum >> 16), 0xffff, "{size}");
        }
    }
}
