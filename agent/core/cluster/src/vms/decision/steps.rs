//! The steps that the controller carries out for a VM. A write that would change nothing is left
//! out.

use trilith_types::names::VmId;

use super::View;
use crate::records::format;
use crate::vms::Vm;

/// The problem of a VM whose volumes are open although no node runs it.
pub(super) const DISKS_OPEN: &str =
    "it waits because another program has its disks open; after a crash this takes half a minute";

/// One step. A step for a VM whose record has changed since it was read must not be carried out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Create the VM's volumes ([`crate::vms::storage::create`]), then replace its record
    /// by [`super::created`], or by [`super::failed`].
    Create(VmId),
    /// Count the clients that have volumes of the VM open
    /// ([`crate::vms::storage::watchers`]), for the next [`View`].
    Ask(VmId),
    /// Replace the record.
    Write(Box<Vm>),
    /// Carry out the operation with a snapshot ([`crate::vms::snapshots::commands`]), then
    /// replace the record by [`crate::vms::snapshots::done`] and
    /// [`crate::vms::snapshots::schedule::pruned`], or by
    /// [`crate::vms::snapshots::failed`].
    Snapshot(VmId),
    /// Remove all volumes of the VM, then its record and its name. If that fails, replace the
    /// record by [`super::failed`].
    Remove(VmId),
}

/// Replaces the record if something has changed. Its problem is the last failure, unless a person
/// has reset the number of failures.
pub(super) fn write_if_changed(vm: &Vm, mut next: Vm) -> Option<Step> {
    if next.history.failures == 0 {
        next.history = next.history.without_failures();
    }
    next.problem.clone_from(&next.history.reason);
    next.format = format::least(&next);
    (next != *vm).then(|| Step::Write(Box::new(next)))
}

/// Writes into the record why there is no next step now, unless the record has this problem
/// already.
pub(super) fn set_problem(vm: &Vm, problem: &str) -> Option<Step> {
    if vm.problem.as_deref() == Some(problem) {
        return None;
    }
    Some(Step::Write(Box::new(Vm { problem: Some(problem.to_owned()), ..vm.clone() })))
}

/// Asks how many clients have volumes of the VM open. If the last answer has not let the VM
/// proceed, writes that reason into the record first.
pub(super) fn wait_for_closed_volumes(vm: &Vm, view: &View) -> Step {
    if view.open.contains_key(&vm.id)
        && let Some(write) = set_problem(vm, DISKS_OPEN)
    {
        return write;
    }
    Step::Ask(vm.id.clone())
}
