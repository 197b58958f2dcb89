//! Notices, with which the new node of a VM redirects the other nodes before BGP does.
//!
//! FRR holds each update for 50 ms, on the VM's node and again on a route reflector. A node that gets a notice writes the
//! entries that FRR will write, and FRR owns them from then on. So a lost notice only makes the move slower.

use std::net::IpAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use trilith_types::names::MacAddr;
use trilith_types::networks::catalog::Member;

use super::names;
use super::scope::Scope;

/// The time after which a notice is dropped, so that it cannot undo a later move. The sender counts from the arrival of the
/// VM, and the receiver from the start of the TLS handshake, which needs the sender.
pub const LIFETIME: Duration = Duration::from_millis(500);

/// The message that a port of a managed network is on the sender's node now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notice {
    /// The Ethernet address of the port.
    pub arrived: MacAddr,
    /// The number of its network.
    pub network: u16,
    /// Its IP addresses.
    pub addresses: Vec<IpAddr>,
}

impl Scope<'_> {
    /// The notice for a port, with each other node that has its network. A bridged network needs none.
    pub(super) fn notices(&self, member: Member<'_>) -> Vec<(IpAddr, Notice)> {
        let Member { port, network, .. } = member;
        if !network.is_managed() {
            return Vec::new();
        }
        let notice = Notice {
            arrived: port.mac,
            network: network.number,
            addresses: port.addresses.clone(),
        };
        let nodes = self.observed.tunnel_ends.get(&names::tunnel(network.number));
        nodes.into_iter().flatten().map(|node| (*node, notice.clone())).collect()
    }
}
