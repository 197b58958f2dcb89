//! The difference that a changed cluster file makes for one node: links, addresses, services, disks.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use ipnet::IpNet;
use serde::Serialize;
use trilith_config::cluster_file::{Config, Node, NodeNetwork};
use trilith_node::ceph::pools::MACHINES;
use trilith_node::desired;
use trilith_node::network::{self, Kind, Link, Route};
use trilith_node::render::frr::asn;
use trilith_node::services::{self, DesiredUnit, OnChange};
use trilith_types::names::{IfName, NodeId};

/// Services whose restart nobody notices, so that all nodes can restart them at the same time.
const HARMLESS: [&str; 8] = [
    "chrony.service",
    "rsyslog.service",
    "ssh.service",
    "trilith-api.service",
    "trilith-controller.service",
    "trilith-hostname.service",
    "trilith-snmp.service",
    "trilith-ups.service",
];

/// What changes on one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Difference {
    /// Changes of links, addresses, routes and kernel parameters of the network, as text.
    pub network: Vec<String>,
    /// The services that are affected, by the name of the unit or of its template.
    pub services: BTreeMap<String, Effect>,
    /// The paths of changed files that services read when they need them.
    pub files: BTreeSet<String>,
    /// Changed rules for disks and new pools, as text with their effect.
    pub disks: Vec<String>,
    /// Whether keys, passwords or certificates change.
    pub secrets: bool,
    /// Whether the cluster file changes in another place only, such as a comment, a reserve or another node.
    pub text: bool,
    /// Whether the node gets another recovery kit.
    pub kit: bool,
}

/// What happens to a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Effect {
    /// It reads its configuration again.
    Reload,
    /// It restarts.
    Restart,
    /// It starts on this node.
    Start,
    /// It no longer runs on this node.
    Stop,
}

impl fmt::Display for Effect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Reload => "reloads",
            Self::Restart => "restarts",
            Self::Start => "starts",
            Self::Stop => "stops",
        })
    }
}

impl Difference {
    /// Compares two valid cluster files for a node that both contain. `None`: one of them does not contain it.
    ///
    /// Secrets are not in the files: the caller compares their fingerprints.
    pub fn between(before: &Config, after: &Config, id: NodeId) -> Option<Self> {
        let mut difference = Self {
            network: network_lines(&desired::network(before, id)?, &desired::network(after, id)?),
            disks: disk_lines(before.node(id)?, after.node(id)?),
            ..Self::default()
        };
        difference.network.extend(asn_line(before, after, after.node(id)?));
        let code =
            after.settings.ceph.erasure.filter(|code| before.settings.ceph.erasure != Some(*code));
        difference
            .disks
            .extend(code.map(|code| format!("the pool {} is created", code.name(MACHINES))));
        let old = desired::services_outline(before, id)?;
        difference.compare_services(&old, &desired::services_outline(after, id)?);
        Some(difference)
    }

    /// Whether the node needs no new bundle.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Whether the change can separate the node from the others.
    pub fn touches_network(&self) -> bool {
        !self.network.is_empty()
    }

    /// Whether a service is interrupted that other nodes or VMs depend on.
    pub fn interrupts(&self) -> bool {
        let matters = |unit: &String| !HARMLESS.contains(&unit.as_str());
        self.services.iter().any(|(unit, effect)| *effect > Effect::Reload && matters(unit))
    }

    /// The difference as lines for people, most important first.
    pub fn lines(&self) -> Vec<String> {
        let mut lines = self.network.clone();
        lines.extend(self.services.iter().map(|(unit, effect)| format!("{unit} {effect}")));
        lines.extend(self.disks.iter().cloned());
        lines.extend(self.files.iter().map(|path| format!("{path} changes")));
        lines.extend(self.secrets.then(|| "keys, passwords or certificates change".to_owned()));
        if lines.is_empty() && self.text {
            lines.push("the cluster file changes, but no link, service or disk".to_owned());
        }
        if lines.is_empty() && self.kit {
            lines.push("the recovery kit changes".to_owned());
        }
        lines
    }

    fn compare_services(&mut self, before: &services::Desired, after: &services::Desired) {
        let paths = before.files.keys().chain(after.files.keys());
        let changed = paths.filter(|path| before.files.get(*path) != after.files.get(*path));
        let is_known = |path: &&String| {
            let (old, new) = (before.files.get(*path), after.files.get(*path));
            old.zip(new).is_some_and(|(old, new)| new.is_known_to_readers_of(&old.content))
        };
        let (known, changed): (BTreeSet<&String>, BTreeSet<&String>) = changed.partition(is_known);
        let (old, new) = (all(before), all(after));
        let gone = old.keys().filter(|name| !new.contains_key(*name));
        self.services.extend(gone.map(|name| (name.clone(), Effect::Stop)));
        for (name, unit) in &new {
            if !old.contains_key(name) {
                self.services.insert(name.clone(), Effect::Start);
                continue;
            }
            let effect = changed.iter().filter_map(|path| unit.on_change(path)).max();
            let effect = match effect {
                Some(OnChange::Restart | OnChange::RestartAtOnce) => Effect::Restart,
                Some(OnChange::Reload) => Effect::Reload,
                Some(OnChange::Nothing) | None => continue,
            };
            self.services.insert(name.clone(), effect);
        }
        let affects = |path: &String| {
            let reads = |unit: &DesiredUnit| unit.on_change(path) > Some(OnChange::Nothing);
            old.values().chain(new.values()).any(|unit| reads(unit))
        };
        let quiet = changed.into_iter().filter(|path| !affects(path));
        self.files = quiet.chain(known).cloned().collect();
    }
}

