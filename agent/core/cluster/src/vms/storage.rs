//! Commands to `trilith-rbd`, the program that changes volumes in Ceph, and the volumes of a VM.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use trilith_node::vms::board::flash_size;
use trilith_protocol::volumes::Command;
use trilith_protocol::volumes::groups::GroupCommand;
use trilith_protocol::volumes::snapshots::Snapshot;
use trilith_types::names::VmId;
use trilith_types::vms::{Firmware, volumes};

use super::Vm;

pub use trilith_node::vms::board::variables;

pub mod jobs; // lists of commands that run independently of each other

/// The program. `trilith-rbd USER` reads commands, and `trilith-rbd USER import VOLUME SIZE` and `trilith-rbd USER
/// export VOLUME` copy the bytes of a volume. USER is a client of Ceph without `client.`. The pool is always
/// [`volumes::POOL`].
pub const PROGRAM: &str = "/usr/lib/trilith/trilith-rbd";

/// The size of the volume for the state of a TPM, in bytes. The state has less than 200 KiB.
const TPM_SIZE: u64 = 1 << 20;

/// The name of a volume as it was at a snapshot, for [`Command::Size`], [`Command::Duplicate`] and exports.
pub fn at_snapshot(volume: &str, snapshot: &Snapshot) -> String {
    format!("{volume}@{}", snapshot.label())
}

/// The commands that create the volumes of a VM, except the seed volume, which the API has written. `variables`: the
/// content of the file [`variables`], which is less than a MiB. Repeated commands only create what is missing, and extend disks
/// that are too small.
pub fn create(vm: &Vm, variables: &[u8]) -> Vec<Command> {
    let inherited = vm.origin.as_ref().map_or(0, |origin| origin.disks);
    let disks = vm.spec.numbered_disks().enumerate().map(|(at, (number, disk))| {
        let (volume, size, pool) = (disk.volume(&vm.id, number), disk.size, disk.pool.clone());
        match &disk.image {
            _ if at < inherited => {
                let copy = from_origin(vm, &volume, size, pool.clone());
                copy.unwrap_or(Command::Create { volume, size, pool })
            }
            Some(image) => Command::Clone { from: volumes::image(image), volume, size, pool },
            None => Command::Create { volume, size, pool },
        }
    });
    let firmware = (vm.spec.firmware == Firmware::Uefi).then(|| {
        let (volume, size) = (volumes::firmware(&vm.id), flash_size(variables));
        let copy = from_origin(vm, &volume, size, None);
        copy.unwrap_or_else(|| Command::Fill {
            volume,
            size,
            data: BASE64_STANDARD.encode(variables),
        })
    });
    let renewed = (firmware.is_some() && vm.stale_variables).then(|| Command::Write {
        volume: volumes::firmware(&vm.id),
        size: flash_size(variables),
        data: BASE64_STANDARD.encode(variables),
    });
    disks.chain(firmware).chain(renewed).chain(vm.spec.tpm.then(|| tpm(vm))).collect()
}

/// The command that creates the volume for the state of a TPM. In an empty one, the TPM makes new keys.
fn tpm(vm: &Vm) -> Command {
    let (volume, size) = (volumes::tpm(&vm.id), TPM_SIZE);
    from_origin(vm, &volume, size, None).unwrap_or(Command::Create { volume, size, pool: None })
}

/// The command that creates a volume of a clone; `None`: the VM is no clone, or the snapshot does not have this volume.
fn from_origin(vm: &Vm, volume: &str, size: u64, pool: Option<String>) -> Option<Command> {
    let (origin, part) = (vm.origin.as_ref()?, volume.strip_prefix(&volumes::all(&vm.id))?);
    let (from, volume) = (volumes::part(&origin.vm, part), volume.to_owned());
    let Some(snapshot) = &origin.snapshot else {
        return Some(Command::Copy { from, volume, size, pool });
    };
    let command = Command::Duplicate { from: at_snapshot(&from, snapshot), volume, size, pool };
    snapshot.volumes.iter().any(|it| it == part).then_some(command)
}

