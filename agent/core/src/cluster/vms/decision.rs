//! Decides what the controller does next for each VM.
//!
//! A record permits one start at a time, on one node and in one boot of it. The next start is permitted only after three
//! things are certain: the last one is over, no node has got the VM by a live migration ([`super::targets`]), and no
//! program has the VM's disks open. Then QEMU never runs twice for a VM. If a node does not answer, its VMs stay as they
//! are until it is fenced ([`crate::cluster::fencing`]).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::format::{self, NEWEST};
use super::targets::{self, Targets};
use super::{NodeVms, PURGED, Place, Start, Vm, Volumes, disks, moves, snapshots, stops, volume};
use crate::cluster::fencing::Fence;
use crate::types::backoff::Backoff;
use crate::types::names::{NodeId, VmId};
use crate::types::vms::features::Features;
use crate::types::vms::live::Control;
use crate::types::vms::{Ended, Order, Orders, Power};
pub use queue::last_started;
use queue::{Queue, Wait};
use search::{Found, Over, find};

mod queue; // the order of starts
mod search; // where a VM runs
#[cfg(test)]
pub(crate) mod tests;

/// Seconds after which a VM is switched off whose OS does not react to the request to shut down.
pub const PATIENCE: u64 = crate::types::vms::SHUTDOWN_TIMEOUT;

/// Seconds without a failure after which earlier failures no longer count. Longer than the longest pause.
const CALM: u64 = 600;

/// The first and the longest pause after a failure.
const PAUSES: (Duration, Duration) = (Duration::from_secs(5), Duration::from_mins(5));

/// Number of crashes in a row from which people see them as a problem.
const REPEATED: u32 = 3;

/// The problem of a VM whose volumes are open although no node runs it.
const OPEN: &str =
    "it waits because another program has its disks open; after a crash this takes half a minute";

/// The problem of a VM that QEMU has paused because a disk has failed. A client that Ceph has blocked never recovers.
const DISK_ERROR: &str = "it was restarted because Ceph has refused a read or write: see the VM's log in /var/log/libvirt/qemu on its node";

/// Notes of the controller about a VM.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct History {
    /// The last request to shut down, as long as the VM may still react to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stop: Option<Stop>,
    /// Number of failures in a row: crashes, failed starts, and volumes that could not be created or removed.
    pub failures: u32,
    /// Time of the last failure, in seconds since 1970-01-01 UTC.
    pub failed: u64,
    /// The last failure as text for people; `None`: a person need not act yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

impl History {
    /// Whether there is nothing to note.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// A request to shut down.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Stop {
    /// Time at which the request has reached the VM, in seconds since 1970-01-01 UTC; `None`: not yet.
    pub since: Option<u64>,
    /// Seconds until the VM is switched off if its OS does not react; `None`: it is never switched off.
    pub limit: Option<u64>,
    /// Whether the VM starts again afterwards.
    pub restart: bool,
}

impl Default for Stop {
    fn default() -> Self {
        Self { since: None, limit: Some(PATIENCE), restart: false }
    }
}

/// The state of all VMs. The reports must not be older than the records, so read the records first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct View {
    /// The records.
    pub vms: BTreeMap<VmId, Vm>,
    /// The number of the last change of the records and reports. It only grows.
    pub transaction: i64,
    /// The nodes of the cluster, and those that were removed from it.
    pub nodes: BTreeMap<NodeId, NodeView>,
    /// The nodes that are drained.
    pub drained: BTreeSet<NodeId>,
    /// The answers to [`Step::Ask`] of the last call of [`next`], and no older ones: the number of clients that have
    /// volumes of the VM open.
    pub open: BTreeMap<VmId, u64>,
    /// Why VMs of failed nodes have no other node ([`super::placement::recovery`]).
    pub stuck: BTreeMap<VmId, String>,
    /// The VMs that keep higher classes waiting or have done so, and since when: [`Self::next_leading`] of the last view.
    pub leading: BTreeMap<VmId, u64>,
    /// The VMs whose schedules take no snapshots, for lack of space.
    pub without_snapshots: BTreeSet<VmId>,
    /// Whether no VM may start, because the whole cluster shuts down.
    pub is_closed: bool,
    /// The number of coordinators that must miss a node before its snapshots wait.
    pub witnesses: snapshots::Witnesses,
    /// The time, in seconds since 1970-01-01 UTC.
    pub now: u64,
}

impl View {
    /// The nodes that do not answer and may run a VM that could start elsewhere.
    pub fn awaited(&self) -> BTreeSet<NodeId> {
        let vms = self.vms.values().filter(|vm| vm.spec.ha && vm.format <= NEWEST);
        let silent = |vm| if let Found::Silent(node) = find(vm, self) { Some(node) } else { None };
        vms.filter_map(silent).collect()
    }

