//! Finds out from the reports of all nodes where a VM runs, or that it runs nowhere.

use std::collections::BTreeSet;

use super::{NodeView, View};
use crate::cluster::vms::targets::{Question, Targets, is_suspended};
use crate::cluster::vms::{NodeVms, Place, Start, Vm};
use crate::types::names::NodeId;
use crate::types::vms::{Ended, Power, RunState, Seen};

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
    /// No node has the VM, but its volumes may be open. Its node has restarted or is fenced, or the VM has left it.
    Unclear { restarted: bool },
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
    Ended(Ended),
    Failed(&'a str),
}

/// Finds out where a VM runs.
pub(super) fn find<'a>(vm: &'a Vm, view: &'a View) -> Found<'a> {
    let Some(start) = &vm.place.start else {
        return moved(vm, view, true).unwrap_or(Found::Over(Over::Off));
    };
    let (own, alive) = (view.nodes.get(&vm.place.node), view.is_alive(vm.place.node));
    let report = own.and_then(|node| node.report.as_ref());
    let restarted = own.is_some_and(|node| node.has_fenced(vm, &start.boot))
        || report.is_some_and(|report| report.boot != start.boot);
    let seen = report.and_then(|report| report.vms.get(&vm.id));
    let seen = seen.filter(|seen| seen.start == start.number && !restarted);
    let over = match seen.map(|seen| &seen.state) {
        Some(RunState::Running | RunState::Paused) if alive => {
            let has_failed = vm.power == Power::On && seen.is_some_and(|it| it.live.disk_error);
            return if has_failed { Found::DiskError } else { Found::UnderWay };
        }
        Some(RunState::Failed { error }) => Over::Failed(error),
        Some(RunState::Ended { why: Ended::Moved }) => Over::Lost,
        Some(RunState::Ended { why }) => Over::Ended(*why),
        None if restarted => Over::Lost,
        Some(RunState::Running | RunState::Paused) | None => {
            let here = if alive { Found::UnderWay } else { Found::Silent(vm.place.node) };
            return moved(vm, view, false).unwrap_or(here);
        }
    };
    // QEMU can also crash, or be ended, after the last byte of a migration.
    let suspects = suspects(vm, view, over == Over::Lost, restarted);
    let arrived = (over == Over::Lost || !suspects.is_empty()).then(|| moved(vm, view, true));
    match arrived.flatten().or_else(|| sought(vm, view, suspects)) {
        Some(found) => found,
        // A stale twin keeps the volumes open until the start is over.
        None if elsewhere(vm, view).any(|it| it.alive && is_stale(vm, view, it.node, it.seen)) => {
            Found::Over(over)
        }
        None if over == Over::Lost && view.open.get(&vm.id) != Some(&0) => {
            Found::Unclear { restarted }
        }
        None => Found::Over(over),
    }
}

/// The new place of a VM that another node reports as running. A VM that moves is paused there until the old node has
/// stopped it. `is_gone`: whether it is certain that its own node has no QEMU of it.
fn moved(vm: &Vm, view: &View, is_gone: bool) -> Option<Found<'static>> {
    // Only a VM that has run can have an error of a disk.
    let running = elsewhere(vm, view)
        .filter(|it| it.seen.state == RunState::Running || it.seen.live.disk_error)
        .filter(|it| !is_stale(vm, view, it.node, it.seen));
    // The last report of a silent node may be older than a move from there.
    let there = running.filter(|it| it.alive || is_gone).max_by_key(|it| it.alive)?;
    let mut nodes = vm.targets.nodes.clone();
    nodes.extend((!is_gone).then_some(vm.place.node));
    nodes.retain(|node| *node != there.node && !view.has_old_nodes());
    let place = Place { node: there.node, starts: there.start.number, start: Some(there.start) };
    Some(Found::Elsewhere(place, Targets { nodes, question: None }))
}

/// Whether a suspended QEMU on a node is a twin whose memory may be older than the disks. It must never continue.
fn is_stale(vm: &Vm, view: &View, node: NodeId, seen: &Seen) -> bool {
    let own = view.nodes.get(&vm.place.node).and_then(|it| it.report.as_ref()?.vms.get(&vm.id));
    let stopping = view.nodes.get(&vm.place.node).and_then(NodeView::stopping);
    let may_have_continued = match own.filter(|it| it.start == seen.start).map(|it| &it.state) {
        Some(RunState::Ended { why: Ended::Moved }) => false,
        // A node resumes its VMs to shut them down, and reports them as stopped.
        _ if stopping.is_some_and(|it| it.moves_after.is_none()) => true,
        // The client of a migration ends the old QEMU if the new node has not answered.
        Some(RunState::Ended { why: Ended::Stopped }) => vm.power != Power::On,
        Some(RunState::Ended { why: Ended::Shutdown }) => true,
        _ => !vm.control.suspended || vm.power != Power::On,
    };
    let is_from_earlier_move = !vm.targets.nodes.is_empty() && !vm.targets.nodes.contains(&node);
    // The VM may have continued, and been suspended again, since the record has dropped this node.
    let is_dropped = vm.targets.nodes.is_empty() && !view.has_old_nodes() && !has_left(vm, view);
    is_suspended(vm, seen) && (may_have_continued || is_from_earlier_move || is_dropped)
}

