//! Renders the settings of the keeper, and its copy of the node's certificate.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use trilith_config::cluster_file::{LinkKind, NetworkName, Node};
use trilith_types::names::NodeId;

use super::Facts;
use super::tls::{self, Names};
use crate::network::desired::address;
use crate::services::owned::keeper::{SECRETS, UNIT};
use crate::services::{Desired, DesiredUnit, File, Owner};

/// Name of the settings file, in JSON.
pub const SETTINGS: &str = "settings.json";

/// Name of the file that lets `trilith-guard.service` start, on a node with PCI devices for VMs.
pub const GUARD: &str = "guard";

/// The networks over which the keepers communicate. Each request takes all of them.
pub(super) const NETWORKS: [NetworkName; 2] = [NetworkName::Cluster, NetworkName::Storage];

/// All settings of the keeper.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// This node.
    pub node: NodeId,
    /// The name in the certificate of each node.
    pub names: BTreeMap<NodeId, String>,
    /// The addresses of each coordinator's keeper.
    pub voters: BTreeMap<NodeId, Vec<IpAddr>>,
    /// Each floating address, with an address that this node has on the same interface. Only coordinators have any.
    pub floating: BTreeMap<IpAddr, IpAddr>,
    /// An address that this node has on the interface of its VMs.
    pub upstream: Option<IpAddr>,
    /// Whether that interface is a bridge.
    pub bridge: bool,
    /// The address of this coordinator's keeper on Ceph's network, if it has another address too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<IpAddr>,
    /// Whether the guard needs the time of each lease.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub guard: bool,
    /// Whether this node is a witness, which is never the primary.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub witness: bool,
    /// All addresses of the two servers, if the third coordinator is a witness.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub pair: BTreeMap<NodeId, Vec<IpAddr>>,
}

/// The keeper, on every node. It reads its settings only when it starts.
pub fn desired(facts: Facts<'_>) -> Desired {
    let mut desired =
        tls::apart(&facts.secrets.identity, SECRETS, &Owner::default(), &Names::USUAL);
    // Serializing plain values cannot fail.
    let text = serde_json::to_string_pretty(&settings(facts)).unwrap_or_default();
    let path = format!("{SECRETS}/{SETTINGS}");
    desired.files.insert(path.clone(), File::new(format!("{text}\n")));
    if has_devices(facts) {
        desired.files.insert(format!("{SECRETS}/{GUARD}"), File::new(String::new()));
    }
    let unit = DesiredUnit::default().restarts_on(format!("{SECRETS}/")).needs(path);
    desired.units.insert(UNIT, unit);
    desired
}

/// Whether VMs on this node can have devices, whose frames pass no filter of the node.
fn has_devices(Facts { config, node, .. }: Facts<'_>) -> bool {
    let mut trunks = config.settings.vm_networks.trunks.values();
    !node.vm_devices.is_empty() || (node.runs_vms && trunks.any(|it| it.virtual_functions > 0))
}

fn settings(facts: Facts<'_>) -> Settings {
    let Facts { config, node, .. } = facts;
    let addresses = |node: &Node| {
        let mut all: Vec<_> = NETWORKS.iter().filter_map(|name| address(node, *name)).collect();
        all.dedup();
        (node.id, all)
    };
    let floating = NetworkName::ALL.into_iter().flat_map(|name| {
        facts.floating(name).filter_map(move |floating| Some((floating, address(node, name)?)))
    });
    let link = node.network(NetworkName::Upstream).and_then(|it| node.links.get(&it.link));
    let (_, own) = addresses(node);
    let storage = address(node, config.settings.ceph.public_network);
    let all = |node: &Node| {
        let addresses = node.networks.iter().flat_map(|it| &it.addresses);
        (node.id, addresses.map(|it| it.address.addr()).collect())
    };
    Settings {
        witness: node.witness,
        pair: config.pair().into_iter().flatten().map(all).collect(),
        storage: storage.filter(|it| facts.coordinates() && own.len() > 1 && own.contains(it)),
        guard: has_devices(facts),
        node: node.id,
        names: config.nodes.values().map(|node| (node.id, facts.full_name(node))).collect(),
        voters: config.coordinator_nodes().map(addresses).collect(),
        floating: floating.collect(),
        upstream: address(node, NetworkName::Upstream),
        bridge: link.is_some_and(|link| matches!(link.kind, LinkKind::Bridge { .. })),
    }
}
