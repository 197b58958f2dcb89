//! Checks the networks whose nodes are connected directly, without a switch.

use trilith_types::names::IfName;

use super::networks::Core;
use super::{Check, items, links};
use crate::cluster_file::merge::{MergedNetwork, MergedNode};
use crate::cluster_file::problem::error;
use crate::cluster_file::raw::{RawFile, RawNetwork};
use crate::cluster_file::{Config, LinkKind, NetworkName, Node, NodeNetwork, RingLink};

/// Checks the keys of a network that has `ring`.
pub(super) fn network(check: Check<'_>, core: &Core, raw: &RawNetwork) {
    let Some((list, spot)) = raw.ring.at() else { return };
    check.distinct(&raw.ring, "the link");
    if list.len() < 2 {
        let help = "list the NIC to each neighbour, such as `ring: [left, right]`";
        check.tell(error(spot, "a ring needs at least two links on each node").help(help));
    }
    let network = core.valid();
    if network.carries(NetworkName::Upstream) {
        let reason = "upstream cannot be a ring: operators and routers must reach it";
        check.tell(error(spot, reason).on_key().help("give upstream a `link` to a switch"));
        return;
    }
    for subnet in &core.subnets {
        let keys = [
            ("gateway", subnet.gateway.map(|(_, spot)| spot)),
            ("floating address", subnet.floating.map(|(_, spot)| spot)),
            ("static route", subnet.routes.first().map(|(_, spot)| *spot)),
        ];
        for (what, spot) in keys.into_iter().filter_map(|(what, spot)| Some((what, spot?))) {
            let reason = format!("a ring has only the addresses of its nodes, and no {what}");
            check.tell(error(spot, reason).help("remove it"));
        }
    }
}

/// The links of a node in a ring; none if the network is no ring. Returns `None` after reporting an error.
pub(super) fn of_node(
    check: Check<'_>,
    node: &MergedNode,
    name: NetworkName,
    merged: &MergedNetwork,
) -> Option<Vec<RingLink>> {
    if merged.ring.is_absent() {
        return Some(Vec::new());
    }
    let keys = [merged.link.at().map(|(_, spot)| spot), merged.mtu.at().map(|(_, spot)| spot)];
    for spot in keys.into_iter().flatten() {
        let reason = format!("{name} uses the links in `ring`, with their MTU");
        check.tell_on(node, error(spot, reason).on_key().help("remove this key, or `ring`"));
    }
    let link = |(number, (nic, spot)): (usize, (&IfName, _))| {
        let bridge = IfName::try_from(format!("ring-{name}{number}")).ok()?;
        links::is_link(check, node, nic, spot).then(|| RingLink { nic: nic.clone(), bridge })
    };
    let ring: Option<Vec<_>> = items(&merged.ring).enumerate().map(link).collect();
    ring.filter(|ring| !ring.is_empty())
}

/// Checks that the links of each ring are NICs of one MTU that nothing else uses.
pub(super) fn compare(check: Check<'_>, cores: &[Core], config: &Config) {
    for core in cores {
        let mut mtu = None;
        let reason = config.nodes.values().find_map(|node| {
            let reason = node.network(core.name)?.ring.iter().find_map(|link| {
                let own = node.links.get(&link.nic)?.mtu;
                let first = *mtu.get_or_insert(own);
                let differs =
                    || format!("`{}` has MTU {own}, and another link has {first}", link.nic);
                misfit(node, core.name, &link.nic)
                    .or_else(|| other_use(config, node, core.name, &link.nic))
                    .or_else(|| (own != first).then(differs))
            })?;
            Some(format!("the ring of {} is not possible on {}: {reason}", core.name, node.name))
        });
        if let Some(reason) = reason {
            let help = "list NICs that have the same `mtu` and no other use; a second network can \
                        use the ring with `same_as`";
            check.tell(error(core.spot, reason).on_key().help(help));
        }
    }
}

/// Checks that no node has the cluster's AS number in a ring: the others would take its routes for a loop.
pub(super) fn asn(check: Check<'_>, file: &RawFile, config: &Config) {
    let Some((asn, spot)) = file.frr.get().and_then(|frr| frr.asn.at()) else { return };
    let has_it = |node: &&Node| {
        RingLink::asn(node.id) == u32::from(*asn) && node.networks.iter().any(NodeNetwork::is_ring)
    };
    if let Some(node) = config.nodes.values().find(has_it) {
        let reason = format!("{} uses this AS number in its ring", node.name);
        check.tell_new(error(spot, reason).help("write another one, such as 65500"));
    }
}

fn misfit(node: &Node, ring: NetworkName, nic: &IfName) -> Option<String> {
    if !matches!(node.links.get(nic)?.kind, LinkKind::Nic(_)) {
        return Some(format!("`{nic}` is not a NIC"));
    }
    let holder = node.network(ring)?.ring_holder()?;
    let taken = node.links.keys().find(|name| name.as_str().starts_with(holder.as_str()))?;
    Some(format!("it needs all names that begin with `{holder}`, so rename the link `{taken}`"))
}

fn other_use(config: &Config, node: &Node, ring: NetworkName, nic: &IfName) -> Option<String> {
    let link = node.links.iter().find(|(_, link)| link.lower().contains(nic));
    let trunk = config.settings.vm_networks.trunks.iter().find(|(_, trunk)| trunk.link == *nic);
    let mut others = node.networks.iter().filter(|network| network.name != ring);
    let network = others.find(|it| it.link == *nic || it.ring.iter().any(|link| link.nic == *nic));
    let user = link
        .map(|(name, _)| format!("link `{name}`"))
        .or(trunk.map(|(name, _)| format!("trunk {name}")))
        .or(network.map(|it| format!("network {}", it.name)))?;
    Some(format!("the {user} also uses `{nic}`"))
}
