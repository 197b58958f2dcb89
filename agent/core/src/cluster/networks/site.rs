//! The links, numbers and addresses that the cluster file provides for the networks of VMs.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::Named;
use crate::config::cluster_file::{Config, NetworkName, Trunk};
use crate::types::names::{Host, Span};

/// The headers of Ethernet, IPv4, UDP and VXLAN around a packet, in bytes.
const TUNNEL: u32 = 50;

/// The part of the cluster file that is the same for the networks of VMs on all nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Site {
    /// The trunks.
    pub trunks: Named<SiteTrunk>,
    /// The tunnels between the nodes; `None`: the cluster network has no IPv4, so there are no managed networks.
    pub overlay: Option<Overlay>,
    /// The prefixes that the upstream routers send to the cluster.
    pub routed: Vec<IpNet>,
    /// Whether networks may use NAT.
    pub nat: bool,
    /// The gateways of the upstream network, at most one of each family.
    pub gateways: Vec<IpAddr>,
    /// The subnets of the core networks.
    pub core: Vec<IpNet>,
    /// The addresses that no VM may reach through a node: all core subnets but those of the upstream network, and the nodes,
    /// floating addresses, management controllers and PDUs. They do not overlap.
    pub closed: Vec<IpNet>,
}

/// A trunk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SiteTrunk {
    /// The VLANs that networks may use; empty: it carries one network without a tag.
    pub vlans: Vec<Span>,
    /// The smallest MTU of its link on any node, in bytes.
    pub mtu: u32,
}

/// The tunnels between the nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Overlay {
    /// The VXLAN network identifiers.
    pub vnis: Span,
    /// The MTU of managed networks in bytes.
    pub mtu: u32,
}

impl Site {
    /// Derives it from a cluster file.
    pub fn of(config: &Config) -> Self {
        let given = &config.settings.vm_networks;
        let subnets = |name| config.networks.get(name).into_iter().flat_map(|it| &it.subnets);
        let trunk = |trunk: &Trunk| {
            let mtus =
                config.nodes.values().filter_map(|node| Some(node.links.get(&trunk.link)?.mtu));
            SiteTrunk { vlans: trunk.vlans.clone(), mtu: mtus.min().map_or(1500, u32::from) }
        };
        let mtus =
            config.nodes.values().filter_map(|it| Some(it.network(NetworkName::Cluster)?.mtu));
        let mtu =
            mtus.min().filter(|_| subnets(NetworkName::Cluster).any(|it| it.net.addr().is_ipv4()));
        Self {
            trunks: given.trunks.iter().map(|(name, it)| (name.clone(), trunk(it))).collect(),
            overlay: mtu.map(|mtu| Overlay { vnis: given.vnis, mtu: u32::from(mtu) - TUNNEL }),
            routed: given.routed.clone(),
            nat: given.nat,
            gateways: subnets(NetworkName::Upstream).filter_map(|it| it.gateway).collect(),
            core: config
                .networks
                .distinct
                .iter()
                .flat_map(|it| &it.subnets)
                .map(|it| it.net)
                .collect(),
            closed: closed(config),
        }
    }

    /// Whether the upstream network has a gateway in the family of this address.
    pub fn has_gateway(&self, like: IpAddr) -> bool {
        self.gateways.iter().any(|gateway| gateway.is_ipv4() == like.is_ipv4())
    }
}

fn closed(config: &Config) -> Vec<IpNet> {
    let mut all = BTreeSet::new();
    for network in &config.networks.distinct {
        let is_open = network.carries(NetworkName::Upstream);
        all.extend(network.subnets.iter().filter(|_| !is_open).map(|it| it.net));
        all.extend(network.subnets.iter().filter_map(|it| it.floating.map(IpNet::from)));
    }
    for node in config.nodes.values() {
        let own = node.networks.iter().flat_map(|it| &it.addresses).map(|it| it.address.addr());
        let devices =
            node.bmc.iter().map(|it| &it.address).chain(node.outlets.iter().map(|it| &it.address));
        let devices = devices.filter_map(|host| match host {
            Host::Address(address) => Some(*address),
            Host::Name(_) => None,
        });
        all.extend(own.chain(devices).map(IpNet::from));
    }
    IpNet::aggregate(&all.into_iter().collect())
}
