//! The next step for a VM that is off: work on its volumes, or the permission for a new start.

use trilith_types::vms::Power;

use super::history::is_backing_off;
use super::queue::Wait;
use super::steps::{set_problem, wait_for_closed_volumes, write_if_changed};
use super::{History, NodeView, Step, View};
use crate::vms::{PURGED, Place, Start, Vm, Volumes, disks, moves, snapshots};

/// The next step for a VM that is off.
pub(super) fn next_step(vm: &Vm, view: &View, wait: Option<Wait<'_>>) -> Option<Step> {
    if disks::holds_up(vm) {
        let should_start = vm.power == Power::On && vm.volumes != Volumes::Deleted;
        return if should_start {
            set_problem(vm, disks::AWAITED)
        } else {
            write_if_changed(vm, vm.clone())
        };
    }
    if vm.volumes == Volumes::Deleted && !vm.attached.is_empty() {
        return write_if_changed(vm, Vm { attached: Vec::new(), ..vm.clone() });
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
    let must_back_off = is_backing_off(vm, view.now);
    match vm.volumes {
        Volumes::Wanted => {
            return snapshots::temporary::creation(vm, view).filter(|_| !must_back_off);
        }
        Volumes::Ready if !vm.rolls_back() => {}
        // No program may use volumes that are removed or get another content.
        Volumes::Deleted | Volumes::Ready if must_back_off => return None,
        Volumes::Deleted | Volumes::Ready if view.open.get(&vm.id) != Some(&0) => {
            return Some(wait_for_closed_volumes(vm, view));
        }
        Volumes::Deleted => return Some(Step::Remove(vm.id.clone())),
        Volumes::Ready => return Some(Step::Snapshot(vm.id.clone())),
    }
    let next = settled(vm, view);
    if must_back_off || next.power != Power::On || next != *vm {
        return write_if_changed(vm, next);
    }
    permit_start(vm, view, wait)
}

/// Permits a new start of a VM that should run, or records what the VM waits for.
fn permit_start(vm: &Vm, view: &View, wait: Option<Wait<'_>>) -> Option<Step> {
    if view.is_closed {
        return set_problem(vm, "it starts when the cluster is back from its shutdown");
    }
    let node = view.nodes.get(&vm.place.node).filter(|node| node.stays());
    let Some(report) = node.and_then(|node| node.report.as_ref()) else {
        return set_problem(vm, &absent_node_problem(vm, view));
    };
    if report.hosting.as_ref().is_some_and(|hosting| hosting.without_kvm.is_some()) {
        let obstacle = view.stuck.get(&vm.id).map_or_default(|why| format!(" ({why})"));
        let name = &report.name;
        return set_problem(
            vm,
            &format!("{name} has no KVM: it starts on another node{obstacle}, or when {name} has"),
        );
    }
    if let Some(peer) = vm.awaited_peer() {
        let reason = format!(
            "it starts when the cluster {peer} has confirmed that it does not run there, or with `trilith replica start {}`",
            vm.name
        );
        return set_problem(vm, &reason);
    }
    match wait {
        Some(Wait::For(other)) => {
            return set_problem(vm, &format!("it starts when {other} is ready"));
        }
        Some(Wait::Memory(shortage)) => {
            let advice = format!("stop another VM there, or run `trilith vm move {}`", vm.name);
            return set_problem(
                vm,
                &format!("it cannot start, as {} {shortage}: {advice}", report.name),
            );
        }
        Some(Wait::Turn) => return write_if_changed(vm, vm.clone()),
        None if view.open.get(&vm.id) != Some(&0) => {
            return Some(wait_for_closed_volumes(vm, view));
        }
        None => {}
    }
    let number = vm.place.starts.saturating_add(1);
    let start = Start { boot: report.boot.clone(), number };
    let place = Place { node: vm.place.node, start: Some(start), starts: number };
    write_if_changed(vm, Vm { place, ..vm.clone() })
}

/// The problem of a VM that cannot start because its node is removed, shut down or silent.
fn absent_node_problem(vm: &Vm, view: &View) -> String {
    let name = view.node_name(vm.place.node);
    if !view.is_member(vm.place.node) {
        let advice = format!("`trilith vm move {}` gives it another node", vm.name);
        return format!("{name} was removed from the cluster file: {advice}");
    }
    let alternative = view
        .stuck
        .get(&vm.id)
        .map_or_default(|why| format!(", or another node can have it ({why})"));
    let stopping = view.nodes.get(&vm.place.node).and_then(NodeView::stopping);
    let state = if stopping.is_some() { "was shut down" } else { "does not answer" };
    format!("{name} {state}: it starts when {name} is back{alternative}")
}

/// The record of a VM that is off, with its last requests completed.
fn settled(vm: &Vm, view: &View) -> Vm {
    let mut next = vm.clone();
    moves::settle(&mut next, view);
    if next.history.stop.take().is_some_and(|stop| stop.restart) {
        next.power = Power::On;
    }
    if next.power != Power::On {
        next.power = Power::Off;
        next.history = History::default();
    }
    next
}

/// Whether a clone is about to get the volumes of a VM, which must not change until then.
fn is_being_cloned(vm: &Vm, view: &View) -> bool {
    view.vms.values().any(|clone| {
        let is_clone = clone.origin.as_ref().is_some_and(|origin| origin.vm == vm.id);
        // Only the removal of the VM changes a snapshot.
        let is_affected = clone.copied_snapshot().is_none() || vm.volumes == Volumes::Deleted;
        is_clone && is_affected && clone.volumes == Volumes::Wanted && clone.history.failures == 0
    })
}