    /// Whether the cluster file has a node.
    pub(super) fn is_member(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|node| !node.is_removed)
    }

    /// Whether any node runs a release that moves VMs without [`Targets`].
    pub(super) fn has_old_nodes(&self) -> bool {
        let members = self.nodes.values().filter(|node| !node.is_removed);
        members.filter_map(|node| node.report.as_ref()).any(|report| report.format < format::NINTH)
    }

    /// Whether a node answers.
    pub(super) fn is_alive(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|node| node.alive)
    }

    /// Whether a node answers and does not shut down.
    pub(super) fn stays(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(NodeView::stays)
    }
}

/// A node as the controller sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub struct NodeView {
    /// The last report of the node.
    pub report: Option<NodeVms>,
    /// Whether the node has a session in ZooKeeper, and is neither missed by the coordinators nor fenced.
    pub alive: bool,
    /// The boot whose fence is complete.
    pub fenced: Option<String>,
    /// Whether even its VMs with PCI devices are known to have ended.
    pub was_off: bool,
    /// Whether a person, its BMC or its PDUs have confirmed that it is off, which also ends its VMs without high availability.
    pub is_confirmed_off: bool,
    /// Whether the cluster file no longer has it.
    pub is_removed: bool,
}

impl NodeView {
    /// A silent node with this complete fence, if it has one.
    pub fn with_fence(fence: Option<&Fence>) -> Self {
        Self {
            fenced: fence.map(|it| it.boot.clone()),
            was_off: fence.is_some_and(Fence::has_ended_all),
            is_confirmed_off: fence.is_some_and(|it| it.power.is_some()),
            ..Self::default()
        }
    }

    /// Whether the VM can do no harm any more in this boot of the node.
    fn has_fenced(&self, vm: &Vm, boot: &str) -> bool {
        let has_ended = vm.is_protected() || (vm.spec.ha && self.was_off) || self.is_confirmed_off;
        has_ended && self.fenced.as_deref() == Some(boot)
    }
}

/// One step. A step for a VM whose record has changed since it was read must not be carried out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Create the VM's volumes ([`super::storage::create`]), then replace its record by [`created`], or by [`failed`].
    Create(VmId),
    /// Count the clients that have volumes of the VM open ([`super::storage::watchers`]), for the next [`View`].
    Ask(VmId),
    /// Replace the record.
    Write(Box<Vm>),
    /// Carry out the operation with a snapshot ([`snapshots::commands`]), then replace the record by [`snapshots::done`]
    /// and [`snapshots::schedule::pruned`], or by [`snapshots::failed`].
    Snapshot(VmId),
    /// Remove all volumes of the VM, then its record and its name. If that fails, replace the record by [`failed`].
    Remove(VmId),
}

/// The next steps, at most one for each VM. To be called again after each change, and every few seconds, because some
/// steps depend on the time. Records of a newer release are left alone.
pub fn next(view: &View) -> Vec<Step> {
    let (mut steps, mut idle) = (Vec::new(), BTreeSet::new());
    let (queue, twins) = (Queue::of(view), targets::twins(view));
    let hosting = |id| view.nodes.get(&id)?.report.as_ref()?.hosting.as_ref();
    let crowded = super::placement::starts::crowded(hosting, &view.vms);
    for vm in view.vms.values().filter(|vm| vm.format <= NEWEST) {
        let twins = twins.get(&vm.id).map_or_default(Vec::as_slice);
        let wait = crowded.get(&vm.id).copied().map(Wait::Memory).or_else(|| queue.wait(vm));
        match decide(vm, view, wait, twins).or_else(|| snapshots::next(vm, view)) {
            Some(step) => steps.push(step),
            None => _ = idle.insert(&vm.id),
        }
    }
    let scheduled = snapshots::schedule::begin(view, &idle).into_iter();
    steps.extend(scheduled.map(|vm| Step::Write(Box::new(vm))));
    steps
}

