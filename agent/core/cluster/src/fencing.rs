//! Decides when a node is fenced, so that its VMs can start on other nodes, and when it is
//! released.
//!
//! A fence ends VMs and cannot be taken back. What can be taken back does not wait for a fence: the
//! VMs of a silent node are paused, and Ceph stops waiting for its OSDs ([`ceph::down`]).
//!
//! # Invariant
//!
//! From the moment at which [`Fence::storage`] is set, no protected VM of the fenced boot can send
//! a frame or write to a disk. Only then does [`super::vms::decision`] count these VMs as ended.
//!
//! VMs hold no lease if there is one coordinator, or if fencing is off. Only a person can fence
//! their node, and the only proof for the network is then that person's word that it is off.
//!
//! # Timeline
//!
//! 1. Most coordinators miss the node, and a VM waits for it. Its BMC or its PDUs report it as off;
//!    or the delay is over ([`patience`]) and a VM could start elsewhere
//!    ([`super::vms::placement::prospects`]). The controller writes a [`Fence`] for the node's
//!    boot. A person who confirms that the node is off writes one too.
//! 2. The coordinators grant this boot no more leases. When most of them report that their last
//!    lease is over, the VMs are off the network ([`Fence::network`]).
//! 3. Ceph blocks all addresses of the node, and marks its OSDs as down. Now the VMs cannot write
//!    to their disks ([`Fence::storage`]).
//! 4. If the node led Postgres, the election begins ([`database`]).
//! 5. If a VM with a device of the node waits, or the node is on and silent for longer than a boot,
//!    its BMC or its PDUs switch it off, and then on again. If that fails, such a VM waits for the
//!    node's watchdog ([`trilith_protocol::keeper::guard`]).
//! 6. The node reports another boot. Ceph admits it again, and the record is removed.
//!
//! # Why the invariant holds
//!
//! - Silence only begins a fence. The proofs are steps 2 and 3, and neither needs an answer of the
//!   node: its kernel ends the lease ([`trilith_protocol::keeper`]), and the OSDs enforce the blocklist.
//! - A fence names one boot, and Ceph blocks the node until another boot reports or a new node
//!   needs the addresses. If entries are missing from the blocklist, step 3 is repeated.
//! - Each step is recorded, and can be repeated by another controller. The record is checked just
//!   before each command. A late command of a former controller is corrected in a later round.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use trilith_node::render::rollout::settings::NodeEntry;
use trilith_protocol::keeper::Status;
use trilith_types::names::{NodeId, NodeName};
use utoipa::ToSchema;

pub use crate::records::stored::fencing::{Fence, Hold};
use crate::records::stored::vms::NodeVms;
use ceph::Storage;
use patience::Patience;

pub mod bmc; // whether a management controller or an outlet belongs to a node
pub mod ceph; // the commands for the monitors
pub mod database; // the entries of Patroni that a fence makes obsolete
pub mod patience; // for how long nodes have been silent
#[cfg(test)]
mod tests;

/// The reason why a node that has never run a VM cannot be confirmed as off.
pub const NEVER_REPORTED: &str = "it has never reported";

/// The longest hold in seconds.
pub const LONGEST_HOLD: u64 = 7 * 86_400;
/// The seconds after the boot time in which a fenced node is restarted although no VM needs that.
/// Later, a person may be working on it.
const RESTART_WINDOW_SECONDS: u64 = 600;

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
    /// The present shutdown of the whole cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shutdown: Option<crate::records::stored::shutdown::Progress>,
    /// The state of the UPS; missing if no coordinator watches one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ups: Option<crate::records::stored::shutdown::Reading>,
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
    /// Present if the cluster file of any node turns fencing off: the nodes that have yet to confirm that. VMs need their leases until
    /// the list is empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>)]
    pub fencing_off: Option<Vec<NodeName>>,
}

impl Availability {
    /// [`Self::fencing_off`] as text for people.
    pub fn without_fencing(&self) -> Option<String> {
        let names: Vec<&str> = self.fencing_off.as_ref()?.iter().map(NodeName::as_str).collect();
        Some(if names.is_empty() {
            "fencing is turned off: VMs need no lease, and do not start elsewhere by themselves"
                .into()
        } else {
            format!(
                "fencing is turned off, but not on {}: VMs still need their leases",
                names.join(", ")
            )
        })
    }
}

/// A node of the cluster file.
#[derive(Debug, Clone, Copy)]
pub struct Node<'a> {
    /// Whether the node is a coordinator.
    pub coordinator: bool,
    /// Whether the node has a session in ZooKeeper.
    pub alive: bool,
    /// The node's last report.
    pub report: Option<&'a NodeVms>,
}

