//! Checks that no two hosts have the same address.

use std::collections::HashMap;
use std::net::IpAddr;

use ipnet::IpNet;
use trilith_types::names::{Host, NodeId};

use super::networks::{Core, CoreSubnet, host, is_single, last_host, misfit, span};
use super::{Check, items};
use crate::cluster_file::known_requests::RACKS;
use crate::cluster_file::merge::MergedNode;
use crate::cluster_file::problem::error;
use crate::cluster_file::raw::{Address, RawFile, RawFrrPeer};
use crate::cluster_file::spots::Spot;
use crate::cluster_file::{AddressFrom, NodeAddress};

/// The owner of each address, as text for messages: `the gateway of upstream`.
struct Owners<'a> {
    check: Check<'a>,
    /// The first node with each ID. A second node with that ID has the same addresses, and only the ID is reported.
    first: HashMap<NodeId, Spot>,
    taken: HashMap<IpAddr, (String, Spot)>,
}

/// Checks that no address is used twice. Addresses from node IDs are registered first, so that a conflict is reported
/// at the explicit address, which is easier to change.
pub(super) fn addresses(check: Check<'_>, file: &RawFile, nodes: &[MergedNode], cores: &[Core]) {
    let mut owners = Owners { check, first: HashMap::new(), taken: HashMap::new() };
    for (core, subnet) in cores.iter().flat_map(sound_subnets) {
        owners.fixed(core, subnet);
    }
    for from in [AddressFrom::NodeId, AddressFrom::Given] {
        for (node, core, subnet) in everywhere(nodes, cores) {
            owners.node(node, core, subnet, from);
        }
    }
    for node in nodes {
        owners.bmc(node);
    }
    let routers = cores.iter().flat_map(|core| &core.subnets).flat_map(|subnet| {
        let vias = subnet.routes.iter().map(|(route, _)| route.via);
        vias.chain(subnet.gateway.map(|(gateway, _)| gateway))
    });
    let gateways: Vec<IpAddr> = routers.collect();
    for (peer, _) in file.frr.get().into_iter().flat_map(|frr| items(&frr.peers)) {
        owners.peer(peer, &gateways);
    }
}

fn everywhere<'n>(
    nodes: &'n [MergedNode],
    cores: &'n [Core],
) -> impl Iterator<Item = (&'n MergedNode, &'n Core, &'n CoreSubnet)> {
    nodes.iter().flat_map(move |node| {
        subnets_of(node, cores).map(move |(core, subnet)| (node, core, subnet))
    })
}

/// The subnets of a network that have no error. Overlapping ones would give each node the same
/// address twice.
fn sound_subnets(core: &Core) -> impl Iterator<Item = (&Core, &CoreSubnet)> {
    core.subnets.iter().filter(|subnet| !subnet.refused).map(move |subnet| (core, subnet))
}

/// The subnets without an error that a node is in.
fn subnets_of<'n>(
    node: &'n MergedNode,
    cores: &'n [Core],
) -> impl Iterator<Item = (&'n Core, &'n CoreSubnet)> {
    cores.iter().flat_map(move |core| {
        let own = core.subnets_of(node).into_iter().flatten();
        own.filter(|subnet| !subnet.refused).map(move |subnet| (core, subnet))
    })
}

/// The key for a node's own address in a subnet.
fn key(core: &Core, net: IpNet) -> String {
    let family = if net.addr().is_ipv4() { "ipv4" } else { "ipv6" };
    format!("networks.{}.{family}.address", core.name)
}

/// The keys and values with which a node keeps the addresses that follow from its ID.
pub(super) fn kept(node: &MergedNode, cores: &[Core]) -> Vec<String> {
    let own = |(core, subnet): (&Core, &CoreSubnet)| {
        let (address, _) = node_address(node, core, subnet, AddressFrom::NodeId)?;
        Some(format!("`{}` ({address})", key(core, subnet.net)))
    };
    subnets_of(node, cores).filter_map(own).collect()
}