/// The orders for the agent of a node, for one boot of the node. `hidden`: the CPU features that its VMs do not get.
pub fn orders(vms: &BTreeMap<VmId, Vm>, node: NodeId, boot: &str, hidden: Features) -> Orders {
    let order = |vm: &Vm| {
        let here = vm.place.node == node && vm.format <= NEWEST;
        let start = vm.place.start.as_ref().filter(|start| here && start.boot == boot)?;
        let (name, spec) = (vm.name.clone(), vm.spec.clone());
        // New disks must exist before the VM gets them.
        let changes = if vm.volumes == Volumes::Ready { vm.control.changes } else { 0 };
        let (control, freeze) = (Control { changes, ..vm.control }, snapshots::freeze(vm));
        let freeze = freeze.filter(|_| vm.targets.nodes.is_empty());
        let attached = vm.attached.iter().filter(|it| !it.leaving).cloned().collect();
        let (start, power, mirror) = (start.number, vm.power, disks::order(vm));
        let order = Order { name, start, power, spec, attached, control, freeze, mirror };
        Some((vm.id.clone(), order))
    };
    let vms = vms.values().filter_map(order).collect();
    Orders { boot: boot.to_owned(), vms, hidden, ..Orders::default() }
}

/// The record with the request to shut the VM down and to start it again.
#[must_use]
pub fn restarted(vm: &Vm) -> Vm {
    stops::requested(vm, None, true)
}

/// The record after the volumes were created.
#[must_use]
pub fn created(vm: &Vm) -> Vm {
    let vm = &vm.with_fresh_variables();
    let history = History { stop: vm.history.stop.clone(), ..History::default() };
    Vm {
        volumes: Volumes::Ready,
        history,
        problem: None,
        origin: None,
        enrolls: false,
        ..vm.clone()
    }
}

/// The record after a failure. The next try follows after a pause, which grows.
#[must_use]
pub fn failed(vm: &Vm, reason: &str, now: u64) -> Vm {
    with_failure(vm, Some(reason.to_owned()), now)
}

fn with_failure(vm: &Vm, reason: Option<String>, now: u64) -> Vm {
    let failures = vm.history.failures.saturating_add(1);
    let history = History { stop: vm.history.stop.clone(), failures, failed: now, reason };
    // Variables that cannot get new certificates must not keep a VM from starting.
    let enrolls = vm.enrolls && vm.power != Power::On;
    Vm { problem: history.reason.clone(), history, enrolls, ..vm.clone() }
}

fn decide(vm: &Vm, view: &View, wait: Option<Wait<'_>>, twins: &[NodeId]) -> Option<Step> {
    if let Some(next) = disks::followed(vm, view) {
        return Some(Step::Write(Box::new(next)));
    }
    match find(vm, view) {
        Found::Silent(node) if let Some(why) = view.stuck.get(&vm.id) => {
            let name = name(node, view);
            tell(
                vm,
                &format!(
                    "{name} does not answer and may run it: it waits for {name}, as no other node can have it ({why})"
                ),
            )
        }
        Found::UnderWay => {
            let is_due = vm.volumes == Volumes::Wanted && !pauses(vm, view.now);
            let grows = is_due && snapshots::is_safe(vm, view);
            let mut next = moves::followed(under_way(vm, view), view);
            if !disks::is_mirrored(vm, view) {
                next = targets::followed(next, view, twins);
            }
            let changed = change(vm, volume::released(next, view));
            changed.or_else(|| grows.then(|| Step::Create(vm.id.clone())))
        }
        Found::DiskError => {
            let next = restarted(&failed(vm, DISK_ERROR, view.now));
            change(vm, Vm { power: Power::Cut, ..next })
        }
        Found::Elsewhere(place, targets) => {
            change(vm, Vm { place, targets, moving: None, ..vm.clone() })
        }
        Found::Sought(targets) => change(vm, Vm { targets, ..vm.clone() }),
        Found::Silent(node) => tell(vm, &silence(node, view)),
        Found::Unclear { restarted } => {
            // Until the targets have answered, the VM may have the disks open itself, on its new node.
            let is_lost = targets::is_denied(vm, |id| view.nodes.get(&id)?.report.as_ref());
            Some(ask(vm, view, restarted || is_lost))
        }
        Found::Over(Over::Off) => off(vm, view, wait),
        Found::Over(over) => {
            change(vm, Vm { targets: Targets::default(), ..ended(vm, &over, view.now) })
        }
    }
}

/// The problem of a VM that may run on a node which does not answer.
fn silence(node: NodeId, view: &View) -> String {
    let name = name(node, view);
    if view.is_member(node) {
        return format!(
            "{name} does not answer and may run it: it stays as it is until {name} is back or fenced"
        );
    }
    format!(
        "{name} was removed from the cluster file and may still run it: switch that server off, and run \
         `trilith cluster confirm-off {name}`"
    )
}

/// Replaces the record if something has changed. Its problem is the last failure, unless a person has reset the number
/// of failures.
fn change(vm: &Vm, mut next: Vm) -> Option<Step> {
    if next.history.failures == 0 {
        next.history = History { stop: next.history.stop, ..History::default() };
    }
    next.problem.clone_from(&next.history.reason);
    next.format = format::least(&next);
    (next != *vm).then(|| Step::Write(Box::new(next)))
}

