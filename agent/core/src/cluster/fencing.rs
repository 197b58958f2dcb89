//! Decides when a node is fenced, so that its VMs can start on other nodes, and when it is released.
//!
//! 1. Most coordinators miss the node, and a VM waits for it or for its OSDs. The controller writes a [`Fence`] for the
//!    node's boot, which is never taken back. A person who confirms that the node is off writes one too.
//! 2. The coordinators grant this boot no more leases. When most of them report that their last one is over, the VMs are
//!    off the network ([`super::keeper`]).
//! 3. Ceph blocks all addresses of the node, and takes its OSDs for dead. Now the VMs cannot write to their disks, and
//!    [`super::vms::decision`] counts them as ended.
//! 4. If it led Postgres, the election begins ([`database`]).
//! 5. If a VM with a device of the node waits, or the node stays silent, its BMC or its PDUs switch it off, and then on
//!    again. If that fails, such a VM waits for the node's watchdog ([`super::keeper::guard`]).
//! 6. The node reports another boot. Ceph admits it again, and the record is removed.
//!
//! Each step is recorded, and can be repeated by another controller.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Range;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use utoipa::ToSchema;

use super::keeper::Status;
use super::vms::NodeVms;
use crate::types::names::{NodeId, NodeName};
use crate::types::vms::is_default;

pub mod bmc; // whether a management controller or an outlet belongs to a node
pub mod database; // the entries of Patroni that a fence makes obsolete
#[cfg(test)]
mod tests;

/// The folder of the [`Fence`] of each node, by its ID.
pub const FENCES: &str = "/trilith/vms/fences";
/// The [`Hold`].
pub const HOLD: &str = "/trilith/vms/hold";
/// The last [`Handover`](super::keeper::Handover).
pub const HANDOVER: &str = "/trilith/vms/handover";

/// The reason why a node that has never run a VM cannot be confirmed as off.
pub const NEVER_REPORTED: &str = "it has never reported";

/// The longest hold in seconds.
pub const LONGEST_HOLD: u64 = 7 * 86_400;
/// The time after which Ceph would admit a fenced node by itself, in seconds: ten years. Ceph's default is one hour.
const BLOCKED: u32 = 10 * 365 * 86_400;
/// The seconds after the beginning of a fence in which a silent node is restarted although no VM needs that. Before, it may
/// return by itself. Later, a person may be working on it.
const RESTARTS: Range<u64> = 60..600;

/// The record of a node that is fenced. Times are seconds since 1970-01-01 UTC. No proof depends on them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "they are independent, and older releases skip them"
)]
pub struct Fence {
    /// The kernel's ID of the boot that is fenced.
    pub boot: String,
    /// The addresses that Ceph blocks.
    #[schema(value_type = Vec<String>)]
    pub addresses: Vec<IpAddr>,
    /// When most coordinators have missed the node.
    pub since: u64,
    /// When it was certain that its VMs are off the network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network: Option<u64>,
    /// When it was certain that they cannot write to their disks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<u64>,
    /// When it was certain that the server is off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub power: Option<u64>,
    /// The operator or token that has confirmed this; missing if it was the BMC or the PDUs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub witness: Option<String>,
    /// Whether the server was on before the first command to switch it off.
    #[serde(default, skip_serializing_if = "is_default")]
    pub was_on: bool,
    /// Whether the BMC or the PDUs have switched it off, and have yet to switch it on again.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restart: bool,
    /// Whether it was the PDUs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub outlets: bool,
    /// Whether only a person has confirmed that it is off, and its BMC or PDUs have yet to make sure.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unchecked: bool,
    /// Whether a hardware watchdog guards this boot, so that its VMs with PCI devices end without a lease.
    #[serde(default, skip_serializing_if = "is_default")]
    pub watchdog: bool,
    /// When it was certain that they have ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended: Option<u64>,
    /// When Postgres was free to elect another leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub database: Option<u64>,
}

impl Fence {
    /// Whether even the VMs with PCI devices are certain to be silent.
    pub fn has_ended_all(&self) -> bool {
        self.power.or(self.ended).is_some()
    }
}

/// A time during which no fence begins, and no VM starts on another node by itself. Leases end as always.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Hold {
    /// Its end, in seconds since 1970-01-01 UTC.
    pub until: u64,
    /// The name of the operator or token that has requested it.
    pub creator: String,
}

/// The request for a [`Hold`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewHold {
    /// Its length in seconds.
    #[schema(minimum = 1, maximum = 604_800)]
    pub seconds: u64,
}

