//! Reads and changes links, routes and entries.

use std::io;

use rtnetlink::packet_core::{NetlinkMessage, NetlinkPayload, NetlinkSerializable as _};
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::sys::protocols::NETLINK_ROUTE;

use crate::netlink::Netlink;

mod apply; // carries out steps
mod functions; // carries out the steps for a virtual function
mod observe; // reads the state

/// A connection to the kernel's routing.
#[derive(Debug)]
pub(crate) struct Kernel(Netlink);

impl Kernel {
    /// Opens the connection.
    pub(crate) fn open() -> io::Result<Self> {
        Netlink::open(NETLINK_ROUTE).map(Self)
    }

    fn change(&mut self, message: &RouteNetlinkMessage, flags: u16) -> io::Result<()> {
        self.0.change(message.message_type(), flags, &payload(message))
    }

    fn dump(
        &mut self,
        message: &RouteNetlinkMessage,
    ) -> io::Result<impl Iterator<Item = RouteNetlinkMessage> + use<>> {
        Ok(self
            .0
            .dump(message.message_type(), &payload(message))?
            .into_iter()
            .filter_map(|it| parse(&it)))
    }
}

/// Parses a whole message; `None`: it has a form that the library does not know.
pub(crate) fn parse(message: &[u8]) -> Option<RouteNetlinkMessage> {
    match NetlinkMessage::deserialize(message).ok()?.payload {
        NetlinkPayload::InnerMessage(message) => Some(message),
        _ => None,
    }
}

fn payload(message: &RouteNetlinkMessage) -> Vec<u8> {
    let mut bytes = vec![0; message.buffer_len()];
    message.serialize(&mut bytes);
    bytes
}
