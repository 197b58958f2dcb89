//! The orders that a keeper gets from the controller of its node, and the status that it returns.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use trilith_types::names::{MacAddr, NodeId, VmId};

use super::Millis;

/// The socket on which the controller sends [`Orders`] and reads the [`Status`], each as a line of
/// JSON.
pub const SOCKET: &str = "/run/trilith-keeper/keeper.sock";
/// The controller's copy of [`Orders::fenced`] on the disk, in JSON. With it, a coordinator grants
/// leases after a boot without ZooKeeper. It has every fence that the node has reported in
/// [`Status::refused`].
pub const STORED_FENCES: &str = "/var/lib/trilith-controller/fences.json";
/// The file in which the keeper stores its last [`Orders`] of this boot, in JSON.
pub const STORED_ORDERS: &str = "/run/trilith-keeper/orders.json";

/// The fenced boot of each node that has one.
pub type Fenced = BTreeMap<NodeId, String>;
/// The placeholder for the boot ID in [`Fenced`] if a fence record cannot be parsed. Keepers then
/// grant the node no lease. They do not report the fence to the node, because it would reboot in a
/// loop.
pub const UNKNOWN_BOOT: &str = "unknown";

/// The part of the records in ZooKeeper that the keeper needs, and the health of its node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Orders {
    /// The boots that must get no lease.
    pub fenced: Fenced,
    /// The VMs that are paused without a lease, with the addresses of their NICs; `None`: this node
    /// cannot be fenced, and its VMs need no lease.
    pub protected: Option<BTreeMap<VmId, Vec<MacAddr>>>,
    /// The links of the unfiltered ports of the protected VMs, whose frames need the lease with any
    /// source address.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unfiltered: BTreeSet<String>,
    /// The VMs with PCI devices that a node with a watchdog ends without a lease
    /// ([`super::guard`]).
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub guarded: BTreeSet<VmId>,
    /// The time without a lease after which the guarded VMs end; `None`: never.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guard: Option<Millis>,
    /// The VMs that continue when the lease returns (`trilith_cluster::vms::targets::confirmed`);
    /// `None`: all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub confirmed: Option<BTreeSet<VmId>>,
    /// The last request for another primary.
    pub handover: Option<Handover>,
    /// Why this coordinator should not be the primary, as text for people.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ill: Option<String>,
}

/// The request to make a coordinator the primary. It is tried once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handover {
    /// The coordinator.
    pub to: NodeId,
    /// The number of the request.
    pub number: u64,
}

/// The state of a keeper, as its node reports it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "they are independent, and older releases skip them"
)]
pub struct Status {
    /// Whether the node is the primary.
    pub primary: bool,
    /// Whether the VMs of the node are paused without a lease.
    pub protects: bool,
    /// Whether [`Self::guard`] is [`super::guard::SHORTEST`], the only time that older releases
    /// know. The controller adds this.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub watchdog: bool,
    /// [`Orders::guard`]. The controller reports it only if the node has a hardware watchdog.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guard: Option<Millis>,
    /// Whether the node's cluster file turns fencing off. The controller adds this.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub fencing_off: bool,
    /// The nodes that have not asked this coordinator for a lease for longer than it lasts, or have
    /// lost a [`super::Path`].
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub silent: BTreeSet<NodeId>,
    /// The nodes that this coordinator has had no request from on the storage network for the
    /// length of a lease. Ceph will soon drop the watches of their VMs. A node stays in the set
    /// until the watches are back ([`super::watches`]).
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub late: BTreeSet<NodeId>,
    /// The fenced boots that have no lease of this coordinator any more, and will get none.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub refused: BTreeMap<NodeId, String>,
    /// [`Orders::ill`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ill: Option<String>,
}

impl Status {
    /// The status without the refusals that a boot would forget, because they are not in
    /// [`STORED_FENCES`] yet.
    #[must_use]
    pub fn lasting(mut self, stored: &Fenced) -> Self {
        self.refused.retain(|node, boot| stored.get(node) == Some(boot));
        self
    }
}