/// Writes into the record why there is no next step now, unless it is there already.
fn tell(vm: &Vm, problem: &str) -> Option<Step> {
    let next = || Vm { problem: Some(problem.to_owned()), ..vm.clone() };
    (vm.problem.as_deref() != Some(problem)).then(|| Step::Write(Box::new(next())))
}

/// Asks whether volumes of the VM are open. `explain`: writes into the record that they are.
fn ask(vm: &Vm, view: &View, explain: bool) -> Step {
    let open = view.open.contains_key(&vm.id);
    let told = (open && explain).then(|| tell(vm, OPEN)).flatten();
    told.unwrap_or_else(|| Step::Ask(vm.id.clone()))
}

/// The record of a VM that runs or is about to.
fn under_way(vm: &Vm, view: &View) -> Vm {
    let (mut next, now) = (vm.clone(), view.now);
    if vm.volumes == Volumes::Deleted {
        next.power = Power::Cut;
    }
    if next.power == Power::Off {
        next.history.stop.get_or_insert_with(|| stops::new(vm, None));
    }
    if let Some(stop) = next.history.stop.as_mut().filter(|_| stops::is_counting(vm, view)) {
        // After a step back of the clock, the time begins again.
        let since = stop.since.map_or(now, |since| since.min(now));
        stop.since = Some(since);
        let waited = now.saturating_sub(since);
        let limit = stop.limit.map(|limit| stops::allowance(limit, stops::is_writing(vm, view)));
        // A short limit of the request does not make the OS faster.
        let longest = limit.unwrap_or(PATIENCE).max(vm.spec.shutdown_seconds());
        match next.power {
            Power::Off if limit.is_some_and(|limit| waited >= limit) => next.power = Power::Cut,
            // The VM should run again, and its OS has not reacted to the earlier request.
            Power::On if waited >= longest => next.history.stop = None,
            _ => {}
        }
    }
    if next.history.failures > 0 && now.abs_diff(next.history.failed) >= CALM {
        next.history = History { stop: next.history.stop, ..History::default() };
    }
    next
}

/// The record after a start is over.
fn ended(vm: &Vm, over: &Over<'_>, now: u64) -> Vm {
    let mut next = match over {
        _ if vm.power != Power::On => vm.clone(),
        Over::Failed(error) => failed(vm, &format!("QEMU could not start: {error}"), now),
        Over::Ended(why @ (Ended::Crashed | Ended::Unknown)) => {
            let times = vm.history.failures.saturating_add(1);
            let reason = (times >= REPEATED).then(|| {
                format!("{why} {times} times in a row; it starts again after a pause, which grows")
            });
            with_failure(vm, reason, now)
        }
        _ => vm.clone(),
    };
    // Without a request from outside, the VM itself has decided to be off.
    if *over == Over::Ended(Ended::Shutdown) && vm.history.stop.is_none() && vm.power == Power::On {
        next.power = Power::Off;
    }
    next.place.start = None;
    next.control = Control { generation: vm.control.generation, ..Control::default() };
    next.attached.retain(|it| !it.leaving);
    next
}

/// The next step for a VM that is off.
fn off(vm: &Vm, view: &View, wait: Option<Wait<'_>>) -> Option<Step> {
    if disks::holds_up(vm) {
        let starts = vm.power == Power::On && vm.volumes != Volumes::Deleted;
        return if starts { tell(vm, disks::AWAITED) } else { change(vm, vm.clone()) };
    }
    if vm.volumes == Volumes::Deleted && !vm.attached.is_empty() {
        return change(vm, Vm { attached: Vec::new(), ..vm.clone() });
    }
    if let Some(until) = vm.kept_until.filter(|until| *until != PURGED) {
        // The record changes first, so that the VM is not restored while its volumes are removed.
        let purged = || Vm { kept_until: Some(PURGED), ..vm.clone() };
        return (view.now >= until).then(|| Step::Write(Box::new(purged())));
    }
    let is_idle = vm.power != Power::On && vm.volumes == Volumes::Ready && !vm.rolls_back();
    if !is_idle && is_being_cloned(vm, view) {
        return None;
    }
    let pauses = pauses(vm, view.now);
    match vm.volumes {
        Volumes::Wanted => return snapshots::temporary::creation(vm, view).filter(|_| !pauses),
        Volumes::Ready if !vm.rolls_back() => {}
        // No program may use volumes that are removed or get another content.
        Volumes::Deleted | Volumes::Ready if pauses => return None,
        Volumes::Deleted | Volumes::Ready if view.open.get(&vm.id) != Some(&0) => {
            return Some(ask(vm, view, true));
        }
        Volumes::Deleted => return Some(Step::Remove(vm.id.clone())),
        Volumes::Ready => return Some(Step::Snapshot(vm.id.clone())),
    }
    let next = settled(vm, view);
    if pauses || next.power != Power::On || next != *vm {
        return change(vm, next);
    }
    permit(vm, view, wait)
}

