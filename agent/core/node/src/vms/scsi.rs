//! The SCSI addresses of a VM's own disks and of its seed. All are on one virtio controller.
//!
//! An OS names a disk by its serial number, or else by libvirt's alias, which follows from the address. The names here are
//! those that libvirt gives to disks without an address, because VMs of earlier releases depend on them.

use roxmltree::Node;

use super::child;

/// The number of disks without an address that libvirt puts on each controller.
pub(super) const UNITS: usize = 7;

/// The target of the seed. Linux finds it after the disks and before the volumes, and no added disk needs its address.
pub(super) const SEED: usize = 17;

/// The address of a disk that has a target for itself.
pub(super) fn target(number: usize) -> String {
    format!("\n      <address type='drive' controller='0' target='{number}'/>")
}

/// The serial number of the VM's disk with this number, unless it has a given one.
pub(super) fn serial(number: usize) -> Option<String> {
    (number >= UNITS).then(|| format!("drive-scsi{}-0-{}", number / UNITS, number % UNITS))
}

/// The number of the disk whose place a device in libvirt's description has; `None`: it has a target for itself.
pub(super) fn place(disk: Node<'_, '_>) -> Option<usize> {
    let number =
        |name| child(disk, "address")?.attribute(name)?.parse::<u16>().ok().map(usize::from);
    (number("target")? == 0).then_some(number("controller")? * UNITS + number("unit")?)
}
