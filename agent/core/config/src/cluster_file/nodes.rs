//! The nodes, with the cluster's defaults merged in.

use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv4Addr;

use ipnet::IpNet;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use trilith_types::names::{
    ByteSize, Count, DiskId, EndorsementKey, HardwareSerial, HardwareUuid, IfName, LabelKey,
    LabelValue, MacAddr, NodeId, NodeName, VmDevice, Wwn,
};

use super::{Bmc, Link, NetworkName, NodeNetwork, Outlet, Reserve};

/// The complete configuration of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[expect(clippy::struct_excessive_bools, reason = "they are keys of the cluster file")]
pub struct Node {
    /// The node's ID.
    pub id: NodeId,
    /// The node's short host name.
    pub name: NodeName,
    /// The node's role in the cluster.
    pub role: Role,
    /// How a machine without a bundle is recognised as this node.
    pub matches: Match,
    /// The management controller, through which the node can be fenced.
    pub bmc: Option<Bmc>,
    /// The switched outlets of all its power supplies.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub outlets: Vec<Outlet>,
    /// The disk for the installation of the OS. `None`: the node runs diskless.
    pub system_disk: Option<DiskSelector>,
    /// The disk that mirrors it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mirror_disk: Option<DiskSelector>,
    /// The disk for `/var` of a diskless node. `None`: `/var` is in memory, or on the system disk.
    pub var_disk: Option<DiskSelector>,
    /// Whether `/var` on the system disk is encrypted.
    pub encrypt_var: bool,
    /// Whether the firmware's network entries stay in front of the node's boot entries.
    pub network_boot_first: bool,
    /// Disks that may become the system disk or the disk for `/var` although they are not empty, by serial number or
    /// name below `/dev/disk/by-id`.
    pub wipe: Vec<String>,
    /// The rules for disks with Ceph OSDs.
    pub osds: Vec<Osd>,
    /// CPUs and memory that VMs may not use.
    pub reserve: Reserve,
    /// Whether the node gets VMs.
    pub runs_vms: bool,
    /// Whether the node, as a coordinator, only votes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub witness: bool,
    /// The PCI and USB devices that VMs can get, by their names.
    pub vm_devices: BTreeMap<LabelKey, VmDevice>,
    /// Labels for failure domains and placement.
    pub labels: BTreeMap<LabelKey, LabelValue>,
    /// All links of the node, by name.
    pub links: BTreeMap<IfName, Link>,
    /// The distinct core networks, in the order of [`NetworkName`].
    pub networks: Vec<NodeNetwork>,
}

impl Node {
    /// Whether the node is a coordinator with all services, and so no witness.
    pub fn is_full_coordinator(&self) -> bool {
        self.role == Role::Coordinator && !self.witness
    }

    /// The node's configuration on the network `name`.
    pub fn network(&self, name: NetworkName) -> Option<&NodeNetwork> {
        self.networks.iter().find(|net| net.carries(name))
    }

    /// The Ethernet addresses by which the cluster file recognises the node or its NICs.
    pub fn macs(&self) -> impl Iterator<Item = &MacAddr> {
        let nics = self.links.values().filter_map(|link| {
            let super::LinkKind::Nic(super::NicChoice::Mac(mac)) = &link.kind else { return None };
            Some(mac)
        });
        nics.chain(&self.matches.macs)
    }

    /// The BGP router ID and its origin: the node's IPv4 address on the cluster, upstream or storage network, otherwise
    /// the node ID as a number. RFC 6286 requires only that it is unique and not 0.
    pub fn router_id(&self) -> (Ipv4Addr, String) {
        let order = [NetworkName::Cluster, NetworkName::Upstream, NetworkName::Storage];
        let v4 = |name: NetworkName| {
            let addresses = &self.network(name)?.addresses;
            addresses.iter().find_map(|address| match address.address {
                IpNet::V4(v4) => Some((v4.addr(), format!("the node's IPv4 address on {name}"))),
                IpNet::V6(_) => None,
            })
        };
        order.into_iter().find_map(v4).unwrap_or_else(|| {
            (
                u32::from(u16::from(self.id)).into(),
                "the node ID, because the node has no IPv4 address".to_owned(),
            )
        })
    }

