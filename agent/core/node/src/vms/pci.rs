//! The PCI addresses of a VM's devices.
//!
//! libvirt hands out the PCIe ports in order, first to the network cards. Devices for disks have fixed slots on the root bus
//! instead, so they neither shift the cards nor are shifted by them. The ports take the slots from 1 up, eight in each.

use trilith_types::vms::Spec;

use super::board::{Board, is_revised};
use super::scsi;

/// The slot of the first of three SATA controllers.
pub(super) const SATA: usize = 0x0a;
/// The slot of the first of 16 virtio-blk disks.
pub(super) const VIRTIO: usize = 0x0d;
/// The slot of the USB controller.
pub(super) const USB: usize = 0x1d;
/// The slot of the SCSI controller since revision 2.
pub(super) const SCSI: usize = 0x1e;

/// The address of a slot on the root bus. Its device cannot be added or removed while the VM runs.
pub(super) fn slot(number: usize) -> String {
    format!("<address type='pci' bus='0' slot='{number}'/>")
}

/// The address behind a PCIe port, counted from 1.
pub(super) fn port(number: usize) -> String {
    format!("<address type='pci' bus='{number}' slot='0'/>")
}

/// The port of the first network card.
pub(super) fn first_card(spec: &Spec) -> usize {
    1 + usize::from(has_bridge(spec))
}

/// The root bus, the ports and the bridge.
pub(super) fn controllers(spec: &Spec, board: &Board) -> String {
    let one = |model: &str| format!("\n    <controller type='pci' model='{model}'/>");
    let ports = board.ports + spec.nics.len() + spec.functions().count() + spec.devices.len();
    let bridge = if has_bridge(spec) { one("pcie-to-pci-bridge") } else { String::new() };
    [one("pcie-root"), one("pcie-root-port").repeat(ports), bridge].concat()
}

/// Whether a VM has a PCI bridge. Earlier releases had a second SCSI controller behind it. It takes the first port, so
/// without it the network cards of such a VM would get other addresses and names.
fn has_bridge(spec: &Spec) -> bool {
    !is_revised(spec) && spec.numbered_disks().any(|(number, _)| number + 1 >= scsi::UNITS)
}
