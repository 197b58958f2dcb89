//! UDP sockets on the wildcard address that answer from the address to which the request was sent.
//!
//! A VRF has a gateway address for each network. The kernel would choose the source by the route, and a client ignores an answer
//! from another address than it has asked.

use std::io::{self, IoSlice, IoSliceMut};
use std::net::{IpAddr, SocketAddrV6};
use std::os::fd::AsRawFd as _;

use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrIn6, recvmsg, sendmsg, setsockopt,
    sockopt,
};
use socket2::Socket;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::task::yield_now;

/// The size of the largest request in bytes.
pub(super) const LARGEST: usize = 4096;

/// A socket for both families.
pub(super) struct Datagrams(AsyncFd<Socket>);

/// The two ends of a request.
#[derive(Clone, Copy)]
pub(super) struct Ends {
    client: SocketAddrV6,
    server: libc::in6_addr,
}

impl Ends {
    pub(super) fn client(self) -> IpAddr {
        (*self.client.ip()).into()
    }
}

impl Datagrams {
    pub(super) fn new(socket: Socket) -> io::Result<Self> {
        setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &true)?;
        Ok(Self(super::register(socket)?))
    }

    /// Waits for the next request, after the other tasks have had a turn.
    pub(super) async fn receive(&self) -> (Vec<u8>, Ends) {
        loop {
            yield_now().await;
            // An error concerns only one datagram.
            if let Ok(Some(request)) = self.0.async_io(Interest::READABLE, read).await {
                return request;
            }
        }
    }

    /// Sends an answer without waiting. If that fails, the answer is lost, and the client asks again.
    pub(super) fn send(&self, answer: &[u8], ends: Ends) {
        // With the index 0, the route is looked up in the VRF of the socket.
        let source = libc::in6_pktinfo { ipi6_addr: ends.server, ipi6_ifindex: 0 };
        let (data, control) = ([IoSlice::new(answer)], [ControlMessage::Ipv6PacketInfo(&source)]);
        let client = SockaddrIn6::from(ends.client);
        let _sent = sendmsg(self.0.as_raw_fd(), &data, &control, MsgFlags::empty(), Some(&client));
    }
}

/// Reads one datagram; `None` if it is too large, or its addresses are unknown.
fn read(socket: &Socket) -> io::Result<Option<(Vec<u8>, Ends)>> {
    let (mut buffer, mut control) = ([0; LARGEST], nix::cmsg_space!(libc::in6_pktinfo));
    let mut parts = [IoSliceMut::new(&mut buffer)];
    let message = recvmsg::<SockaddrIn6>(
        socket.as_raw_fd(),
        &mut parts,
        Some(&mut control),
        MsgFlags::empty(),
    )?;
    let is_whole = !message.flags.contains(MsgFlags::MSG_TRUNC);
    let (true, Some(client), Some(ControlMessageOwned::Ipv6PacketInfo(info))) =
        (is_whole, message.address, message.cmsgs()?.next())
    else {
        return Ok(None);
    };
    let length = message.bytes;
    Ok(Some((buffer[..length].to_vec(), Ends { client: client.into(), server: info.ipi6_addr })))
}
