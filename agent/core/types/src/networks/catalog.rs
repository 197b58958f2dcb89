//! The records of networks with the state of the VMs: everything that a node needs to know about the others.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Kind, Named, Network, Port, Public, Records, Service, Site, Target, Transport};
use crate::names::{MacAddr, NetName, NodeId, SshKey, VmName};
use crate::vms::hardware::{Sriov, Unfiltered};
use crate::vms::is_default;

/// The file in which `trilith-controller` writes the [`Catalog`] for its node, in JSON.
pub const FILE: &str = "/run/trilith-controller/networks.json";
/// The file in which `trilith-network` writes its [`Report`], in JSON.
pub const REPORT: &str = "/run/trilith-network/report.json";

/// The records, and the VM of each port.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Catalog {
    /// The records.
    pub records: Records,
    /// The card of each port.
    pub cards: BTreeMap<MacAddr, Card>,
    /// Which VMs may be routers of the nodes.
    #[serde(skip_serializing_if = "is_default")]
    pub routing: Routing,
}

/// The Ethernet addresses of NICs, also of those in the upstream network, by the right of their VM to route for the nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Routing {
    /// Those of the VMs that an admin has made routers.
    pub routers: BTreeSet<MacAddr>,
    /// Those of each other VM from before release 0.4 that has several NICs. The site may depend on it as its router.
    pub candidates: Vec<Vec<MacAddr>>,
    /// Those in the upstream network of the other VMs since release 0.4. They cannot claim the address of a router.
    pub confined: BTreeSet<MacAddr>,
}

/// A network card with the state of its VM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Card {
    /// The name of the VM.
    pub name: VmName,
    /// The security groups.
    pub groups: BTreeSet<NetName>,
    /// The public SSH keys of the VM.
    pub keys: Vec<SshKey>,
    /// The node that runs or starts the VM. During a move, it is still the old one.
    pub node: Option<NodeId>,
    /// The load balancers whose health check it passes.
    pub healthy: BTreeSet<NetName>,
    /// Whether the VM is deleted. It keeps its addresses, but not its name.
    pub deleted: bool,
    /// How it gets a virtual function.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sriov: Option<Sriov>,
    /// Makes its port that of a router.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unfiltered: Option<Unfiltered>,
    /// The most bytes per second in each direction; 0: no limit.
    #[serde(default, skip_serializing_if = "is_default")]
    pub rate: u64,
    /// Whether it gets no connections from the load balancers of its groups.
    #[serde(default, skip_serializing_if = "is_default")]
    pub no_balancer: bool,
    /// Whether the metadata service may serve the user data of the VM.
    #[serde(default, skip_serializing_if = "is_default")]
    pub user_data: bool,
}

/// What a node reports about the networks of its VMs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
#[schema(as = NetworkReport)]
pub struct Report {
    /// What it could not set up.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<String>,
    /// Its ports that pass the health check of each load balancer.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(value_type = BTreeMap<String, Vec<String>>)]
    pub healthy: Named<BTreeSet<MacAddr>>,
    /// The recent dangers for the node. Releases before format 14 skip them.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    #[schema(value_type = Vec<Object>)]
    pub findings: BTreeSet<Finding>,
}

/// A danger that a node has warded off, or that threatens it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Finding {
    /// Its table of tracked connections is nearly full, or a part of it that all VMs or all other hosts share.
    TableNearlyFull,
    /// This NIC sends with the address of a node. The first byte may be that of its tap.
    Forges(MacAddr),
    /// This NIC exceeds its limit of connections. It may also be that of a host which is no VM.
    Floods(MacAddr),
    /// The connections to this NIC exceed their limit.
    FloodedNic(MacAddr),
    /// The connections to this routed or public address exceed their limit.
    FloodedAddress(IpAddr),
}

/// A port with its card and its network.
#[derive(Debug, Clone, Copy)]
pub struct Member<'a> {
    /// The port.
    pub port: &'a Port,
    /// The card.
    pub card: &'a Card,
    /// The network.
    pub network: &'a Network,
}

impl Card {
    /// Whether the load balancers of a group may choose it.
    pub fn is_balanced_in(&self, group: &NetName) -> bool {
        self.groups.contains(group) && !self.no_balancer
    }
}

impl Catalog {
    /// The port with this Ethernet address.
    pub fn member(&self, mac: MacAddr) -> Option<Member<'_>> {
        let port = self.records.ports.get(&mac)?;
        Some(Member {
            port,
            card: self.cards.get(&mac)?,
            network: self.records.networks.get(&port.network)?,
        })
    }

    /// All ports.
    pub fn members(&self) -> impl Iterator<Item = Member<'_>> {
        self.cards.keys().filter_map(|mac| self.member(*mac))
    }

    /// The ports that can get the connections of a public address, healthy or not, with their addresses.
    pub fn candidates(&self, public: &Public) -> Vec<(Member<'_>, IpAddr)> {
        let members: Vec<Member<'_>> = match &public.target {
            Target::Port(mac) => self.member(*mac).into_iter().collect(),
            Target::Group(name) => {
                let cards = self.cards.iter().filter(|(_, card)| card.is_balanced_in(name));
                cards.filter_map(|(mac, _)| self.member(*mac)).collect()
            }
        };
        let own = members
            .into_iter()
            .filter(|it| it.network.is_managed() && it.network.tenant == public.tenant);
        own.filter_map(|it| Some((it, it.port.address_like(public.address)?))).collect()
    }

    /// The ports that get the connections of a public address now, with their addresses.
    pub fn targets(&self, public: &Public) -> Vec<(Member<'_>, IpAddr)> {
        let mut all = self.candidates(public);
        all.retain(|(it, _)| {
            matches!(public.target, Target::Port(_)) || it.card.healthy.contains(&public.name)
        });
        all
    }
}

impl Records {
    /// The other bridged network with this VLAN on the trunk of a network.
    pub fn beside(&self, network: &Network, vlan: u16) -> Option<&Network> {
        let Kind::Bridged { trunk, .. } = &network.kind else { return None };
        let kind = Kind::Bridged { trunk: trunk.clone(), vlan: Some(vlan) };
        self.networks.values().find(|it| it.kind == kind && it.name != network.name)
    }
}

impl Public {
    /// The TCP port to which the health check of a load balancer connects; `None`: a member is healthy while it runs.
    pub fn checked_port(&self) -> Option<u16> {
        self.service.filter(|it| it.transport == Transport::Tcp).map(|Service { to, .. }| to)
    }
}

impl Site {
    /// The MTU of a network in bytes; `None`: the cluster file no longer provides its trunk or its tunnels.
    pub fn mtu(&self, network: &Network) -> Option<u32> {
        match &network.kind {
            Kind::Managed { .. } => Some(self.overlay?.mtu),
            Kind::Bridged { trunk, vlan } => {
                let trunk = self.trunks.get(trunk)?;
                let fits = vlan.map_or(trunk.vlans.is_empty(), |id| {
                    trunk.vlans.iter().any(|it| it.contains(id))
                });
                fits.then_some(trunk.mtu)
            }
        }
    }
}
