//! Checks the section `vm_networks`: trunks, VNIs and routed prefixes.

use std::collections::BTreeSet;

use ipnet::IpNet;
use trilith_types::names::{IfName, Span, VlanId};
use trilith_types::networks::LINKS;
use trilith_types::networks::addresses::{overlap, unusable};

use super::{Check, given_or, items, some};
use crate::cluster_file::given::Table;
use crate::cluster_file::problem::{error, warning};
use crate::cluster_file::raw::{RawFile, RawTrunk, RawVmNetworks};
use crate::cluster_file::spots::Spot;
use crate::cluster_file::{Config, LinkKind, NetworkName, Node, Trunk, VmNetworks};

/// The highest VXLAN network identifier (RFC 7348, 5).
const LAST_VNI: u32 = (1 << 24) - 1;
/// Maximum of virtual functions of a trunk.
const MOST_FUNCTIONS: u16 = 256;

/// Checks each value alone, and returns the section.
pub(super) fn values(check: Check<'_>, file: &RawFile) -> VmNetworks {
    let RawVmNetworks { trunks, vnis, routed, nat } =
        file.vm_networks.get().cloned().unwrap_or_default();
    if let Some((_, spot)) = vnis.at().filter(|(vnis, _)| vnis.last() > LAST_VNI) {
        check.tell(error(spot, format!("a VNI is at most {LAST_VNI}")).help("write 10000-19999"));
    }
    let trunks = trunks.get().into_iter().flat_map(Table::entries);
    let trunks = trunks.filter_map(|(name, raw)| Some((name.clone(), trunk(check, raw.at()?)?)));
    VmNetworks {
        trunks: trunks.collect(),
        vnis: given_or(&vnis, VmNetworks::DEFAULT.vnis),
        routed: items(&routed).map(|(prefix, _)| prefix.0).collect(),
        nat: given_or(&nat, VmNetworks::DEFAULT.nat),
    }
}

fn trunk(check: Check<'_>, (raw, spot): (&RawTrunk, Spot)) -> Option<Trunk> {
    for (_, spot) in items(&raw.vlans).filter(|(vlans, _)| vlans.last() > 4094) {
        check.tell(error(spot, "a VLAN ID is 1 to 4094").help("write a range such as 100-199"));
    }
    let link =
        check.need(&raw.link, spot, "link", "write `link: NAME`, with a name from `links`")?;
    let vlans = items(&raw.vlans).map(|(vlans, _)| *vlans).collect();
    Some(Trunk { link, vlans, virtual_functions: given_or(&raw.virtual_functions, 0) })
}

/// Compares the section with the links and the core networks of all nodes.
pub(super) fn compare(check: Check<'_>, file: &RawFile, config: &Config) {
    reserved_names(check, file, config);
    let Some(raw) = file.vm_networks.get() else { return };
    let mut links = BTreeSet::new();
    let trunks = raw.trunks.get().into_iter().flat_map(Table::entries);
    for trunk in trunks.filter_map(|(_, trunk)| trunk.get()) {
        let Some((link, spot)) = trunk.link.at() else { continue };
        if !links.insert(link) {
            let reason = format!("another trunk has the link {link}");
            check.tell(error(spot, reason).help("list all VLANs of a link in one trunk"));
        }
        let has_tags = items(&trunk.vlans).next().is_some();
        let mut nodes = config.nodes.values().filter(|node| node.runs_vms);
        if let Some((reason, help)) = nodes.find_map(|node| bad_link(node, link, has_tags)) {
            check.tell(error(spot, reason).help(help));
        }
        functions(check, trunk, link, config);
        for (vlans, spot) in items(&trunk.vlans) {
            if let Some((name, id)) = own_vlan(config, *vlans) {
                let reason =
                    format!("VLAN {id} is the link {name} of the nodes, and VMs must not be in it");
                check.tell(error(spot, reason).help(format!("leave {id} out of the list")));
            }
        }
    }
    let cluster = config.networks.get(NetworkName::Cluster).into_iter().flat_map(|it| &it.subnets);
    let has_tunnels = cluster.clone().any(|subnet| subnet.net.addr().is_ipv4());
    let spots = raw.vnis.at().map(|(_, spot)| spot).or(raw.routed.at().map(|(_, spot)| spot));
    if let Some(spot) = spots.filter(|_| !has_tunnels) {
        let reason = "managed networks need IPv4 on `cluster`: FRR has no tunnels over IPv6";
        check.tell(error(spot, reason).help("give `cluster` an IPv4 subnet, or remove this key"));
    }
    routed(check, raw, config);
}

