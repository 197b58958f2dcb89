//! Disks as the kernel and udev describe them, and whether a disk rule of the cluster file matches one.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use trilith_config::cluster_file::{DiskKind, Transport};

mod candidate; // a disk with its contents
pub mod choose; // the one disk that a rule selects
pub mod erasure; // which disks may be erased
mod names; // serial numbers, WWNs and models, as labels and tools show them
pub mod paths; // the kernel's disks that are one physical disk
pub mod rule; // whether a rule matches a disk
#[cfg(test)]
mod tests;

pub use candidate::{Candidate, Kept, LABEL, System, Var};

/// A disk.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Block {
    /// Names below `/dev/disk/by-id`.
    pub ids: BTreeSet<String>,
    /// Names below `/dev/disk/by-path`.
    pub paths: BTreeSet<String>,
    /// Serial number, as in the names below `/dev/disk/by-id`. SAS disks have their World Wide Name
    /// there.
    pub serial: Option<String>,
    /// Serial number that `lsblk`, `smartctl` and the label of a SAS disk show, if it is another
    /// one.
    pub unit_serial: Option<String>,
    /// World Wide Name.
    pub wwn: Option<String>,
    /// Model, as `lsblk` and the label show it.
    pub model: Option<String>,
    /// Model as the kernel shortens it, if it is another one: of SATA disks it has 16 characters.
    pub short_model: Option<String>,
    /// Hard disk, SSD or NVMe.
    pub kind: Option<DiskKind>,
    /// The bus that the disk is attached to.
    pub transport: Option<Transport>,
    /// Size in bytes.
    pub size: u64,
}

/// Sources for the properties of a disk.
pub struct Facts<'a> {
    /// Kernel name of the disk: `sda`.
    pub name: &'a str,
    /// Path of the disk's folder below `/sys`, without symbolic links: it names the buses on the way to the disk.
    pub folder: &'a str,
    /// Reads a file in that folder, without surrounding blanks. Returns `None` if there is none, or if it is empty.
    pub file: &'a dyn Fn(&str) -> Option<String>,
    /// Reads a udev property of the disk.
    pub property: &'a dyn Fn(&str) -> Option<String>,
}

impl Block {
    /// Collects all properties except the names. A property that neither kernel nor udev reports is `None`.
    pub fn about(facts: &Facts<'_>) -> Self {
        let Facts { name, folder, file, property } = facts;
        let is_nvme = name.starts_with("nvme");
        let kind = match file("queue/rotational").as_deref() {
            _ if is_nvme => Some(DiskKind::Nvme),
            Some("0") => Some(DiskKind::Ssd),
            Some(_) => Some(DiskKind::Hdd),
            None => None,
        };
        let serial = property("ID_SERIAL_SHORT").or_else(|| file("device/serial"));
        let serial = serial.or_else(|| file("serial"));
        // The second name is that of sg3_utils.
        let unit = property("ID_SCSI_SERIAL").or_else(|| property("SCSI_IDENT_SERIAL"));
        let unit = unit.map(|unit| unit.trim().to_owned()).filter(|unit| !unit.is_empty());
        let wwn = property("ID_WWN_WITH_EXTENSION").or_else(|| property("ID_WWN"));
        let short = file("device/model");
        // The kernel does not shorten the model of NVMe disks.
        let model = if is_nvme { None } else { names::model(*property) };
        let model = model.or_else(|| short.clone());
        Self {
            unit_serial: unit.filter(|unit| Some(unit) != serial.as_ref()),
            serial,
            wwn: wwn.or_else(|| file("wwid")).or_else(|| file("device/wwid")),
            short_model: short.filter(|short| Some(short) != model.as_ref()),
            model,
            kind,
            transport: transport(name, folder),
            // In units of 512 bytes, whatever the disk's block size is (Documentation/ABI/stable/sysfs-block).
            size: file("size").and_then(|size| size.parse().ok()).map_or(0, |size: u64| size * 512),
            ..Self::default()
        }
    }

    /// Describes the disk for people: size, model and serial number.
    pub fn describe(&self) -> String {
        let serial = self.label_serial().map(|serial| format!("serial {serial}"));
        let parts = [Some(size(self.size)), self.model.clone(), serial];
        parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
    }
}

/// Derives the bus from the disk's sysfs path. The order matters: a disk behind a USB bridge is also a SCSI disk, and a
/// virtio-scsi disk counts as virtio.
fn transport(name: &str, folder: &str) -> Option<Transport> {
    if name.starts_with("nvme") {
        return Some(Transport::Nvme);
    }
    let on = |bus: &str| folder.split('/').any(|part| part.starts_with(bus));
    let buses = [
        ("usb", Transport::Usb),
        ("virtio", Transport::Virtio),
        ("ata", Transport::Sata),
        ("end_device-", Transport::Sas),
        ("target", Transport::Scsi),
    ];
    buses.into_iter().find(|(bus, _)| on(bus)).map(|(_, transport)| transport)
}

/// Whether a block device is made by the kernel, by its name: a file, memory, or a device on top of
/// other disks.
pub fn is_virtual(name: &str) -> bool {
    ["loop", "ram", "zram", "dm-", "md", "nbd", "rbd"].iter().any(|kind| name.starts_with(kind))
}

/// Formats a size as disk vendors do: in powers of 1000, with up to three digits. Further digits
/// are cut off.
pub fn size(bytes: u64) -> String {
    let units = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
    let power = bytes.checked_ilog10().unwrap_or(0) / 3;
    let whole = 1000_u64.pow(power);
    let unit = usize::try_from(power).ok().and_then(|power| units.get(power)).unwrap_or(&"B");
    let hundredths = u128::from(bytes % whole) * 100 / u128::from(whole);
    let number = match bytes / whole {
        big @ 0..10 => format!("{big}.{hundredths:02}"),
        big @ 10..100 => format!("{big}.{}", hundredths / 10),
        big => format!("{big}."),
    };
    format!("{} {unit}", number.trim_end_matches('0').trim_end_matches('.'))
}
