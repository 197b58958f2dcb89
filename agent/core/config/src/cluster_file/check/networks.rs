//! Checks the core networks: links, subnets, gateways and floating addresses.

use std::net::IpAddr;

use ipnet::IpNet;
use trilith_types::names::LabelValue;

use super::subnets::Family;
use super::{Check, rings, routes};
use crate::cluster_file::merge::MergedNode;
use crate::cluster_file::problem::error;
use crate::cluster_file::raw::{RawFile, RawNetwork, RawNetworks};
use crate::cluster_file::spots::Spot;
use crate::cluster_file::{Network, NetworkName, StaticRoute, Subnet};

/// A distinct core network with positions.
#[derive(Debug)]
pub(super) struct Core {
    pub(super) name: NetworkName,
    pub(super) spot: Spot,
    pub(super) shared_by: Vec<(NetworkName, Spot)>,
    pub(super) subnets: Vec<CoreSubnet>,
}

/// A subnet with positions. Wrong addresses have been reported and are left out.
#[derive(Debug)]
pub(super) struct CoreSubnet {
    pub(super) net: IpNet,
    pub(super) spot: Spot,
    /// Whether the subnet itself is wrong, which has been reported. Its addresses are not checked.
    pub(super) refused: bool,
    pub(super) gateway: Option<(IpAddr, Spot)>,
    pub(super) floating: Option<(IpAddr, Spot)>,
    pub(super) offset: Option<u32>,
    pub(super) routes: Vec<(StaticRoute, Spot)>,
    /// The nodes in it. Nodes that name the same subnet and gateway share one entry.
    pub(super) users: Vec<Users>,
}

/// The nodes that a subnet is for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Users {
    /// The node at this position.
    Node(Spot),
    /// The nodes with this label `rack` and no subnet of their own.
    Rack(LabelValue),
    /// All other nodes.
    Others,
}

impl Core {
    /// The subnet of a node for each family of the network, IPv4 first; `None` where it has none.
    pub(super) fn subnets_of(&self, node: &MergedNode) -> Vec<Option<&CoreSubnet>> {
        let rack = node.rack().cloned().map(Users::Rack);
        let order = [Some(Users::Node(node.spot)), rack, Some(Users::Others)];
        let families =
            self.subnets.chunk_by(|a, b| a.net.addr().is_ipv4() == b.net.addr().is_ipv4());
        families
            .map(|all| {
                order
                    .iter()
                    .flatten()
                    .find_map(|users| all.iter().find(|it| it.users.contains(users)))
            })
            .collect()
    }

    /// The network without positions.
    pub(super) fn valid(&self) -> Network {
        let subnet = |subnet: &CoreSubnet| Subnet {
            net: subnet.net,
            gateway: subnet.gateway.map(|(address, _)| address),
            floating: subnet.floating.map(|(address, _)| address),
            offset: subnet.offset,
            routes: subnet.routes.iter().map(|(route, _)| *route).collect(),
        };
        Network {
            name: self.name,
            shared_by: self.shared_by.iter().map(|(name, _)| *name).collect(),
            subnets: self.subnets.iter().map(subnet).collect(),
        }
    }
}

/// The distinct networks.
pub(super) fn networks(check: Check<'_>, file: &RawFile, nodes: &[MergedNode]) -> Vec<Core> {
    let help = "write\nnetworks:\n  upstream: {link: lan, ipv4: {subnet: 10.0.0.0/24, gateway: 10.0.0.1}}\n  \
                cluster: {same_as: upstream}\n  storage: {same_as: upstream}";
    let Some(raw) = check.need(&file.networks, Spot::ROOT, "networks", help) else {
        return Vec::new();
    };
    let parent = file.networks.at().map_or(Spot::ROOT, |(_, spot)| spot);
    let mut cores = Vec::new();
    for name in NetworkName::ALL {
        let help = format!("give `{name}` a link and subnets, or `same_as` another network");
        let present = check.need(raw.get(name), parent, name.as_str(), &help);
        let Some((network, spot)) = present.and(raw.get(name).at()) else { continue };
        if network.same_as.is_absent() {
            cores.push(core(check, name, network, spot, nodes));
        } else {
            check_sharing(check, name, network, &raw);
        }
    }
    for core in &mut cores {
        core.shared_by = shared_by(core.name, &raw);
        if let Some(network) = raw.get(core.name).get() {
            rings::network(check, core, network);
        }
    }
    refuse_overlaps(check, &mut cores);
    routes::compare(check, &cores);
    cores
}