/// Whether the own node of a VM shows it as after a move with `virsh`: moved, or missing in the same boot.
fn has_left(vm: &Vm, view: &View) -> bool {
    let report = view.nodes.get(&vm.place.node).and_then(|it| it.report.as_ref());
    let report = report.filter(|it| vm.place.start.iter().any(|start| start.boot == it.boot));
    let moved = RunState::Ended { why: Ended::Moved };
    report.is_some_and(|it| it.vms.get(&vm.id).is_none_or(|seen| seen.state == moved))
}

/// The nodes that may have got a VM which is not on its own node any more. `is_lost`: that node has not seen its end.
fn suspects(vm: &Vm, view: &View, is_lost: bool, restarted: bool) -> BTreeSet<NodeId> {
    let mut nodes = vm.targets.nodes.clone();
    let paused = elsewhere(vm, view).filter(|it| is_lost && it.seen.state == RunState::Paused);
    nodes.extend(paused.map(|there| there.node));
    let others = view.nodes.keys().filter(|id| **id != vm.place.node && view.is_member(**id));
    if view.has_old_nodes() {
        // Older releases record no targets, so a rollout may have moved it to any node.
        nodes.extend(vm.open_move().map(|moving| moving.to));
        let may_have_moved = is_lost && vm.spec.devices.is_empty();
        nodes.extend(others.filter(|id| may_have_moved && may_host(view, **id)));
    } else if is_lost && !restarted && nodes.is_empty() {
        // A person has moved it with `virsh`.
        nodes.extend(others.filter(|id| view.is_alive(**id)));
    }
    nodes
}

/// Whether a node has not reported its shutdown. A drain proves nothing: it may be later than the move.
fn may_host(view: &View, id: NodeId) -> bool {
    view.nodes.get(&id).is_some_and(|node| node.stopping().is_none())
}

/// What a VM waits for until each of these nodes has denied that it has the VM, or is fenced.
fn sought(vm: &Vm, view: &View, nodes: BTreeSet<NodeId>) -> Option<Found<'static>> {
    let asked = vm.targets.question.filter(|it| matches!(it, Question::Arrived(_)));
    let can_ask = !view.has_old_nodes();
    let is_open = |id: &NodeId| {
        let Some(report) = view.nodes.get(id).and_then(|node| node.unfenced(vm)) else {
            return false;
        };
        let seen = report.vms.get(&vm.id).filter(|seen| seen.start == vm.place.starts);
        let answered = seen.and_then(|seen| seen.live.answered).map(Question::Arrived);
        let is_current =
            if can_ask { asked.is_some() && answered == asked } else { view.is_alive(*id) };
        !is_current || seen.is_some_and(|it| it.state.has_qemu() && !is_stale(vm, view, *id, it))
    };
    let open = nodes.iter().copied().filter(is_open).min_by_key(|id| view.is_alive(*id))?;
    let question = asked.or(Some(Question::Arrived(view.transaction)));
    Some(match (view.is_alive(open), can_ask) {
        (false, _) => Found::Silent(open),
        (true, true) => Found::Sought(Targets { nodes, question }),
        (true, false) => Found::Sought(vm.targets.clone()),
    })
}

/// A VM as a node reports it.
struct There<'a> {
    node: NodeId,
    alive: bool,
    start: Start,
    seen: &'a Seen,
}

/// The reports about the last start of a VM, except the one of the place in its record. All earlier starts are over.
/// There are later ones only after the records were restored from a backup.
fn elsewhere<'a>(vm: &'a Vm, view: &'a View) -> impl Iterator<Item = There<'a>> {
    view.nodes.iter().filter_map(move |(id, node)| {
        let report = node.unfenced(vm).filter(|_| !node.is_removed)?;
        let seen = report.vms.get(&vm.id).filter(|seen| !vm.place.is_over(seen.start))?;
        let start = Start { boot: report.boot.clone(), number: seen.start };
        let own = *id == vm.place.node && vm.place.start.as_ref() == Some(&start);
        (!own).then_some(There { node: *id, alive: node.alive, start, seen })
    })
}

impl NodeView {
    /// Its last report, unless a fence has ended this VM there.
    fn unfenced(&self, vm: &Vm) -> Option<&NodeVms> {
        self.report.as_ref().filter(|report| !self.has_fenced(vm, &report.boot))
    }
}
