//! The network as the kernel shows it.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use trilith_types::names::{IfName, MacAddr, VlanId};

use super::desired::{BondMode, LacpRate, XmitHashPolicy};
use super::{ADDRESS_PROTOCOL, KnownNics, LINK_GROUP, ROUTE_PROTOCOL};

/// The host's links, addresses and routes of the main table, and the kernel parameters that the plan needs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Observed {
    /// Every link except the loopback.
    #[serde(default)]
    pub links: Vec<ObservedLink>,
    /// Addresses of these links.
    #[serde(default)]
    pub addresses: Vec<ObservedAddress>,
    /// Unicast routes of the main table over one of these links.
    #[serde(default)]
    pub routes: Vec<ObservedRoute>,
    /// Values by path below /proc/sys; a path that does not exist is missing.
    #[serde(default)]
    pub sysctls: BTreeMap<String, String>,
    /// Results of recent ARP probes.
    #[serde(default)]
    pub probes: Vec<Probe>,
    /// The NICs that the names in the cluster file have meant before.
    #[serde(default, skip_serializing)]
    pub known: KnownNics,
    /// The settings that NICs have got during this boot.
    #[serde(default, skip_serializing)]
    pub cards: super::SetCards,
}

/// A link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags of the kernel")]
pub struct ObservedLink {
    /// The kernel's name.
    pub name: IfName,
    /// Alternative names of the link, such as those that udev adds.
    #[serde(default)]
    pub alternative_names: Vec<String>,
    /// The kernel's index of the link, never reused while the host runs.
    #[serde(default)]
    pub index: u32,
    /// Kind of the link.
    pub kind: ObservedKind,
    /// The current MAC address.
    #[serde(default)]
    pub mac: Option<MacAddr>,
    /// The permanent MAC address of the hardware. The current address of a bond's port is that of the bond.
    #[serde(default)]
    pub permanent_mac: Option<MacAddr>,
    /// The PCI address of the device, or of its parent (virtio, USB).
    #[serde(default)]
    pub pci: Option<String>,
    /// The driver's name.
    #[serde(default)]
    pub driver: Option<String>,
    /// Whether the device is connected by USB.
    #[serde(default)]
    pub usb: bool,
    /// The MTU in bytes.
    #[serde(default = "ethernet_mtu")]
    pub mtu: u32,
    /// The largest MTU that the driver supports, in bytes; `None` if the driver reports none.
    #[serde(default)]
    pub max_mtu: Option<u32>,
    /// Administratively up.
    #[serde(default)]
    pub up: bool,
    /// Whether the link has carrier, such as a connected cable. Only a link that is up has carrier.
    #[serde(default)]
    pub carrier: bool,
    /// The bond or bridge that it is a port of.
    #[serde(default)]
    pub master: Option<IfName>,
    /// The link group: [`LINK_GROUP`] marks links that the agent manages.
    #[serde(default)]
    pub group: u32,
    /// Whether it is a bridge that takes part in the spanning tree protocol.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stp: bool,
}

fn ethernet_mtu() -> u32 {
    1500
}

impl ObservedLink {
    /// Whether the agent manages the link.
    pub fn is_owned(&self) -> bool {
        self.group == LINK_GROUP
    }
}

/// Kind of an observed link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ObservedKind {
    /// A network card, or one end of a veth pair, which replaces it in a container.
    Nic,
    /// A bond.
    Bond(ObservedBond),
    /// A VLAN.
    Vlan {
        /// The link below, `None` if it is in another network namespace.
        parent: Option<IfName>,
        /// The tag.
        id: VlanId,
    },
    /// A bridge.
    Bridge,
    /// A kind of link that the agent neither creates nor uses, by the kernel's name: `tun`, `vxlan`, `dummy`, …
    Other(String),
}

/// A bond's parameters. `None` stands for a value that the agent never sets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ObservedBond {
    /// How the ports share the traffic.
    pub mode: Option<BondMode>,
    /// Interval at which the ports' carriers are checked, in milliseconds.
    #[serde(default)]
    pub miimon: u32,
    /// Milliseconds for which a port must have carrier before it is used, unless no other port works.
    #[serde(default)]
    pub up_delay: u32,
    /// Interval at which the LACP partner sends its state.
    #[serde(default)]
    pub lacp_rate: Option<LacpRate>,
    /// Hash that selects the port of a frame.
    #[serde(default)]
    pub xmit_hash_policy: Option<XmitHashPolicy>,
    /// The preferred port. The kernel shows it only while it is a port of the bond.
    #[serde(default)]
    pub primary: Option<IfName>,
}

/// An address on a link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ObservedAddress {
    /// The link's kernel name.
    pub link: IfName,
    /// The address with its prefix length.
    pub address: IpNet,
    /// Origin of the address (`IFA_PROTO`): [`ADDRESS_PROTOCOL`] marks addresses that the agent added.
    #[serde(default)]
    pub protocol: u8,
    /// Whether duplicate address detection is still running (IPv6); the kernel does not use the address yet.
    #[serde(default)]
    pub tentative: bool,
    /// Whether another host has the address (IPv6); the kernel will never use it.
    #[serde(default)]
    pub dad_failed: bool,
    /// Seconds since it was added or changed.
    #[serde(default)]
    pub age: u64,
}

impl ObservedAddress {
    /// Whether the agent added the address.
    pub fn is_owned(&self) -> bool {
        self.protocol == ADDRESS_PROTOCOL
    }
}

/// A unicast route of the main table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ObservedRoute {
    /// Destination subnet.
    pub destination: IpNet,
    /// The next hop; `None` for a subnet on the link itself.
    #[serde(default)]
    pub gateway: Option<IpAddr>,
    /// The link's kernel name.
    pub link: IfName,
    /// Priority among routes to one destination; the lowest is used.
    #[serde(default)]
    pub metric: u32,
    /// The largest packet in bytes, if the route sets it.
    #[serde(default)]
    pub mtu: Option<u32>,
    /// Origin of the route: [`ROUTE_PROTOCOL`] marks routes that the agent added.
    #[serde(default)]
    pub protocol: u8,
}

impl ObservedRoute {
    /// Whether the agent added the route.
    pub fn is_owned(&self) -> bool {
        self.protocol == ROUTE_PROTOCOL
    }
}

/// Result of an ARP probe for an IPv4 address on a link (RFC 5227).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Probe {
    /// The link's kernel name.
    pub link: IfName,
    /// The probed address.
    pub address: Ipv4Addr,
    /// MAC address of the host that has it; `None` if there was no answer.
    #[serde(default)]
    pub holder: Option<MacAddr>,
}
