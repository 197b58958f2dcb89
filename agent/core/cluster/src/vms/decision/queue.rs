//! The order of VMs that should start at the same time: by class, after the VMs that they name, and
//! a few at a time on each node.

use std::collections::{BTreeMap, BTreeSet};

use trilith_types::names::{NodeId, VmId, VmName};
use trilith_types::vms::startup::Ready;
use trilith_types::vms::{Power, RunState, Seen};

use super::View;
use super::history::is_backing_off;
use super::steps::DISKS_OPEN;
use crate::records::format::NEWEST;
use crate::vms::placement::starts::Shortage;
use crate::vms::storage::jobs::STALLED;
use crate::vms::{NodeVms, Vm, Volumes, disks};

#[cfg(test)]
mod tests;

/// The number of VMs that a node starts at the same time.
const PARALLEL_STARTS_PER_NODE: usize = 4;
/// The seconds for which a VM that is not ready keeps the higher classes waiting.
const CLASS_TIMEOUT_SECONDS: u64 = 60;

/// Why a VM does not start yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Wait<'a> {
    /// This VM, which the waiting VM names in `after`, is not ready.
    For(&'a VmName),
    /// Other VMs go first. This ends by itself.
    Turn,
    /// The VM's node lacks the memory.
    Memory(Shortage),
}

/// The VMs that must wait.
pub(super) struct Queue<'a>(BTreeMap<&'a VmId, Wait<'a>>);

impl<'a> Queue<'a> {
    pub(super) fn of(view: &'a View) -> Self {
        let unready = unready_vms(view);
        let current_class = first_class(&unready, view);
        let mut starts_by_node: BTreeMap<NodeId, usize> = BTreeMap::new();
        for vm in unready.values() {
            let is_starting = report_of_start(vm, view).is_some() && seen_start(vm, view).is_none();
            if is_starting {
                *starts_by_node.entry(vm.place.node).or_default() += 1;
            }
        }

        let is_due = |vm: &&Vm| vm.place.start.is_none() && vm.volumes == Volumes::Ready;
        let mut due: Vec<&Vm> = unready.values().copied().filter(is_due).collect();
        due.sort_by_key(|vm| (vm.spec.startup.class, &vm.name));
        let mut waits = BTreeMap::new();
        for vm in due {
            if let Some(dependency) = awaited_dependency(vm, &unready) {
                waits.insert(&vm.id, Wait::For(dependency));
                continue;
            }
            let starts = starts_by_node.entry(vm.place.node).or_default();
            let is_later_class = current_class.is_some_and(|class| vm.spec.startup.class > class);
            if is_later_class || *starts >= PARALLEL_STARTS_PER_NODE {
                waits.insert(&vm.id, Wait::Turn);
            } else if !is_held_up(vm, view) {
                *starts += 1;
            }
        }
        Self(waits)
    }

    /// Why a VM must wait; `None`: the VM may start.
    pub(super) fn wait(&self, vm: &Vm) -> Option<Wait<'a>> {
        self.0.get(&vm.id).copied()
    }
}

/// Whether a VM waits for something other than its turn. That may take long, so the VM must not
/// keep others from starting.
fn is_held_up(vm: &Vm, view: &View) -> bool {
    matches!(vm.problem.as_deref(), Some(DISKS_OPEN | STALLED))
        || is_backing_off(vm, view.now)
        || vm.rolls_back()
        || disks::holds_up(vm)
        || vm.awaited_peer().is_some()
}

impl View {
    /// The names of the VMs that should run and are not ready.
    pub fn unready(&self) -> BTreeSet<VmName> {
        unready_vms(self).into_keys().cloned().collect()
    }

    /// The value of [`View::leading`] for the next decision.
    pub fn next_leading(&self) -> BTreeMap<VmId, u64> {
        if self.is_closed {
            return BTreeMap::new();
        }
        let unready = unready_vms(self);
        let current_class = first_class(&unready, self);
        let leading_since = |vm: &&Vm| {
            let begins = Some(vm.spec.startup.class) == current_class
                && blocks_higher_classes(vm, &unready, self);
            let since = self.leading.get(&vm.id).copied().or(begins.then_some(self.now))?;
            // After a step back of the clock, the time begins again.
            Some((vm.id.clone(), since.min(self.now)))
        };
        unready.values().filter_map(leading_since).collect()
    }
}

