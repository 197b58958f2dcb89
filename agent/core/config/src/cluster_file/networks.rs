//! The core networks: of the whole cluster, and as configured on one node.

use std::fmt;
use std::net::IpAddr;

use ipnet::IpNet;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use trilith_types::names::{IfName, Mtu, NodeId};

/// The three core networks.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum NetworkName {
    /// The network to users and the Internet. It has the default route.
    Upstream,
    /// The network between the nodes: coordination, live migration, and routing for the networks of VMs.
    Cluster,
    /// Ceph's traffic.
    Storage,
}

impl NetworkName {
    /// All core networks, in the order of the cluster file.
    pub const ALL: [Self; 3] = [Self::Upstream, Self::Cluster, Self::Storage];

    /// The name in the cluster file.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Upstream => "upstream",
            Self::Cluster => "cluster",
            Self::Storage => "storage",
        }
    }
}

impl fmt::Display for NetworkName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The core networks of the cluster. A network with `same_as` is not listed again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Networks {
    /// The distinct networks, one to three.
    pub distinct: Vec<Network>,
}

impl Networks {
    /// The distinct network for `name`: its own, or the one that it is the same as.
    pub fn get(&self, name: NetworkName) -> Option<&Network> {
        self.distinct.iter().find(|network| network.carries(name))
    }
}

/// One distinct core network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Network {
    /// The name of the network.
    pub name: NetworkName,
    /// The other names of this network (`same_as`).
    pub shared_by: Vec<NetworkName>,
    /// The subnets, IPv4 first, and at least one. Routers connect those of the same family.
    pub subnets: Vec<Subnet>,
}

impl Network {
    /// Whether `name` is one of this network's names.
    pub fn carries(&self, name: NetworkName) -> bool {
        self.name == name || self.shared_by.contains(&name)
    }

    /// The subnets of the same family as this address.
    pub fn subnets_like(&self, address: IpAddr) -> impl Iterator<Item = IpNet> {
        let all = self.subnets.iter().map(|subnet| subnet.net);
        all.filter(move |net| net.addr().is_ipv4() == address.is_ipv4())
    }

    /// Whether it has several subnets of one family.
    pub fn is_routed(&self) -> bool {
        self.subnets.iter().any(|it| self.subnets_like(it.net.addr()).nth(1).is_some())
    }

    /// The routes of a node with this address: to the other subnets, and the static ones.
    pub fn routes(&self, own: &NodeAddress) -> Vec<StaticRoute> {
        let net = own.address.trunc();
        let others = self.subnets_like(net.addr()).filter(|other| *other != net);
        let others = others.filter_map(|to| Some(StaticRoute { to, via: own.gateway? }));
        let given = self.subnets.iter().filter(|it| it.net == net).flat_map(|it| &it.routes);
        others.chain(given.copied()).collect()
    }
}

/// The addresses of one family on a core network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Subnet {
    /// The network address and the prefix length, without host bits.
    pub net: IpNet,
    /// The router: to the other subnets of the network, and on the upstream network for the default route.
    pub gateway: Option<IpAddr>,
    /// The floating address, which is for the primary coordinator.
    pub floating: Option<IpAddr>,
    /// The number that is added to node IDs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offset: Option<u32>,
    /// The static routes of its nodes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<StaticRoute>,
}

impl Subnet {
    /// Whether a host in the subnet `net` needs a route of its own to a router on its link.
    pub fn is_outside(net: IpNet, router: IpAddr) -> bool {
        // Routers often advertise their link-local address as the gateway, and it is valid on every link.
        !net.contains(&router) && !matches!(router, IpAddr::V6(v6) if v6.is_unicast_link_local())
    }
}

/// A route through a router on a core network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct StaticRoute {
    /// The destination.
    pub to: IpNet,
    /// The router.
    pub via: IpAddr,
}

/// The configuration of one node on one distinct core network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct NodeNetwork {
    /// The name of the network.
    pub name: NetworkName,
    /// The other names of this network (`same_as`).
    pub shared_by: Vec<NetworkName>,
    /// The link that carries the network, a key of [`super::Node::links`]. It is never a port of another link.
    pub link: IfName,
    /// The links that lead directly to other nodes, of which `link` is the first. Empty: the network is no ring.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ring: Vec<RingLink>,
    /// The MTU of the network in bytes, at most that of the link. If it is smaller, it must be set on the network's
    /// routes.
    pub mtu: Mtu,
    /// The origin of the MTU.
    pub mtu_from: MtuFrom,
    /// The node's addresses, IPv4 first.
    pub addresses: Vec<NodeAddress>,
}

impl NodeNetwork {
    /// Whether `name` is one of this network's names.
    pub fn carries(&self, name: NetworkName) -> bool {
        self.name == name || self.shared_by.contains(&name)
    }

    /// Whether the nodes are connected directly, and route this network.
    pub fn is_ring(&self) -> bool {
        !self.ring.is_empty()
    }

    /// The bridge without ports that has the node's addresses in a ring, whichever cables work.
    pub fn ring_holder(&self) -> Option<IfName> {
        IfName::try_from(format!("ring-{}", self.name)).ok().filter(|_| self.is_ring())
    }
}

/// One end of a cable between two nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RingLink {
    /// The NIC, a key of [`super::Node::links`].
    pub nic: IfName,
    /// The bridge with the NIC as its only port. FRR and the firewall need the name of
    /// an interface, and the kernel's name of a NIC does not follow from the cluster file.
    pub bridge: IfName,
}

impl RingLink {
    /// The AS number of a node on its links of a ring. All of them are private (RFC 6996).
    pub fn asn(node: NodeId) -> u32 {
        4_294_900_000 + u32::from(u16::from(node))
    }
}

/// One address of a node on a core network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct NodeAddress {
    /// The address with the subnet's prefix length.
    pub address: IpNet,
    /// The router of the subnet.
    pub gateway: Option<IpAddr>,
    /// The origin of the address.
    pub from: AddressFrom,
}

/// The origin of a node's address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum AddressFrom {
    /// The host number in the subnet is the node ID, plus the offset of the subnet.
    NodeId,
    /// The cluster file gives the address for this node.
    Given,
}

/// The origin of an MTU.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum MtuFrom {
    /// The cluster file gives it.
    Given,
    /// The default of Ethernet: 1500.
    Default,
    /// The link below: a VLAN uses the MTU of its parent, and a network that of its link.
    Under(IfName),
    /// The link above: a port uses the MTU of its bond or bridge.
    Over(IfName),
}
