//! The disks and the CD drives in the definition of a VM.
//!
//! The address of a disk follows from its bus and its number. The OS does not see libvirt's names such as `sda`.

use trilith_types::names::{ImageName, VmId};
use trilith_types::vms::hardware::Bus;
use trilith_types::vms::{Attached, Boot, Disk, Limits, Order, Spec, volumes};

use super::board::{Board, is_revised};
use super::definition::{boot_order, escaped};
use super::orders::Desired;
use super::{boot, login, pci, scsi};

/// The number of the name of the first attached volume, above those of the VM's own disks.
pub(super) const FIRST_SLOT: usize = 52;
/// libvirt's name of the second CD drive, which no disk has.
pub(super) const SECOND_DRIVE: &str = "sdzy";
/// The same for the first one.
pub(super) const FIRST_DRIVE: &str = "sdzz";
/// The number of disks on each SATA controller.
const SATA_PORTS: usize = 6;

/// All disks and CD drives, with the controllers for SATA disks.
pub(super) fn all(vm: &VmId, Order { spec, attached, .. }: &Order, desired: &Desired) -> String {
    let mut devices = sata_controllers(spec);
    for (position, (number, it)) in spec.numbered_disks().enumerate() {
        let order = boot_order(boot::of_disk(spec, number));
        let more = [serial(it, number), address(it.bus, number), order, iotune(spec.limits)];
        devices += &disk(&it.volume(vm, number), (it.bus, position), &more.concat(), spec, desired);
    }
    if !spec.hardware.no_seed {
        let more = scsi::target(scsi::SEED) + "\n      <readonly/>";
        devices += &disk(&volumes::seed(vm), (Bus::Scsi, spec.disks.len()), &more, spec, desired);
    }
    devices.extend(attached.iter().map(|it| volume(it, spec, desired)));
    devices += &first_drive(spec, desired);
    if is_revised(spec) || spec.hardware.second_iso.is_some() {
        devices += &second_drive(spec, desired);
    }
    devices
}

/// The controllers for SATA disks. Controller 0 has only the CD drives, because an OS finds it after the others.
fn sata_controllers(spec: &Spec) -> String {
    let disks = spec.numbered_disks().filter(|(_, it)| it.bus == Bus::Sata);
    let count = disks.map(|(number, _)| number / SATA_PORTS + 1).max().unwrap_or_default();
    let controller = |index: usize| {
        let slot = pci::slot(pci::SATA + index - 1);
        format!("\n    <controller type='sata' index='{index}'>{slot}</controller>")
    };
    (1..=count).map(controller).collect::<Vec<_>>().concat()
}

/// The address of the VM's own disk with this number.
pub(super) fn address(bus: Bus, number: usize) -> String {
    let (controller, unit) = match bus {
        Bus::Scsi => (0, number),
        Bus::Sata => (number / SATA_PORTS + 1, number % SATA_PORTS),
        Bus::Virtio => return format!("\n      {}", pci::slot(pci::VIRTIO + number)),
    };
    format!("\n      <address type='drive' controller='{controller}' target='0' unit='{unit}'/>")
}

/// The serial number of the VM's own disk with this number.
pub(super) fn serial(disk: &Disk, number: usize) -> String {
    let text = match (&disk.serial, disk.bus) {
        (Some(given), _) => Some(escaped(given)),
        (None, Bus::Scsi) => scsi::serial(number),
        (None, Bus::Sata | Bus::Virtio) => Some(format!("disk{}", number + 1)),
    };
    text.map_or_default(|text| format!("\n      <serial>{text}</serial>"))
}

/// The limits of a disk.
pub(super) fn iotune(Limits { iops, bandwidth, cpu: _ }: Limits) -> String {
    if (iops, bandwidth) == (0, 0) {
        return String::new();
    }
    format!(
        "\n      <iotune><total_iops_sec>{iops}</total_iops_sec>\
         <total_bytes_sec>{bandwidth}</total_bytes_sec></iotune>"
    )
}

/// The first CD drive, with or without a medium.
pub(super) fn first_drive(spec: &Spec, desired: &Desired) -> String {
    let [place, _] = Board::of(desired.architecture).drives;
    drive(FIRST_DRIVE, place, spec.iso.as_ref(), &boot_order(boot::of(spec, Boot::Cd)), desired)
}

/// The second CD drive, with or without a medium.
pub(super) fn second_drive(spec: &Spec, desired: &Desired) -> String {
    let [_, place] = Board::of(desired.architecture).drives;
    drive(SECOND_DRIVE, place, spec.hardware.second_iso.as_ref(), "", desired)
}

fn drive(
    name: &str,
    place: &str,
    iso: Option<&ImageName>,
    more: &str,
    desired: &Desired,
) -> String {
    let source = iso.map(|image| source(&volumes::image(image), desired));
    format!(
        "
    <disk type='{kind}' device='cdrom'>
      <driver name='qemu' type='raw'/>{source}
      <target dev='{name}' bus='{bus}'/>
      <address type='drive' controller='0' bus='0' {place}/>
      <readonly/>{more}
    </disk>",
        kind = if source.is_some() { "network" } else { "file" },
        source = source.unwrap_or_default(),
        bus = Board::of(desired.architecture).drive_bus,
    )
}

/// A disk on this bus, with the name for this position, and with further elements.
pub(super) fn disk(
    volume: &str,
    (bus, position): (Bus, usize),
    more: &str,
    spec: &Spec,
    desired: &Desired,
) -> String {
    let thread = if bus == Bus::Virtio && is_revised(spec) { " iothread='1'" } else { "" };
    let (prefix, bus) = match bus {
        Bus::Scsi => ("sd", "scsi"),
        Bus::Sata => ("sd", "sata"),
        Bus::Virtio => ("vd", "virtio"),
    };
    format!(
        "
    <disk type='network' device='disk'>
      <driver name='qemu' type='raw' cache='none' discard='unmap' error_policy='stop' rerror_policy='stop'{thread}/>
      {source}
      <target dev='{prefix}{letters}' bus='{bus}'/>{more}
    </disk>",
        source = source(volume, desired),
        letters = letters(position),
    )
}

/// An attached volume. Its name is its serial number, by which the OS finds it.
pub(super) fn volume(it: &Attached, spec: &Spec, desired: &Desired) -> String {
    let (number, name) = (FIRST_SLOT + usize::from(it.slot), escaped(it.name.as_str()));
    let mut more =
        format!("\n      <serial>{name}</serial>{}{}", scsi::target(number), iotune(spec.limits));
    if it.slot == 0 && spec.disks.is_empty() && !spec.boot.is_empty() {
        more += &boot_order(boot::of(spec, Boot::Disk));
    }
    disk(&volumes::separate(&it.id), (Bus::Scsi, number), &more, spec, desired)
}

/// A volume in Ceph, with the key for it.
pub(super) fn source(volume: &str, desired: &Desired) -> String {
    let auth = match &desired.user {
        Some(user) => login::element(user, login::SECRET),
        None => login::element("libvirt", &desired.secret),
    };
    format!("<source protocol='rbd' name='{}/{}'>{auth}</source>", volumes::POOL, escaped(volume))
}

/// The end of the name of a disk as Linux counts them: `a` to `z`, then `aa`.
pub(super) fn letters(position: usize) -> String {
    let mut name = if position < 26 { String::new() } else { letters(position / 26 - 1) };
    name.extend(('a'..='z').nth(position % 26));
    name
}
