//! Decides what the controller does next for each VM.
//!
//! # Invariant
//!
//! QEMU never runs twice for a VM. A record permits one [`super::Start`] at a time, on one node and
//! in one boot of that node.
//!
//! # Timeline of a start
//!
//! 1. The VM is off and should run. When its turn has come and no client has its volumes open, the
//!    controller writes a start with the next number into the record.
//! 2. The agent of the node gets the start in its [`orders`], runs QEMU, and reports the state.
//! 3. A live migration first records its target ([`super::targets`]). When the target reports the
//!    VM as running, the record follows.
//! 4. The start ends: the node reports the end of QEMU or another boot, or the node is fenced
//!    ([`crate::fencing`]).
//! 5. Each node that may have got the VM denies that it has the VM, or is fenced. The controller
//!    then removes the start from the record, and step 1 can follow.
//!
//! # Why the invariant holds
//!
//! - A new start needs three proofs: the last start is over (step 4), no node has got the VM by a
//!   live migration (step 5), and no program has the volumes open (step 1).
//! - Silence is no proof. The VMs of a node that does not answer stay as they are until the node is
//!   back or fenced.
//! - A start names a boot, so a node that restarts cannot use an old permission.
//! - A [`Step`] is carried out only if the record has not changed since it was read, so two
//!   controllers cannot both permit a start.

use std::collections::{BTreeMap, BTreeSet};

use trilith_types::names::{NodeId, VmId};
use trilith_types::vms::features::Features;
use trilith_types::vms::live::Control;
use trilith_types::vms::{Order, Orders, Power};

use super::targets::{self, Targets};
use super::{Vm, Volumes, disks, snapshots, stops};
use crate::records::format::NEWEST;
pub use history::{History, PATIENCE, Stop, failed};
pub use queue::last_started;
use queue::{Queue, Wait};
use search::{Found, Over, find};
pub use steps::Step;
use steps::{set_problem, wait_for_closed_volumes, write_if_changed};
pub use view::{NodeView, View};

mod history; // failures, backoff, and the request to shut down
mod queue; // the order of starts
mod running; // the next step for a VM that runs or has just ended
mod search; // where a VM runs
mod steps; // the steps, and when a record is written
mod stopped; // the next step for a VM that is off
#[cfg(test)]
pub(crate) mod tests;
mod view; // the records and reports from which the steps follow

/// The problem of a VM that QEMU has paused because a disk has failed. A client that Ceph has
/// blocked never recovers.
const DISK_ERROR: &str = "it was restarted because Ceph has refused a read or write: see the VM's log in /var/log/libvirt/qemu on its node";

/// The next steps, at most one for each VM. To be called again after each change, and every few
/// seconds, because some steps depend on the time. Records of a newer release are left alone.
pub fn next(view: &View) -> Vec<Step> {
    let queue = Queue::of(view);
    let twins_by_vm = targets::twins(view);
    let hosting = |id| view.nodes.get(&id)?.report.as_ref()?.hosting.as_ref();
    let shortages = super::placement::starts::crowded(hosting, &view.vms);

    let mut steps = Vec::new();
    let mut idle_vms = BTreeSet::new();
    for vm in view.vms.values().filter(|vm| vm.format <= NEWEST) {
        let twins = twins_by_vm.get(&vm.id).map_or_default(Vec::as_slice);
        let wait = shortages.get(&vm.id).copied().map(Wait::Memory).or_else(|| queue.wait(vm));
        match decide(vm, view, wait, twins).or_else(|| snapshots::next(vm, view)) {
            Some(step) => steps.push(step),
            None => _ = idle_vms.insert(&vm.id),
        }
    }
    let scheduled = snapshots::schedule::begin(view, &idle_vms).into_iter();
    steps.extend(scheduled.map(|vm| Step::Write(Box::new(vm))));
    steps
}

/// The next step for one VM, apart from its snapshots.
fn decide(vm: &Vm, view: &View, wait: Option<Wait<'_>>, twins: &[NodeId]) -> Option<Step> {
    if let Some(next) = disks::followed(vm, view) {
        return Some(Step::Write(Box::new(next)));
    }
    match find(vm, view) {
        Found::UnderWay => running::next_step(vm, view, twins),
        Found::DiskError => {
            let next = restarted(&failed(vm, DISK_ERROR, view.now));
            write_if_changed(vm, Vm { power: Power::Cut, ..next })
        }
        Found::Elsewhere(place, targets) => {
            write_if_changed(vm, Vm { place, targets, moving: None, ..vm.clone() })
        }
        Found::Sought(targets) => write_if_changed(vm, Vm { targets, ..vm.clone() }),
        Found::Silent(node) => set_problem(vm, &silent_node_problem(vm, node, view)),
        Found::Unclear { boot_is_over } => {
            // Until the targets have answered, the VM may have the disks open itself, on its new
            // node. That is no problem to show.
            let is_denied = targets::is_denied(vm, |id| view.nodes.get(&id)?.report.as_ref());
            if boot_is_over || is_denied {
                Some(wait_for_closed_volumes(vm, view))
            } else {
                Some(Step::Ask(vm.id.clone()))
            }
        }
        Found::Over(Over::Off) => stopped::next_step(vm, view, wait),
        Found::Over(over) => {
            let next = running::ended(vm, &over, view.now);
            write_if_changed(vm, Vm { targets: Targets::default(), ..next })
        }
    }
}

/// The problem of a VM that may run on a node which does not answer.
fn silent_node_problem(vm: &Vm, node: NodeId, view: &View) -> String {
    let name = view.node_name(node);
    if let Some(why) = view.stuck.get(&vm.id) {
        return format!(
            "{name} does not answer and may run it: it waits for {name}, as no other node can have it ({why})"
        );
    }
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

/// The orders for the agent of a node, for one boot of the node. `hidden`: the CPU features that
/// its VMs do not get.
pub fn orders(vms: &BTreeMap<VmId, Vm>, node: NodeId, boot: &str, hidden: Features) -> Orders {
    let vms =
        vms.values().filter_map(|vm| Some((vm.id.clone(), order_for(vm, node, boot)?))).collect();
    Orders { boot: boot.to_owned(), vms, hidden, ..Orders::default() }
}

/// The order for one VM; `None`: its record permits no start in this boot of the node.
fn order_for(vm: &Vm, node: NodeId, boot: &str) -> Option<Order> {
    let is_here = vm.place.node == node && vm.format <= NEWEST;
    let start = vm.place.start.as_ref().filter(|start| is_here && start.boot == boot)?;
    // New disks must exist before the VM gets them.
    let changes = if vm.volumes == Volumes::Ready { vm.control.changes } else { 0 };
    Some(Order {
        name: vm.name.clone(),
        start: start.number,
        power: vm.power,
        spec: vm.spec.clone(),
        attached: vm.attached.iter().filter(|volume| !volume.leaving).cloned().collect(),
        control: Control { changes, ..vm.control },
        freeze: snapshots::freeze(vm).filter(|_| vm.targets.nodes.is_empty()),
        mirror: disks::order(vm),
    })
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
    let history = vm.history.without_failures();
    Vm {
        volumes: Volumes::Ready,
        history,
        problem: None,
        origin: None,
        enrolls: false,
        ..vm.clone()
    }
}
