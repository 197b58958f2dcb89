//! Merges the cluster's defaults into each node. Nothing is checked here. Every value keeps its position, be it in the
//! node's own entry or in the defaults.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;
use trilith_types::names::{IfName, LabelKey, LabelValue, Mtu, NodeId, NodeName, VmDevice};

use super::NetworkName;
use super::given::{Given, OrAuto, Table};
use super::raw::{
    List, RawBmc, RawBond, RawBridge, RawDisk, RawFile, RawLink, RawMatch, RawNode,
    RawNodeDefaults, RawNodeFamily, RawNodeNetwork, RawOsd, RawOutlet, RawReserve, RawVlan,
};
use super::spots::Spot;

/// One node with the cluster's defaults merged in.
#[derive(Debug)]
pub(super) struct MergedNode {
    /// The position of the node.
    pub(super) spot: Spot,
    /// The name of the node in messages: its name, otherwise its ID, otherwise its index in the list.
    pub(super) label: String,
    pub(super) id: Given<NodeId>,
    pub(super) name: Given<NodeName>,
    pub(super) matches: Given<RawMatch>,
    pub(super) bmc: Given<RawBmc>,
    pub(super) outlets: List<RawOutlet>,
    pub(super) system_disk: Given<RawDisk>,
    pub(super) mirror_disk: Given<RawDisk>,
    pub(super) var_disk: Given<RawDisk>,
    pub(super) encrypt_var: Given<bool>,
    pub(super) network_boot_first: Given<bool>,
    pub(super) wipe: List<String>,
    pub(super) osds: List<RawOsd>,
    pub(super) reserve: RawReserve,
    pub(super) runs_vms: Given<bool>,
    pub(super) witness: Given<bool>,
    pub(super) vm_devices: Given<Table<LabelKey, VmDevice>>,
    pub(super) labels: BTreeMap<LabelKey, Given<LabelValue>>,
    pub(super) links: BTreeMap<IfName, MergedLink>,
    pub(super) networks: BTreeMap<NetworkName, MergedNetwork>,
}

/// One link of a node.
#[derive(Debug)]
pub(super) struct MergedLink {
    /// The position of the node's own entry, otherwise of the default.
    pub(super) spot: Spot,
    /// Wrong links are kept, because other links may refer to them.
    pub(super) link: Given<RawLink>,
}

/// A node's part of a network, with the cluster's defaults merged in.
#[derive(Debug, Default)]
pub(super) struct MergedNetwork {
    /// The position of the node's own entry.
    pub(super) own: Option<Spot>,
    pub(super) link: Given<IfName>,
    pub(super) mtu: Given<Mtu>,
    pub(super) ring: List<IfName>,
    pub(super) ipv4: OwnAddress,
    pub(super) ipv6: OwnAddress,
}

/// The address, subnet and gateway of one family in the entry of a node.
pub(super) type OwnAddress = RawNodeFamily<IpNet, IpAddr>;

impl MergedNode {
    /// Whether the node gets VMs.
    pub(super) fn gets_vms(&self) -> bool {
        self.runs_vms.get() != Some(&false) && self.witness.get() != Some(&true)
    }

    /// The node's own keys for IPv4 or IPv6 on a network.
    pub(super) fn own(&self, network: NetworkName, v4: bool) -> Option<&OwnAddress> {
        self.networks.get(&network).map(|it| if v4 { &it.ipv4 } else { &it.ipv6 })
    }

    /// The value of the label `rack`.
    pub(super) fn rack(&self) -> Option<&LabelValue> {
        self.labels.iter().find(|(key, _)| key.as_str() == "rack")?.1.get()
    }
}

