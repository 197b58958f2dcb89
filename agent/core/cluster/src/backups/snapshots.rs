//! The snapshots that backups read.
//!
//! A backup reads a snapshot of the VM's group, which has all volumes at the same moment, and is deleted afterwards. Ceph 18
//! cannot list the changes since such a snapshot. So each volume gets an ordinary one just before, its *base*, which stays
//! until the next backup to the same target. Both have the same name.
//!
//! The bases of a VM that is off have the same moment already, so its backup reads them and needs no other snapshot.

use trilith_protocol::volumes::snapshots::{REPLICA, Snapshot, target};
use trilith_types::names::{BackupName, BadValue, VmId};

use crate::records::{self, Key, Refusal, Transaction};
use crate::vms::Vm;
use crate::vms::changes::restores::permits;

/// The name of the snapshots that a job takes of the VM with this ID. One job can meet a volume at two VMs.
pub fn name(target: &BackupName, job: &str, vm: &str) -> String {
    format!("backup.{target}.{job:.8}{vm:.8}")
}

/// The target of a backup's snapshot, if it is none of `targets`, those of the cluster file. No backup needs that snapshot.
pub fn former_target<'a, 'b>(
    name: &'a str,
    targets: impl IntoIterator<Item = &'b BackupName>,
) -> Option<&'a str> {
    let own = target(name).filter(|it| *it != REPLICA)?;
    targets.into_iter().all(|it| it.as_str() != own).then_some(own)
}

/// The snapshot of a VM for a job.
pub fn new(vm: &Vm, name: String, now: u64) -> Result<Snapshot, BadValue> {
    Ok(vm.new_snapshot(name.try_into()?, now).with_volumes(vm.staying_volumes()))
}

/// The version of the record of a VM that is off, and is neither rolled back nor restored. Nothing changes its volumes while
/// that version lasts.
pub fn at_rest(records: &records::Snapshot, id: &VmId) -> Option<i32> {
    let rests = |vm: &Vm| {
        vm.is_off()
            && !vm.rolls_back()
            && vm.open_disk_work().is_none()
            && permits(records, vm).is_ok()
    };
    records.vms.get(id).filter(|it| rests(&it.value)).map(|it| it.version)
}

/// A transaction that succeeds only if a VM is still [at rest](at_rest) with this version, also if `records` are behind.
pub fn still_at_rest(
    records: &records::Snapshot,
    id: &VmId,
    version: i32,
) -> Result<Transaction, Refusal> {
    let vm = records.vms.get(id).filter(|_| at_rest(records, id) == Some(version));
    Ok(Key::of(&vm.ok_or_else(|| Refusal::conflict("the VM has changed"))?.value).check(version))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_snapshots_of_removed_targets_have_a_former_target() {
        let [nas, usb, old] =
            ["nas", "usb2", "usb"].map(|it| BackupName::try_from(it.to_owned()).unwrap());
        let base = |target: &BackupName| name(target, "1111111111111111", "0d0d7e3e-6b0e");
        assert_eq!(former_target(&base(&old), [&nas, &usb]), Some("usb"));
        let (first, second) = (base(&nas), base(&usb));
        for stays in [first.as_str(), &second, "replica.1111111111111111", "backup.usb.monday"] {
            assert_eq!(former_target(stays, [&nas, &usb]), None, "{stays}");
        }
    }
}
