//! Snapshots of a VM: its disks and attached volumes, the variables of its firmware and the state of its TPM, all at the same moment.
//!
//! Ceph has the snapshots. The record of a VM only has the operation that is under way. The controller carries it out, and
//! repeats it after an interruption until it is complete.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use trilith_protocol::volumes::Command;
use trilith_protocol::volumes::groups::GroupCommand;
use trilith_protocol::volumes::snapshots::Snapshot;
use trilith_types::names::{NodeId, SnapshotName, VolumeId};
use trilith_types::vms::hardware::FIRST_REVISION;
use trilith_types::vms::{Firmware, is_default, volumes};
use utoipa::ToSchema;

use super::decision::{self, Step, View};
use super::{NodeVms, Vm, Volumes};
pub use crate::records::stored::vms::snapshots::{Action, Operation};

pub mod attached; // volumes in snapshots
pub mod freezes; // frozen file systems
pub mod schedule; // snapshots at regular times
pub mod temporary; // snapshots that are deleted after their use

/// A list of snapshots, the oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SnapshotList {
    /// The snapshots.
    pub snapshots: Vec<Snapshot>,
}

/// A request for a new snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NewSnapshot {
    /// Its name.
    #[schema(value_type = String)]
    pub name: SnapshotName,
    /// Whether the cluster deletes it once no export, image or clone has used it for 10 to 15 minutes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub temporary: bool,
}

impl Vm {
    /// The operation that takes or deletes a snapshot, until it is done or has failed. Those of all VMs share one queue.
    pub fn queued_snapshot(&self) -> Option<&Operation> {
        self.snapshot.as_ref().filter(|it| it.error.is_none() && it.action != Action::Rollback)
    }

    /// Whether its disks are about to return to a snapshot. Until then, it must not start.
    pub fn rolls_back(&self) -> bool {
        self.snapshot.as_ref().is_some_and(|operation| operation.action == Action::Rollback)
    }
}

/// The question for all snapshots of a VM.
pub fn question(vm: &Vm) -> Command {
    Command::Group { name: volumes::group(&vm.id), command: GroupCommand::List }
}

/// Parses the answer to [`question`].
pub fn answer(answer: &Value) -> Vec<Snapshot> {
    let labels = answer.as_array().into_iter().flatten().filter_map(Value::as_str);
    let mut snapshots: Vec<Snapshot> = labels.filter_map(Snapshot::parse).collect();
    snapshots.sort_by(|one, other| (one.created, &one.name).cmp(&(other.created, &other.name)));
    snapshots
}

/// Why an operation cannot begin now, for people.
pub fn refusal(vm: &Vm, action: Action) -> Option<String> {
    let name = &vm.name;
    let is_busy = vm.snapshot.as_ref().is_some_and(|operation| operation.error.is_none());
    match vm.volumes {
        Volumes::Deleted => Some(format!("{name} is being deleted")),
        Volumes::Wanted => Some(format!("the disks of {name} are being prepared: try again later")),
        // Another snapshot may help if the first one cannot be restored.
        Volumes::Ready if is_busy && !(vm.rolls_back() && action == Action::Rollback) => Some(
            format!("another operation with a snapshot of {name} is under way: try again later"),
        ),
        Volumes::Ready if action == Action::Rollback && !vm.is_off() => {
            Some(format!("{name} is not off: stop it with `trilith vm stop {name}`"))
        }
        Volumes::Ready if action == Action::Take && vm.spec.disks.is_empty() => {
            Some(format!("{name} has no disks"))
        }
        Volumes::Ready => vm.disks_are_busy(),
    }
}

/// The record of a VM with a new operation.
#[must_use]
pub fn begun(vm: &Vm, action: Action, snapshot: Snapshot) -> Vm {
    let mut next = vm.clone();
    if action == Action::Rollback {
        // A person does not wait for the end of a pause after earlier failures.
        next.history.failures = 0;
    }
    next.snapshot = Some(Operation { action, snapshot, with_volumes: false, error: None });
    next
}

/// The commands for the operation in the record of a VM. With a schedule, the last one is the [`question`].
pub fn commands(vm: &Vm) -> Vec<Command> {
    let Some(Operation { action, snapshot, .. }) = &vm.snapshot else { return Vec::new() };
    let members = || snapshot.volumes.iter().map(|part| volumes::part(&vm.id, part)).collect();
    let label = snapshot.label();
    let command = match action {
        Action::Take => GroupCommand::Take { snapshot: label, members: members() },
        Action::Delete => GroupCommand::Drop { snapshot: label },
        Action::Rollback => return attached::rollback(vm, snapshot),
    };
    let list = vm.spec.snapshots.is_some().then(|| question(vm));
    [Command::Group { name: volumes::group(&vm.id), command }].into_iter().chain(list).collect()
}

