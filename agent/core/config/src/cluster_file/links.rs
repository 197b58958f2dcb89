//! The links of one node: NICs, bonds, VLANs and bridges.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use trilith_types::names::{DriverName, IfName, MacAddr, Mtu, PciPath, VlanId};

use super::MtuFrom;

/// A link of one node. Its name is the key in [`super::Node::links`]. Bonds, VLANs and bridges have this name in the
/// kernel too; a NIC has it only in the cluster file and keeps its kernel name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Link {
    /// The kind of the link.
    pub kind: LinkKind,
    /// The MTU in bytes, never larger than that of the links below.
    pub mtu: Mtu,
    /// The origin of the MTU.
    pub mtu_from: MtuFrom,
    /// The settings of a NIC.
    #[serde(skip_serializing_if = "Card::is_empty")]
    pub card: Card,
}

impl Link {
    /// The links below this one: the ports of a bond or a bridge, or the parent of a VLAN.
    pub fn lower(&self) -> &[IfName] {
        match &self.kind {
            LinkKind::Nic(_) => &[],
            LinkKind::Bond(bond) => &bond.ports,
            LinkKind::Vlan { parent, .. } => std::slice::from_ref(parent),
            LinkKind::Bridge { ports, .. } => ports,
        }
    }
}

/// The kind of a link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum LinkKind {
    /// A network card's port.
    Nic(NicChoice),
    /// A bond: several links that act as one.
    Bond(Bond),
    /// A VLAN: the tagged frames of another link.
    Vlan {
        /// The link that carries the tagged frames.
        parent: IfName,
        /// The tag.
        id: VlanId,
    },
    /// A bridge: a switch in the kernel.
    Bridge {
        /// The ports of the bridge; may be empty.
        ports: Vec<IfName>,
        /// Whether it takes part in the spanning tree protocol.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        stp: bool,
    },
}

/// The criterion that identifies a NIC. It must match exactly one physical NIC of the node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum NicChoice {
    /// By the kernel's name or one of its alternative names.
    Name(IfName),
    /// By the permanent MAC address.
    Mac(MacAddr),
    /// By the PCI address.
    Path(PciPath),
    /// By the driver. This works if only one NIC of the node uses it.
    Driver(DriverName),
}

impl fmt::Display for NicChoice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name(name) => write!(f, "name {name}"),
            Self::Mac(mac) => write!(f, "MAC {mac}"),
            Self::Path(path) => write!(f, "PCI path {path}"),
            Self::Driver(driver) => write!(f, "driver {driver}"),
        }
    }
}

/// A bond: several ports that act as one link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Bond {
    /// The mode, which decides how frames are distributed over the ports.
    pub mode: BondMode,
    /// The ports, at least one. None is in another bond or bridge.
    pub ports: Vec<IfName>,
}

/// The mode of a bond with its parameters (kernel, Documentation/networking/bonding.rst).
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum BondMode {
    /// 802.3ad: LACP with the switch.
    Lacp {
        /// How often the switch is asked to send LACP packets.
        rate: LacpRate,
        /// The header fields that determine the port.
        hash: BalanceHash,
    },
    /// One port is active, the others are on standby.
    ActiveBackup {
        /// The preferred port, which is active while it has carrier.
        primary: Option<IfName>,
    },
    /// Static aggregation, without a protocol.
    BalanceXor {
        /// The header fields that determine the port.
        hash: BalanceHash,
    },
}

impl BondMode {
    /// The name of the mode in the kernel and in the cluster file.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Lacp { .. } => "802.3ad",
            Self::ActiveBackup { .. } => "active-backup",
            Self::BalanceXor { .. } => "balance-xor",
        }
    }
}

/// How often LACP partners send packets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum LacpRate {
    /// Every 30 seconds.
    Slow,
    /// Every second, so that a dead path is detected within three seconds.
    Fast,
}

/// The header fields that determine the port of a bond (`xmit_hash_policy`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum BalanceHash {
    /// MAC addresses.
    #[serde(rename = "layer2")]
    Layer2,
    /// MAC and IP addresses.
    #[serde(rename = "layer2+3")]
    Layer2And3,
    /// IP addresses and ports. This distributes frames best, but fragments may arrive out of order.
    #[serde(rename = "layer3+4")]
    Layer3And4,
}

/// The settings of a NIC. `None` stands for the default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Card {
    /// TCP segmentation offload.
    pub tso: Option<bool>,
    /// Generic receive offload.
    pub gro: Option<bool>,
    /// Forward error correction.
    pub fec: Option<Fec>,
    /// Whether the firmware handles LLDP.
    pub firmware_lldp: Option<bool>,
}

impl Card {
    /// Whether all settings are the defaults.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The forward error correction of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Fec {
    /// The driver chooses.
    Auto,
    /// No correction.
    None,
    /// Reed-Solomon.
    Rs,
    /// BASE-R, also called Fire code.
    Baser,
}