/// The commands that show whether some QEMU runs the VM: the sum of the answers is 0 if none does. The seed volume is left
/// out, because a client that only reads a volume is not counted. A VM with BIOS may have no other volume.
pub fn watchers(vm: &Vm) -> Vec<Command> {
    let disks = vm.spec.numbered_disks().map(|(number, disk)| disk.volume(&vm.id, number));
    let firmware = (vm.spec.firmware == Firmware::Uefi).then(|| volumes::firmware(&vm.id));
    let tpm = vm.spec.tpm.then(|| volumes::tpm(&vm.id));
    let attached = vm.attached.iter().map(|it| volumes::separate(&it.id));
    disks
        .chain(firmware)
        .chain(tpm)
        .chain(attached)
        .map(|volume| Command::Watchers { volume })
        .collect()
}

/// The commands that remove the snapshots and then all volumes of a VM, also those that its description no longer has.
pub fn remove(vm: &Vm) -> Vec<Command> {
    let group = Command::Group { name: volumes::group(&vm.id), command: GroupCommand::Remove };
    vec![group, Command::RemoveAll { prefix: volumes::all(&vm.id) }]
}

/// The VMs that have no other volume than their seed volume, from the names of all volumes. If such a VM has no record,
/// its creation was interrupted.
pub fn only_seeds(names: &[String]) -> BTreeSet<VmId> {
    let mut vms = BTreeMap::new();
    for name in names {
        let id = name.strip_prefix("vm-").and_then(|rest| rest.get(..36));
        let Some(id) = id.and_then(|id| VmId::try_from(id.to_owned()).ok()) else { continue };
        let is_seed = *name == volumes::seed(&id);
        *vms.entry(id).or_insert(true) &= is_seed;
    }
    vms.into_iter().filter_map(|(id, only)| only.then_some(id)).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::vms::decision::tests::{ID, vm};
    use trilith_types::vms::{Disk, Power};

    #[test]
    fn a_seed_volume_beside_a_disk_is_never_taken_for_a_leftover() {
        let id = vm(Power::On).id;
        let names = ["vm-x".into(), volumes::seed(&id), volumes::disk(&id, 0)];
        assert_eq!(only_seeds(&names[..2]), [id].into());
        assert_eq!(only_seeds(&names), [].into());
    }

    #[test]
    fn a_clone_copies_only_the_disks_that_its_snapshot_has() {
        let mut vm = vm(Power::Off);
        vm.spec.disks = vec![Disk { number: Some(2), ..Disk::new(9) }];
        let snapshot = Some(vm.new_snapshot("monday".to_owned().try_into().unwrap(), 7));
        vm.spec.disks.push(Disk::new(7));
        vm.origin = Some(super::super::Origin { vm: vm.id.clone(), disks: 2, snapshot });
        let name = |rest: &str| format!("vm-{ID}-{rest}");
        let created = json!([
            {"duplicate": {"from": name("disk2@monday:7:disk2"), "volume": name("disk2"), "size": 9}},
            {"create": {"volume": name("disk3"), "size": 7}},
        ]);
        assert_eq!(json!(create(&vm, &[])), created);
    }

    #[test]
    fn each_volume_of_a_vm_is_created_and_watched() {
        let mut vm = vm(Power::On);
        let image = Some("debian-13".to_owned().try_into().unwrap());
        vm.spec.disks =
            vec![Disk { image, pool: Some("machines-hdd".into()), ..Disk::new(9) }, Disk::new(7)];
        vm.spec.firmware = Firmware::Uefi;
        let name = |rest: &str| format!("vm-{ID}-{rest}");
        let created = json!([
            {"clone": {"from": "image-debian-13", "volume": name("disk0"), "size": 9, "pool": "machines-hdd"}},
            {"create": {"volume": name("disk1"), "size": 7}},
            {"fill": {"volume": name("uefi"), "size": 2, "data": "//8="}},
        ]);
        assert_eq!(json!(create(&vm, &[255, 255])), created);
        let watched =
            ["disk0", "disk1", "uefi"].map(|volume| Command::Watchers { volume: name(volume) });
        assert_eq!(watchers(&vm), watched);
    }
}
