//! Nodes as a person writes them.

use schemars::JsonSchema;
use serde::Deserialize;
use trilith_types::names::{
    ByteSize, Count, DiskId, DiskSize, EndorsementKey, Fingerprint, HardwareSerial, HardwareUuid,
    Host, IfName, LabelKey, LabelValue, MacAddr, Mtu, NodeId, NodeName, SecretName, VmDevice, Wwn,
};

use super::schemas::{Number, Text, YesOrNo};
use super::{AddressV4, AddressV6, List, RawLink, SubnetV4, SubnetV6, disks};
use crate::cluster_file::given::{Given, OrAuto, Table};
use crate::cluster_file::{BmcProtocol, DiskKind, NetworkName, PduAgent, Transport};

/// A node.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Node", extend("required" = ["id", "name"]))]
pub(in crate::cluster_file) struct RawNode {
    /// ID of the node, from which its addresses follow. Coordinators have an ID of at most 255. A server that replaces a
    /// dead one keeps the ID of its node. `trilith apply` asks before the ID of a removed node is used again.
    pub(in crate::cluster_file) id: Given<NodeId>,
    /// Short host name of the node.
    pub(in crate::cluster_file) name: Given<NodeName>,
    /// Values that recognise the server of this node when it boots from USB or the network. One match is enough.
    #[serde(rename = "match")]
    pub(in crate::cluster_file) matches: Given<RawMatch>,
    /// Management controller of the server, to switch it off when the node hangs. Default: none.
    pub(in crate::cluster_file) bmc: Given<RawBmc>,
    /// Switched outlets of all power supplies of the server, for when it has no management controller or that fails.
    /// Default: none.
    pub(in crate::cluster_file) outlets: List<RawOutlet>,
    /// Disk that the OS is installed on. The rule must match exactly one disk, unless there is a `mirror_disk`.
    /// Default: none, the OS runs from memory.
    pub(in crate::cluster_file) system_disk: Given<RawDisk>,
    /// Disk that mirrors the system disk. This rule and `system_disk` together must match two disks, and may be equal. Default:
    /// none.
    pub(in crate::cluster_file) mirror_disk: Given<RawDisk>,
    /// Disk for /var of a node without `system_disk`. Default: none, /var is in memory and lost when the node stops.
    pub(in crate::cluster_file) var_disk: Given<RawDisk>,
    /// Whether /var on the system disk is encrypted. It needs a TPM, and cannot be undone. Default: false.
    pub(in crate::cluster_file) encrypt_var: Given<bool>,
    /// Whether the firmware's network entries stay in front of the system disk in the boot order, as the rescue system of a
    /// rented server needs it. Default: false.
    pub(in crate::cluster_file) network_boot_first: Given<bool>,
    /// Disks that can be used as `system_disk`, `mirror_disk` or `var_disk` although they are not blank, by serial number or name in
    /// /dev/disk/by-id. **Everything on them is destroyed.** A disk with a `/var` or an OSD of this cluster is never erased, and
    /// on a USB stick or ISO file the list expires after 7 days. Default: none.
    #[serde(deserialize_with = "disks::names")]
    #[schemars(with = "Vec<Text>")]
    pub(in crate::cluster_file) wipe: List<String>,
    /// Disks for Ceph. Default: none.
    pub(in crate::cluster_file) osds: List<RawOsd>,
    /// CPUs and memory that VMs cannot use: `auto`, or numbers. Default: auto, which is what the OSDs and services of the
    /// node need.
    pub(in crate::cluster_file) reserve: Given<OrAuto<RawReserve>>,
    /// Whether the node gets VMs. A node for storage or for the quorums alone has `false`. Default: true.
    #[schemars(with = "YesOrNo")]
    pub(in crate::cluster_file) runs_vms: Given<bool>,
    /// Whether the node is the small third coordinator of two servers. It votes, and has no VMs, OSDs or databases. Default:
    /// false.
    #[schemars(with = "YesOrNo")]
    pub(in crate::cluster_file) witness: Given<bool>,
    /// PCI and USB devices that VMs can get, each with a name. **The node loses a device while a VM
    /// has it**, so never name its own disk controllers or NICs. Default: none.
    pub(in crate::cluster_file) vm_devices: Given<Table<LabelKey, VmDevice>>,
    /// Labels of the node, such as its rack. `ceph.failure_domain` can name one. Default: none.
    pub(in crate::cluster_file) labels: Given<Table<LabelKey, LabelValue>>,
    /// Links of this node, or differences from the `links` of the cluster. Default: the links of the cluster.
    pub(in crate::cluster_file) links: Given<Table<IfName, RawLink>>,
    /// Differences from the `networks` of the cluster. Default: none.
    pub(in crate::cluster_file) networks: Given<RawNodeNetworks>,
}

