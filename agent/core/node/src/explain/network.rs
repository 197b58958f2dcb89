//! Explains links, networks and addresses.

use std::net::IpAddr;

use ipnet::IpNet;
use trilith_config::cluster_file::{
    AddressFrom, BalanceHash, Bond, BondMode, Config, LacpRate, Link, LinkKind, MtuFrom,
    NetworkName, Node, NodeAddress, NodeNetwork, RingLink, Subnet,
};
use trilith_types::names::IfName;

use super::{Fact, Section, fact, list, section, setting, word};

/// Explains every link of the node.
pub(super) fn links(node: &Node) -> Vec<Section> {
    node.links.iter().map(|(name, link)| one_link(node, name, link)).collect()
}

fn one_link(node: &Node, name: &IfName, link: &Link) -> Section {
    let mut facts = match &link.kind {
        LinkKind::Nic(choice) => {
            vec![fact("is", format!("the NIC with {choice}"), format!("links.{name}.nic"))]
        }
        LinkKind::Bond(bond) => bond_facts(name, bond),
        LinkKind::Vlan { parent, id } => {
            vec![fact("is", format!("VLAN {id} on {parent}"), format!("links.{name}.vlan"))]
        }
        LinkKind::Bridge { ports, stp } => {
            let tree = if *stp { ", with spanning tree" } else { "" };
            let ports = list(ports, "no ports");
            vec![fact("is", format!("a bridge of {ports}{tree}"), format!("links.{name}.bridge"))]
        }
    };
    if let Some(master) = node.master_of(name) {
        facts.push(fact("port of", master, format!("links.{master}")));
    }
    facts.push(fact("mtu", link.mtu, mtu_because(&link.mtu_from)));
    section(format!("link {name}"), facts)
}

fn bond_facts(name: &IfName, bond: &Bond) -> Vec<Fact> {
    let mode = bond.mode.name();
    let because = format!("links.{name}.bond");
    let mut facts = vec![fact("is", format!("a bond of {}", list(&bond.ports, "")), because)];
    facts.push(fact("mode", mode, "given"));
    match &bond.mode {
        BondMode::Lacp { rate, hash } => {
            facts.push(setting("lacp rate", &word(rate), &word(&LacpRate::Fast)));
            facts.push(setting("hash policy", &word(hash), &word(&BalanceHash::Layer2)));
        }
        BondMode::ActiveBackup { primary } => {
            let because = if primary.is_some() { "given" } else { "not given: the kernel chooses" };
            facts.push(fact("primary", list(primary, "none"), because));
        }
        BondMode::BalanceXor { hash } => {
            facts.push(setting("hash policy", &word(hash), &word(&BalanceHash::Layer2)));
        }
    }
    facts
}

fn mtu_because(from: &MtuFrom) -> String {
    match from {
        MtuFrom::Given => "given".to_owned(),
        MtuFrom::Default => "the default of Ethernet".to_owned(),
        MtuFrom::Under(link) => format!("the MTU of {link}, which carries it"),
        MtuFrom::Over(link) => format!("the MTU of {link}, of which it is a port"),
    }
}

/// Explains every core network on this node, including those that are the same as another.
pub(super) fn networks(config: &Config, node: &Node) -> Vec<Section> {
    NetworkName::ALL.iter().filter_map(|name| one_network(config, node, *name)).collect()
}

fn one_network(config: &Config, node: &Node, name: NetworkName) -> Option<Section> {
    let network = node.network(name)?;
    let facts = if network.name == name {
        own_network(config, node, network)
    } else {
        vec![fact("same as", network.name, format!("networks.{name}.same_as"))]
    };
    Some(section(format!("network {name}"), facts))
}

fn own_network(config: &Config, node: &Node, network: &NodeNetwork) -> Vec<Fact> {
    let in_ring = |RingLink { nic, bridge }: &RingLink| {
        fact("ring", nic, format!("given: BGP finds the neighbour on the interface {bridge}"))
    };
    let mut facts: Vec<Fact> = network.ring.iter().map(in_ring).collect();
    if !network.is_ring() {
        facts.push(fact("link", &network.link, "given"));
    }
    facts.push(fact("mtu", network.mtu, mtu_because(&network.mtu_from)));
    for address in &network.addresses {
        facts.push(fact("address", address.address, address_because(node, address)));
        if let Some(gateway) = address.gateway {
            let purpose = if network.carries(NetworkName::Upstream) {
                "the default route leads there"
            } else {
                "it leads to the other subnets"
            };
            let place =
                if Subnet::is_outside(address.address, gateway) { ", on the link" } else { "" };
            facts.push(fact("gateway", gateway, format!("given{place}: {purpose}")));
        }
    }
    let subnets = config.networks.get(network.name).into_iter().flat_map(|net| &net.subnets);
    for floating in subnets.filter_map(|subnet| subnet.floating) {
        facts.push(fact("floating", floating, "given: the primary coordinator holds it"));
    }
    facts
}

fn address_because(node: &Node, address: &NodeAddress) -> String {
    let net = address.address.trunc();
    match address.from {
        AddressFrom::Given => "given for this node".to_owned(),
        AddressFrom::NodeId => {
            let number = host_number(address.address);
            let offset = match number.saturating_sub(u16::from(node.id).into()) {
                0 => String::new(),
                offset => format!("offset {offset} + "),
            };
            format!("host number {number} = {offset}node ID {} in {net}", node.id)
        }
    }
}

fn host_number(address: IpNet) -> u128 {
    match (address.addr(), address.network()) {
        (IpAddr::V4(host), IpAddr::V4(net)) => u128::from(u32::from(host) - u32::from(net)),
        (IpAddr::V6(host), IpAddr::V6(net)) => u128::from(host) - u128::from(net),
        _ => 0,
    }
}
