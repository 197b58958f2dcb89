//! The order in which the nodes get a changed configuration.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use trilith_config::cluster_file::{Config, LinkKind, NetworkName, Node};
use trilith_node::render::frr::asn;
use trilith_types::names::{IfName, NodeId, VlanId};

use super::Difference;

/// Nodes that change at the same time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Stage {
    /// The nodes.
    pub nodes: Vec<NodeId>,
    /// Why they change together, or alone.
    pub why: String,
    /// Whether the next stage begins only when these nodes work as before. Otherwise it begins when they keep the
    /// change.
    pub settles: bool,
}

/// Orders the nodes that need a new bundle.
///
/// 1. Nodes on which nothing is interrupted, all at the same time.
/// 2. If a core network moves to another VLAN or subnet, or the AS number changes, all nodes with a changed network at the
///    same time: a node alone would not reach the others.
/// 3. The others one after the other: hypervisors, then coordinators.
///
/// If the list of coordinators changes, those that stay come first, then new ones, then those that leave, and last the
/// hypervisors. A new coordinator can join only when the others accept its connections, and the others restart their
/// services only when it works. So none of them settles before all have the new list.
///
/// If a coordinator leaves, the others settle before. Servers with the new list do not follow a leader that is not in
/// it. So the node with the leading ZooKeeper server (`leader`) comes last of those that stay, when no other server
/// would vote for the one that leaves. If that one leads itself, the others settle only after it has left.
pub fn stages(
    before: &Config,
    after: &Config,
    differences: &BTreeMap<NodeId, Difference>,
    leader: Option<NodeId>,
) -> Vec<Stage> {
    let mut rest: BTreeSet<NodeId> = differences.keys().copied().collect();
    let mut stages = Vec::new();
    let mut take = |nodes: Vec<NodeId>, why: String, settles: bool| {
        if !nodes.is_empty() {
            stages.push(Stage { nodes, why, settles });
        }
    };
    let calm = |it: &Difference| !it.touches_network() && !it.interrupts();
    let easy: Vec<NodeId> = ids(differences, calm).collect();
    rest.retain(|id| !easy.contains(id));
    take(easy, "nothing is interrupted".to_owned(), true);
    if let Some(change) = common_change(before, after) {
        let all: Vec<NodeId> = ids(differences, Difference::touches_network).collect();
        rest.retain(|id| !all.contains(id));
        take(all, format!("{change}, so all nodes change at the same time"), true);
    }
    let mut rest: Vec<NodeId> = rest.into_iter().collect();
    let is_same_list = before.coordinators == after.coordinators;
    rest.sort_by_key(|id| match [before, after].map(|config| config.coordinators.contains(id)) {
        [false, false] if is_same_list => 0,
        [true, true] if is_same_list || leader != Some(*id) => 1,
        [true, true] => 2,
        [false, true] => 3,
        [true, false] => 4,
        [false, false] => 5,
    });
    for node in rest {
        let settles = is_same_list || settles_alone(before, after, node, leader);
        take(vec![node], "one node at a time".to_owned(), settles);
    }
    stages
}

/// Whether a node works again before the other nodes have a changed list of coordinators.
fn settles_alone(before: &Config, after: &Config, node: NodeId, leader: Option<NodeId>) -> bool {
    let (old, new) = (&before.coordinators, &after.coordinators);
    let leader_stays = leader.is_none_or(|leader| new.contains(&leader));
    let joins = new.difference(old).next().is_some();
    match (old.contains(&node), new.contains(&node)) {
        (true, true) => !joins && (leader_stays || new.len() == 1),
        (false, false) => true,
        (false, true) | (true, false) => false,
    }
}

fn ids(
    differences: &BTreeMap<NodeId, Difference>,
    like: impl Fn(&Difference) -> bool,
) -> impl Iterator<Item = NodeId> {
    differences.iter().filter(move |(_, difference)| like(difference)).map(|(id, _)| *id)
}

/// A change that separates the nodes that have it from the others.
fn common_change(before: &Config, after: &Config) -> Option<String> {
    let network = moved(before, after).map(|network| format!("the network {network} moves"));
    network.or_else(|| (asn(before) != asn(after)).then(|| "the AS number changes".to_owned()))
}

/// The first core network that at least two nodes reach by another VLAN or subnet than before.
fn moved(before: &Config, after: &Config) -> Option<NetworkName> {
    let has_moved = |network: &NetworkName| {
        let both = before.nodes.values().filter_map(|old| Some((old, after.node(old.id)?)));
        let moved = both.filter(|(old, new)| segment(old, *network) != segment(new, *network));
        moved.take(2).count() == 2
    };
    NetworkName::ALL.into_iter().find(has_moved)
}

/// What decides which other nodes a node reaches on a network: the VLAN tags down to the NIC, the subnets, and
/// whether it is a ring.
fn segment(node: &Node, network: NetworkName) -> Option<(Vec<VlanId>, Vec<ipnet::IpNet>, bool)> {
    let network = node.network(network)?;
    let mut tags = Vec::new();
    let mut link: &IfName = &network.link;
    while let LinkKind::Vlan { parent, id } = &node.links.get(link)?.kind {
        tags.push(*id);
        link = parent;
    }
    // The ports of a bridge can be VLANs as well.
    if let LinkKind::Bridge { ports, .. } = &node.links.get(link)?.kind {
        let tag = |port: &IfName| match &node.links.get(port)?.kind {
            LinkKind::Vlan { parent: _, id } => Some(*id),
            LinkKind::Nic(_) | LinkKind::Bond(_) | LinkKind::Bridge { .. } => None,
        };
        tags.extend(ports.iter().filter_map(tag));
    }
    let subnets = network.addresses.iter().map(|address| address.address.trunc());
    Some((tags, subnets.collect(), network.is_ring()))
}