/// The nodes of the cluster file.
pub type Nodes<'a> = BTreeMap<NodeId, Node<'a>>;

impl Node<'_> {
    /// The last status of the node's keeper.
    pub fn keeper(&self) -> Option<&Status> {
        self.report?.keeper.as_ref()
    }

    /// Why the node should not be the primary; `None` also if the node does not answer.
    pub fn illness(&self) -> Option<&str> {
        self.keeper().filter(|_| self.alive)?.ill.as_deref()
    }

    /// Whether the node's VMs are paused without a lease.
    pub fn is_protected(&self) -> bool {
        self.keeper().is_some_and(|keeper| keeper.protects)
    }
}

/// Whether most coordinators answer and report a status for which `agrees` holds.
fn majority_agrees(nodes: &Nodes<'_>, agrees: impl Fn(&Status) -> bool) -> bool {
    let coordinators = || nodes.values().filter(|node| node.coordinator);
    let agreeing = coordinators().filter(|node| node.alive && node.keeper().is_some_and(&agrees));
    agreeing.count() * 2 > coordinators().count()
}

/// The nodes with a keeper that most coordinators miss. This is known seconds before their sessions
/// end.
pub fn missed(nodes: &Nodes<'_>) -> BTreeSet<NodeId> {
    let suspects = nodes.values().filter_map(Node::keeper).flat_map(|keeper| &keeper.silent);
    suspects
        .filter(|id| nodes.get(id).and_then(Node::keeper).is_some())
        .copied()
        .filter(|id| majority_agrees(nodes, |keeper| keeper.silent.contains(id)))
        .collect()
}

/// The [`missed`] nodes whose VMs need a lease. The controller begins a fence only for these.
pub fn silent(nodes: &Nodes<'_>) -> BTreeSet<NodeId> {
    missed(nodes).into_iter().filter(|id| nodes.get(id).is_some_and(Node::is_protected)).collect()
}

/// The nodes that have yet to confirm that fencing is off; `None`: no node turns it off. See
/// [`Availability::fencing_off`].
pub fn unconfirmed(nodes: &Nodes<'_>) -> Option<Vec<NodeId>> {
    let has_fencing_off = |node: &Node<'_>| node.keeper().is_some_and(|keeper| keeper.fencing_off);
    let has_reported = |node: &Node<'_>| node.report.is_some_and(|report| !report.boot.is_empty());
    let with_fencing =
        nodes.iter().filter(|(_, node)| has_reported(node) && !has_fencing_off(node));
    nodes.values().any(has_fencing_off).then(|| with_fencing.map(|(id, _)| *id).collect())
}

/// The primary; `None`: there is none, or the report of a former one is still there.
pub fn primary(nodes: &Nodes<'_>) -> Option<NodeId> {
    let missed_nodes = missed(nodes);
    let claims_lease =
        |node: &Node<'_>| node.alive && node.keeper().is_some_and(|keeper| keeper.primary);
    let mut claimants =
        nodes.iter().filter(|(id, node)| claims_lease(node) && !missed_nodes.contains(id));
    let (id, _) = claimants.next()?;
    claimants.next().is_none().then_some(*id)
}

/// The state from which the next steps follow.
#[derive(Debug, Clone)]
pub struct View<'a> {
    /// The nodes of the cluster file.
    pub nodes: &'a Nodes<'a>,
    /// The addresses of each node on all core networks.
    pub addresses: BTreeMap<NodeId, &'a [IpAddr]>,
    /// The fences that are on record.
    pub fences: &'a BTreeMap<NodeId, Fence>,
    /// The times for which nodes have been silent, and the settings.
    pub patience: &'a Patience,
    /// The observations about VMs, Ceph and power.
    pub facts: &'a Facts,
}

/// The kinds of devices that switch a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Device {
    /// Its management controller.
    Bmc,
    /// The outlets of its power supplies.
    Outlets,
}

impl Device {
    /// The devices of a node, in the order in which they are tried.
    pub fn all_of(node: &NodeEntry) -> impl Iterator<Item = Self> + use<> {
        let outlets = (!node.outlets.is_empty()).then_some(Self::Outlets);
        node.bmc.as_ref().map(|_| Self::Bmc).into_iter().chain(outlets)
    }
}

