//! TCP listeners for TLS servers that strangers can reach: they stay open while addresses come and go, and limit the
//! unfinished handshakes of each client.

use std::collections::VecDeque;
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use hyper::server::conn::http1;
use hyper_util::rt::TokioTimer;
use socket2::{Domain, Protocol, SockRef, Socket, TcpKeepalive, Type};
use tokio::net::TcpListener;
use tokio::task::AbortHandle;

/// Timeout of a TLS handshake.
pub const HANDSHAKE: Duration = Duration::from_secs(5);
/// Timeout of a TLS handshake with an operator, which includes the delays of a busy node. Slow clients keep no others
/// out, because a new handshake displaces the oldest.
pub const BUSY_HANDSHAKE: Duration = Duration::from_secs(30);
/// Timeout between two requests of a connection.
pub const IDLE: Duration = Duration::from_mins(2);
/// The pause after a failed listen or accept.
pub const AGAIN: Duration = Duration::from_secs(5);
/// Maximum of concurrent TLS handshakes on each address, unless the listener accepts more connections than that.
pub const HANDSHAKES: usize = 64;
/// Maximum of concurrent TLS handshakes from one client address, or from one /64 of IPv6.
pub const HANDSHAKES_EACH: usize = 4;

/// The unfinished TLS handshakes on one address, the oldest first.
#[derive(Debug, Default)]
pub struct Handshakes(VecDeque<(SocketAddr, AbortHandle)>);

impl Handshakes {
    /// Adds a handshake.
    pub fn add(&mut self, from: SocketAddr, check: AbortHandle) {
        self.0.push_back((from, check));
    }

    /// Ends the oldest handshake, of the same client or of all, if one more would exceed the limit. Returns its client.
    ///
    /// The newest handshake is never refused: a client that holds connections open cannot lock out one that finishes
    /// its handshake at once, not even from the same address.
    pub fn make_room(&mut self, from: SocketAddr, most: usize) -> Option<SocketAddr> {
        self.make_room_within(from, HANDSHAKES_EACH, most)
    }

    /// Like [`Self::make_room`], with another limit for each client.
    pub fn make_room_within(
        &mut self,
        from: SocketAddr,
        most_each: usize,
        most: usize,
    ) -> Option<SocketAddr> {
        self.0.retain(|(_, check)| !check.is_finished());
        let same = |(other, _): &(SocketAddr, _)| origin(other.ip()) == origin(from.ip());
        let each = self.0.iter().filter(|it| same(it)).count();
        let oldest = if each >= most_each {
            self.0.iter().position(same)?
        } else if self.0.len() >= most {
            0
        } else {
            return None;
        };
        let (ended, check) = self.0.remove(oldest)?;
        check.abort();
        Some(ended)
    }
}

/// The address that counts as one client: an IPv4 address, or a /64 of IPv6, because a single machine can use all of
/// its addresses.
fn origin(ip: IpAddr) -> IpAddr {
    match ip {
        IpAddr::V4(_) => ip,
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into(),
    }
}

/// Binds a listener, even if the address does not exist yet: addresses come and go with their link, the listener stays.
///
/// # Errors
/// The port is in use, or the program may not use it.
pub fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    #[cfg(target_os = "linux")]
    match address {
        SocketAddr::V4(_) => socket.set_freebind_v4(true)?,
        SocketAddr::V6(_) => {
            socket.set_only_v6(true)?;
            socket.set_freebind_v6(true)?;
        }
    }
    socket.set_reuse_address(true)?;
    // Accepted connections inherit these settings. With Nagle's algorithm, the end of an answer can wait for 40 ms.
    socket.set_tcp_nodelay(true)?;
    probe(&SockRef::from(&socket))?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(128)?;
    TcpListener::from_std(socket.into())
}

/// The HTTP/1 server for accepted connections. It closes one that sends no request within [`IDLE`].
pub fn http_server() -> http1::Builder {
    let mut server = http1::Builder::new();
    server.timer(TokioTimer::new()).header_read_timeout(IDLE);
    server
}

/// Configures TCP keep-alive, so that the kernel notices within about 11 s that the other machine is gone, even if no
/// data is sent.
///
/// # Errors
/// The socket is not a TCP socket.
pub fn probe(socket: &SockRef<'_>) -> io::Result<()> {
    let probes = TcpKeepalive::new()
        .with_time(Duration::from_secs(5))
        .with_interval(Duration::from_secs(2))
        .with_retries(3);
    socket.set_tcp_keepalive(&probes)?;
    set_user_timeout(socket, Duration::from_secs(11))
}

/// Lets the kernel end a connection whose data stays unacknowledged for this time.
///
/// # Errors
/// The socket is not a TCP socket.
#[cfg(target_os = "linux")]
pub fn set_user_timeout(socket: &SockRef<'_>, limit: Duration) -> io::Result<()> {
    socket.set_tcp_user_timeout(Some(limit))
}

/// Does nothing: other systems lack this option, and keep their own limit for retransmissions.
#[cfg(not(target_os = "linux"))]
pub fn set_user_timeout(_socket: &SockRef<'_>, _limit: Duration) -> io::Result<()> {
    Ok(())
}
