//! Finds out from the reports of all nodes where a VM runs, or that it runs nowhere.

use std::collections::BTreeSet;

use trilith_types::names::NodeId;
use trilith_types::vms::{Ended, Power, RunState, Seen};

use super::{NodeView, View};
use crate::vms::targets::{Question, Targets, is_suspended};
use crate::vms::{NodeVms, Place, Start, Vm};

#[cfg(test)]
mod tests;

/// State of the start that a record permits.
pub(super) enum Found<'a> {
    /// The VM runs or starts on its node.
    UnderWay,
    /// The VM should run, and QEMU has paused it after an error of a disk.
    DiskError,
    /// The VM runs at another place than in its record. These targets remain.
    Elsewhere(Place, Targets),
    /// The VM is not on its node any more, and the reports of these targets will show where it is.
    Sought(Targets),
    /// This node may run the VM, and does not answer.
    Silent(NodeId),
    /// No node has the VM, but its volumes may be open. `boot_is_over`: its node has restarted or
    /// is fenced. Otherwise the VM has left its node.
    Unclear { boot_is_over: bool },
    /// The start is over, and no node can repeat it.
    Over(Over<'a>),
}

/// How a start is over.
#[derive(PartialEq, Eq)]
pub(super) enum Over<'a> {
    /// The record permits no start.
    Off,
    /// Its node has restarted, or the VM has ended while it moved.
    Lost,
    /// The node has reported the end of QEMU.
    Ended(Ended),
    /// QEMU could not start, with this error.
    Failed(&'a str),
}

/// Finds out where a VM runs.
pub(super) fn find<'a>(vm: &'a Vm, view: &'a View) -> Found<'a> {
    let Some(start) = &vm.place.start else {
        return find_moved(vm, view, OwnQemu::Gone).unwrap_or(Found::Over(Over::Off));
    };
    let own_node = view.nodes.get(&vm.place.node);
    let is_alive = view.is_alive(vm.place.node);
    let report = own_node.and_then(|node| node.report.as_ref());
    let is_fenced = own_node.is_some_and(|node| node.has_fenced(vm, &start.boot));
    let boot_is_over = is_fenced || report.is_some_and(|report| report.boot != start.boot);
    let seen = report.and_then(|report| report.vms.get(&vm.id));
    let seen = seen.filter(|seen| seen.start == start.number && !boot_is_over);
    let over = match seen.map(|seen| &seen.state) {
        Some(RunState::Running | RunState::Paused) if is_alive => {
            let has_failed = vm.power == Power::On && seen.is_some_and(|seen| seen.live.disk_error);
            return if has_failed { Found::DiskError } else { Found::UnderWay };
        }
        Some(RunState::Failed { error }) => Over::Failed(error),
        Some(RunState::Ended { why: Ended::Moved }) => Over::Lost,
        Some(RunState::Ended { why }) => Over::Ended(*why),
        None if boot_is_over => Over::Lost,
        Some(RunState::Running | RunState::Paused) | None => {
            let on_own_node = if is_alive { Found::UnderWay } else { Found::Silent(vm.place.node) };
            return find_moved(vm, view, OwnQemu::MayExist).unwrap_or(on_own_node);
        }
    };
    find_after_end(vm, view, over, boot_is_over)
}

/// Finds out whether a start that is over on the VM's own node is over on all nodes. QEMU can also
/// crash, or be ended, after the last byte of a migration.
fn find_after_end<'a>(vm: &'a Vm, view: &'a View, over: Over<'a>, boot_is_over: bool) -> Found<'a> {
    let is_lost = over == Over::Lost;
    let suspects = possible_hosts(vm, view, &over, boot_is_over);
    let may_have_moved = is_lost || !suspects.is_empty();
    if may_have_moved && let Some(found) = find_moved(vm, view, OwnQemu::Gone) {
        return found;
    }
    if let Some(found) = await_denials(vm, view, suspects) {
        return found;
    }
    // A stale twin keeps the volumes open until the start is over, so waiting would never end.
    let has_stale_twin = sightings(vm, view)
        .any(|sighting| sighting.is_alive && is_stale(vm, view, sighting.node, sighting.seen));
    if !has_stale_twin && is_lost && view.open.get(&vm.id) != Some(&0) {
        return Found::Unclear { boot_is_over };
    }
    Found::Over(over)
}

/// Whether the node in the record of a VM can still have a QEMU of the VM.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OwnQemu {
    Gone,
    MayExist,
}

/// The new place of a VM that another node reports as running. A VM that moves is paused on the new
/// node until the old node has stopped it.
fn find_moved(vm: &Vm, view: &View, own_qemu: OwnQemu) -> Option<Found<'static>> {
    let host = sightings(vm, view)
        // Only a VM that has run can have an error of a disk.
        .filter(|sighting| {
            sighting.seen.state == RunState::Running || sighting.seen.live.disk_error
        })
        .filter(|sighting| !is_stale(vm, view, sighting.node, sighting.seen))
        // The last report of a silent node may be older than a move from there.
        .filter(|sighting| sighting.is_alive || own_qemu == OwnQemu::Gone)
        .max_by_key(|sighting| sighting.is_alive)?;
    let mut nodes = vm.targets.nodes.clone();
    if own_qemu == OwnQemu::MayExist {
        nodes.insert(vm.place.node);
    }
    nodes.remove(&host.node);
    let place = Place { node: host.node, starts: host.start.number, start: Some(host.start) };
    Some(Found::Elsewhere(place, Targets { nodes, question: None }))
}