/// The VMs among `vms` that would start last, and so shut down first. A VM has at least the class
/// of those that it names.
pub fn last_started<'a>(vms: impl Iterator<Item = &'a Vm>) -> BTreeSet<&'a VmId> {
    let all: VmsByName<'a> = vms.map(|vm| (&vm.name, vm)).collect();
    let dependencies_by_vm: BTreeMap<_, _> =
        all.values().map(|vm| (&vm.name, dependencies(vm, &all))).collect();
    let class = |vm: &Vm| {
        let others = dependencies_by_vm.get(&vm.name).into_iter().flat_map(BTreeMap::values);
        others.map(|other| other.spec.startup.class).fold(vm.spec.startup.class, u8::max)
    };
    let mut needed: BTreeSet<&VmName> = BTreeSet::new();
    for (name, others) in &dependencies_by_vm {
        let is_circle = |other: &&VmName| {
            dependencies_by_vm.get(*other).is_some_and(|of_other| of_other.contains_key(*name))
        };
        needed.extend(others.keys().copied().filter(|other| !is_circle(other)));
    }
    let last_class = all.values().map(|vm| class(vm)).max();
    let is_last = |vm: &&Vm| Some(class(vm)) == last_class && !needed.contains(&vm.name);
    all.values().copied().filter(is_last).map(|vm| &vm.id).collect()
}

/// The records of some VMs, by their names.
type VmsByName<'a> = BTreeMap<&'a VmName, &'a Vm>;

/// The VMs that should run and are not ready.
fn unready_vms(view: &View) -> VmsByName<'_> {
    let is_ready = |vm: &Vm| {
        let seen = seen_start(vm, view).filter(|seen| seen.state == RunState::Running);
        seen.is_some_and(|seen| vm.spec.startup.ready == Ready::Running || seen.live.agent)
            && (vm.spec.startup.port.is_none() || has_open_port(vm, view))
    };
    let should_run = |vm: &Vm| {
        let restarts = vm.history.stop.as_ref().is_some_and(|stop| stop.restart);
        (vm.power == Power::On || restarts)
            && vm.volumes != Volumes::Deleted
            && vm.kept_until.is_none()
    };
    let vms = view.vms.values().filter(|vm| vm.format <= NEWEST && should_run(vm) && !is_ready(vm));
    vms.map(|vm| (&vm.name, vm)).collect()
}

/// Whether a coordinator has reached the port of a VM in its present start.
fn has_open_port(vm: &Vm, view: &View) -> bool {
    let mut reports = view.nodes.values().filter_map(|node| node.report.as_ref());
    reports.any(|report| report.ready.get(&vm.id) == Some(&vm.place.starts))
}

/// The report of the node of a VM, if it answers and the VM may start in this boot of it.
fn report_of_start<'a>(vm: &Vm, view: &'a View) -> Option<&'a NodeVms> {
    let start = vm.place.start.as_ref()?;
    let node = view.nodes.get(&vm.place.node)?;
    node.report.as_ref().filter(|report| node.alive && report.boot == start.boot)
}

/// The state of the present start of a VM.
fn seen_start<'a>(vm: &Vm, view: &'a View) -> Option<&'a Seen> {
    report_of_start(vm, view)?.vms.get(&vm.id).filter(|seen| seen.start == vm.place.starts)
}

/// The class whose turn it is.
fn first_class(unready: &VmsByName<'_>, view: &View) -> Option<u8> {
    unready
        .values()
        .filter(|vm| blocks_higher_classes(vm, unready, view))
        .map(|vm| vm.spec.startup.class)
        .min()
}

/// Whether the higher classes wait for this VM.
fn blocks_higher_classes(vm: &Vm, unready: &VmsByName<'_>, view: &View) -> bool {
    let is_late =
        view.leading.get(&vm.id).is_some_and(|since| view.now >= since + CLASS_TIMEOUT_SECONDS);
    let is_stuck = vm.history.failures > 0 || view.stuck.contains_key(&vm.id);
    // A VM of a higher class must not wait for a VM that depends on it.
    let is_behind = |other: &&Vm| other.spec.startup.class > vm.spec.startup.class;
    !is_late && !is_stuck && !dependencies(vm, unready).values().any(is_behind)
}

/// A VM that must be ready first. VMs that name each other in a circle do not wait for each other.
fn awaited_dependency<'a>(vm: &Vm, unready: &VmsByName<'a>) -> Option<&'a VmName> {
    let mut named = vm.spec.startup.after.iter().filter_map(|name| unready.get(name).copied());
    named
        .find(|other| !dependencies(other, unready).contains_key(&vm.name))
        .map(|other| &other.name)
}

/// The VMs that a VM waits for, also through others.
fn dependencies<'a>(vm: &'a Vm, unready: &VmsByName<'a>) -> VmsByName<'a> {
    let mut found = VmsByName::new();
    let mut unvisited = BTreeSet::from_iter(&vm.spec.startup.after);
    while let Some(name) = unvisited.pop_first() {
        let Some(dependency) = unready.get(name).copied() else { continue };
        let is_new = found.insert(name, dependency).is_none();
        if is_new {
            unvisited.extend(&dependency.spec.startup.after);
        }
    }
    found
}