    /// The bond or bridge that has this link as a port.
    pub fn master_of(&self, port: &IfName) -> Option<&IfName> {
        let holds = |link: &Link| match &link.kind {
            super::LinkKind::Bond(bond) => bond.ports.contains(port),
            super::LinkKind::Bridge { ports, .. } => ports.contains(port),
            super::LinkKind::Nic(_) | super::LinkKind::Vlan { .. } => false,
        };
        self.links.iter().find(|(_, link)| holds(link)).map(|(name, _)| name)
    }
}

/// The role of a node in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// The node is part of the quorums, and also runs VMs.
    Coordinator,
    /// The node runs VMs.
    Hypervisor,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Coordinator => "coordinator",
            Self::Hypervisor => "hypervisor",
        })
    }
}

/// How a machine is recognised. One matching value is enough.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Match {
    /// MAC addresses of the machine's NICs.
    pub macs: Vec<MacAddr>,
    /// The serial number from the firmware.
    pub serial: Option<HardwareSerial>,
    /// The UUID from the firmware.
    pub uuid: Option<HardwareUuid>,
    /// The endorsement key of the TPM. On a boot medium, the node's bundle is encrypted for it.
    pub tpm: Option<EndorsementKey>,
}

/// A rule that selects disks. A disk must match every given criterion, and at least one is given.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct DiskSelector {
    /// A name below `/dev/disk/by-id`.
    pub id: Option<DiskId>,
    /// A name below `/dev/disk/by-path`.
    pub path: Option<DiskId>,
    /// The disk's serial number.
    pub serial: Option<String>,
    /// The disk's World Wide Name.
    pub wwn: Option<Wwn>,
    /// The disk's model, as reported by the kernel.
    pub model: Option<String>,
    /// NVMe, SSD or rotating.
    pub kind: Option<DiskKind>,
    /// The disk's connection.
    pub transport: Option<Transport>,
    /// The smallest size.
    pub min_size: Option<ByteSize>,
    /// The largest size.
    pub max_size: Option<ByteSize>,
}

/// The kind of a disk.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum DiskKind {
    /// NVMe.
    Nvme,
    /// Flash with SATA or SAS.
    Ssd,
    /// A rotating disk.
    Hdd,
}

impl fmt::Display for DiskKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Nvme => "nvme",
            Self::Ssd => "ssd",
            Self::Hdd => "hdd",
        })
    }
}

/// The connection of a disk.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Transport {
    /// NVMe.
    Nvme,
    /// SATA or older ATA.
    Sata,
    /// SAS.
    Sas,
    /// Other SCSI: volumes of a RAID controller, Fibre Channel, iSCSI.
    Scsi,
    /// USB.
    Usb,
    /// virtio, in a VM.
    Virtio,
}

impl fmt::Display for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Nvme => "nvme",
            Self::Sata => "sata",
            Self::Sas => "sas",
            Self::Scsi => "scsi",
            Self::Usb => "usb",
            Self::Virtio => "virtio",
        })
    }
}

/// A rule for disks that become OSDs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Osd {
    /// The rule for the disks.
    pub disk: DiskSelector,
    /// The number of disks that must match the rule.
    pub count: Count,
    /// The number of OSDs on each disk.
    pub per_disk: Count,
    /// The CRUSH device class; `None`: from the kind of the disk.
    pub class: Option<DiskKind>,
    /// The disk for the RocksDB metadata; `None`: the disk of the OSD.
    pub db: Option<OsdDb>,
    /// Whether the OSD is encrypted (dm-crypt).
    pub encrypted: bool,
    /// The space for the system, if the OSD is on the system disk.
    pub system_size: Option<ByteSize>,
    /// Whether a new disk replaces the missing disk of its bay without a command.
    pub auto_replace: bool,
    /// Disks that may be overwritten although they are not empty, by serial number or name below `/dev/disk/by-id`. An
    /// OSD of this cluster is never overwritten, even if its label cannot be read.
    pub overwrite: Vec<String>,
}

/// A faster disk for OSD metadata.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct OsdDb {
    /// The rule for the disk.
    pub disk: DiskSelector,
    /// The space for each OSD.
    pub size: ByteSize,
}
