//! The nodes besides its own that may have a QEMU of a VM, because of a live migration.
//!
//! 1. A person requests a move, or the VM's node reports that it will move the VM, as in a rollout.
//! 2. The controller adds the new node to the [`Targets`] in the record. Only then the migration begins ([`Permits`]).
//! 3. If the VM runs on a target, that node becomes its place.
//! 4. Otherwise the record gets a [`Question`]. Agents answer it from an observation that is newer than the question. A target
//!    leaves the record only after such an answer, or after its fence.
//!
//! A suspended VM does not look stranded on its old node, so an interrupted move can leave a twin: a second, suspended QEMU
//! on the new node. Then the question stays in the record after its answer, until that node has ended the twin ([`surplus`]).
//!
//! Ceph's list of watchers proves nothing here: it drops a QEMU that is frozen or cut off after 30 s.

use std::collections::{BTreeMap, BTreeSet};

use trilith_protocol::drain::Move;
use trilith_types::names::{NodeId, NodeName, VmId};
use trilith_types::vms::{Inquiry, RunState, Seen};

use super::decision::View;
use super::{NodeVms, Vm, snapshots};
use crate::records::format::{self, NEWEST};
pub use crate::records::stored::vms::{Question, Targets};

impl Vm {
    /// Removes the targets from a copy for a backup or a replica, so that older releases can use it.
    pub fn forget_targets(&mut self) {
        self.targets = Targets::default();
        if self.format <= NEWEST {
            self.format = format::least(self);
        }
    }
}

/// The migrations that a node may begin.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Permits(BTreeMap<String, Vec<NodeName>>);

impl Permits {
    /// The permits of a node. The default permits everything.
    pub fn of(vms: &BTreeMap<VmId, Vm>, node: NodeId, names: &BTreeMap<NodeId, NodeName>) -> Self {
        let permit = |vm: &Vm| {
            let is_open = vm.place.node == node && vm.targets.question.is_none();
            let targets = vm.targets.nodes.iter().filter(|_| is_open);
            (vm.id.to_string(), targets.filter_map(|id| names.get(id).cloned()).collect())
        };
        Self(vms.values().filter(|vm| vm.format <= NEWEST).map(permit).collect())
    }

    /// Whether a migration may begin. A VM without a record needs no permit, because nothing starts it again.
    pub fn allow(&self, it: &Move) -> bool {
        self.0.get(&it.vm).is_none_or(|targets| targets.contains(&it.to))
    }
}

/// The questions for the agent of a node. `is_quiet`: whether this node neither moves a VM nor is about to.
pub fn inquiries(
    vms: &BTreeMap<VmId, Vm>,
    node: NodeId,
    is_quiet: bool,
) -> BTreeMap<VmId, Inquiry> {
    let inquiry = |vm: &Vm| {
        let (number, is_asked) = match vm.targets.question? {
            Question::Stayed(number) => (number, vm.place.node == node && is_quiet),
            Question::Arrived(number) => (number, vm.targets.nodes.contains(&node)),
        };
        is_asked.then(|| (vm.id.clone(), Inquiry { start: vm.place.starts, number }))
    };
    vms.values().filter_map(inquiry).collect()
}

/// The starts that are over by their records, but still have a QEMU on a node. A missing record proves nothing.
pub fn outdated(vms: &BTreeMap<VmId, Vm>, seen: &BTreeMap<VmId, Seen>) -> BTreeMap<VmId, u64> {
    let over = seen.iter().filter(|(id, seen)| {
        let vm = vms.get(*id).filter(|vm| vm.format <= NEWEST);
        seen.state.has_qemu() && vm.is_some_and(|vm| vm.place.is_over(seen.start))
    });
    over.map(|(id, seen)| (id.clone(), seen.start)).collect()
}

/// Whether a QEMU has the whole memory of the present start, and is suspended. On another node than the VM's own, it is a twin
/// unless the VM has moved there.
pub(super) fn is_suspended(vm: &Vm, seen: &Seen) -> bool {
    let is_present = vm.place.start.as_ref().is_some_and(|start| start.number == seen.start);
    is_present && seen.state == RunState::Running && seen.live.done.control.suspended
}

/// Whether the report of a VM's own node answers the open question with a QEMU that does not move.
fn has_stayed(vm: &Vm, report: Option<&NodeVms>) -> bool {
    let seen = report.and_then(|report| report.vms.get(&vm.id));
    let runs = seen.filter(|it| it.start == vm.place.starts && it.state == RunState::Running);
    let stayed = runs.and_then(|seen| seen.live.answered).map(Question::Stayed);
    stayed.is_some() && stayed == vm.targets.question
}

