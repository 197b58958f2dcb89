//! A VM as people describe it, and as a node runs it.
//!
//! [`Spec`] is the same type in requests, in the records of the cluster and in answers. Records are read by nodes of
//! other releases, which skip unknown fields; the API refuses them in requests.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::names::{
    ImageName, LabelKey, LabelValue, MacAddr, NetName, NodeName, VmId, VmName, VolumeId, VolumeName,
};
use crate::vms::hardware::Sriov;
pub use disk::Disk;
use features::Features;
use hardware::{CardModel, Hardware, Unfiltered};
use live::{Control, Live};
use share::ShareSpec;
use startup::Startup;

mod disk; // a disk of a VM
pub mod features; // features of CPUs
pub mod hardware; // buses, models of cards, the board
pub mod identity; // what the copy of a VM must not keep
pub mod live; // requests to a running VM, and its answers
pub mod share; // storage that a gateway serves
pub mod startup; // the order in which VMs start
pub mod volumes; // the names of volumes in Ceph

/// The file in which `trilith-controller` writes the [`Orders`] for the agent of its node, in JSON.
pub const ORDERS: &str = "/run/trilith-controller/vms.json";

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
            hardware::Os::Windows => hardware::WINDOWS_SHUTDOWN_TIMEOUT,
            hardware::Os::Other => SHUTDOWN_TIMEOUT,
        })
    }

    /// The revision of the hardware of a VM on record.
    pub fn revision(&self) -> u8 {
        self.hardware.revision.max(hardware::FIRST_REVISION)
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

/// A network card of a VM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Nic {
    /// The name of a network of VMs; or `upstream`, where the VM is a neighbour of the nodes, and nothing filters it.
    pub network: String,
    /// Its security groups; empty: all connections pass.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[schema(value_type = Vec<String>)]
    pub groups: BTreeSet<NetName>,
    /// The addresses that it must get, at most one of each family. In other subnets it gets the lowest free one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>)]
    pub addresses: Vec<IpAddr>,
    /// How it gets a virtual function of the trunk of its network; missing: it is a port of a bridge.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sriov: Option<Sriov>,
    /// Its Ethernet address, which must be unicast; missing: it follows from the ID of the VM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub mac: Option<MacAddr>,
    /// Its model.
    #[serde(default, skip_serializing_if = "is_default")]
    pub model: CardModel,
    /// Makes it the port of a router. Only admins may give one, and only in a bridged network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unfiltered: Option<Unfiltered>,
    /// Whether its cable is unplugged.
    #[serde(default, skip_serializing_if = "is_default")]
    pub down: bool,
    /// The most bytes per second in each direction, in a network of VMs; 0: no limit.
    #[serde(default, skip_serializing_if = "is_default")]
    pub rate: u64,
    /// Whether it gets no connections from the load balancers of its groups. A copy of a VM begins so.
    #[serde(default, skip_serializing_if = "is_default")]
    pub no_balancer: bool,
}

impl Nic {
    /// A card in a network, without groups and without given addresses.
    pub fn new(network: impl Into<String>) -> Self {
        Self {
            network: network.into(),
            groups: BTreeSet::new(),
            addresses: Vec::new(),
            sriov: None,
            mac: None,
            model: CardModel::default(),
            unfiltered: None,
            down: false,
            rate: 0,
            no_balancer: false,
        }
    }
}

/// The first byte of the Ethernet addresses that follow from the ID of a VM. Releases before format 12 know no others.
pub const CARD_PREFIX: u8 = 0x52;

/// The name by which a card is connected to the upstream network of the nodes.
pub const UPSTREAM: &str = "upstream";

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

/// The VMs that a node should run, for its agent. Only an agent starts QEMU, and only for an order with its own boot ID.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Orders {
    /// The kernel's ID of the boot of this node that the orders are for.
    pub boot: String,
    /// The VMs whose place is this node.
    pub vms: BTreeMap<VmId, Order>,
    /// The CPU features of this node that VMs start without, because other nodes lack them.
    #[serde(default, skip_serializing_if = "Features::is_empty")]
    pub hidden: Features,
    /// The VMs whose state on this node the controller asks for.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub inquiries: BTreeMap<VmId, Inquiry>,
    /// The starts whose QEMU on this node must end: they are over, or have stayed on another node.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub outdated: BTreeMap<VmId, u64>,
    /// Whether the node shuts down: a start that has not begun is reported as stopped.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_closed: bool,
}

/// The request to report a VM from a new observation, even if the node does not have it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inquiry {
    /// The number of its start.
    pub start: u64,
    /// The value for [`Live::answered`].
    pub number: i64,
}

/// A VM that a node should run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// Its name.
    pub name: VmName,
    /// The number of this start. Each start of the VM has a higher number than the one before, on any node. An agent
    /// starts each number at most once, so a VM that has ended stays off until the controller decides otherwise.
    pub start: u64,
    /// What it should do.
    pub power: Power,
    /// Its description.
    pub spec: Spec,
    /// The volumes that it should have.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub attached: Vec<Attached>,
    /// Requests to the running VM.
    #[serde(default, skip_serializing_if = "is_default")]
    pub control: Control,
    /// The snapshot that waits until the file systems of the VM are frozen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub freeze: Option<String>,
    /// The disk that moves to another pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mirror: Option<live::MirrorOrder>,
}

/// A VM as its node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Seen {
    /// The number of the start that this is about.
    pub start: u64,
    /// Its state.
    #[serde(flatten)]
    pub state: RunState,
    /// Details while it runs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub live: Live,
}

impl Seen {
    /// The state of a start, without details.
    pub fn new(start: u64, state: RunState) -> Self {
        Self { start, state, live: Live::default() }
    }
}

/// State of a VM on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "state", rename_all = "lowercase")]
pub enum RunState {
    /// QEMU runs, and so does the VM unless a person has suspended it.
    Running,
    /// QEMU runs, and the VM is paused: it arrives from another node, or waits after an error.
    Paused,
    /// QEMU has ended.
    Ended {
        /// The reason.
        why: Ended,
    },
    /// QEMU could not start.
    Failed {
        /// The error.
        error: String,
    },
}

impl RunState {
    /// Whether there is a QEMU.
    pub fn has_qemu(&self) -> bool {
        matches!(self, Self::Running | Self::Paused)
    }
}

/// Why QEMU has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Ended {
    /// The OS in the VM has shut it down.
    Shutdown,
    /// The node has ended it, as requested.
    Stopped,
    /// QEMU or the VM has crashed.
    Crashed,
    /// The VM has moved to another node.
    Moved,
    /// A reason that this release does not know.
    #[serde(other)]
    Unknown,
}

impl fmt::Display for Ended {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Shutdown => "its OS has shut down",
            Self::Stopped => "it was stopped",
            Self::Crashed => "it has crashed",
            Self::Moved => "it has moved to another node",
            Self::Unknown => "it has ended",
        })
    }
}

/// The folder of the sockets with the serial consoles of this node's VMs. The API may open them.
pub const CONSOLES: &str = "/run/trilith-vms";

/// The socket with the serial console of a VM, on its node. All are in one folder, because libvirt creates the socket and
/// no folder on a node to which the VM moves.
pub fn console(vm: &VmId) -> String {
    format!("{CONSOLES}/{vm}.sock")
}

/// The socket with the screen of a VM (VNC), on its node.
pub fn screen(vm: &VmId) -> String {
    format!("{CONSOLES}/{vm}.vnc")
}