/// The record after the operation was carried out. After a rollback, the volumes are prepared again, because a disk that
/// has been extended since the snapshot has its former size.
#[must_use]
pub fn done(vm: &Vm) -> Vm {
    let mut next = vm.clone();
    if let Some(Operation { action: Action::Delete, snapshot, .. }) = next.snapshot.take() {
        next.temporary.retain(|it| it.snapshot != snapshot);
        next.format = next.format.min(crate::records::format::least(&next));
    }
    if vm.rolls_back() {
        next.volumes = Volumes::Wanted;
        next.format = next.format.min(crate::records::format::least(&next));
        // Each restore begins at a random number, so counting never repeats one.
        next.control.generation += u64::from(vm.spec.hardware.revision > FIRST_REVISION);
    }
    next
}

/// The record after the operation has failed. A rollback is tried again, because some of the disks may have their former
/// content already.
#[must_use]
pub fn failed(vm: &Vm, reason: &str, now: u64) -> Vm {
    if vm.rolls_back() {
        return decision::failed(vm, reason, now);
    }
    let mut next = vm.clone();
    if let Some(operation) = &mut next.snapshot {
        operation.error = Some(reason.to_owned());
    }
    next
}

/// The step for a snapshot that is taken or deleted, which can happen while the VM runs.
pub(super) fn next(vm: &Vm, view: &View) -> Option<Step> {
    let noted = freezes::dropped(vm).or_else(|| freezes::ended(vm, view));
    let due = || temporary::expired(vm, view).or_else(|| temporary::repeated(vm, view));
    if let Some(next) = noted.or_else(due) {
        return Some(Step::Write(Box::new(next)));
    }
    let operation = vm.snapshot.as_ref().filter(|operation| operation.error.is_none())?;
    let is_due = operation.action != Action::Rollback && vm.volumes == Volumes::Ready;
    let copies = |it: &Vm| it.needs(vm, &operation.snapshot) && it.history.failures == 0;
    let waits = freezes::is_awaited(vm, &operation.snapshot, view)
        || (operation.action == Action::Delete && view.vms.values().any(copies));
    (is_due && is_safe(vm, view) && !waits).then(|| {
        match freezes::noted(vm, &operation.snapshot, view) {
            Some(next) if operation.action == Action::Take => Step::Write(Box::new(next)),
            _ => Step::Snapshot(vm.id.clone()),
        }
    })
}

/// The number of coordinators that must miss a node before the work on the disks of its VMs waits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Witnesses {
    /// The cluster has only one coordinator.
    One = 1,
    /// If only one of several coordinators misses a node, the fault may be its own.
    #[default]
    Two = 2,
}

impl Witnesses {
    /// The number for a cluster with so many coordinators.
    pub fn of(coordinators: usize) -> Self {
        if coordinators == 1 { Self::One } else { Self::Two }
    }
}

/// Whether a snapshot may be taken or deleted now, or a disk extended. If not, such work must be aborted: librbd asks QEMU for
/// the lock of each disk, and blocks a QEMU for good whose watch has expired, 30 s after its last contact.
pub fn is_safe(vm: &Vm, view: &View) -> bool {
    let alive = view.nodes.values().filter(|node| node.alive);
    let reports: Vec<_> = alive.filter_map(|node| node.report.as_ref()).collect();
    let answers = |vm| has_contact(vm, |id| view.is_alive(id), &reports, view.witnesses);
    answers(vm) && attached::other_users(vm, view).all(answers)
}

/// The same as [`is_safe`], from the reports of the nodes that are alive.
pub fn has_contact(
    vm: &Vm,
    is_alive: impl Fn(NodeId) -> bool,
    reports: &[&NodeVms],
    witnesses: Witnesses,
) -> bool {
    let answers = |id: &NodeId| {
        let keepers = reports.iter().filter_map(|report| report.keeper.as_ref());
        is_alive(*id)
            && keepers.filter(|keeper| keeper.late.contains(id)).count() < witnesses as usize
    };
    vm.place.start.is_none() || vm.targets.nodes.iter().chain([&vm.place.node]).all(answers)
}

/// The name of the snapshot for which the file systems of a VM should be frozen now.
pub(super) fn freeze(vm: &Vm) -> Option<String> {
    let Operation { action, snapshot, error, .. } = vm.snapshot.as_ref()?;
    (*action == Action::Take && error.is_none() && vm.spec.freeze).then(|| snapshot.label())
}