/// Whether all targets have answered that the VM has not arrived.
pub(super) fn is_denied<'a>(vm: &Vm, report: impl Fn(NodeId) -> Option<&'a NodeVms>) -> bool {
    let Some(Question::Arrived(number)) = vm.targets.question else { return false };
    vm.targets.nodes.iter().all(|node| {
        let seen = report(*node).and_then(|report| report.vms.get(&vm.id));
        seen.is_some_and(|it| it.live.answered == Some(number) && !it.state.has_qemu())
    })
}

/// The starts whose twins on a node must end, because their VMs have stayed on other nodes.
///
/// `report` must read from the same copy as `vms`. A twin counts only if the node's own report there has it, so a copy from
/// before an arrival ends nothing.
pub fn surplus<'a>(
    vms: &BTreeMap<VmId, Vm>,
    node: NodeId,
    seen: &BTreeMap<VmId, Seen>,
    report: impl Fn(NodeId) -> Option<&'a NodeVms>,
) -> BTreeMap<VmId, u64> {
    let is_twin = |vm: &Vm, seen: &Seen| {
        let is_named = vm.place.node == node || vm.targets.nodes.contains(&node);
        let reported = report(node).and_then(|report| report.vms.get(&vm.id));
        let is_known = vm.format <= NEWEST && reported.is_some_and(|it| is_suspended(vm, it));
        !is_named && is_known && is_suspended(vm, seen) && has_stayed(vm, report(vm.place.node))
    };
    let twins = seen.iter().filter(|(id, seen)| vms.get(*id).is_some_and(|vm| is_twin(vm, seen)));
    twins.map(|(id, seen)| (id.clone(), seen.start)).collect()
}

/// The nodes that answer and may have a twin, by the VMs.
pub(super) fn twins(view: &View) -> BTreeMap<&VmId, Vec<NodeId>> {
    let mut all: BTreeMap<&VmId, Vec<NodeId>> = BTreeMap::new();
    for (id, node) in view.nodes.iter().filter(|(_, node)| node.alive && !node.is_removed) {
        for (vm, seen) in node.report.iter().flat_map(|report| &report.vms) {
            if view.vms.get(vm).is_some_and(|it| it.place.node != *id && is_suspended(it, seen)) {
                all.entry(vm).or_default().push(*id);
            }
        }
    }
    all
}

/// The VMs that may continue on a node when its lease returns. The controller knows that they may be there, so it would have
/// fenced the node before another start. `seen`: the states in the node's report.
pub fn confirmed(
    vms: &BTreeMap<VmId, Vm>,
    node: NodeId,
    seen: Option<&BTreeMap<VmId, Seen>>,
) -> BTreeSet<VmId> {
    let is_known = |vm: &&Vm| match seen.and_then(|it| it.get(&vm.id)) {
        Some(seen) if seen.state.has_qemu() => !vm.place.is_over(seen.start),
        _ => {
            vm.place.start.is_some() && (vm.place.node == node || vm.targets.nodes.contains(&node))
        }
    };
    vms.values().filter(is_known).map(|vm| vm.id.clone()).collect()
}

/// The record of a VM that has a QEMU on its own node, with the targets that it needs now. `twins`: see [`twins`].
pub(super) fn followed(mut vm: Vm, view: &View, twins: &[NodeId]) -> Vm {
    let report = view.nodes.get(&vm.place.node).and_then(|node| node.report.as_ref());
    let reported = report.and_then(|report| report.leaving.get(&vm.id)).copied();
    let wanted = vm.open_move().map(|moving| moving.to).into_iter().chain(reported);
    let mut wanted: Vec<NodeId> = wanted.filter(|to| *to != vm.place.node).collect();
    // A migration waits for a snapshot, so that it takes no frozen file systems along.
    let freezes = vm.targets.nodes.is_empty() && snapshots::freeze(&vm).is_some();
    // A twin cannot end while its node is a target, and that node refuses another arrival.
    if freezes || twins.iter().any(|it| vm.targets.nodes.contains(it) || wanted.contains(it)) {
        wanted.clear();
    }
    let is_idle = vm.targets.nodes.is_empty() && wanted.is_empty();
    if is_idle && twins.is_empty() {
        vm.targets = Targets::default();
    } else if has_stayed(&vm, report) && (is_idle || !vm.targets.nodes.is_empty()) {
        vm.targets.nodes.clear();
        vm.targets.question = vm.targets.question.filter(|_| !twins.is_empty());
    } else if !wanted.is_empty() {
        vm.targets.question = None;
        // A node that is off could never deny that it has the VM, and one that shuts down would end it.
        vm.targets.nodes.extend(wanted.into_iter().filter(|to| view.stays(*to)));
        if let Some(moving) = vm.moving.as_mut().filter(|it| !vm.targets.nodes.contains(&it.to)) {
            moving.failed.get_or_insert_with(|| "that node does not answer".into());
        }
    } else if !matches!(vm.targets.question, Some(Question::Stayed(_))) {
        vm.targets.question = Some(Question::Stayed(view.transaction));
    }
    vm
}