/// Merges all nodes that have a valid entry.
pub(super) fn merge(file: &RawFile) -> Vec<MergedNode> {
    let nodes = file.nodes.get().map_or(&[][..], Vec::as_slice);
    let defaults = file.node_defaults.get().cloned().unwrap_or_default();
    let nodes = nodes.iter().enumerate();
    nodes
        .filter_map(|(index, node)| node.at().map(|(node, spot)| (index, node, spot)))
        .map(|(index, node, spot)| MergedNode {
            spot,
            label: label(node, index),
            id: node.id.clone(),
            name: node.name.clone(),
            matches: node.matches.clone(),
            bmc: merge_bmc(&node.bmc, &defaults.bmc),
            outlets: node.outlets.clone(),
            system_disk: own_disk(node, &node.system_disk, &defaults.system_disk),
            mirror_disk: node
                .mirror_disk
                .or(&own_disk(node, &node.mirror_disk, &defaults.mirror_disk))
                .clone(),
            var_disk: own_disk(node, &node.var_disk, &defaults.var_disk),
            encrypt_var: node.encrypt_var.or(&defaults.encrypt_var).clone(),
            network_boot_first: node.network_boot_first.or(&defaults.network_boot_first).clone(),
            wipe: node.wipe.clone(),
            osds: match node.witness.get() {
                Some(true) => node.osds.clone(),
                _ => node.osds.or(&defaults.osds).clone(),
            },
            reserve: merge_reserve(node, &defaults),
            runs_vms: node.runs_vms.clone(),
            witness: node.witness.clone(),
            vm_devices: node.vm_devices.clone(),
            labels: merge_labels(node, &defaults),
            links: merge_links(&file.links, &node.links),
            networks: NetworkName::ALL.map(|name| (name, merge_network(file, node, name))).into(),
        })
        .collect()
}

fn label(node: &RawNode, index: usize) -> String {
    match (node.name.get(), node.id.get()) {
        (Some(name), _) => name.to_string(),
        (None, Some(id)) => format!("ID {id}"),
        (None, None) => format!("nodes[{index}]"),
    }
}

/// Chooses between a node's own disk and the default. The system disk and the disk for `/var` belong together: a node
/// that gives either of them gets neither default. Otherwise a cluster of installed nodes could not have a diskless
/// one.
fn own_disk(node: &RawNode, own: &Given<RawDisk>, default: &Given<RawDisk>) -> Given<RawDisk> {
    let chooses = !node.system_disk.is_absent() || !node.var_disk.is_absent();
    if chooses { own.clone() } else { default.clone() }
}

/// Merges the BMC. Without an entry of its own, a node has no BMC, because the default has no address.
fn merge_bmc(own: &Given<RawBmc>, default: &Given<RawBmc>) -> Given<RawBmc> {
    let (Given::Is(own, spot), Some(default)) = (own, default.get()) else { return own.clone() };
    let merged = RawBmc {
        address: own.address.or(&default.address).clone(),
        user: own.user.or(&default.user).clone(),
        secret: own.secret.or(&default.secret).clone(),
        protocol: own.protocol.or(&default.protocol).clone(),
        fingerprint: own.fingerprint.or(&default.fingerprint).clone(),
    };
    Given::Is(merged, *spot)
}

fn merge_reserve(node: &RawNode, defaults: &RawNodeDefaults) -> RawReserve {
    let own = match node.reserve.get() {
        Some(OrAuto::Auto) => return RawReserve::default(),
        Some(OrAuto::Is(own)) => own.clone(),
        None => RawReserve::default(),
    };
    let default = match defaults.reserve.get() {
        Some(OrAuto::Is(default)) => default.clone(),
        Some(OrAuto::Auto) | None => RawReserve::default(),
    };
    RawReserve {
        cpus: own.cpus.or(&default.cpus).clone(),
        memory: own.memory.or(&default.memory).clone(),
    }
}

fn merge_labels(
    node: &RawNode,
    defaults: &RawNodeDefaults,
) -> BTreeMap<LabelKey, Given<LabelValue>> {
    let tables = [defaults.labels.get(), node.labels.get()];
    let entries = tables.into_iter().flatten().flat_map(Table::entries);
    let entries = entries.filter(|(_, value)| !value.is_absent());
    entries.map(|(key, value)| (key.clone(), value.clone())).collect()
}

type Links = Given<Table<IfName, RawLink>>;

/// The links with a value.
fn written(links: &Links) -> impl Iterator<Item = (&IfName, &Given<RawLink>)> {
    let entries = links.get().into_iter().flat_map(Table::entries);
    entries.filter(|(_, link)| !link.is_absent())
}

fn merge_links(defaults: &Links, own: &Links) -> BTreeMap<IfName, MergedLink> {
    let mut links = BTreeMap::new();
    for (name, link) in written(defaults) {
        put_link(&mut links, name, link.clone());
    }
    for (name, link) in written(own) {
        let merged = match (links.get(name), link) {
            (Some(MergedLink { link: Given::Is(default, _), .. }), Given::Is(own, spot)) => {
                Given::Is(merge_link(own, default), *spot)
            }
            _ => link.clone(),
        };
        put_link(&mut links, name, merged);
    }
    links.retain(|_, merged| !is_absent(&merged.link));
    links
}