/// Settings that all nodes share.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "NodeDefaults")]
pub(in crate::cluster_file) struct RawNodeDefaults {
    /// Management controller. The keys of a node override these one by one. Default: none.
    pub(in crate::cluster_file) bmc: Given<RawBmc>,
    /// Disk that the OS is installed on. `system_disk` or `var_disk` of a node replaces the whole rule. Default: none.
    pub(in crate::cluster_file) system_disk: Given<RawDisk>,
    /// Disk that mirrors the system disk, for nodes without a `system_disk` or `var_disk` of their own. Default: none.
    pub(in crate::cluster_file) mirror_disk: Given<RawDisk>,
    /// Disk for /var of nodes without `system_disk`. `system_disk` or `var_disk` of a node replaces the whole rule. Default:
    /// none.
    pub(in crate::cluster_file) var_disk: Given<RawDisk>,
    /// Whether /var on the system disk is encrypted. It needs a TPM, and cannot be undone. Default: false.
    pub(in crate::cluster_file) encrypt_var: Given<bool>,
    /// Whether the firmware's network entries stay in front of the system disk in the boot order, as the rescue system of a
    /// rented server needs it. Default: false.
    pub(in crate::cluster_file) network_boot_first: Given<bool>,
    /// Disks for Ceph. The list of a node replaces the whole list. Default: none.
    pub(in crate::cluster_file) osds: List<RawOsd>,
    /// CPUs and memory that VMs cannot use: `auto`, or numbers, which a node overrides one by one. Default: auto, which is
    /// what the OSDs and services of each node need.
    pub(in crate::cluster_file) reserve: Given<OrAuto<RawReserve>>,
    /// Labels. The labels of a node override these one by one. Default: none.
    pub(in crate::cluster_file) labels: Given<Table<LabelKey, LabelValue>>,
}

/// Values that recognise the server of a node. One match is enough, so use only values that no other server has.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Match")]
pub(in crate::cluster_file) struct RawMatch {
    /// MAC addresses of the NICs. Default: none.
    pub(in crate::cluster_file) mac: List<MacAddr>,
    /// Serial number of the server in its firmware. Default: none.
    pub(in crate::cluster_file) serial: Given<HardwareSerial>,
    /// UUID of the server in its firmware. Default: none.
    pub(in crate::cluster_file) uuid: Given<HardwareUuid>,
    /// Public endorsement key of the TPM (ECC P-256, base64), which the console of the server shows. The node bundle on a
    /// USB stick or ISO file is then encrypted for this TPM. Default: none.
    pub(in crate::cluster_file) tpm: Given<EndorsementKey>,
}

/// A management controller (BMC).
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Bmc")]
pub(in crate::cluster_file) struct RawBmc {
    /// Address or DNS name of the controller. Required here or in `node_defaults`.
    pub(in crate::cluster_file) address: Given<Host>,
    /// User name on the controller. Required here or in `node_defaults`.
    #[schemars(with = "Text")]
    pub(in crate::cluster_file) user: Given<String>,
    /// Name of the secret with the password, which `trilith cluster secrets set` stores. Required here or in
    /// `node_defaults`.
    pub(in crate::cluster_file) secret: Given<SecretName>,
    /// Protocol of the controller. Default: ipmi.
    pub(in crate::cluster_file) protocol: Given<BmcProtocol>,
    /// Fingerprint of the controller's certificate, for Redfish. Default: none, the controller is not used, and `trilith
    /// cluster availability` shows its fingerprint.
    pub(in crate::cluster_file) fingerprint: Given<Fingerprint>,
}

