//! Links as a person writes them.

use schemars::JsonSchema;
use serde::Deserialize;
use trilith_types::names::{DriverName, IfName, MacAddr, Mtu, PciPath, VlanId};

use super::List;
use super::schemas::YesOrNo;
use crate::cluster_file::given::Given;
use crate::cluster_file::{BalanceHash, Fec, LacpRate};

/// A network link: exactly one of `nic`, `bond`, `vlan` and `bridge`.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Link")]
pub(in crate::cluster_file) struct RawLink {
    /// The link is a NIC.
    pub(in crate::cluster_file) nic: Given<RawNic>,
    /// The link combines several NICs.
    pub(in crate::cluster_file) bond: Given<RawBond>,
    /// The link is a VLAN on another link.
    pub(in crate::cluster_file) vlan: Given<RawVlan>,
    /// The link is a bridge.
    pub(in crate::cluster_file) bridge: Given<RawBridge>,
    /// MTU in bytes. Default: the MTU of the bond or bridge that the link is a port of, or of the parent of a VLAN, else
    /// 1500.
    pub(in crate::cluster_file) mtu: Given<Mtu>,
    /// Settings of the NIC. Only for a link that is one.
    pub(in crate::cluster_file) card: Given<RawCard>,
    /// `true` if this node does not have the link of this name. Only in the `links` of a node. Default: false.
    #[schemars(with = "YesOrNo")]
    pub(in crate::cluster_file) absent: Given<bool>,
}

/// Chooses one NIC of the node by exactly one of these keys.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Nic")]
pub(in crate::cluster_file) struct RawNic {
    /// Name of the NIC in Linux.
    pub(in crate::cluster_file) name: Given<IfName>,
    /// Permanent MAC address of the NIC.
    pub(in crate::cluster_file) mac: Given<MacAddr>,
    /// PCI address of the NIC.
    pub(in crate::cluster_file) path: Given<PciPath>,
    /// Driver of the NIC, if no other NIC of the node uses the same one.
    pub(in crate::cluster_file) driver: Given<DriverName>,
}

/// Settings of a NIC. Those of a node replace those of the cluster as a whole.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Card")]
pub(in crate::cluster_file) struct RawCard {
    /// Whether the NIC splits large TCP packets. Default: false for the driver e1000e, else as the driver chooses.
    #[schemars(with = "YesOrNo")]
    pub(in crate::cluster_file) tso: Given<bool>,
    /// Whether received packets are merged. Default: true.
    #[schemars(with = "YesOrNo")]
    pub(in crate::cluster_file) gro: Given<bool>,
    /// Forward error correction, which must match the switch port. Default: auto.
    pub(in crate::cluster_file) fec: Given<Fec>,
    /// Whether the NIC's firmware handles LLDP. Only for the drivers i40e and ice. Default: as the firmware chooses.
    #[schemars(with = "YesOrNo")]
    pub(in crate::cluster_file) firmware_lldp: Given<bool>,
}

/// Combines several NICs into one link.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Bond")]
pub(in crate::cluster_file) struct RawBond {
    /// How the bond distributes packets among its ports. Required here or in the `links` of the
    /// cluster.
    pub(in crate::cluster_file) mode: Given<RawBondMode>,
    /// Names of the NIC links in the bond. Required here or in the `links` of the cluster.
    pub(in crate::cluster_file) ports: List<IfName>,
    /// Rate at which the switch sends LACP packets. Only for 802.3ad. Default: fast.
    pub(in crate::cluster_file) lacp_rate: Given<LacpRate>,
    /// Header fields that choose the port of a packet. Only for 802.3ad and balance-xor. Default: layer2.
    pub(in crate::cluster_file) hash_policy: Given<BalanceHash>,
    /// Port to use whenever it has a carrier. Only for active-backup. Default: none.
    pub(in crate::cluster_file) primary: Given<IfName>,
}

/// How a bond distributes packets among its ports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[schemars(rename = "BondMode")]
pub(in crate::cluster_file) enum RawBondMode {
    /// All ports at the same time; the switch must support LACP.
    #[serde(rename = "802.3ad")]
    Lacp,
    /// One port at a time; works with every switch.
    #[serde(rename = "active-backup")]
    ActiveBackup,
    /// All ports at the same time; the switch needs a static link aggregation.
    #[serde(rename = "balance-xor")]
    BalanceXor,
}

/// A VLAN on another link.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Vlan")]
pub(in crate::cluster_file) struct RawVlan {
    /// Name of the link that carries the tagged packets. Required here or in the `links` of the
    /// cluster.
    pub(in crate::cluster_file) parent: Given<IfName>,
    /// VLAN ID, 1 to 4094. Required here or in the `links` of the cluster.
    pub(in crate::cluster_file) id: Given<VlanId>,
}

/// A bridge (a switch inside the node).
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Bridge")]
pub(in crate::cluster_file) struct RawBridge {
    /// Names of the links that are ports of the bridge.
    pub(in crate::cluster_file) ports: List<IfName>,
    /// Whether the bridge takes part in the spanning tree protocol (802.1D), which blocks loops. Default: false.
    #[schemars(with = "YesOrNo")]
    pub(in crate::cluster_file) stp: Given<bool>,
}