fn shared_by(base: NetworkName, raw: &RawNetworks) -> Vec<(NetworkName, Spot)> {
    let sharing = |name: &NetworkName| {
        let (_, spot) = raw.get(*name).at()?;
        let same = *name != base && raw.get(*name).get()?.same_as.get() == Some(&base);
        same.then_some((*name, spot))
    };
    NetworkName::ALL.iter().filter_map(sharing).collect()
}

/// Checks that a network with `same_as` has no other keys.
fn check_sharing(check: Check<'_>, name: NetworkName, network: &RawNetwork, raw: &RawNetworks) {
    let RawNetwork { same_as, link, ring, mtu, ipv4, ipv6 } = network;
    let Some((&base, spot)) = same_as.at() else { return };
    if base == name {
        let help = "name another network, or give this one a link and subnets";
        check.tell(error(spot, format!("{name} cannot be the same as itself")).help(help));
    } else if let Some((&next, _)) = raw.get(base).get().and_then(|base| base.same_as.at()) {
        let reason = format!("{base} itself is the same as {next}");
        let help = if next == name {
            "give one of them a link and subnets".to_owned()
        } else {
            format!("write `same_as: {next}`")
        };
        check.tell(error(spot, reason).help(help));
    }
    let link = link.at().map(|(_, spot)| ("link", spot));
    let ring = ring.at().map(|(_, spot)| ("ring", spot));
    let mtu = mtu.at().map(|(_, spot)| ("mtu", spot));
    let ipv4 = ipv4.at().map(|(_, spot)| ("ipv4", spot));
    let ipv6 = ipv6.at().map(|(_, spot)| ("ipv6", spot));
    for (key, spot) in [link, ring, mtu, ipv4, ipv6].into_iter().flatten() {
        let reason = format!("{name} is the same as {base}, so `{key}` would be configured twice");
        let help = format!("remove `{key}` here, or remove `same_as`");
        check.tell(error(spot, reason).on_key().help(help));
    }
}

fn core(
    check: Check<'_>,
    name: NetworkName,
    network: &RawNetwork,
    spot: Spot,
    nodes: &[MergedNode],
) -> Core {
    let RawNetwork { same_as: _, link: _, ring: _, mtu: _, ipv4, ipv6 } = network;
    if ipv4.is_absent() && ipv6.is_absent() {
        let reason = format!("{name} has neither IPv4 nor IPv6");
        let help = "give `ipv4: {subnet: 10.0.0.0/24}` or `ipv6: {subnet: fd00:1::/64}`";
        check.tell(error(spot, reason).help(help));
    }
    let family = |v4| Family { check, name, v4, nodes };
    let subnets = [family(true).subnets(ipv4), family(false).subnets(ipv6)];
    Core { name, spot, shared_by: Vec::new(), subnets: subnets.into_iter().flatten().collect() }
}

/// Whether a subnet can be a core network. Reports if not.
pub(super) fn check_subnet(check: Check<'_>, net: IpNet, spot: Spot, users: &Users) -> bool {
    if net.trunc() != net {
        let reason = format!(
            "{net} is a host's address, not a network: bits after /{} are set",
            net.prefix_len()
        );
        check.tell(error(spot, reason).help(format!("write {}", net.trunc())));
    }
    let net = net.trunc();
    let longest = net.max_prefix_len() - 2;
    let is_own_address = is_single(net) && matches!(users, Users::Node(_));
    if net.prefix_len() > longest && !is_own_address {
        let reason = format!("{net} has no room for nodes and their router");
        let help = format!(
            "write the subnet of all nodes, with a prefix length of at most {longest}; for a \
             server with a single address, write `subnet` and `gateway` in the `networks` of its node"
        );
        check.tell(error(spot, reason).help(help));
        return false;
    }
    if let Some(what) = unusable(net.network()).or_else(|| unusable(net.broadcast())) {
        let reason = format!("{net} is {what} and cannot be a core network");
        let help = match net {
            IpNet::V4(_) => "use private addresses, such as 10.0.0.0/24 (RFC 1918)",
            IpNet::V6(_) => "use unique local addresses, such as fd00:1::/64 (RFC 4193)",
        };
        check.tell(error(spot, reason).help(help));
        return false;
    }
    true
}

/// Whether a subnet has only one address.
pub(super) fn is_single(net: IpNet) -> bool {
    net.prefix_len() == net.max_prefix_len()
}

