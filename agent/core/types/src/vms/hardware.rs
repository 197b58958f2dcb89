//! The choices of hardware for a VM whose OS needs something else than the defaults.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Spec, is_default};
use crate::names::ImageName;

/// The [`Hardware::revision`] of VMs from before there were revisions.
pub const FIRST_REVISION: u8 = 1;
/// The [`Hardware::revision`] of new VMs in release 0.3.
pub const SECOND_REVISION: u8 = 2;
/// The [`Hardware::revision`] of new VMs.
pub const NEWEST_REVISION: u8 = 3;

/// Seconds that Windows has by default for a shutdown, during which it can install updates.
pub const WINDOWS_SHUTDOWN_TIMEOUT: u64 = 20 * 60;

/// The board and the firmware settings of a VM.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Hardware {
    /// The set of standard devices, 1 to 3. Revision 2 adds USB with a tablet, a generation ID, an I/O thread, queues for
    /// cards and NUMA cells. Revision 3 shows all disks to a BIOS, and gives Windows what nesting needs.
    /// Missing in an answer: 1. Missing in a request: the newest for a new VM, else unchanged.
    #[serde(skip_serializing_if = "is_default")]
    pub revision: u8,
    /// The kind of its OS.
    #[serde(skip_serializing_if = "is_default")]
    pub os: Os,
    /// The time zone of its hardware clock, such as `Europe/Berlin`; missing: UTC.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clock: Option<String>,
    /// The image in the second CD drive, from which it never boots.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub second_iso: Option<ImageName>,
    /// Whether its OS does not get the disk with the settings for cloud-init.
    #[serde(skip_serializing_if = "is_default")]
    pub no_seed: bool,
    /// The number of the disk from which it boots; missing: the first disk.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub boot_disk: Option<u8>,
    /// The numbers of the disks that follow that one in the boot order. With a BIOS, all other disks come last.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub more_boot_disks: Vec<u8>,
    /// When it tries to boot from its first card; missing: never.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub netboot: Option<Netboot>,
    /// The values by which its OS identifies the machine.
    #[serde(skip_serializing_if = "is_default")]
    pub smbios: Smbios,
    /// The name of a CPU model of QEMU; missing: the features that all nodes have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu_model: Option<String>,
    /// Whether its CPUs hide that they can run VMs.
    #[serde(skip_serializing_if = "is_default")]
    pub no_nesting: bool,
}

impl Hardware {
    /// Sets the disks from which a VM boots, by their numbers; none: the first disk.
    pub fn boot_from(&mut self, disks: &[u8]) {
        self.boot_disk = disks.first().copied();
        self.more_boot_disks = disks.iter().skip(1).copied().collect();
    }
}

impl Spec {
    /// The numbers of the disks that take the place of `disk` in the boot order.
    pub fn boot_disks(&self) -> Vec<usize> {
        let first = self.numbered_disks().next().map(|(number, _)| number);
        let first = self.hardware.boot_disk.map(usize::from).or(first);
        first
            .into_iter()
            .chain(self.hardware.more_boot_disks.iter().map(|it| usize::from(*it)))
            .collect()
    }
}

/// The kind of an OS.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Os {
    /// Linux, BSD and all others.
    #[default]
    Other,
    /// Windows, which gets the features and the timer of Hyper-V.
    Windows,
}

/// The place of the network in the boot order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Netboot {
    /// Before disk and CD.
    First,
    /// After them.
    Last,
}

/// The system information of SMBIOS. A missing value is that of QEMU.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Smbios {
    /// The UUID; missing: the ID of the VM.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uuid: Option<String>,
    /// The manufacturer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub manufacturer: Option<String>,
    /// The name of the product.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub product: Option<String>,
    /// Its version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The serial number.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub serial: Option<String>,
    /// The stock keeping unit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sku: Option<String>,
    /// The family of the product.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub family: Option<String>,
}

/// The bus of a disk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Bus {
    /// virtio-scsi.
    #[default]
    Scsi,
    /// virtio-blk.
    Virtio,
    /// SATA, for which every OS has a driver.
    Sata,
}

/// The model of a network card.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum CardModel {
    /// virtio-net, the fastest one.
    #[default]
    Virtio,
    /// Intel 82574L, for which every current OS has a driver.
    E1000e,
    /// The card of `VMware`.
    Vmxnet3,
}

/// A port for a router, which may send from any address and answer DHCP.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Unfiltered {
    /// The VLANs that it passes with their tags, besides its own network without a tag.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub vlans: BTreeSet<u16>,
}

/// How a VM gets a virtual function.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Sriov {
    /// The VM has a virtio card, which the node connects to the function.
    Macvtap,
    /// The VM has the PCI device, and a standby virtio card with the same Ethernet address for the time of a move.
    Hostdev,
}

impl fmt::Display for Sriov {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Macvtap => "macvtap",
            Self::Hostdev => "hostdev",
        })
    }
}