impl Owners<'_> {
    /// Registers an address for `owner`. Returns the earlier owner if there is one.
    fn take(&mut self, address: IpAddr, owner: &str, spot: Spot) -> Option<(String, Spot)> {
        if let Some(taken) = self.taken.get(&address) {
            return Some(taken.clone());
        }
        self.taken.insert(address, (owner.to_owned(), spot));
        None
    }

    fn fixed(&mut self, core: &Core, subnet: &CoreSubnet) {
        let name = core.name;
        if let Some((address, spot)) = subnet.gateway {
            self.take(address, &format!("the gateway of {name}"), spot);
        }
        for (route, spot) in &subnet.routes {
            self.take(route.via, &format!("the router to {}", route.to), *spot);
        }
        if let Some((address, spot)) = subnet.floating {
            self.claim(
                address,
                &format!("the floating address of {name}"),
                spot,
                "give another address",
            );
        }
    }

    /// Registers an address, or reports its earlier owner.
    fn claim(&mut self, address: IpAddr, owner: &str, spot: Spot, help: &str) {
        let Some((taken, at)) = self.take(address, owner, spot) else { return };
        let reason =
            format!("{owner} is {address}, which is {taken} (line {})", self.check.spots.line(at));
        self.check.tell(error(spot, reason).value(address.to_string()).help(help));
    }

    fn node(&mut self, node: &MergedNode, core: &Core, subnet: &CoreSubnet, from: AddressFrom) {
        let Some((address, spot)) = node_address(node, core, subnet, from) else { return };
        let id = node.id.get().copied();
        let again = id.is_some_and(|id| *self.first.entry(id).or_insert(node.spot) != node.spot);
        if again && from == AddressFrom::NodeId {
            return;
        }
        let owner = format!("the address of node {} on {}", node.label, core.name);
        let key = key(core, subnet.net);
        let help = match from {
            AddressFrom::NodeId => {
                format!("give the node `{key}`, or another ID, or the network an `offset`")
            }
            AddressFrom::Given => format!("give another `{key}`, or remove it: the ID gives one"),
        };
        self.claim(address, &owner, spot, &help);
    }

    fn bmc(&mut self, node: &MergedNode) {
        let given = node.bmc.get().and_then(|bmc| bmc.address.at());
        if let Some((Host::Address(address), spot)) = given {
            let owner = format!("the BMC of node {}", node.label);
            self.claim(*address, &owner, spot, "give each node the address of its own BMC");
        }
    }

    /// A peer can be the gateway, but it cannot have any other address of the cluster.
    fn peer(&self, peer: &RawFrrPeer, gateways: &[IpAddr]) {
        let Some((Address(address), spot)) = peer.address.at() else { return };
        let taken = self.taken.get(address).filter(|_| !gateways.contains(address));
        if let Some((owner, at)) = taken {
            let line = self.check.spots.line(*at);
            let reason = format!("peer {address} is {owner} (line {line})");
            self.check.tell(error(spot, reason).help("write the address of a router"));
        }
    }
}

/// The node's address with this origin, if it has one.
fn node_address(
    node: &MergedNode,
    core: &Core,
    subnet: &CoreSubnet,
    wanted: AddressFrom,
) -> Option<(IpAddr, Spot)> {
    let (address, spot) = match (explicit(node, core, subnet), wanted) {
        (Some(given), AddressFrom::Given) => given,
        (None, AddressFrom::NodeId) => {
            let (id, spot) = node.id.at()?;
            (by_id(subnet, *id)?, spot)
        }
        _ => return None,
    };
    Some((address, spot))
}

fn by_id(subnet: &CoreSubnet, id: NodeId) -> Option<IpAddr> {
    host(subnet.net, u128::from(u16::from(id)) + u128::from(subnet.offset.unwrap_or_default()))
}

/// The address that the cluster file gives for this node, also as a subnet of one address.
fn explicit(node: &MergedNode, core: &Core, subnet: &CoreSubnet) -> Option<(IpAddr, Spot)> {
    let own = node.own(core.name, subnet.net.addr().is_ipv4())?;
    let single = own.subnet.at().filter(|(net, _)| is_single(**net));
    own.address
        .at()
        .map(|(address, spot)| (*address, spot))
        .or(single.map(|(net, spot)| (net.addr(), spot)))
}

/// The node's addresses on a network, IPv4 first. Returns `None` after reporting an impossible one.
pub(super) fn of_node(
    check: Check<'_>,
    node: &MergedNode,
    core: &Core,
) -> Option<Vec<NodeAddress>> {
    let subnets = core.subnets_of(node);
    if subnets.iter().any(Option::is_none) {
        let rack = node.rack().map_or("no label `rack`".into(), |rack| format!("the rack {rack}"));
        let reason =
            format!("{} has no subnet for node {}, which has {rack}", core.name, node.label);
        let help =
            "give the node `labels: {rack: NAME}` with a name from `racks`, or its own `subnet`";
        check.tell(error(node.spot, reason).help(help));
    }
    subnets.into_iter().map(|subnet| on_subnet(check, node, core, subnet?)).collect()
}

fn on_subnet(
    check: Check<'_>,
    node: &MergedNode,
    core: &Core,
    subnet: &CoreSubnet,
) -> Option<NodeAddress> {
    if subnet.refused {
        return None;
    }
    let net = subnet.net;
    let (address, from) = match explicit(node, core, subnet) {
        Some((address, spot)) => (given(check, net, address, spot)?, AddressFrom::Given),
        None => (derive(check, node, core, subnet)?, AddressFrom::NodeId),
    };
    let address = IpNet::new(address, net.prefix_len()).ok()?;
    Some(NodeAddress { address, gateway: subnet.gateway.map(|(gateway, _)| gateway), from })
}

/// Returns the address that the file gives for a node, or reports why the node cannot have it.
fn given(check: Check<'_>, net: IpNet, address: IpAddr, spot: Spot) -> Option<IpAddr> {
    let Some(reason) = misfit(net, address) else { return Some(address) };
    let more = if net.contains(&address) { String::new() } else { format!("; {RACKS}") };
    check.tell(error(spot, reason).help(format!("write {}{more}", span(net))));
    None
}

fn derive(check: Check<'_>, node: &MergedNode, core: &Core, subnet: &CoreSubnet) -> Option<IpAddr> {
    let net = subnet.net;
    let (id, spot) = node.id.at()?;
    let address = by_id(subnet, *id);
    if address.is_none() {
        let offset = subnet.offset.map_or_default(|it| format!(" plus the offset {it}"));
        let reason = format!(
            "ID {id}{offset} is too large for {net} of {}: the last is {}",
            core.name,
            last_host(net)
        );
        let help = format!("give the node a lower ID, or `{}`", key(core, net));
        check.tell(error(spot, reason).help(help));
    }
    address
}