/// Why no node can have this address.
pub(super) fn unusable(address: IpAddr) -> Option<&'static str> {
    let (loopback, multicast, unspecified) =
        (address.is_loopback(), address.is_multicast(), address.is_unspecified());
    let link_local = match address {
        IpAddr::V4(v4) => v4.is_link_local(),
        IpAddr::V6(v6) => v6.is_unicast_link_local(),
    };
    let kinds = [
        (loopback, "for the loopback"),
        (multicast, "for multicast"),
        (link_local, "link-local"),
        (unspecified, "the unspecified address"),
    ];
    kinds.into_iter().find(|(is, _)| *is).map(|(_, what)| what)
}

/// Checks that an address in a subnet is possible for a host, and reports if not.
pub(super) fn is_host(check: Check<'_>, net: IpNet, address: IpAddr, spot: Spot) -> bool {
    let Some(reason) = misfit(net, address) else { return true };
    check.tell(error(spot, reason).help(format!("write {}", span(net))));
    false
}

/// Why no host in a subnet can have this address.
pub(super) fn misfit(net: IpNet, address: IpAddr) -> Option<String> {
    if !net.contains(&address) {
        Some(format!("{address} is outside of {net}"))
    } else if is_single(net) {
        None
    } else if address == net.network() {
        Some(format!("{address} is the address of the network {net} itself"))
    } else if net.addr().is_ipv4() && address == net.broadcast() {
        Some(format!("{address} is the broadcast address of {net}"))
    } else {
        None
    }
}

/// The possible addresses as text: `an address from 10.0.0.1 to 10.0.0.254`. The addresses of a
/// public subnet may belong to others, and are not listed.
pub(super) fn span(net: IpNet) -> String {
    let is_private = match net.network() {
        IpAddr::V4(v4) => v4.is_private(),
        IpAddr::V6(v6) => v6.is_unique_local(),
    };
    if !is_private {
        return format!("an address in {net} that is yours");
    }
    let first = host(net, 1).unwrap_or(net.network());
    let last = host(net, last_host(net)).unwrap_or(net.broadcast());
    format!("an address from {first} to {last}")
}

/// The highest host number of a subnet. IPv6 has no broadcast address.
pub(super) fn last_host(net: IpNet) -> u128 {
    let bits = u32::from(net.max_prefix_len() - net.prefix_len());
    let all = 1_u128.checked_shl(bits).map_or(u128::MAX, |count| count - 1);
    if net.addr().is_ipv4() { all.saturating_sub(1) } else { all }
}

/// The address with this host number; `None` if the subnet is too small.
pub(super) fn host(net: IpNet, number: u128) -> Option<IpAddr> {
    if number == 0 || number > last_host(net) {
        return None;
    }
    Some(match net.network() {
        IpAddr::V4(base) => IpAddr::V4((u32::from(base) + u32::try_from(number).ok()?).into()),
        IpAddr::V6(base) => IpAddr::V6((u128::from(base) + number).into()),
    })
}

/// Refuses each subnet that overlaps an earlier one.
fn refuse_overlaps(check: Check<'_>, cores: &mut [Core]) {
    let mut known: Vec<(NetworkName, IpNet, Spot)> = Vec::new();
    for core in cores {
        for subnet in core.subnets.iter_mut().filter(|subnet| !subnet.refused) {
            subnet.refused = is_taken(check, core.name, subnet, &known);
            known.push((core.name, subnet.net, subnet.spot));
        }
    }
}

/// Whether a subnet overlaps one of the known ones. Reports each of them.
fn is_taken(
    check: Check<'_>,
    name: NetworkName,
    subnet: &CoreSubnet,
    known: &[(NetworkName, IpNet, Spot)],
) -> bool {
    let net = subnet.net;
    let mut taken = false;
    for (other_name, other, at) in known {
        if !(net.contains(other) || other.contains(&net)) {
            continue;
        }
        taken = true;
        let line = check.spots.line(*at);
        let reason = format!("{net} of {name} overlaps {other} of {other_name} (line {line})");
        if *other_name == name {
            let help =
                "use another subnet, or write the same `subnet` and `gateway` in both places";
            check.tell(error(subnet.spot, reason).help(help));
            break;
        }
        let help = format!(
            "use another subnet, or write `{name}: {{same_as: {other_name}}}` if they are one \
             network; several NICs in one network are combined in a bond"
        );
        check.tell(error(subnet.spot, reason).help(help));
    }
    taken
}
