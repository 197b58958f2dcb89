//! Receives the kernel's change events from its multicast groups.

use std::collections::BTreeSet;
use std::io;
use std::os::fd::AsRawFd;

use ipnet::IpNet;
use rtnetlink::packet_core::{NLM_F_REPLACE, NetlinkMessage, NetlinkPayload};
use rtnetlink::packet_route::route::{RouteHeader, RouteMessage};
use rtnetlink::packet_route::{AddressFamily, RouteNetlinkMessage};
use rtnetlink::sys::protocols::NETLINK_ROUTE;
use rtnetlink::sys::{Socket, SocketAddr};
use tokio::io::unix::AsyncFd;
use trilith_node::network::ROUTE_PROTOCOL;

use super::observe;

/// Links, addresses, routes, and the parameters with events (forwarding, `rp_filter`).
const GROUPS: [rtnetlink::MulticastGroup; 7] = [
    rtnetlink::MulticastGroup::Link,
    rtnetlink::MulticastGroup::Ipv4Ifaddr,
    rtnetlink::MulticastGroup::Ipv4Route,
    rtnetlink::MulticastGroup::Ipv4Netconf,
    rtnetlink::MulticastGroup::Ipv6Ifaddr,
    rtnetlink::MulticastGroup::Ipv6Route,
    rtnetlink::MulticastGroup::Ipv6Netconf,
];

/// The largest message that the kernel builds for a multicast group (`NLMSG_GOODSIZE` is a page; links with
/// many virtual functions take more).
const LARGEST: usize = 64 * 1024;

/// Registers a socket with tokio.
#[expect(
    deprecated,
    reason = "the new constructor is unsafe, for types that may lose their descriptor; these types own it"
)]
pub(super) fn watch<S: AsRawFd>(socket: S) -> io::Result<AsyncFd<S>> {
    AsyncFd::new(socket)
}

/// A socket that receives change events.
#[derive(Debug)]
pub(super) struct Events {
    socket: AsyncFd<Socket>,
    buffer: Vec<u8>,
    /// Destinations whose routes are relevant, whichever program changes them.
    routes: BTreeSet<IpNet>,
}

impl Events {
    /// Subscribes to all later changes.
    pub(super) fn open(routes: BTreeSet<IpNet>) -> io::Result<Self> {
        let mut socket = Socket::new(NETLINK_ROUTE)?;
        socket.set_non_blocking(true)?;
        let groups = GROUPS.iter().fold(0, |mask, group| mask | 1 << (*group as u32 - 1));
        socket.bind(&SocketAddr::new(0, groups))?;
        Ok(Self { socket: watch(socket)?, buffer: Vec::with_capacity(LARGEST), routes })
    }

    /// Discards the events received so far.
    pub(super) fn forget(&mut self, routes: BTreeSet<IpNet>) {
        self.routes = routes;
        // Read errors are left to `changed`, which closes the socket.
        while matches!(self.read(), Ok(Some(_))) {}
    }

    /// Resolves after a relevant change. Discards all other queued events, because one observation covers them.
    /// Cancel-safe: nothing is read before the socket is readable, and events are handled without another await.
    pub(super) async fn changed(&mut self) -> io::Result<()> {
        loop {
            let mut ready = self.socket.readable().await?;
            ready.clear_ready();
            drop(ready);
            let mut matters = false;
            while let Some(change) = self.read()? {
                matters |= change;
            }
            if matters {
                return Ok(());
            }
        }
    }

    /// Reads one datagram and returns whether it is relevant; `None` if there is none.
    fn read(&mut self) -> io::Result<Option<bool>> {
        self.buffer.clear();
        match self.socket.get_ref().recv(&mut self.buffer, 0) {
            Ok(_) => Ok(Some(self.matters())),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(Some(false)),
            // The socket's buffer overflowed: anything may have changed.
            Err(error) if error.raw_os_error() == Some(nix::errno::Errno::ENOBUFS as i32) => {
                Ok(Some(true))
            }
            Err(error) => Err(error),
        }
    }

    fn matters(&self) -> bool {
        let Ok(message) = NetlinkMessage::<RouteNetlinkMessage>::deserialize(&self.buffer) else {
            // The message is about parameters, or the crate cannot parse it: an observation is needed.
            return true;
        };
        let replaces = message.header.flags & NLM_F_REPLACE != 0;
        match message.payload {
            // With this family, a bridge reports the state of its ports; the link itself has a separate message.
            NetlinkPayload::InnerMessage(
                RouteNetlinkMessage::NewLink(link) | RouteNetlinkMessage::DelLink(link),
            ) => link.header.interface_family != AddressFamily::Bridge,
            NetlinkPayload::InnerMessage(
                RouteNetlinkMessage::NewRoute(route) | RouteNetlinkMessage::DelRoute(route),
            ) => self.route_matters(&route, replaces),
            _ => true,
        }
    }

    /// Whether a route is relevant. A routing daemon may change thousands of routes, so only these count: the agent's
    /// own, those to the same destinations, and those that replaced another one (IPv4 sends no other event for the
    /// replaced route).
    fn route_matters(&self, route: &RouteMessage, replaces: bool) -> bool {
        let main = route.header.table == RouteHeader::RT_TABLE_MAIN;
        let own = u8::from(route.header.protocol) == ROUTE_PROTOCOL;
        let wanted = observe::destination(route).is_some_and(|net| self.routes.contains(&net));
        main && (own || wanted || replaces)
    }
}