fn put_link(links: &mut BTreeMap<IfName, MergedLink>, name: &IfName, link: Given<RawLink>) {
    let spot = link.at().map_or(Spot::ROOT, |(_, spot)| spot);
    links.insert(name.clone(), MergedLink { spot, link });
}

fn is_absent(link: &Given<RawLink>) -> bool {
    link.get().is_some_and(|link| link.absent.get() == Some(&true))
}

/// Merges a link. If the node gives another kind of link than the cluster, the node's entry replaces the default;
/// within the same kind, they are merged key by key.
fn merge_link(own: &RawLink, default: &RawLink) -> RawLink {
    let RawLink { nic, bond, vlan, bridge, mtu, card, absent } = own;
    let mtu = mtu.or(&default.mtu).clone();
    let absent = absent.clone();
    let kindless = nic.is_absent() && bond.is_absent() && vlan.is_absent() && bridge.is_absent();
    if kindless {
        return RawLink { mtu, card: card.or(&default.card).clone(), absent, ..default.clone() };
    }
    RawLink {
        nic: nic.clone(),
        card: if nic.is_absent() { card } else { card.or(&default.card) }.clone(),
        bond: merge_bond(bond, &default.bond),
        vlan: merge_vlan(vlan, &default.vlan),
        bridge: merge_bridge(bridge, &default.bridge),
        mtu,
        absent,
    }
}

fn merge_bond(own: &Given<RawBond>, default: &Given<RawBond>) -> Given<RawBond> {
    let (Given::Is(own, spot), Some(default)) = (own, default.get()) else { return own.clone() };
    let mode_changed = own.mode.get().is_some_and(|mode| Some(mode) != default.mode.get());
    if mode_changed {
        // The other keys of the default apply only to its own mode.
        let ports = own.ports.or(&default.ports).clone();
        return Given::Is(RawBond { ports, ..own.clone() }, *spot);
    }
    let merged = RawBond {
        mode: own.mode.or(&default.mode).clone(),
        ports: own.ports.or(&default.ports).clone(),
        lacp_rate: own.lacp_rate.or(&default.lacp_rate).clone(),
        hash_policy: own.hash_policy.or(&default.hash_policy).clone(),
        primary: own.primary.or(&default.primary).clone(),
    };
    Given::Is(merged, *spot)
}

fn merge_vlan(own: &Given<RawVlan>, default: &Given<RawVlan>) -> Given<RawVlan> {
    let (Given::Is(own, spot), Some(default)) = (own, default.get()) else { return own.clone() };
    let merged = RawVlan {
        parent: own.parent.or(&default.parent).clone(),
        id: own.id.or(&default.id).clone(),
    };
    Given::Is(merged, *spot)
}

fn merge_bridge(own: &Given<RawBridge>, default: &Given<RawBridge>) -> Given<RawBridge> {
    let (Given::Is(own, spot), Some(default)) = (own, default.get()) else { return own.clone() };
    let stp = own.stp.or(&default.stp).clone();
    Given::Is(RawBridge { ports: own.ports.or(&default.ports).clone(), stp }, *spot)
}

fn merge_network(file: &RawFile, node: &RawNode, name: NetworkName) -> MergedNetwork {
    let own = node.networks.get().map(|networks| networks.get(name));
    let spot = own.and_then(Given::at).map(|(_, spot)| spot);
    let own = own.and_then(Given::get).cloned().unwrap_or_default();
    let default = file.networks.get().and_then(|networks| networks.get(name).get());
    let (link, mtu) = default.map_or_default(|default| (default.link.clone(), default.mtu.clone()));
    let RawNodeNetwork { link: own_link, mtu: own_mtu, ipv4, ipv6 } = own;
    MergedNetwork {
        own: spot,
        link: own_link.or(&link).clone(),
        mtu: own_mtu.or(&mtu).clone(),
        ring: default.map_or_default(|default| default.ring.clone()),
        ipv4: own_address(ipv4),
        ipv6: own_address(ipv6),
    }
}

fn own_address(raw: Given<RawNodeFamily<impl Into<IpNet>, impl Into<IpAddr>>>) -> OwnAddress {
    let Given::Is(raw, _) = raw else { return OwnAddress::default() };
    OwnAddress {
        address: raw.address.map(Into::into),
        subnet: raw.subnet.map(Into::into),
        gateway: raw.gateway.map(Into::into),
    }
}
