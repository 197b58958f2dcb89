//! Reads the results of neighbour discovery (ARP, NDP).

use std::net::IpAddr;

use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::neighbour::{NeighbourAddress, NeighbourAttribute, NeighbourMessage};

use super::NetlinkError;
use super::connection::Connection;

/// Whether the kernel has a MAC address for this neighbour.
pub(crate) async fn is_resolved(address: IpAddr) -> Result<bool, NetlinkError> {
    let wanted = NeighbourAttribute::Destination(match address {
        IpAddr::V4(address) => NeighbourAddress::Inet(address),
        IpAddr::V6(address) => NeighbourAddress::Inet6(address),
    });
    let connection = Connection::open().map_err(NetlinkError::Open)?;
    let request = RouteNetlinkMessage::GetNeighbour(NeighbourMessage::default());
    let is_mac = |it: &NeighbourAttribute| matches!(it, NeighbourAttribute::LinkLayerAddress(_));
    Ok(connection.dump("neighbours", request).await?.iter().any(|message| {
        matches!(message, RouteNetlinkMessage::NewNeighbour(entry)
            if entry.attributes.contains(&wanted) && entry.attributes.iter().any(is_mac))
    }))
}