/// An outlet of a switched power distribution unit (PDU). Its label on the PDU must contain the name of the node.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Outlet", extend("required" = ["agent", "address", "number", "user", "secret"]))]
pub(in crate::cluster_file) struct RawOutlet {
    /// Program of fence-agents for this kind of PDU.
    pub(in crate::cluster_file) agent: Given<PduAgent>,
    /// Address or DNS name of the PDU.
    pub(in crate::cluster_file) address: Given<Host>,
    /// Number of the outlet.
    pub(in crate::cluster_file) number: Given<Count>,
    /// User of SNMP version 3 on the PDU, with SHA and AES.
    #[schemars(with = "Text")]
    pub(in crate::cluster_file) user: Given<String>,
    /// Name of the secret with the passphrase for both, which `trilith cluster secrets set` stores.
    pub(in crate::cluster_file) secret: Given<SecretName>,
}

/// A rule that chooses disks. A disk must match all keys of the rule.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Disk")]
pub(in crate::cluster_file) struct RawDisk {
    /// Name of the disk in /dev/disk/by-id.
    #[serde(deserialize_with = "disks::by_id")]
    pub(in crate::cluster_file) id: Given<DiskId>,
    /// Name of the disk in /dev/disk/by-path.
    #[serde(deserialize_with = "disks::by_path")]
    pub(in crate::cluster_file) path: Given<DiskId>,
    /// Serial number of the disk, as `lsblk --output SERIAL` shows it.
    #[schemars(with = "Text")]
    pub(in crate::cluster_file) serial: Given<String>,
    /// World Wide Name of the disk, as `lsblk --output WWN` shows it.
    pub(in crate::cluster_file) wwn: Given<Wwn>,
    /// Model of the disk, as in /sys/block/NAME/device/model; SATA disks have 16 characters there.
    #[schemars(with = "Text")]
    pub(in crate::cluster_file) model: Given<String>,
    /// Kind of disk.
    pub(in crate::cluster_file) kind: Given<DiskKind>,
    /// Connection of the disk.
    pub(in crate::cluster_file) transport: Given<Transport>,
    /// Smallest size that matches.
    #[serde(deserialize_with = "disks::size")]
    #[schemars(with = "DiskSize")]
    pub(in crate::cluster_file) min_size: Given<ByteSize>,
    /// Largest size that matches.
    #[serde(deserialize_with = "disks::size")]
    #[schemars(with = "DiskSize")]
    pub(in crate::cluster_file) max_size: Given<ByteSize>,
}

/// Disks for Ceph, and how OSDs are created on them.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Osd")]
pub(in crate::cluster_file) struct RawOsd {
    /// Rule that chooses the disks. Only a rule with `system_size` needs none. Default: the system disk.
    pub(in crate::cluster_file) disk: Given<RawDisk>,
    /// Number of disks that must match the rule. Default: 1.
    pub(in crate::cluster_file) count: Given<Count>,
    /// Number of OSDs on each disk. Default: 1.
    pub(in crate::cluster_file) per_disk: Given<Count>,
    /// CRUSH device class of the OSDs. Default: the kind of the disk.
    pub(in crate::cluster_file) class: Given<DiskKind>,
    /// Faster disk for the metadata of the OSDs. Default: the disk itself.
    pub(in crate::cluster_file) db: Given<RawOsdDb>,
    /// Whether new OSDs are encrypted, with passphrases of which the monitors and the node each have a part. Default: false.
    #[schemars(with = "YesOrNo")]
    pub(in crate::cluster_file) encrypted: Given<bool>,
    /// Puts the OSD on the system disk: the installation keeps this much for the system, at least 25GiB, and the OSD gets
    /// the rest. Default: none.
    pub(in crate::cluster_file) system_size: Given<ByteSize>,
    /// Whether the OSDs of a missing disk are removed from Ceph when a new disk is in its bay. Default: false.
    #[schemars(with = "YesOrNo")]
    pub(in crate::cluster_file) auto_replace: Given<bool>,
    /// Disks that can be used although they are not blank, by serial number or name in /dev/disk/by-id. **Everything on them
    /// is destroyed.** An OSD of this cluster is never overwritten: use `trilith node NODE disk replace --reuse`. Default:
    /// none.
    #[serde(deserialize_with = "disks::names")]
    #[schemars(with = "Vec<Text>")]
    pub(in crate::cluster_file) overwrite: List<String>,
}