/// The state of high availability, as the API shows it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Availability {
    /// The coordinator that holds the floating addresses; missing if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub primary: Option<NodeName>,
    /// The present hold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold: Option<Hold>,
    /// The nodes that most coordinators miss.
    #[schema(value_type = Vec<String>)]
    pub silent: Vec<NodeName>,
    /// The fenced nodes, by their names.
    #[schema(value_type = BTreeMap<String, Fence>)]
    pub fences: BTreeMap<NodeName, Fence>,
    /// The nodes that could not be fenced. If one of them fails, its VMs wait for it.
    #[schema(value_type = Vec<String>)]
    pub unprotected: Vec<NodeName>,
    /// The nodes whose BMC or PDUs could not switch them off, each with the reason.
    #[schema(value_type = BTreeMap<String, String>)]
    pub bmcs: BTreeMap<NodeName, String>,
    /// The coordinators that leave the floating addresses to others, each with the reason.
    #[serde(default)]
    #[schema(value_type = BTreeMap<String, String>)]
    pub ill: BTreeMap<NodeName, String>,
}

/// A node of the cluster file.
#[derive(Debug, Clone, Copy)]
pub struct Node<'a> {
    /// Whether it is a coordinator.
    pub coordinator: bool,
    /// Whether it has a session in ZooKeeper.
    pub alive: bool,
    /// Its last report.
    pub report: Option<&'a NodeVms>,
}

/// The nodes of the cluster file.
pub type Nodes<'a> = BTreeMap<NodeId, Node<'a>>;

impl Node<'_> {
    /// The last state of its keeper.
    pub fn keeper(&self) -> Option<&Status> {
        self.report?.keeper.as_ref()
    }

    /// Why it should not be the primary, if it answers.
    pub fn illness(&self) -> Option<&str> {
        self.keeper().filter(|_| self.alive)?.ill.as_deref()
    }

    /// Whether its VMs stand still without a lease.
    pub fn is_protected(&self) -> bool {
        self.keeper().is_some_and(|keeper| keeper.protects)
    }
}

/// Whether most coordinators answer and agree.
fn majority(nodes: &Nodes<'_>, agrees: impl Fn(&Status) -> bool) -> bool {
    let coordinators = || nodes.values().filter(|node| node.coordinator);
    let agreeing = coordinators().filter(|node| node.alive && node.keeper().is_some_and(&agrees));
    agreeing.count() * 2 > coordinators().count()
}

/// The protected nodes that most coordinators miss. This is known seconds before their sessions end.
pub fn silent(nodes: &Nodes<'_>) -> BTreeSet<NodeId> {
    let missed = nodes.values().filter_map(Node::keeper).flat_map(|keeper| &keeper.silent);
    let protected = missed.filter(|id| nodes.get(id).is_some_and(Node::is_protected)).copied();
    protected.filter(|id| majority(nodes, |keeper| keeper.silent.contains(id))).collect()
}

/// The primary; `None`: there is none, or the report of a former one is still there.
pub fn primary(nodes: &Nodes<'_>) -> Option<NodeId> {
    let silent = silent(nodes);
    let holds = |node: &Node<'_>| node.alive && node.keeper().is_some_and(|keeper| keeper.primary);
    let mut all = nodes.iter().filter(|(id, node)| holds(node) && !silent.contains(id));
    all.next().filter(|_| all.next().is_none()).map(|(id, _)| *id)
}

/// The state from which the next steps follow.
#[derive(Debug, Clone)]
pub struct View<'a> {
    /// The nodes of the cluster file.
    pub nodes: &'a Nodes<'a>,
    /// Their addresses on all core networks.
    pub addresses: BTreeMap<NodeId, &'a [IpAddr]>,
    /// The records.
    pub fences: &'a BTreeMap<NodeId, Fence>,
    /// The nodes that a VM waits for; none during a hold.
    pub awaited: BTreeSet<NodeId>,
    /// The silent nodes whose OSDs Ceph still waits for, so that the disks of VMs elsewhere hang; none during a hold.
    pub stalling: BTreeSet<NodeId>,
    /// The nodes with a BMC or outlets; none during a hold.
    pub switchable: BTreeSet<NodeId>,
    /// The nodes whose lease has been over for [`super::keeper::guard::CERTAIN`], by the controller's own clock.
    pub overdue: BTreeSet<NodeId>,
    /// Whether commits of Postgres wait for a replica.
    pub synchronous: bool,
    /// The time, in seconds since 1970-01-01 UTC.
    pub now: u64,
}

/// The next step for one node. It must not be carried out if its record has changed since it was read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Write the record.
    Write(Fence),
    /// Send the commands [`block`] and [`dead`] to Ceph, and then set [`Fence::storage`].
    Block,
    /// Try to remove the entries that [`database::obsolete`] names, and then set [`Fence::database`].
    Elect,
    /// If the server is on, set [`Fence::was_on`], so that another controller would know it. If that is set or the server is
    /// off, switch it off. Then set [`Fence::power`], and [`Fence::restart`] if it was on.
    SwitchOff,
    /// Try to switch the server off, and then clear [`Fence::unchecked`].
    KeepOff,
    /// Try to switch the server on, and then clear [`Fence::restart`].
    SwitchOn,
    /// Send the commands [`admit`] to Ceph, and then remove the record.
    Release,
}

