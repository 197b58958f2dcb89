//! Checks the nodes, alone and compared with each other.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Display;
use std::hash::Hash;

use trilith_types::names::{ByteSize, IfName, LabelKey, NodeId, VmDevice};

use super::networks::Core;
use super::reserve::reserve;
use super::{Check, addresses, disks, given_or, items, links, marks, power, rings, some};
use crate::cluster_file::given::Table;
use crate::cluster_file::merge::{MergedNetwork, MergedNode, OwnAddress};
use crate::cluster_file::problem::error;
use crate::cluster_file::raw::RawFile;
use crate::cluster_file::spots::Spot;
use crate::cluster_file::{
    Link, LinkKind, Match, MtuFrom, NetworkName, NicChoice, Node, NodeNetwork, Reserve, Role,
};

/// Checks all nodes. Returns `None` after reporting an error.
pub(super) fn nodes(
    check: Check<'_>,
    file: &RawFile,
    merged: &[MergedNode],
    cores: &[Core],
    coordinators: &BTreeMap<NodeId, Spot>,
) -> Option<BTreeMap<NodeId, Node>> {
    let help = "write\nnodes:\n  - id: 1\n    name: hv1";
    check.need(&file.nodes, Spot::ROOT, "nodes", help);
    if let Some((list, spot)) = file.nodes.at()
        && list.is_empty()
    {
        check.tell(error(spot, "a cluster needs at least one node").help(help));
    }
    no_absent_defaults(check, file);
    disks::warn_of_plain_osds(check, file);
    unique(check, merged);
    marks::marks(check, merged);
    power::distinct_outlets(check, merged);
    let osd_memory = file.ceph.get().and_then(|ceph| ceph.osd_memory.get().copied());
    let nodes = merged.iter().map(|node| one(check, node, cores, coordinators, osd_memory));
    let nodes: Vec<_> = nodes.collect();
    nodes.into_iter().map(|node| node.map(|node| (node.id, node))).collect()
}

/// Refuses `absent` in the cluster's own links. It is only for nodes that lack one of them.
fn no_absent_defaults(check: Check<'_>, file: &RawFile) {
    for (_, link) in file.links.get().into_iter().flat_map(Table::entries) {
        if let Some((true, spot)) = link.get().and_then(|link| link.absent.at()) {
            let help = "remove the link here, or write `absent: true` below a node";
            check.tell(
                error(spot, "`absent` is possible only in the links of a node").on_key().help(help),
            );
        }
    }
}

fn one(
    check: Check<'_>,
    node: &MergedNode,
    cores: &[Core],
    coordinators: &BTreeMap<NodeId, Spot>,
    osd_memory: Option<ByteSize>,
) -> Option<Node> {
    let id = check.need(&node.id, node.spot, "id", "write `id: 1`: addresses follow from it");
    let name = check.need(&node.name, node.spot, "name", "write `name: hv1`: the short host name");
    let links = links::links(check, node);
    let networks = networks(check, node, cores, links.as_ref());
    let (bmc, outlets) = (power::bmc(check, node), power::outlets(check, node));
    let system_disk = disks::system_disk(check, node);
    let mirror_disk = disks::mirror_disk(check, node, system_disk.iter().flatten().next());
    let var_disk = disks::var_disk(check, node);
    let wipe = disks::wipe(check, node);
    let others = [&system_disk, &var_disk, &mirror_disk]
        .map(|disk| disk.as_ref().ok().and_then(Option::as_ref));
    let osds = disks::osds(check, node, others);
    let labels = node.labels.iter();
    let labels = labels.filter_map(|(key, value)| Some((key.clone(), value.get()?.clone())));
    let vm_devices = vm_devices(check, node, links.as_ref());
    let (id, osds) = (id?, osds?);
    let coordinator = coordinators.contains_key(&id);
    let role = if coordinator { Role::Coordinator } else { Role::Hypervisor };
    let witness = given_or(&node.witness, false);
    // The services of a witness fit into the reserve for the system.
    let needs = if witness { Role::Hypervisor } else { role };
    let reserve = reserve(check, node, Reserve::automatic(needs, &osds, osd_memory));
    Some(Node {
        id,
        name: name?,
        role,
        matches: matches(node),
        bmc: bmc.ok()?,
        outlets: outlets?,
        system_disk: system_disk.ok()?,
        mirror_disk: mirror_disk.ok()?,
        var_disk: var_disk.ok()?,
        encrypt_var: given_or(&node.encrypt_var, false),
        network_boot_first: given_or(&node.network_boot_first, false),
        wipe,
        osds,
        reserve,
        runs_vms: node.gets_vms(),
        witness,
        vm_devices,
        labels: labels.collect(),
        links: links?,
        networks: networks?,
    })
}

