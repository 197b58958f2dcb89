//! The records of the networks of VMs: tenants, networks, ports, security groups and public addresses.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::names::{DomainName, LabelValue, MacAddr, NetName, VmId};

pub mod acl; // the rules at the border of a network
pub mod addresses; // subnets, and free addresses in them
mod balancers; // copies of VMs stay out of load balancers
pub mod catalog; // the records with the state of the VMs
pub mod functions; // virtual functions of network cards (SR-IOV)
pub mod rules; // the rules of security groups
mod site; // the links, numbers and addresses that the cluster file provides

pub use site::{Overlay, Site, SiteTrunk};

/// The tenant of everything for which a request names none. It exists from its first use on.
pub const DEFAULT_TENANT: &str = "default";
/// The highest number of a tenant or a network. It has 14 bits of a packet's mark.
pub const LAST_NUMBER: u16 = (1 << 14) - 1;

/// The pattern for the names of all links of these networks.
pub const LINKS: &str = "tr-*";

/// Records by their names.
pub type Named<T> = BTreeMap<NetName, T>;

/// All records.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Records {
    /// The tenants.
    pub tenants: Named<Tenant>,
    /// The networks.
    pub networks: Named<Network>,
    /// The security groups.
    pub groups: Named<Group>,
    /// The public addresses.
    pub publics: Named<Public>,
    /// The ports.
    pub ports: BTreeMap<MacAddr, Port>,
    /// The number of changes. The search for a free number begins at it, so that numbers are not used again soon.
    pub counter: u32,
}

/// A tenant. Its managed networks are routed to each other, and to no other tenant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Tenant {
    /// Its name.
    #[schema(value_type = String)]
    pub name: NetName,
    /// The number of its VRF and of its zone for connection tracking. No other tenant or network has it.
    pub number: u16,
}

/// A network of VMs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Network {
    /// Its name.
    #[schema(value_type = String)]
    pub name: NetName,
    /// The number in the names of its links. No other network or tenant has it.
    pub number: u16,
    /// Its tenant.
    #[schema(value_type = String)]
    pub tenant: NetName,
    /// How it is connected.
    pub kind: Kind,
    /// Its subnets: at most one of each family, IPv4 first. A bridged network may have none: then its VMs get their addresses
    /// elsewhere.
    pub subnets: Vec<Subnet>,
    /// The DNS servers of a bridged network; empty: those of the cluster file.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>)]
    pub dns: Vec<IpAddr>,
    /// The DNS domain that the VMs of a managed network have beside `NETWORK.internal`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub domain: Option<DomainName>,
    /// Its reserved addresses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reserved: Vec<Reservation>,
    /// The rules at the border of a managed network, in their order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub acl: Vec<acl::AclRule>,
    /// The name of the file for `trilith vm apply` that manages it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub file: Option<LabelValue>,
}

/// An address that only one card can get. The card need not exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Reservation {
    /// The address.
    #[schema(value_type = String)]
    pub address: IpAddr,
    /// The Ethernet address of the card; without one, no VM gets the address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub mac: Option<MacAddr>,
}

/// How a network is connected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = NetworkKind)]
pub enum Kind {
    /// By VXLAN between the nodes, with a gateway on each node.
    Managed {
        /// The VXLAN network identifier.
        vni: u32,
        /// Its way out of the cluster.
        exit: Exit,
    },
    /// By a trunk of the cluster file.
    Bridged {
        /// The trunk.
        #[schema(value_type = String)]
        trunk: NetName,
        /// The VLAN ID; `None`: the frames have no tag.
        vlan: Option<u16>,
    },
}

/// The way out of a managed network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Exit {
    /// There is none, except for VMs with a public address.
    None,
    /// Connections get the upstream address of the VM's node. They end when the VM moves.
    Nat,
    /// The upstream routers have a route to its subnets.
    Routed,
}

/// A subnet of a network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Subnet {
    /// The network address with the prefix length.
    #[schema(value_type = String)]
    pub net: IpNet,
    /// The gateway. A managed network always has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub gateway: Option<IpAddr>,
}