/// All units, and the unit of each template, by name.
fn all(desired: &services::Desired) -> BTreeMap<String, &DesiredUnit> {
    let units = desired.units.iter().map(|(name, unit)| (name.to_string(), unit));
    let templates = desired.instances.iter().map(|(name, it)| (name.to_string(), &it.unit));
    units.chain(templates).collect()
}

/// BGP starts anew with another AS number, and removes all of its routes.
fn asn_line(before: &Config, after: &Config, node: &Node) -> Option<String> {
    let (old, new) = (asn(before), asn(after));
    let ring = if node.networks.iter().any(NodeNetwork::is_ring) { "the ring, " } else { "" };
    (old != new).then(|| {
        format!(
            "AS {old} becomes {new}: {ring}managed networks and routes from BGP are interrupted"
        )
    })
}

fn network_lines(before: &network::Desired, after: &network::Desired) -> Vec<String> {
    let mut lines = Vec::new();
    let names: BTreeSet<&IfName> = before.links.keys().chain(after.links.keys()).collect();
    for name in names {
        match (before.links.get(name), after.links.get(name)) {
            (Some(old), Some(new)) => lines.extend(link_lines(name, old, new)),
            (Some(_), None) => lines.push(format!("{name} is removed")),
            (None, Some(new)) => {
                lines.push(format!("{name} is created: {}", kind(&new.kind)));
                lines.extend(new.addresses.iter().map(|it| format!("{name} gets {it}")));
            }
            (None, None) => {}
        }
    }
    let routes = |desired: &network::Desired| -> BTreeSet<String> {
        desired.routes.iter().map(route).collect()
    };
    let (old, new) = (routes(before), routes(after));
    lines.extend(old.difference(&new).map(|route| format!("route {route} is removed")));
    lines.extend(new.difference(&old).map(|route| format!("route {route} is added")));
    let cards = after.links.keys().filter(|it| before.cards.get(*it) != after.cards.get(*it));
    lines.extend(cards.map(|name| format!("{name}: the settings of the card change")));
    if (&before.sysctls, &before.link_sysctls) != (&after.sysctls, &after.link_sysctls) {
        lines.push("kernel parameters of the network change".to_owned());
    }
    lines
}

fn link_lines(name: &IfName, before: &Link, after: &Link) -> Vec<String> {
    let mut lines = Vec::new();
    if before.kind != after.kind {
        lines.push(format!("{name}: {} becomes {}", kind(&before.kind), kind(&after.kind)));
    }
    if before.mtu != after.mtu {
        lines.push(format!("{name}: MTU {} becomes {}", before.mtu, after.mtu));
    }
    if before.stp != after.stp {
        lines.push(format!(
            "{name}: the spanning tree is switched {}",
            if after.stp { "on" } else { "off" }
        ));
    }
    if before.master != after.master {
        let master = after.master.as_ref().map_or("no other link".into(), ToString::to_string);
        lines.push(format!("{name} becomes a port of {master}"));
    }
    let change = |from: &BTreeSet<IpNet>, to: &BTreeSet<IpNet>, what: &str| -> Vec<String> {
        from.difference(to).map(|address| format!("{name} {what} {address}")).collect()
    };
    lines.extend(change(&before.addresses, &after.addresses, "loses"));
    lines.extend(change(&after.addresses, &before.addresses, "gets"));
    lines
}

fn kind(kind: &Kind) -> String {
    match kind {
        Kind::Nic(selector) => format!("NIC with {selector}"),
        Kind::Bond(bond) => format!("bond ({})", word(&bond.mode)),
        Kind::Vlan { parent, id } => format!("VLAN {id} on {parent}"),
        Kind::Bridge => "bridge".to_owned(),
    }
}

fn route(route: &Route) -> String {
    let Route { destination, gateway, link, metric: _, mtu } = route;
    let gateway = gateway.map_or_default(|gateway| format!(" via {gateway}"));
    let mtu = mtu.map_or_default(|mtu| format!(" with packets up to {mtu} bytes"));
    format!("{destination}{gateway} on {link}{mtu}")
}

/// A value as it is written in the cluster file.
fn word(value: &impl Serialize) -> String {
    let value = serde_json::to_value(value).unwrap_or_default();
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn disk_lines(before: &Node, after: &Node) -> Vec<String> {
    let mut lines = Vec::new();
    if before.osds != after.osds {
        let effect =
            "disks that fit now get an OSD; an OSD without a rule runs until the node restarts";
        lines.push(format!("rules for OSDs change: {effect}"));
    }
    if before.mirror_disk != after.mirror_disk {
        lines.push(String::from(match (&before.mirror_disk, &after.mirror_disk) {
            (None, _) => "the system disk is mirrored after the next restart of the node",
            (_, None) => "a mirror of the system disk stays in use, but is no longer replaced",
            _ => "mirror_disk takes effect when a disk of the mirror is missing",
        }));
    }
    if before.network_boot_first != after.network_boot_first {
        lines.push("network_boot_first takes effect at the next restart of the node".to_owned());
    }
    let system = |node: &Node| (node.system_disk.clone(), node.var_disk.clone());
    if system(before) != system(after) {
        lines.push("system_disk and var_disk take effect when the node is installed".to_owned());
    }
    lines
}