/// The controller's observations about VMs, Ceph and the power of servers.
#[derive(Debug, Clone, Default)]
pub struct Facts {
    /// Whether there is a [`Hold`].
    pub is_held: bool,
    /// The nodes that a VM waits for.
    pub awaited: BTreeSet<NodeId>,
    /// The awaited nodes whose end would help a VM ([`super::vms::placement::prospects`]).
    pub useful: BTreeSet<NodeId>,
    /// The nodes with a BMC or outlets.
    pub switchable: BTreeSet<NodeId>,
    /// The drained nodes. A person may be working on them.
    pub drained: BTreeSet<NodeId>,
    /// The nodes that a device has reported as off after their last boot had reported.
    pub off: BTreeMap<NodeId, Device>,
    /// The time for which a device has reported a silent node as on, without a break.
    pub on: BTreeMap<NodeId, Duration>,
    /// The nodes for which [`Step::SwitchOn`] has failed, longer ago than a session lasts.
    pub unanswered: BTreeSet<NodeId>,
    /// The state of Ceph.
    pub storage: Storage,
    /// The addresses that Ceph blocks, if they were read after the last change of a fence.
    pub blocked: Option<BTreeSet<IpAddr>>,
    /// Whether commits of Postgres wait for a replica.
    pub synchronous: bool,
    /// The time, in seconds since 1970-01-01 UTC.
    pub now: u64,
}

/// The next step for one node. It must not be carried out if its record has changed since it was
/// read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Write the record.
    Write(Fence),
    /// Send the commands [`ceph::block`], [`ceph::down`] and [`ceph::fail_manager`] to Ceph, and
    /// then set [`Fence::storage`].
    Block,
    /// Try to remove the entries that [`database::obsolete`] names, and then set
    /// [`Fence::database`].
    Elect,
    /// If the server is on, set [`Fence::was_on`], so that another controller would know it. If
    /// that is set or the server is off, switch it off. Then set [`Fence::power`], and
    /// [`Fence::restart`] if it was on.
    SwitchOff,
    /// Try to switch the server off, and then clear [`Fence::unchecked`].
    KeepOff,
    /// Switch the server on. When it is reported as on, clear [`Fence::restart`].
    SwitchOn,
    /// Send the commands [`ceph::admit`] to Ceph, and then remove the record.
    Release,
}

impl View<'_> {
    /// Whether the cluster file and the absence of a hold permit fencing.
    fn may_fence(&self) -> bool {
        self.patience.policy.fencing && !self.facts.is_held
    }

    /// Whether the power of a node can be switched, and no person may be working on the node.
    fn may_switch(&self, id: NodeId) -> bool {
        let Facts { is_held, switchable, drained, .. } = self.facts;
        !is_held && switchable.contains(&id) && !drained.contains(&id)
    }
}

/// The next steps. A new record must be written only if the report of its node has not changed.
pub fn next(view: &View<'_>) -> BTreeMap<NodeId, Step> {
    let silent_nodes = silent(view.nodes);
    let mut steps = BTreeMap::new();
    for id in view.nodes.keys().filter(|id| !view.fences.contains_key(id)) {
        let fence = if silent_nodes.contains(id) {
            fence_of_silent_node(*id, silent_nodes.len(), view)
        } else {
            fence_of_stray_block(*id, view)
        };
        steps.extend(fence.map(|fence| (*id, Step::Write(fence))));
    }
    for (id, fence) in view.fences {
        steps.extend(advance(*id, fence, view).map(|step| (*id, step)));
    }
    steps
}

/// The fence of a silent node, if it is due: step 1 of the timeline. `silent_count` includes this
/// node.
fn fence_of_silent_node(id: NodeId, silent_count: usize, view: &View<'_>) -> Option<Fence> {
    let View { facts, patience, .. } = view;
    let storage_permits = match facts.storage {
        Storage::Unknown => false,
        // If several nodes are silent, the data needs them back, and a fence would restart them
        // when they return.
        Storage::Partial => silent_count <= 1 || patience.exceeds_boot_time(id),
        Storage::Available => true,
    };
    let is_overdue = patience.is_delay_over(id) && storage_permits && facts.useful.contains(&id);
    let reported_off_by = facts.off.get(&id).filter(|_| facts.awaited.contains(&id));
    let is_due = is_overdue || reported_off_by.is_some();
    if !view.may_fence() || !is_due {
        return None;
    }

    let node = view.nodes.get(&id)?;
    let report = node.report?;
    let keeper = node.keeper()?;
    let addresses = view.addresses.get(&id)?;
    Some(Fence {
        boot: report.boot.clone(),
        addresses: addresses.to_vec(),
        since: facts.now,
        power: reported_off_by.map(|_| facts.now),
        outlets: reported_off_by == Some(&Device::Outlets),
        watchdog: keeper.watchdog,
        guard: keeper.guard,
        ..Fence::default()
    })
}

