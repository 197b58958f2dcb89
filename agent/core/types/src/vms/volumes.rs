//! Names of the volumes of VMs and images in Ceph.

use crate::names::{ImageName, VmId, VolumeId};

/// The pool of all volumes. The data of a disk can be in another one.
pub const POOL: &str = "machines";
/// The snapshot of an image that disks are cloned from.
pub const SNAPSHOT: &str = "image";

/// A disk of a VM that was never moved, counted from 0. See [`super::Disk::volume`].
pub fn disk(vm: &VmId, number: usize) -> String {
    format!("vm-{vm}-disk{number}")
}

/// The small disk from which cloud-init reads the first settings of a VM.
pub fn seed(vm: &VmId) -> String {
    format!("vm-{vm}-seed")
}

/// The variables of the UEFI firmware of a VM.
pub fn firmware(vm: &VmId) -> String {
    format!("vm-{vm}-uefi")
}

/// The state of the TPM of a VM. `trilith-vm-tpm@.service` uses the same name.
pub fn tpm(vm: &VmId) -> String {
    format!("vm-{vm}-tpm")
}

/// The beginning of the names of all volumes of a VM.
pub fn all(vm: &VmId) -> String {
    format!("vm-{vm}-")
}

/// A volume by its name in a snapshot or a backup of a VM: `disk0`, or the whole name of an attached volume.
pub fn part(vm: &VmId, part: &str) -> String {
    if part.starts_with(SEPARATE) { part.to_owned() } else { all(vm) + part }
}

/// The group of a VM's volumes in Ceph. Its snapshots have all of them at the same moment.
pub fn group(vm: &VmId) -> String {
    format!("vm-{vm}")
}

/// The beginning of the names of volumes that are no part of a VM.
pub const SEPARATE: &str = "volume-";

/// The beginning of the names of such volumes that were deleted, and hold only their data in the snapshots of VMs.
pub const DELETED: &str = "deleted-volume-";

/// A volume that is no part of a VM.
pub fn separate(id: &VolumeId) -> String {
    format!("{SEPARATE}{id}")
}

/// The file from which such a volume is being imported.
pub fn import(id: &VolumeId) -> String {
    format!("import-{id}")
}

/// An image.
pub fn image(name: &ImageName) -> String {
    format!("image-{name}")
}

/// The beginning of the names that [`upload`] returns.
pub const UPLOAD: &str = "upload-";

/// The data of an image that is being added.
pub fn upload(name: &ImageName) -> String {
    format!("{UPLOAD}{name}")
}