/// The next steps.
pub fn next(view: &View<'_>) -> BTreeMap<NodeId, Step> {
    let new = &silent(view.nodes) & &(&view.awaited | &view.stalling);
    let new = new.into_iter().filter(|id| !view.fences.contains_key(id)).filter_map(|id| {
        let node = view.nodes.get(&id)?;
        let (boot, watchdog) = (node.report?.boot.clone(), node.keeper()?.watchdog);
        let (addresses, since) = (view.addresses.get(&id)?.to_vec(), view.now);
        Some((id, Step::Write(Fence { boot, addresses, since, watchdog, ..Fence::default() })))
    });
    let open = view.fences.iter().filter_map(|(id, fence)| Some((*id, advance(*id, fence, view)?)));
    new.chain(open).collect()
}

fn advance(id: NodeId, fence: &Fence, view: &View<'_>) -> Option<Step> {
    let Some(node) = view.nodes.get(&id) else {
        // A removed node stays blocked, until a new one needs its addresses.
        let mut used = view.addresses.values().copied().flatten();
        return used.any(|it| fence.addresses.contains(it)).then_some(Step::Release);
    };
    if fence.restart {
        return Some(Step::SwitchOn);
    }
    if node.report.is_some_and(|report| report.boot != fence.boot) {
        return Some(Step::Release);
    }
    if fence.storage.is_some() {
        return after_storage(id, fence, view);
    }
    if fence.unchecked && view.switchable.contains(&id) {
        return Some(Step::KeepOff);
    }
    // The API, which writes the fence of a person, does not know the addresses.
    if let Some(own) =
        view.addresses.get(&id).filter(|own| fence.addresses.is_empty() && !own.is_empty())
    {
        return Some(Step::Write(Fence { addresses: own.to_vec(), ..fence.clone() }));
    }
    if fence.network.is_some() {
        return Some(Step::Block);
    }
    let is_closed = majority(view.nodes, |keeper| keeper.refused.get(&id) == Some(&fence.boot));
    is_closed.then(|| Step::Write(Fence { network: Some(view.now), ..fence.clone() }))
}

fn after_storage(id: NodeId, fence: &Fence, view: &View<'_>) -> Option<Step> {
    if fence.database.is_none() && (view.synchronous || fence.power.is_some()) {
        return Some(Step::Elect);
    }
    if fence.watchdog && !fence.has_ended_all() && view.overdue.contains(&id) {
        return Some(Step::Write(Fence { ended: Some(view.now), ..fence.clone() }));
    }
    let hangs = RESTARTS.contains(&view.now.saturating_sub(fence.since))
        && majority(view.nodes, |keeper| keeper.silent.contains(&id));
    let is_possible = fence.power.is_none() && view.switchable.contains(&id);
    (is_possible && (hangs || view.awaited.contains(&id))).then_some(Step::SwitchOff)
}

/// The commands that shut all Ceph clients of a node out.
pub fn block(fence: &Fence) -> Vec<Value> {
    let add = |it| json!({ "prefix": "osd blocklist", "blocklistop": "add", "addr": it, "expire": f64::from(BLOCKED) });
    fence.addresses.iter().map(written).map(add).collect()
}

/// The commands that undo [`block`].
pub fn admit(fence: &Fence) -> Vec<Value> {
    let remove = |it| json!({ "prefix": "osd blocklist", "blocklistop": "rm", "addr": it });
    fence.addresses.iter().map(written).map(remove).collect()
}

/// An address with port and nonce 0, which stands for all clients that have it.
fn written(address: &IpAddr) -> String {
    format!("{}/0", std::net::SocketAddr::new(*address, 0))
}

/// The question for the OSDs of a node. Ceph refuses it if the node has none.
pub fn osds(node: &NodeName) -> Value {
    json!({ "prefix": "osd ls-tree", "name": node, "format": "json" })
}

/// The question for the states of the OSDs of a node. Ceph refuses it if the node has none.
pub fn osd_states(node: &NodeName) -> Value {
    json!({ "prefix": "osd tree-from", "bucket": node, "format": "json" })
}

/// Whether an OSD is up, from the answer to [`osd_states`]. After an orderly shutdown, none is.
pub fn has_osds_up(states: &Value) -> bool {
    states["nodes"].as_array().into_iter().flatten().any(|osd| osd["status"] == "up")
}

/// The commands with which Ceph stops waiting for the daemons of a node, from the answer to [`osds`]. Without them, the
/// disks of all VMs would hang for half a minute, and a manager that returns would become active while it is blocked.
pub fn dead(node: &NodeName, osds: &Value) -> [Value; 2] {
    let ids: Vec<String> = osds.as_array().into_iter().flatten().map(Value::to_string).collect();
    [
        json!({ "prefix": "osd down", "ids": ids, "definitely_dead": true }),
        json!({ "prefix": "mgr fail", "who": node }),
    ]
}
