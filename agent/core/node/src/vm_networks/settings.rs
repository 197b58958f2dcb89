//! What a node needs to know of the cluster file for the networks of VMs.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use trilith_config::cluster_file::{Config, LinkKind, NetworkName, Node, Trunk};
use trilith_types::names::NodeId;
use trilith_types::networks::{Named, Site};

use super::guard::Protected;
use crate::network::NicSelector;
use crate::network::desired::{address, selector, smaller_mtu};

/// All settings of `trilith-network`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// This node.
    pub node: NodeId,
    /// Whether it is a coordinator, which gets packets for the routed prefixes.
    pub coordinator: bool,
    /// All nodes.
    pub nodes: BTreeMap<NodeId, Peer>,
    /// The settings that all nodes share.
    pub site: Site,
    /// The link of each trunk.
    pub trunks: Named<NicSelector>,
    /// Its addresses on the upstream network, with their prefix lengths.
    pub upstream: Vec<IpNet>,
    /// The MTU of the upstream network in bytes, if it is less than that of its link.
    pub upstream_mtu: Option<u32>,
    /// Whether the link of the upstream network is a bridge.
    pub upstream_is_bridge: bool,
    /// The addresses with which no VM may send.
    pub protected: Protected,
    /// The DNS servers of the cluster file.
    pub resolvers: Vec<IpAddr>,
}

/// A node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Peer {
    /// The name in its certificate.
    pub name: String,
    /// Its address on the cluster network.
    pub address: IpAddr,
}

impl Settings {
    /// Derives the settings of a node from the cluster file.
    pub fn of(config: &Config, node: &Node) -> Self {
        let peer = |node: &Node| {
            let name = format!("{}.{}", node.name, config.domain);
            Some((node.id, Peer { name, address: address(node, NetworkName::Cluster)? }))
        };
        let link = |trunk: &Trunk| match &node.links.get(&trunk.link)?.kind {
            LinkKind::Nic(choice) => Some(selector(choice)),
            LinkKind::Bond(_) | LinkKind::Vlan { .. } | LinkKind::Bridge { .. } => {
                Some(NicSelector { name: Some(trunk.link.clone()), ..NicSelector::default() })
            }
        };
        let (trunks, upstream) =
            (&config.settings.vm_networks.trunks, node.network(NetworkName::Upstream));
        let mut site = config.site();
        // Each subnet has its own.
        site.gateways =
            upstream.iter().flat_map(|it| &it.addresses).filter_map(|it| it.gateway).collect();
        site.trunks.values_mut().filter(|_| !node.runs_vms).for_each(|trunk| trunk.functions = 0);
        Self {
            node: node.id,
            coordinator: node.is_full_coordinator(),
            nodes: config.nodes.values().filter_map(peer).collect(),
            site,
            trunks: trunks
                .iter()
                .filter_map(|(name, it)| Some((name.clone(), link(it)?)))
                .collect(),
            upstream: upstream.iter().flat_map(|it| &it.addresses).map(|it| it.address).collect(),
            upstream_mtu: upstream.and_then(|it| smaller_mtu(node, it)).map(u32::from),
            upstream_is_bridge: upstream
                .and_then(|network| node.links.get(&network.link))
                .is_some_and(|link| matches!(link.kind, LinkKind::Bridge { .. })),
            protected: Protected::of(config),
            resolvers: config.dns_servers.clone(),
        }
    }
}
