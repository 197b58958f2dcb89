//! The SCSI addresses of a VM's own disks and of its seed. All are on one virtio controller.
//!
//! An OS names a disk by its serial number, or else by libvirt's alias, which follows from the address. The names here are
//! those that libvirt gives to disks without an address, because VMs of earlier releases depend on them.

use roxmltree::Node;

use super::child;

/// The number of disks without an address that libvirt puts on each controller.
const UNITS: usize = 7;

/// The target of the seed. Linux finds it after the disks and before the volumes, and no added disk needs its address.
pub(super) const SEED: usize = 17;

/// The address of a disk that has a target for itself.
pub(super) fn target(number: usize) -> String {
    format!("\n      <address type='drive' controller='0' target='{number}'/>")
}

/// The address and the serial number of the VM's disk with this number.
pub(super) fn own(number: usize) -> String {
    let address =
        format!("\n      <address type='drive' controller='0' target='0' unit='{number}'/>");
    match (number / UNITS, number % UNITS) {
        (0, _) => address,
        (controller, unit) => {
            format!("\n      <serial>drive-scsi{controller}-0-{unit}</serial>{address}")
        }
    }
}

/// The number of the disk whose place a device in libvirt's description has; `None`: it has a target for itself.
pub(super) fn place(disk: Node<'_, '_>) -> Option<usize> {
    let number =
        |name| child(disk, "address")?.attribute(name)?.parse::<u16>().ok().map(usize::from);
    (number("target")? == 0).then_some(number("controller")? * UNITS + number("unit")?)
}

/// The PCI bridge of a VM with this number of disks. Earlier releases had a second controller behind it. It takes the first
/// PCIe port, so without it the network cards of such a VM would get other addresses and names.
pub(super) fn bridge(disks: usize) -> &'static str {
    if disks < UNITS { "" } else { "\n    <controller type='pci' model='pcie-to-pci-bridge'/>" }
}