/// The volumes that snapshots of a VM can have, without the beginning of their names.
fn parts(vm: &Vm) -> Vec<String> {
    let disks = vm.spec.numbered_disks().map(|(number, disk)| disk.volume(&vm.id, number));
    let start = volumes::all(&vm.id);
    let names =
        disks.chain([volumes::firmware(&vm.id)]).chain(vm.spec.tpm.then(|| volumes::tpm(&vm.id)));
    names.filter_map(|name| name.strip_prefix(&start).map(str::to_owned)).collect()
}

impl Vm {
    /// A snapshot of all its present parts, without its attached volumes.
    pub fn new_snapshot(&self, name: SnapshotName, created: u64) -> Snapshot {
        let mut volumes = parts(self);
        volumes.retain(|part| self.spec.firmware == Firmware::Uefi || part != "uefi");
        Snapshot { name, created, volumes, freeze: None }
    }

    /// The attached volumes that are not being detached.
    pub fn staying_volumes(&self) -> impl Iterator<Item = &VolumeId> {
        self.attached.iter().filter(|it| !it.leaving).map(|it| &it.id)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::vms::decision::tests::{ID, vm};
    use trilith_types::vms::{Disk, Power};

    fn name(text: &str) -> SnapshotName {
        text.to_owned().try_into().unwrap()
    }

    #[test]
    fn a_snapshot_is_read_from_its_name_in_ceph() {
        let mut vm = vm(Power::Off);
        vm.spec.firmware = Firmware::Uefi;
        let snapshot = vm.new_snapshot(name("monday"), 7);
        assert_eq!(snapshot.label(), "monday:7:disk0,uefi");
        let labels = json!(["other", "a:8:disk0", "monday:7:disk0,uefi", "b:x:disk0"]);
        let found = answer(&labels);
        assert_eq!(found.first(), Some(&snapshot), "the oldest first");
        assert_eq!(found.len(), 2, "snapshots of other programs are left out");
    }

    #[test]
    fn a_rollback_restores_only_the_volumes_of_its_snapshot() {
        let mut vm = vm(Power::Off);
        let snapshot = vm.new_snapshot(name("monday"), 7);
        vm.spec.disks.push(Disk::new(1 << 30));
        let rolled = begun(&vm, Action::Rollback, snapshot);
        let full = |part: &str| format!("vm-{ID}-{part}");
        let members = [full("disk0")];
        let command = json!({"rollback": {"snapshot": "monday:7:disk0", "members": members}});
        let expected = json!([{"group": {"name": format!("vm-{ID}"), "command": command}}]);
        assert_eq!(json!(commands(&rolled)), expected);
        let done = done(&rolled);
        assert_eq!((done.snapshot, done.volumes), (None, Volumes::Wanted));
    }

    #[test]
    fn a_failed_snapshot_is_given_up_and_a_failed_rollback_tried_again() {
        let vm = vm(Power::Off);
        let snapshot = vm.new_snapshot(name("monday"), 7);
        let after = |action| failed(&begun(&vm, action, snapshot.clone()), "the pool is full", 9);
        let taken = after(Action::Take);
        let error = taken.snapshot.as_ref().and_then(|operation| operation.error.as_deref());
        assert_eq!((error, next(&taken, &View::default())), (Some("the pool is full"), None));
        assert_eq!(refusal(&taken, Action::Take), None);
        let rolled = after(Action::Rollback);
        assert!(rolled.rolls_back() && rolled.history.failures == 1, "{rolled:?}");
        assert_eq!(refusal(&rolled, Action::Rollback), None);
        assert!(refusal(&rolled, Action::Take).is_some());
    }

    #[test]
    fn a_rollback_renews_the_generation_of_vms_that_have_one() {
        for (revision, action, generation) in
            [(0, Action::Rollback, 0), (2, Action::Take, 0), (2, Action::Rollback, 1)]
        {
            let mut vm = vm(Power::Off);
            vm.spec.hardware.revision = revision;
            let next = done(&begun(&vm, action, vm.new_snapshot(name("monday"), 7)));
            assert_eq!(next.control.generation, generation);
        }
    }

    #[test]
    fn a_vm_that_runs_keeps_its_disks() {
        let refusal = refusal(&vm(Power::On), Action::Rollback).unwrap();
        assert!(refusal.contains("`trilith vm stop web1`"), "{refusal}");
    }

    #[test]
    fn failed_operations_and_rollbacks_are_not_in_the_queue() {
        let vm = vm(Power::Off);
        let with = |action| begun(&vm, action, vm.new_snapshot(name("monday"), 7));
        assert!(with(Action::Take).queued_snapshot().is_some());
        assert!(with(Action::Delete).queued_snapshot().is_some());
        assert_eq!(with(Action::Rollback).queued_snapshot(), None);
        assert_eq!(failed(&with(Action::Take), "the pool is full", 9).queued_snapshot(), None);
    }
}
