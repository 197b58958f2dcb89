//! A VM as people describe it, and as a node runs it.
//!
//! [`Spec`] is the same type in requests, in the records of the cluster and in answers. Records are read by nodes of
//! other releases, which skip unknown fields; the API refuses them in requests.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::names::{ImageName, LabelKey, LabelValue, NodeName, VolumeId, VolumeName};
use hardware::{FIRST_REVISION, Hardware, Os, Sriov, WINDOWS_SHUTDOWN_TIMEOUT};
use share::ShareSpec;
use startup::Startup;

pub use disk::Disk;
pub use nic::{CARD_PREFIX, Nic, UPSTREAM};
pub use orders::{Inquiry, ORDERS, Order, Orders};
pub use seen::{Ended, RunState, Seen};
pub use sockets::{CONSOLES, console, screen};

mod disk; // a disk of a VM
pub mod features; // features of CPUs
pub mod hardware; // buses, models of cards, the board
pub mod identity; // what the copy of a VM must not keep
pub mod live; // requests to a running VM, and its answers
mod nic; // a network card of a VM
mod orders; // the VMs that a node should run
mod seen; // the state of a VM on its node
pub mod share; // storage that a gateway serves
mod sockets; // consoles and screens
pub mod startup; // the order in which VMs start
pub mod volumes; // the names of volumes in Ceph

/// Smallest memory of a VM in bytes.
pub const LEAST_MEMORY: u64 = 1 << 20;

/// Seconds that an OS has for its shutdown, unless it is Windows or its VM has another [`Spec::shutdown_timeout`].
pub const SHUTDOWN_TIMEOUT: u64 = 90;

/// The description of a VM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[expect(clippy::struct_excessive_bools, reason = "the settings are independent")]
pub struct Spec {
    /// Number of CPUs.
    #[serde(default = "one")]
    pub cpus: u16,
    /// Memory in bytes.
    pub memory: u64,
    /// Disks. The VM boots from the first one.
    #[serde(default)]
    pub disks: Vec<Disk>,
    /// Network cards.
    #[serde(default)]
    pub nics: Vec<Nic>,
    /// Firmware.
    #[serde(default)]
    pub firmware: Firmware,
    /// Labels, by which commands select VMs.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(value_type = BTreeMap<String, String>)]
    pub labels: BTreeMap<LabelKey, LabelValue>,
    /// Where the VM may run.
    #[serde(default, skip_serializing_if = "Placement::is_empty")]
    pub placement: Placement,
    /// Whether UEFI starts only systems that Microsoft or Debian have signed. A change resets the variables of UEFI.
    #[serde(default, skip_serializing_if = "is_default")]
    pub secure_boot: bool,
    /// Whether it has a TPM 2.0, whose state is stored in Ceph. A TPM can be added, but not removed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tpm: bool,
    /// The PCI and USB devices that it gets from its node, by their names in `vm_devices` of the cluster file.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[schema(value_type = Vec<String>)]
    pub devices: BTreeSet<LabelKey>,
    /// The image in the CD drive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub iso: Option<ImageName>,
    /// The devices from which the VM tries to boot, in this order; empty: the first disk, then the CD.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub boot: Vec<Boot>,
    /// Limits of the disks and the CPUs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub limits: Limits,
    /// The schedule of its snapshots.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshots: Option<Schedule>,
    /// Its place among the VMs that should start at the same time.
    #[serde(default, skip_serializing_if = "is_default")]
    pub startup: Startup,
    /// Whether it starts on another node when its node fails. If not, it runs on while its node is cut off.
    #[serde(default = "yes", skip_serializing_if = "Clone::clone")]
    pub ha: bool,
    /// Seconds that its OS has for a shutdown before the VM is switched off, 1 to 86400; missing: 90, or 1200 for Windows.
    /// Both of these times are extended while the OS writes to a disk, to 1800 at most.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shutdown_timeout: Option<u64>,
    /// Whether a move may slow down its CPUs if it changes its memory faster than the network copies it.
    #[serde(default = "yes", skip_serializing_if = "Clone::clone")]
    pub throttle: bool,
    /// Whether its guest agent freezes the file systems for snapshots, backups and replication.
    #[serde(default = "yes", skip_serializing_if = "Clone::clone")]
    pub freeze: bool,
    /// Whether an upgrade of its node shuts it down and starts it again if it cannot move, instead of waiting for a person.
    #[serde(default, skip_serializing_if = "is_default")]
    pub upgrade_restart: bool,
    /// Its board and the settings of its firmware.
    #[serde(default, skip_serializing_if = "is_default")]
    pub hardware: Hardware,
    /// Whether requests are refused that delete or overwrite it or one of its disks.
    #[serde(default, skip_serializing_if = "is_default")]
    pub protect: bool,
    /// Whether other VMs may take its memory while it is off. Then a start can fail for lack of room.
    #[serde(default, skip_serializing_if = "is_default")]
    pub release_memory: bool,
    /// The share whose gateway it is. Such a VM boots the system of its node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub share: Option<Box<ShareSpec>>,
    /// Text for people. Every role can read it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub notes: String,
}

impl Spec {
    /// A VM with UEFI and without devices. `memory` is in bytes.
    pub fn new(cpus: u16, memory: u64) -> Self {
        Self {
            cpus,
            memory,
            disks: Vec::new(),
            nics: Vec::new(),
            firmware: Firmware::default(),
            labels: BTreeMap::new(),
            placement: Placement::default(),
            secure_boot: false,
            tpm: false,
            devices: BTreeSet::new(),
            iso: None,
            boot: Vec::new(),
            limits: Limits::default(),
            snapshots: None,
            startup: Startup::default(),
            ha: true,
            shutdown_timeout: None,
            throttle: true,
            freeze: true,
            upgrade_restart: false,
            hardware: Hardware::default(),
            protect: false,
            release_memory: false,
            share: None,
            notes: String::new(),
        }
    }