/// A faster disk for the metadata of OSDs.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "OsdDb", extend("required" = ["disk", "size"]))]
pub(in crate::cluster_file) struct RawOsdDb {
    /// Rule that chooses the disk.
    pub(in crate::cluster_file) disk: Given<RawDisk>,
    /// Space for each OSD.
    pub(in crate::cluster_file) size: Given<ByteSize>,
}

/// CPUs and memory that VMs cannot use.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Reserve")]
pub(in crate::cluster_file) struct RawReserve {
    /// Number of logical CPUs, rounded up to whole cores. Default: what the OSDs and services of the node need, at most a
    /// third.
    #[schemars(with = "Number")]
    pub(in crate::cluster_file) cpus: Given<u16>,
    /// Memory. Default: what the OSDs and services of the node need.
    pub(in crate::cluster_file) memory: Given<ByteSize>,
}

/// Differences of a node from the core networks of the cluster.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "NodeNetworks")]
pub(in crate::cluster_file) struct RawNodeNetworks {
    /// Differences on `upstream`. Default: none.
    pub(in crate::cluster_file) upstream: Given<RawNodeNetwork>,
    /// Differences on `cluster`. Default: none.
    pub(in crate::cluster_file) cluster: Given<RawNodeNetwork>,
    /// Differences on `storage`. Default: none.
    pub(in crate::cluster_file) storage: Given<RawNodeNetwork>,
}

impl RawNodeNetworks {
    /// The network of this name.
    pub(in crate::cluster_file) fn get(&self, name: NetworkName) -> &Given<RawNodeNetwork> {
        match name {
            NetworkName::Upstream => &self.upstream,
            NetworkName::Cluster => &self.cluster,
            NetworkName::Storage => &self.storage,
        }
    }
}

/// Differences of a node on one core network.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "NodeNetwork")]
pub(in crate::cluster_file) struct RawNodeNetwork {
    /// Name of the link that carries the network on this node. Default: the one of the cluster.
    pub(in crate::cluster_file) link: Given<IfName>,
    /// Largest packet in bytes on this node. Default: the one of the cluster.
    pub(in crate::cluster_file) mtu: Given<Mtu>,
    /// IPv4 address of this node. Default: the one that follows from its ID.
    pub(in crate::cluster_file) ipv4: Given<RawNodeFamily<SubnetV4, AddressV4>>,
    /// IPv6 address of this node. Default: the one that follows from its ID.
    pub(in crate::cluster_file) ipv6: Given<RawNodeFamily<SubnetV6, AddressV6>>,
}

/// Address of a node that does not follow from its ID.
#[derive(Debug, Clone, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, bound = "S: Deserialize<'de>, A: Deserialize<'de>")]
#[schemars(rename = "NodeAddress_{A}")]
pub(in crate::cluster_file) struct RawNodeFamily<S, A> {
    /// Address in the subnet of the node. Default: the one that follows from its ID.
    pub(in crate::cluster_file) address: Given<A>,
    /// Subnet of this node, which can be a single address. Default: the one of its rack, or of the network.
    pub(in crate::cluster_file) subnet: Given<S>,
    /// Address of the router for this `subnet`. Required if the network has other subnets.
    pub(in crate::cluster_file) gateway: Given<A>,
}

impl<S, A> Default for RawNodeFamily<S, A> {
    fn default() -> Self {
        Self { address: Given::Absent, subnet: Given::Absent, gateway: Given::Absent }
    }
}