/// Refuses virtual functions for a link that is no network card. A link without VLANs is a bridge.
fn functions(check: Check<'_>, trunk: &RawTrunk, link: &IfName, config: &Config) {
    let Some((count, spot)) = trunk.virtual_functions.at().filter(|(count, _)| **count > 0) else {
        return;
    };
    let is_other = |node: &&Node| {
        node.runs_vms && node.links.get(link).is_some_and(|it| !matches!(it.kind, LinkKind::Nic(_)))
    };
    if *count > MOST_FUNCTIONS {
        let reason = format!("a trunk has at most {MOST_FUNCTIONS} virtual functions");
        check.tell(error(spot, reason).help("`sriov_totalvfs` in sysfs has the limit of the NIC"));
    } else if let Some(node) = config.nodes.values().find(is_other) {
        let reason =
            format!("only a NIC has virtual functions, and {link} of {} is none", node.name);
        check.tell(error(spot, reason).help("give the trunk a NIC of its own, and list `vlans`"));
    }
}

/// Refuses a bond, VLAN or bridge whose name the firewall would take for that of a link of VMs.
fn reserved_names(check: Check<'_>, file: &RawFile, config: &Config) {
    let mut links = config.nodes.values().flat_map(|node| &node.links);
    let is_reserved = |name: &IfName| name.as_str().starts_with(LINKS.trim_end_matches('*'));
    if let Some((name, _)) =
        links.find(|(name, it)| is_reserved(name) && !matches!(it.kind, LinkKind::Nic(_)))
    {
        let spot = file.links.at().map_or(Spot::ROOT, |(_, spot)| spot);
        let reason = format!(
            "the link {name} has a name like {LINKS}, which is reserved for the networks of VMs"
        );
        check.tell_new(error(spot, reason).help("give it another name"));
    }
}

/// Why a link of a node cannot be a trunk, with the advice.
fn bad_link(node: &Node, name: &IfName, has_tags: bool) -> Option<(String, String)> {
    let Some(link) = node.links.get(name) else {
        let help = format!("its links are {}", some(node.links.keys()));
        return Some((format!("node {} has no link {name}", node.name), help));
    };
    let is_bridge =
        |name| node.links.get(name).is_some_and(|it| matches!(it.kind, LinkKind::Bridge { .. }));
    if let Some(bond) = node.master_of(name).filter(|master| !is_bridge(master)) {
        return Some((format!("{name} is a port of {bond}"), format!("write `link: {bond}`")));
    }
    // That bridge would track the connections of VMs before their own one does.
    if has_tags && is_bridge(name) {
        let reason = format!("a trunk with VLANs cannot be a bridge, and {name} is one");
        return Some((reason, format!("name its port: {}", some(link.lower()))));
    }
    let help = "list `vlans`, or name a bridge that no core network uses".to_owned();
    if !has_tags && !is_bridge(name) {
        return Some((format!("a trunk without VLANs needs a bridge, and {name} is none"), help));
    }
    let core = node.networks.iter().find(|network| !has_tags && network.link == *name)?;
    Some((
        format!("{name} carries the core network {}, and VMs must not be in it", core.name),
        help,
    ))
}

/// A VLAN link of a node with one of these IDs. Its parent does not matter, because links can lead to the same switch.
fn own_vlan(config: &Config, vlans: Span) -> Option<(&IfName, VlanId)> {
    config.nodes.values().flat_map(|node| &node.links).find_map(|(name, link)| match link.kind {
        LinkKind::Vlan { id, .. } => vlans.contains(u16::from(id)).then_some((name, id)),
        LinkKind::Nic(_) | LinkKind::Bond(_) | LinkKind::Bridge { .. } => None,
    })
}

fn routed(check: Check<'_>, raw: &RawVmNetworks, config: &Config) {
    let mut taken: Vec<IpNet> =
        config.networks.distinct.iter().flat_map(|it| &it.subnets).map(|it| it.net).collect();
    for (prefix, spot) in items(&raw.routed).map(|(prefix, spot)| (prefix.0, spot)) {
        let is_alike = |net: &IpNet| net.addr().is_ipv4() == prefix.addr().is_ipv4();
        let upstream = config.networks.get(NetworkName::Upstream).map(|it| &it.subnets);
        let upstream =
            upstream.into_iter().flatten().filter(|it| is_alike(&it.net) && it.gateway.is_some());
        let upstream = upstream.max_by_key(|it| it.floating.is_some());
        let mut peers = config.settings.frr.iter().flat_map(|frr| &frr.peers);
        if let Some(reason) = unusable(prefix) {
            check.tell(
                error(spot, reason).help("write the prefix that your routers send to the cluster"),
            );
        } else if let Some(other) = taken.iter().find(|other| overlap(**other, prefix)) {
            let reason =
                format!("{prefix} overlaps {other}, which is a core subnet or listed before");
            check.tell(error(spot, reason).help("write a prefix that nothing else uses"));
        } else if upstream.is_none() {
            let reason = format!("`upstream` has no gateway for the address family of {prefix}");
            check.tell(error(spot, reason).help("give `upstream` a subnet with a gateway"));
        } else if upstream.is_some_and(|it| it.floating.is_none())
            && !peers.any(|it| is_alike(&it.address.into()))
        {
            let reason = format!(
                "the routers can reach {prefix} only by a static route to a single coordinator"
            );
            let help =
                "list them in `frr.peers`, or give `upstream` a floating address for that route";
            check.tell(warning(spot, reason).help(help));
        }
        taken.push(prefix);
    }
}