/// Whether a suspended QEMU on a node is a twin whose memory may be older than the disks. Such a
/// twin must never continue.
fn is_stale(vm: &Vm, view: &View, node: NodeId, seen: &Seen) -> bool {
    let own_node = view.nodes.get(&vm.place.node);
    let original = own_node.and_then(|node| node.report.as_ref()?.vms.get(&vm.id));
    let original = original.filter(|original| original.start == seen.start);
    let stopping = own_node.and_then(NodeView::stopping);
    let may_have_continued = match original.map(|original| &original.state) {
        Some(RunState::Ended { why: Ended::Moved }) => false,
        // A node resumes its VMs to shut them down, and reports them as stopped.
        _ if stopping.is_some_and(|stopping| stopping.moves_after.is_none()) => true,
        // The client of a migration ends the old QEMU if the new node has not answered.
        Some(RunState::Ended { why: Ended::Stopped }) => vm.power != Power::On,
        Some(RunState::Ended { why: Ended::Shutdown }) => true,
        _ => !vm.control.suspended || vm.power != Power::On,
    };
    let is_from_earlier_move = !vm.targets.nodes.is_empty() && !vm.targets.nodes.contains(&node);
    // The VM may have continued, and been suspended again, since the record has dropped this node.
    let is_dropped = vm.targets.nodes.is_empty() && !has_left(vm, view);
    is_suspended(vm, seen) && (may_have_continued || is_from_earlier_move || is_dropped)
}

/// Whether the own node of a VM shows it as after a move with `virsh`: moved, or missing in the
/// same boot.
fn has_left(vm: &Vm, view: &View) -> bool {
    let report = view.nodes.get(&vm.place.node).and_then(|node| node.report.as_ref());
    let report =
        report.filter(|report| vm.place.start.iter().any(|start| start.boot == report.boot));
    let moved = RunState::Ended { why: Ended::Moved };
    report.is_some_and(|report| report.vms.get(&vm.id).is_none_or(|seen| seen.state == moved))
}

/// The nodes that may have got a VM which is not on its own node any more.
fn possible_hosts(vm: &Vm, view: &View, over: &Over<'_>, boot_is_over: bool) -> BTreeSet<NodeId> {
    let is_lost = *over == Over::Lost;
    let mut nodes = vm.targets.nodes.clone();
    let paused =
        sightings(vm, view).filter(|sighting| is_lost && sighting.seen.state == RunState::Paused);
    nodes.extend(paused.map(|sighting| sighting.node));
    if is_lost && !boot_is_over && nodes.is_empty() {
        // A person has moved it with `virsh`.
        let other_members =
            view.nodes.keys().filter(|id| **id != vm.place.node && view.is_member(**id));
        nodes.extend(other_members.filter(|id| view.is_alive(**id)));
    }
    nodes
}

/// What a VM waits for until each of these nodes has denied that it has the VM, or is fenced;
/// `None`: the wait is over.
fn await_denials(vm: &Vm, view: &View, nodes: BTreeSet<NodeId>) -> Option<Found<'static>> {
    let asked = vm.targets.question.filter(|question| matches!(question, Question::Arrived(_)));
    let may_have_vm = |id: &NodeId| {
        let Some(report) = view.nodes.get(id).and_then(|node| node.unfenced(vm)) else {
            return false;
        };
        let seen = report.vms.get(&vm.id).filter(|seen| seen.start == vm.place.starts);
        let answered = seen.and_then(|seen| seen.live.answered).map(Question::Arrived);
        // A report from before the question may also be from before the arrival of the VM.
        let is_current = asked.is_some() && answered == asked;
        !is_current
            || seen.is_some_and(|seen| seen.state.has_qemu() && !is_stale(vm, view, *id, seen))
    };
    // A silent node comes first, because only its return or its fence ends the wait.
    let awaited = nodes.iter().copied().filter(may_have_vm).min_by_key(|id| view.is_alive(*id))?;
    if !view.is_alive(awaited) {
        return Some(Found::Silent(awaited));
    }
    let question = asked.or(Some(Question::Arrived(view.transaction)));
    Some(Found::Sought(Targets { nodes, question }))
}

/// A VM as a node reports it.
struct Sighting<'a> {
    node: NodeId,
    is_alive: bool,
    start: Start,
    seen: &'a Seen,
}

/// The reports about the last start of a VM, except the one of the place in its record. All earlier
/// starts are over. There are later ones only after the records were restored from a backup.
fn sightings<'a>(vm: &'a Vm, view: &'a View) -> impl Iterator<Item = Sighting<'a>> {
    view.nodes.iter().filter_map(move |(id, node)| {
        let report = node.unfenced(vm).filter(|_| !node.is_removed)?;
        let seen = report.vms.get(&vm.id).filter(|seen| !vm.place.is_over(seen.start))?;
        let start = Start { boot: report.boot.clone(), number: seen.start };
        let is_own_place = *id == vm.place.node && vm.place.start.as_ref() == Some(&start);
        (!is_own_place).then_some(Sighting { node: *id, is_alive: node.alive, start, seen })
    })
}

impl NodeView {
    /// The node's last report, unless a fence has ended this VM there.
    fn unfenced(&self, vm: &Vm) -> Option<&NodeVms> {
        self.report.as_ref().filter(|report| !self.has_fenced(vm, &report.boot))
    }
}