/// The next step for a VM that should start now.
fn permit(vm: &Vm, view: &View, wait: Option<Wait<'_>>) -> Option<Step> {
    if view.is_closed {
        return tell(vm, "it starts when the cluster is back from its shutdown");
    }
    let node = view.nodes.get(&vm.place.node).filter(|node| node.stays());
    let Some(report) = node.and_then(|node| node.report.as_ref()) else {
        let name = name(vm.place.node, view);
        if !view.is_member(vm.place.node) {
            let advice = format!("`trilith vm move {}` gives it another node", vm.name);
            return tell(vm, &format!("{name} was removed from the cluster file: {advice}"));
        }
        let other =
            view.stuck.get(&vm.id).map(|why| format!(", or another node can have it ({why})"));
        let other = other.unwrap_or_default();
        let stopping = view.nodes.get(&vm.place.node).and_then(NodeView::stopping);
        let state = if stopping.is_some() { "was shut down" } else { "does not answer" };
        return tell(vm, &format!("{name} {state}: it starts when {name} is back{other}"));
    };
    if report.hosting.as_ref().is_some_and(|hosting| hosting.without_kvm.is_some()) {
        let other = view.stuck.get(&vm.id).map_or_default(|why| format!(" ({why})"));
        let name = &report.name;
        return tell(
            vm,
            &format!("{name} has no KVM: it starts on another node{other}, or when {name} has"),
        );
    }
    if let Some(peer) = vm.awaited_peer() {
        let reason = format!(
            "it starts when the cluster {peer} has confirmed that it does not run there, or with `trilith replica start {}`",
            vm.name
        );
        return tell(vm, &reason);
    }
    match wait {
        Some(Wait::For(other)) => return tell(vm, &format!("it starts when {other} is ready")),
        Some(Wait::Memory(shortage)) => {
            let advice = format!("stop another VM there, or run `trilith vm move {}`", vm.name);
            return tell(vm, &format!("it cannot start, as {} {shortage}: {advice}", report.name));
        }
        Some(Wait::Turn) => return change(vm, vm.clone()),
        None if view.open.get(&vm.id) != Some(&0) => return Some(ask(vm, view, true)),
        None => {}
    }
    let number = vm.place.starts.saturating_add(1);
    let start = Some(Start { boot: report.boot.clone(), number });
    change(vm, Vm { place: Place { node: vm.place.node, start, starts: number }, ..vm.clone() })
}

/// The record of a VM that is off, with its last requests completed.
fn settled(vm: &Vm, view: &View) -> Vm {
    let mut next = vm.clone();
    moves::settle(&mut next, view);
    if next.history.stop.take().is_some_and(|stop| stop.restart) {
        next.power = Power::On;
    }
    if next.power != Power::On {
        (next.power, next.history) = (Power::Off, History::default());
    }
    next
}

/// Whether a clone is about to get the volumes of a VM, which must not change until then.
fn is_being_cloned(vm: &Vm, view: &View) -> bool {
    view.vms.values().any(|clone| {
        let is_clone = clone.origin.as_ref().is_some_and(|origin| origin.vm == vm.id);
        // Only the removal of the VM changes a snapshot.
        let matters = clone.copied_snapshot().is_none() || vm.volumes == Volumes::Deleted;
        is_clone && matters && clone.volumes == Volumes::Wanted && clone.history.failures == 0
    })
}

/// Whether the pause after a failure still lasts. A failure far in the future is from before a step back of the clock.
fn pauses(vm: &Vm, now: u64) -> bool {
    let History { failures, failed, .. } = vm.history;
    failures > 0 && now.abs_diff(failed) < pause(failures)
}

/// Seconds between a failure and the next try.
fn pause(failures: u32) -> u64 {
    let mut backoff = Backoff::new(PAUSES.0, PAUSES.1);
    // The pause does not grow any more after a few failures.
    (0..failures.min(16)).fold(0, |_, _| backoff.next_pause().as_secs())
}

/// The name of a node, or its ID if it has never reported.
fn name(node: NodeId, view: &View) -> String {
    let report = view.nodes.get(&node).and_then(|node| node.report.as_ref());
    report.map_or_else(|| format!("node {node}"), |report| report.name.to_string())
}
