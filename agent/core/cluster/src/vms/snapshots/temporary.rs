//! Temporary snapshots, from which clones, exports and images get the disks of a running VM.
//!
//! The record of the VM lists each one from before it is taken until it is deleted. Readers renew its time. The controller
//! deletes it when that time is over and no clone needs it, so none remains after a client or a node has failed.

use trilith_protocol::volumes::snapshots::Snapshot;

use super::{Action, begun, refusal};
pub use crate::records::stored::vms::snapshots::Temporary;
use crate::vms::decision::{self, Step, View};
use crate::vms::{Vm, Volumes};

/// Seconds for which a temporary snapshot stays without a renewal.
pub const LEASE: u64 = 900;
/// Seconds between two attempts to delete one.
const AGAIN: u64 = 60;
/// A time that is more seconds ahead than this is from a clock that was wrong.
const FARTHEST: u64 = 86_400;

impl Vm {
    /// The snapshot of its origin that a new clone is still copying.
    pub fn copied_snapshot(&self) -> Option<&Snapshot> {
        self.origin.as_ref().filter(|_| self.volumes == Volumes::Wanted)?.snapshot.as_ref()
    }

    /// Whether it is a clone that still needs this snapshot of another VM.
    pub fn needs(&self, origin: &Self, snapshot: &Snapshot) -> bool {
        self.copied_snapshot() == Some(snapshot)
            && self.origin.as_ref().is_some_and(|it| it.vm == origin.id)
    }

    /// Whether this snapshot is among its temporary ones.
    pub fn has_temporary(&self, snapshot: &Snapshot) -> bool {
        self.temporary.iter().any(|it| it.snapshot == *snapshot)
    }
}

/// The record of a VM in which a snapshot is temporary, and stays until this time.
#[must_use]
pub fn kept(mut vm: Vm, snapshot: &Snapshot, until: u64) -> Vm {
    vm.temporary.retain(|it| it.snapshot != *snapshot);
    vm.temporary.push(Temporary { snapshot: snapshot.clone(), until });
    vm
}

/// The first temporary snapshot of a VM whose time is over, and which `is_needed` denies.
pub fn unused(vm: &Vm, now: u64, is_needed: impl Fn(&Snapshot) -> bool) -> Option<&Snapshot> {
    let over = vm.temporary.iter().filter(|it| it.until <= now || it.until - now > FARTHEST);
    over.map(|it| &it.snapshot).find(|it| !is_needed(it))
}

/// The record with the operation that deletes an unused snapshot, if one can begin.
pub(super) fn expired(vm: &Vm, view: &View) -> Option<Vm> {
    let snapshot = unused(vm, view.now, |it| view.vms.values().any(|clone| clone.needs(vm, it)))?;
    let next = || kept(begun(vm, Action::Delete, snapshot.clone()), snapshot, view.now + AGAIN);
    refusal(vm, Action::Delete).is_none().then(next)
}

/// The record with the operation that takes a snapshot again, once after each failure of a clone that needs it. The record may
/// no longer tell whether it was taken, and one that exists stays as it is.
pub(super) fn repeated(vm: &Vm, view: &View) -> Option<Vm> {
    vm.temporary.iter().find_map(|Temporary { snapshot, until }| {
        let clones =
            view.vms.values().filter(|it| it.needs(vm, snapshot) && it.history.failures > 0);
        let last = clones.map(|it| it.history.failed).max()?;
        let next = || kept(begun(vm, Action::Take, snapshot.clone()), snapshot, last + 1);
        (last >= *until && refusal(vm, Action::Take).is_none()).then(next)
    })
}

/// The step for a VM that is off and lacks volumes. A clone waits until the snapshot of its origin is taken.
pub fn creation(vm: &Vm, view: &View) -> Option<Step> {
    let origin = vm.origin.as_ref().and_then(|it| view.vms.get(&it.vm));
    let last =
        origin.filter(|it| it.volumes != Volumes::Deleted).and_then(|it| it.snapshot.as_ref());
    let own =
        last.filter(|it| it.action == Action::Take && vm.copied_snapshot() == Some(&it.snapshot));
    let Some(operation) = own else { return Some(Step::Create(vm.id.clone())) };
    let error = operation.error.as_ref()?;
    let reason = format!("the snapshot of its origin has failed, and is tried again: {error}");
    Some(Step::Write(Box::new(decision::failed(vm, &reason, view.now))))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::super::{done, failed};
    use super::*;
    use crate::vms::Origin;
    use crate::vms::decision::tests::vm;
    use trilith_types::vms::Power;

    #[test]
    fn clone_names_the_failure_of_its_snapshot_and_gets_another_try() {
        let (off, mut clone) = (vm(Power::Off), vm(Power::Off));
        let snapshot = off.new_snapshot("clone".to_owned().try_into().unwrap(), 7);
        let taking = kept(begun(&off, Action::Take, snapshot.clone()), &snapshot, 0);
        clone.id = "00000000-0000-4000-8000-00000000c10e".to_owned().try_into().unwrap();
        clone.origin = Some(Origin { vm: off.id, disks: 1, snapshot: Some(snapshot) });
        clone.volumes = Volumes::Wanted;
        let view =
            |vm: &Vm| View { vms: [(vm.id.clone(), vm.clone())].into(), now: 9, ..View::default() };
        let refused = failed(&taking, "the pool is full", 8);
        assert_eq!(repeated(&refused, &view(&clone)), None);
        let Some(Step::Write(clone)) = creation(&clone, &view(&refused)) else {
            panic!("no failure")
        };
        assert!(clone.problem.as_ref().unwrap().ends_with("the pool is full"));
        let again = repeated(&refused, &view(&clone)).unwrap();
        assert_eq!(creation(&clone, &view(&again)), None);
        assert_eq!(repeated(&done(&again), &view(&clone)), None);
        assert_matches!(creation(&clone, &view(&done(&again))), Some(Step::Create(_)));
    }

    #[test]
    fn snapshot_is_deleted_after_its_time_and_forgotten_only_then() {
        let off = vm(Power::Off);
        let snapshot = off.new_snapshot("export".to_owned().try_into().unwrap(), 7);
        let at = |vm: &Vm, now| expired(vm, &View { now, ..View::default() });
        let taking = kept(begun(&off, Action::Take, snapshot.clone()), &snapshot, 100);
        assert_eq!((at(&taking, 100), at(&done(&taking), 99)), (None, None));
        let refused = failed(&at(&done(&taking), 100).unwrap(), "Ceph refuses", 100);
        assert_eq!(at(&refused, 101), None);
        assert_eq!(done(&at(&refused, 100 + AGAIN).unwrap()), off);
        assert!(at(&kept(off, &snapshot, u64::MAX), 100).is_some(), "a clock was ahead");
    }
}