/// The devices for VMs. Each has one name, so that one VM at a time gets it.
fn vm_devices(
    check: Check<'_>,
    node: &MergedNode,
    links: Option<&BTreeMap<IfName, Link>>,
) -> BTreeMap<LabelKey, VmDevice> {
    let mut devices: BTreeMap<LabelKey, VmDevice> = BTreeMap::new();
    for (name, path) in node.vm_devices.get().into_iter().flat_map(Table::entries) {
        let Some((path, spot)) = path.at() else { continue };
        let nic = path.pci().map(|path| LinkKind::Nic(NicChoice::Path(path)));
        let link = links.into_iter().flatten().find(|(_, link)| nic.as_ref() == Some(&link.kind));
        let link = link.map(|(name, _)| format!("the link {name}"));
        let other = devices.iter().find(|(_, other)| *other == path);
        if let Some(user) = link.or(other.map(|(name, _)| format!("the device {name}"))) {
            let help = "remove it here, or write the address of another device";
            check.tell_on(node, error(spot, format!("{path} is also {user}")).help(help));
        }
        devices.insert(name.clone(), path.clone());
    }
    devices
}

fn matches(node: &MergedNode) -> Match {
    let Some(raw) = node.matches.get() else { return Match::default() };
    Match {
        macs: items(&raw.mac).map(|(mac, _)| *mac).collect(),
        serial: raw.serial.get().cloned(),
        uuid: raw.uuid.get().cloned(),
        tpm: raw.tpm.get().cloned(),
    }
}

fn networks(
    check: Check<'_>,
    node: &MergedNode,
    cores: &[Core],
    links: Option<&BTreeMap<IfName, Link>>,
) -> Option<Vec<NodeNetwork>> {
    for core in cores {
        for (shared, _) in &core.shared_by {
            nothing_of_its_own(check, node, core.name, *shared);
        }
    }
    let networks: Vec<_> = cores.iter().map(|core| network(check, node, core, links)).collect();
    networks.into_iter().collect()
}

fn nothing_of_its_own(check: Check<'_>, node: &MergedNode, base: NetworkName, shared: NetworkName) {
    let Some(spot) = node.networks.get(&shared).and_then(|network| network.own) else { return };
    let reason = format!("{shared} is the same network as {base}, which has the settings of both");
    check.tell(error(spot, reason).on_key().help(format!("move this below `networks.{base}`")));
}

fn network(
    check: Check<'_>,
    node: &MergedNode,
    core: &Core,
    links: Option<&BTreeMap<IfName, Link>>,
) -> Option<NodeNetwork> {
    let merged = node.networks.get(&core.name)?;
    no_foreign_family(check, core, merged);
    let addresses = addresses::of_node(check, node, core);
    let ring = rings::of_node(check, node, core.name, merged)?;
    let first = ring.first().map(|link| link.nic.clone());
    let link = first.or_else(|| network_link(check, node, core, merged));
    let (name, link) = links.and_then(|links| links.get_key_value(&link?))?;
    let fits = !ring.is_empty() || not_a_port(check, node, merged, links?);
    let (mtu, mtu_from) = match merged.mtu.at() {
        None => (link.mtu, MtuFrom::Under(name.clone())),
        Some((mtu, spot)) if *mtu > link.mtu => {
            let reason =
                format!("MTU {mtu} of {} is above {} of its link `{name}`", core.name, link.mtu);
            let help =
                format!("write at most {} here, or give `{name}` an `mtu` of {mtu}", link.mtu);
            check.tell_on(node, error(spot, reason).help(help));
            return None;
        }
        Some((mtu, _)) => (*mtu, MtuFrom::Given),
    };
    let shared_by = core.shared_by.iter().map(|(shared, _)| *shared).collect();
    let network = NodeNetwork {
        name: core.name,
        shared_by,
        link: name.clone(),
        ring,
        mtu,
        mtu_from,
        addresses: addresses?,
    };
    fits.then_some(network)
}