/// The connection of a VM's network card to a network. It stays until the card or the VM is removed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Port {
    /// The Ethernet address of the card.
    pub mac: MacAddr,
    /// A number above 0 that no other port has.
    pub number: u16,
    /// The VM.
    pub vm: VmId,
    /// The number of the card in the VM, from 0.
    pub card: usize,
    /// The network.
    pub network: NetName,
    /// One address in each subnet of the network.
    pub addresses: Vec<IpAddr>,
}

/// A security group. A port with groups passes only the connections that a rule of one of them allows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Group {
    /// Its name.
    #[schema(value_type = String)]
    pub name: NetName,
    /// Its tenant.
    #[schema(value_type = String)]
    pub tenant: NetName,
    /// The connections that others may open to its members.
    #[schema(value_type = Vec<String>)]
    pub inbound: Vec<rules::Rule>,
    /// The connections that its members may open.
    #[schema(value_type = Vec<String>)]
    pub outbound: Vec<rules::Rule>,
    /// The name of the file for `trilith vm apply` that manages it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub file: Option<LabelValue>,
}

/// An address in a routed prefix that leads to a VM, or to the healthy VMs of a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Public {
    /// Its name.
    #[schema(value_type = String)]
    pub name: NetName,
    /// The tenant of its VMs.
    #[schema(value_type = String)]
    pub tenant: NetName,
    /// The address. Records of one tenant with different services can share it.
    #[schema(value_type = String)]
    pub address: IpAddr,
    /// The port that is forwarded; `None`: the whole address, which the VM's own connections get as well.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<Service>,
    /// Where it leads.
    pub target: Target,
}

/// A forwarded port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Service {
    /// The protocol.
    pub transport: Transport,
    /// The port at the public address.
    pub port: u16,
    /// The port in the VM.
    pub to: u16,
}

/// A protocol with ports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Transport {
    /// TCP.
    Tcp,
    /// UDP.
    Udp,
}

/// The VMs behind a public address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Target {
    /// The port with this Ethernet address.
    #[schema(value_type = String)]
    Port(MacAddr),
    /// The healthy members of this security group.
    #[schema(value_type = String)]
    Group(NetName),
}

impl Records {
    /// The managed networks of a tenant.
    pub fn managed<'a>(&'a self, tenant: &'a NetName) -> impl Iterator<Item = &'a Network> + Clone {
        self.networks.values().filter(move |it| it.tenant == *tenant && it.is_managed())
    }

    /// The zone for connection tracking of a network: the number of its tenant, or its own if it is bridged.
    pub fn zone(&self, network: &Network) -> u16 {
        let tenant = self.tenants.get(&network.tenant).filter(|_| network.is_managed());
        tenant.map_or(network.number, |tenant| tenant.number)
    }
}

impl Network {
    /// The way out; `None`: the network is bridged.
    pub fn exit(&self) -> Option<Exit> {
        match self.kind {
            Kind::Managed { exit, .. } => Some(exit),
            Kind::Bridged { .. } => None,
        }
    }

    /// The trunk; `None`: the network is managed.
    pub fn trunk(&self) -> Option<&NetName> {
        match &self.kind {
            Kind::Bridged { trunk, .. } => Some(trunk),
            Kind::Managed { .. } => None,
        }
    }

    /// Whether it is managed.
    pub fn is_managed(&self) -> bool {
        self.exit().is_some()
    }

    /// The subnet that contains an address.
    pub fn subnet_of(&self, address: IpAddr) -> Option<&Subnet> {
        self.subnets.iter().find(|subnet| subnet.net.contains(&address))
    }
}

impl Port {
    /// Its address in the family of another one.
    pub fn address_like(&self, other: IpAddr) -> Option<IpAddr> {
        self.addresses.iter().copied().find(|own| own.is_ipv4() == other.is_ipv4())
    }
}

impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::None => "none",
            Self::Nat => "nat",
            Self::Routed => "routed",
        })
    }
}

impl fmt::Display for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
        })
    }
}
