//! What a node must still reach after a change of its network: other nodes on each core network, and the gateway. A
//! wrong VLAN, address or gateway is noticed by this, and the node takes the change back. So is a larger MTU that a
//! switch does not support, as soon as two nodes have it.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;

use trilith_config::cluster_file::{Config, NetworkName};
use trilith_types::names::{Mtu, NodeId, NodeName};
use trilith_types::problem::{Problem, problem};

/// A group of addresses, of which one must answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Contact {
    /// Other nodes on this network.
    Nodes(NetworkName),
    /// The default gateway of IPv4.
    Gateway4,
    /// The default gateway of IPv6.
    Gateway6,
    /// The router between the subnets of this network, which is not upstream.
    Router(NetworkName),
}

impl fmt::Display for Contact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Nodes(network) => write!(f, "network {network}"),
            Self::Router(network) => write!(f, "gateway of {network}"),
            Self::Gateway4 => f.write_str("IPv4 gateway"),
            Self::Gateway6 => f.write_str("IPv6 gateway"),
        }
    }
}

/// An address that is tried for a contact.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// The contact that exists if the address answers.
    pub contact: Contact,
    /// The address.
    pub address: IpAddr,
    /// The node with this address; `None`: it is a gateway.
    pub node: Option<Neighbour>,
}

/// Another node on a core network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Neighbour {
    /// Its ID.
    pub id: NodeId,
    /// Its name.
    pub name: NodeName,
    /// The size of the largest packets that both nodes accept.
    pub mtu: Mtu,
}

/// The largest number of nodes that are tried on each network.
const NODES: usize = 8;

/// The addresses that a node tries: its gateways, and on each network those of other nodes, coordinators first. Empty if
/// the cluster has no such node.
pub fn targets(config: &Config, id: NodeId) -> Vec<Target> {
    let Some(node) = config.node(id) else { return Vec::new() };
    let mut targets = Vec::new();
    let hypervisors = config.nodes.values().filter(|it| !config.coordinators.contains(&it.id));
    let others = config.coordinator_nodes().chain(hypervisors);
    let others: Vec<_> = others.filter(|other| other.id != id).take(NODES).collect();
    for network in &node.networks {
        let contact = Contact::Nodes(network.name);
        targets.extend(others.iter().filter_map(|other| {
            let there = other.network(network.name)?;
            let address = there.addresses.first()?.address.addr();
            let mtu = there.mtu.min(network.mtu);
            let node = Some(Neighbour { id: other.id, name: other.name.clone(), mtu });
            Some(Target { contact, address, node })
        }));
        if !network.carries(NetworkName::Upstream) {
            // The nodes use the first address among themselves.
            let (contact, own) = (Contact::Router(network.name), network.addresses.first());
            targets.extend(
                own.and_then(|it| Some(Target { contact, address: it.gateway?, node: None })),
            );
            continue;
        }
        let gateways = network.addresses.iter().filter_map(|address| address.gateway);
        targets.extend(gateways.map(|address| Target {
            contact: if address.is_ipv4() { Contact::Gateway4 } else { Contact::Gateway6 },
            address,
            node: None,
        }));
    }
    targets
}

/// Returns the nodes to which larger packets must get through than before the change. `before` and `now` are the targets
/// of both configurations. Only nodes that have `changed` as well accept the larger packets.
pub fn enlarged(before: &[Target], now: &[Target], changed: &BTreeSet<NodeId>) -> Vec<Target> {
    let is_larger = |target: &&Target| {
        let Some(node) = &target.node else { return false };
        let same = before.iter().filter(|old| old.contact == target.contact);
        let old = same.filter_map(|old| old.node.as_ref()).find(|old| old.id == node.id);
        changed.contains(&node.id) && old.is_none_or(|old| old.mtu < node.mtu)
    };
    now.iter().filter(is_larger).cloned().collect()
}

/// The problem that a node answers small packets, but none of the size of the new MTU.
pub fn too_large(target: &Target, node: &Neighbour) -> Problem {
    let (Neighbour { name, mtu, .. }, address) = (node, target.address);
    let reason = format!(
        "{name} ({address}) does not answer packets of {mtu} bytes, only smaller ones: raise the MTU on the switches \
         between both nodes, or write a smaller one"
    );
    problem(&target.contact.to_string(), reason)
}

/// Returns what the node reached before the change and does not reach now. `targets` are those of the new
/// configuration: a network or gateway that it no longer has is no loss.
pub fn lost(
    before: &BTreeSet<Contact>,
    now: &BTreeSet<Contact>,
    targets: &[Target],
) -> Vec<Problem> {
    let wanted: BTreeSet<Contact> = targets.iter().map(|target| target.contact).collect();
    let lost = before.iter().filter(|contact| wanted.contains(contact) && !now.contains(contact));
    let addresses = |contact: &Contact| {
        let all = targets.iter().filter(|target| target.contact == *contact);
        all.map(|target| target.address.to_string()).collect::<Vec<_>>().join(", ")
    };
    lost.map(|contact| {
        let reason = format!("no answer from {}, and there was one before", addresses(contact));
        problem(&contact.to_string(), reason)
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use trilith_config::cluster_file::load;

    const HOMELAB: &str = include_str!("../../../../tests/clusters/valid/homelab.yaml");

    #[test]
    fn a_lost_network_or_gateway_is_noticed_and_a_removed_one_is_not() {
        let config = load(HOMELAB).unwrap();
        let targets = targets(&config, 1.try_into().unwrap());
        let all: BTreeSet<Contact> = targets.iter().map(|target| target.contact).collect();
        assert!(all.contains(&Contact::Gateway4) && all.len() > 1, "{all:?}");
        assert_eq!(lost(&all, &all, &targets), []);
        let without: BTreeSet<Contact> =
            all.iter().copied().filter(|it| *it != Contact::Gateway4).collect();
        let problems = lost(&all, &without, &targets);
        assert_eq!(problems.len(), 1);
        assert_eq!(problems[0].object, "IPv4 gateway");
        assert_eq!(lost(&without, &without, &targets), [], "the gateway was silent before");
        let kept: Vec<Target> =
            targets.into_iter().filter(|it| it.contact != Contact::Gateway4).collect();
        assert_eq!(lost(&all, &without, &kept), [], "the new configuration has no gateway");
    }

    #[test]
    fn a_larger_mtu_is_tested_with_the_nodes_that_have_it() {
        let id = |number: u16| NodeId::try_from(number).unwrap();
        let lab = include_str!("../../../../tests/clusters/valid/lab.yaml");
        let targets = |core: &str| {
            let text = lab.replace("core: {mtu: 9000}", &format!("core: {{mtu: {core}}}"));
            targets(&load(&text).unwrap(), id(1))
        };
        let tested = |before: &str, now: &str, changed: &[u16]| {
            let changed = changed.iter().copied().map(id).collect();
            let tested = enlarged(&targets(before), &targets(now), &changed);
            let line = |it: &Target| format!("{}: {}", it.contact, it.node.as_ref().unwrap().name);
            tested.iter().map(line).collect::<Vec<_>>()
        };
        assert_eq!(tested("1500", "9000", &[]), [""; 0], "the first node has nobody to ask");
        assert_eq!(tested("1500", "9000", &[1, 4]), ["network cluster: n4"]);
        assert_eq!(tested("9000", "9000", &[2, 3, 4]), [""; 0]);
        assert_eq!(tested("9000", "1500", &[2, 3, 4]), [""; 0]);
    }
}