fn network_link(
    check: Check<'_>,
    node: &MergedNode,
    core: &Core,
    merged: &MergedNetwork,
) -> Option<IfName> {
    if merged.link.is_absent() {
        let known: Vec<&str> = node.links.keys().map(IfName::as_str).collect();
        let reason = format!("the node has no link for {}", core.name);
        let help = if known.is_empty() {
            "give `link`, and the link itself below `links`".to_owned()
        } else {
            format!("give `link`: one of {}", some(known))
        };
        check.tell_on(node, error(core.spot, reason).help(help));
    }
    let (link, spot) = merged.link.at()?;
    links::is_link(check, node, link, spot).then(|| link.clone())
}

/// Checks that the link of a network is no port. The kernel passes the packets that arrive on a port to its bond or
/// bridge.
fn not_a_port(
    check: Check<'_>,
    node: &MergedNode,
    merged: &MergedNetwork,
    links: &BTreeMap<IfName, Link>,
) -> bool {
    let Some((name, spot)) = merged.link.at() else { return false };
    let holds = |link: &Link| match &link.kind {
        LinkKind::Bond(_) | LinkKind::Bridge { .. } => link.lower().contains(name),
        LinkKind::Nic(_) | LinkKind::Vlan { .. } => false,
    };
    let Some((master, _)) = links.iter().find(|(_, link)| holds(link)) else { return true };
    let reason = format!("`{name}` is a port of `{master}` and cannot have addresses");
    check.tell_on(node, error(spot, reason).help(format!("write `link: {master}`")));
    false
}

fn no_foreign_family(check: Check<'_>, core: &Core, merged: &MergedNetwork) {
    let has = |v4: bool| core.subnets.iter().any(|subnet| subnet.net.addr().is_ipv4() == v4);
    let spot = |own: &OwnAddress| {
        let address = own.address.at().or(own.gateway.at());
        address.map(|(_, spot)| spot).or(own.subnet.at().map(|(_, spot)| spot))
    };
    let v4 = spot(&merged.ipv4).map(|spot| ("IPv4", spot, has(true)));
    let v6 = spot(&merged.ipv6).map(|spot| ("IPv6", spot, has(false)));
    for (family, spot, known) in [v4, v6].into_iter().flatten() {
        if !known && !core.subnets.is_empty() {
            let reason = format!("{} has no {family} subnet for this address", core.name);
            let help = format!("remove it, or give `networks.{}` a subnet", core.name);
            check.tell(error(spot, reason).help(help));
        }
    }
}

/// Values that only one node may have, with the node that has each.
pub(super) struct Unique<'a, T> {
    check: Check<'a>,
    what: &'static str,
    owners: HashMap<T, (String, Spot)>,
}

impl<'a, T: Eq + Hash + Display> Unique<'a, T> {
    pub(super) fn new(check: Check<'a>, what: &'static str) -> Self {
        Self { check, what, owners: HashMap::new() }
    }

    /// Registers a value for a node, and reports if another node has it.
    pub(super) fn take(&mut self, value: T, node: &MergedNode, spot: Spot, help: &str) {
        let text = value.to_string();
        let (owner, at) =
            self.owners.entry(value).or_insert_with(|| (node.label.clone(), node.spot)).clone();
        if at == node.spot {
            return;
        }
        let line = self.check.spots.line(at);
        let reason = format!("{} {text} is already used by node {owner} (line {line})", self.what);
        self.check.tell_on(node, error(spot, reason).help(help));
    }
}

/// Checks that no two nodes have the same ID or name.
fn unique(check: Check<'_>, nodes: &[MergedNode]) {
    let mut ids = Unique::new(check, "ID");
    let mut names = Unique::new(check, "the name");
    for node in nodes {
        if let Some((id, spot)) = node.id.at() {
            ids.take(*id, node, spot, "give each node an ID of its own");
        }
        if let Some((name, spot)) = node.name.at() {
            names.take(name.clone(), node, spot, "give each node a name of its own");
        }
    }
}