    /// Seconds that its OS has for a shutdown.
    pub fn shutdown_seconds(&self) -> u64 {
        self.shutdown_timeout.unwrap_or(match self.hardware.os {
            Os::Windows => WINDOWS_SHUTDOWN_TIMEOUT,
            Os::Other => SHUTDOWN_TIMEOUT,
        })
    }

    /// The revision of the hardware of a VM on record.
    pub fn revision(&self) -> u8 {
        self.hardware.revision.max(FIRST_REVISION)
    }

    /// Whether both descriptions give the same definition for libvirt.
    pub fn has_hardware_of(&self, other: &Self) -> bool {
        let Self { labels, placement, snapshots, startup, ha, notes, nics, .. } = other.clone();
        let Self { shutdown_timeout, throttle, freeze, upgrade_restart, .. } = *other;
        let mut own = Self { shutdown_timeout, throttle, freeze, upgrade_restart, ..self.clone() };
        (own.protect, own.release_memory) = (other.protect, other.release_memory);
        own.share.clone_from(&other.share);
        if own.revision() == other.revision() {
            own.hardware.revision = other.hardware.revision;
        }
        let card = |nic: &Nic| (nic.model, nic.down);
        self.networks().eq(other.networks())
            && self.nics.iter().map(card).eq(other.nics.iter().map(card))
            && self.functions().eq(other.functions())
            && Self { nics, labels, placement, snapshots, startup, ha, notes, ..own } == *other
    }

    /// The disks with their numbers, from which their addresses and their names in commands follow.
    pub fn numbered_disks(&self) -> impl Iterator<Item = (usize, &Disk)> {
        self.disks.iter().scan(0, |next, disk| {
            let number = disk.number.map_or(*next, usize::from);
            *next = number + 1;
            Some((number, disk))
        })
    }

    /// The network of each card.
    pub fn networks(&self) -> impl Iterator<Item = &str> {
        self.nics.iter().map(|nic| nic.network.as_str())
    }

    /// The cards that need a virtual function, with their numbers and networks.
    pub fn functions(&self) -> impl Iterator<Item = (usize, &str, Sriov)> {
        let cards = self.nics.iter().enumerate();
        cards.filter_map(|(number, nic)| Some((number, nic.network.as_str(), nic.sriov?)))
    }

    /// Whether a card is in a network of VMs, and so has a port.
    pub fn has_ports(&self) -> bool {
        self.networks().any(|network| network != UPSTREAM)
    }

    /// The images of the disks and of the CDs.
    pub fn images(&self) -> impl Iterator<Item = &ImageName> {
        let disks = self.disks.iter().filter_map(|disk| disk.image.as_ref());
        disks.chain(self.cds())
    }

    /// The images in the CD drives.
    pub fn cds(&self) -> impl Iterator<Item = &ImageName> {
        self.iso.iter().chain(&self.hardware.second_iso)
    }
}

/// Whether a value is the default of its type, which records leave out.
pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// A device from which a VM can boot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Boot {
    /// The first disk. If `boot` names it and the VM has no disks, it is the first volume.
    Disk,
    /// The CD drive.
    Cd,
}

/// Limits of a VM. 0 is no limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Limits {
    /// Reads and writes per second, for each disk.
    pub iops: u32,
    /// Bytes read and written per second, for each disk.
    pub bandwidth: u64,
    /// CPU time of the whole VM, in per cent of one CPU.
    #[serde(skip_serializing_if = "is_default")]
    pub cpu: u16,
}

/// The schedule by which a running VM gets snapshots.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Schedule {
    /// The time between two snapshots in seconds, at least 60.
    pub every: u32,
    /// The number of these snapshots that are kept, 1 to 100. Snapshots that people take are never deleted.
    pub keep: u16,
}

fn one() -> u16 {
    1
}

fn yes() -> bool {
    true
}

/// A volume that is attached to a VM. Unlike a disk, it is no part of the VM, and stays when the VM is deleted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Attached {
    /// Its ID.
    #[schema(value_type = String)]
    pub id: VolumeId,
    /// Its name.
    #[schema(value_type = String)]
    pub name: VolumeName,
    /// Its size in bytes.
    pub size: u64,
    /// Its place among the volumes of the VM, from 0. It stays when others are detached.
    pub slot: u8,
    /// Whether it was detached, and QEMU may still have it open.
    #[serde(default, skip_serializing_if = "is_default")]
    pub leaving: bool,
}

/// Firmware of a VM.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum Firmware {
    /// UEFI, whose variables are stored in Ceph.
    #[default]
    Uefi,
    /// BIOS.
    Bios,
}

/// Where a VM may run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Placement {
    /// Name of a group of VMs that run on different nodes as far as possible.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub spread: Option<String>,
    /// Name of a group of VMs that run on the same node as far as possible.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub together: Option<String>,
    /// Labels that the node must have.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(value_type = BTreeMap<String, String>)]
    pub labels: BTreeMap<LabelKey, LabelValue>,
    /// The only nodes on which it may run; empty: all.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>)]
    pub nodes: Vec<NodeName>,
}

impl Placement {
    /// Whether the VM may run anywhere.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// What a VM should do.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum Power {
    /// It runs.
    #[default]
    On,
    /// Its OS is asked to shut down.
    Off,
    /// It ends at once, like a server that loses its power.
    Cut,
}