/// A fence of no boot for a node that Ceph blocks without a record, as after a late command of a
/// former controller. Its only step is the release.
fn fence_of_stray_block(id: NodeId, view: &View<'_>) -> Option<Fence> {
    let blocked = view.facts.blocked.as_ref()?;
    let addresses = view.addresses.get(&id)?;
    let node_answers = view.nodes.get(&id).is_some_and(|node| node.alive && node.report.is_some());
    let is_blocked = addresses.iter().any(|address| blocked.contains(address));
    (node_answers && is_blocked).then(|| Fence {
        addresses: addresses.to_vec(),
        since: view.facts.now,
        ..Fence::default()
    })
}

/// The next step of a fence that is on record.
fn advance(id: NodeId, fence: &Fence, view: &View<'_>) -> Option<Step> {
    let Some(node) = view.nodes.get(&id) else {
        // A removed node stays blocked, until a new one needs its addresses.
        let mut used_addresses = view.addresses.values().copied().flatten();
        let is_reused = used_addresses.any(|address| fence.addresses.contains(address));
        return is_reused.then_some(Step::Release);
    };
    let has_new_boot = node.report.is_some_and(|report| report.boot != fence.boot);
    let is_back = has_new_boot && node.alive;
    // The new boot may be from just before the power was cut, so the server is switched on at least
    // once before its report counts.
    let is_first_attempt = !view.facts.unanswered.contains(&id);
    if fence.restart && (is_first_attempt || !is_back) {
        return (is_first_attempt || view.may_switch(id)).then_some(Step::SwitchOn);
    }
    if has_new_boot {
        return Some(Step::Release);
    }
    if fence.storage.is_some() {
        return advance_after_block(id, fence, view);
    }
    if fence.unchecked && view.may_switch(id) {
        return Some(Step::KeepOff);
    }
    // The API writes the fence that a person requests, and has no addresses for it.
    if fence.addresses.is_empty()
        && let Some(addresses) = view.addresses.get(&id)
        && !addresses.is_empty()
    {
        return Some(Step::Write(Fence { addresses: addresses.to_vec(), ..fence.clone() }));
    }
    if fence.network.is_some() {
        return Some(Step::Block);
    }
    let is_lease_over =
        majority_agrees(view.nodes, |keeper| keeper.refused.get(&id) == Some(&fence.boot));
    is_lease_over.then(|| Step::Write(Fence { network: Some(view.facts.now), ..fence.clone() }))
}

/// The next step of a fence whose addresses Ceph has blocked: steps 4 and 5 of the timeline.
fn advance_after_block(id: NodeId, fence: &Fence, view: &View<'_>) -> Option<Step> {
    let View { facts, patience, .. } = view;
    if let Some(blocked) = &facts.blocked
        && fence.addresses.iter().any(|address| !blocked.contains(address))
    {
        // The proof no longer holds, as after a late release by a former controller.
        return Some(Step::Write(Fence { storage: None, ..fence.clone() }));
    }
    if fence.database.is_none() && (facts.synchronous || fence.power.is_some()) {
        return Some(Step::Elect);
    }
    if fence.power.is_some() {
        return None;
    }
    if let Some(device) = facts.off.get(&id) {
        return Some(Step::Write(Fence {
            power: Some(facts.now),
            outlets: *device == Device::Outlets,
            restart: fence.was_on,
            ..fence.clone()
        }));
    }
    if fence.ended.is_none()
        && let Some(guard_time) = fence.guarded_for()
        && patience.lease_ended_for(id) >= guard_time
    {
        return Some(Step::Write(Fence { ended: Some(facts.now), ..fence.clone() }));
    }

    let boot_time = patience.policy.boot_time.as_duration();
    // After a power failure that has included the BMC, the boot begins when the power returns.
    let had_power_to_boot = facts.on.get(&id).is_some_and(|on_for| *on_for >= boot_time);
    let is_boot_overdue = patience.exceeds_boot_time(id) && had_power_to_boot;
    // The time of day may be wrong, so it can only prevent a restart.
    let fence_age = facts.now.saturating_sub(fence.since);
    let hangs = is_boot_overdue && fence_age < boot_time.as_secs() + RESTART_WINDOW_SECONDS;
    let needs_restart = hangs || facts.useful.contains(&id);
    (needs_restart && view.may_fence() && view.may_switch(id)).then_some(Step::SwitchOff)
}
