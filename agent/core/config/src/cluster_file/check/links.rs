//! Checks how the links of one node depend on each other.

use std::collections::{BTreeMap, BTreeSet};

use trilith_types::names::IfName;

use super::kinds::{Shape, shape};
use super::{Check, mtus, some};
use crate::cluster_file::given::Given;
use crate::cluster_file::merge::MergedNode;
use crate::cluster_file::problem::{Draft, error, warning};
use crate::cluster_file::read::nearest;
use crate::cluster_file::spots::Spot;
use crate::cluster_file::{Link, LinkKind, NicChoice};

/// The advice for a bridge that may form a loop.
const NO_LOOP: &str = "\
    combine NICs in a bond, which can be the port of the bridge: \
    `bond0: {bond: {mode: active-backup, ports: [nic0, nic1]}}`; or give the bridge `stp: true`";

/// The links of one node that are valid by themselves.
pub(super) struct NodeLinks<'a> {
    check: Check<'a>,
    node: &'a MergedNode,
    pub(super) shapes: BTreeMap<&'a IfName, Shape>,
}

/// Checks the links of a node. Returns `None` after reporting an error.
pub(super) fn links(check: Check<'_>, node: &MergedNode) -> Option<BTreeMap<IfName, Link>> {
    let shapes = node.links.iter();
    let shapes = shapes.filter_map(|(name, link)| Some((name, shape(check, node, name, link)?)));
    let links = NodeLinks { check, node, shapes: shapes.collect() };
    let lower = links.lower_are_known() & links.ports_have_one_master() & links.lower_fit();
    let distinct = links.are_distinct() & links.have_free_names();
    let acyclic = links.have_no_cycles();
    let sound = links.are_complete() && lower && distinct && acyclic;
    if !sound {
        return None;
    }
    links.warn_of_loops();
    mtus::resolve(&links)
}

impl<'a> NodeLinks<'a> {
    pub(super) fn tell(&self, draft: Draft) {
        self.check.tell_on(self.node, draft);
    }

    /// Whether all links are valid by themselves.
    fn are_complete(&self) -> bool {
        let mtus = self.shapes.values().all(|shape| !matches!(shape.mtu, Given::Wrong));
        mtus && self.shapes.len() == self.node.links.len()
    }

    /// Every link with each link that it refers to.
    fn pairs(&self) -> impl Iterator<Item = (&'a IfName, &Shape, &IfName, Spot)> {
        self.shapes.iter().flat_map(|(name, shape)| {
            shape.lower.iter().map(move |(lower, spot)| (*name, shape, lower, *spot))
        })
    }

    /// Every bond or bridge with each of its ports.
    fn ports(&self) -> impl Iterator<Item = (&'a IfName, &IfName, Spot)> {
        let pairs = self.pairs().filter(|(_, shape, ..)| has_ports(&shape.kind));
        pairs.map(|(master, _, port, spot)| (master, port, spot))
    }

    /// The bond or bridge of each port.
    pub(super) fn masters(&self) -> BTreeMap<&IfName, &'a IfName> {
        self.ports().map(|(master, port, _)| (port, master)).collect()
    }

    fn lower_are_known(&self) -> bool {
        let known = |(_, _, lower, spot)| is_link(self.check, self.node, lower, spot);
        self.pairs().map(known).fold(true, |all, known| all & known)
    }

    fn ports_have_one_master(&self) -> bool {
        let mut masters = BTreeMap::new();
        let mut single = true;
        for (master, port, spot) in self.ports() {
            let Some(first) = masters.insert(port, master) else { continue };
            single = false;
            let reason = if first == master {
                format!("`{port}` is listed twice")
            } else {
                format!("`{port}` is already a port of `{first}`")
            };
            self.tell(error(spot, reason).help("a link can be a port of only one bond or bridge"));
        }
        single
    }

    /// Checks that each link can be a port or parent of the one above, and that no VLAN bypasses the bond of its
    /// parent.
    fn lower_fit(&self) -> bool {
        let masters = self.masters();
        let mut fitting = true;
        for (_, shape, lower, spot) in self.pairs() {
            let Some((reason, help)) = self.misfit(&shape.kind, lower, &masters) else { continue };
            fitting = false;
            self.tell(error(spot, reason).help(help));
        }
        fitting
    }

    /// Why a link of this kind cannot use `lower`, and the advice.
    fn misfit(
        &self,
        kind: &LinkKind,
        lower: &IfName,
        masters: &BTreeMap<&IfName, &IfName>,
    ) -> Option<(String, String)> {
        let lower_kind = &self.shapes.get(lower)?.kind;
        match kind {
            LinkKind::Bond(_) if !matches!(lower_kind, LinkKind::Nic(_)) => Some((
                format!("`{lower}` is not a NIC, and only NICs can be ports of a bond"),
                "list NIC links as ports; VLANs and bridges use the bond itself".to_owned(),
            )),
            LinkKind::Bridge { .. } if matches!(lower_kind, LinkKind::Bridge { .. }) => Some((
                format!("`{lower}` is a bridge, which cannot be a port of another bridge"),
                "list its ports here instead".to_owned(),
            )),
            LinkKind::Vlan { .. } => masters.get(lower).map(|master| {
                let reason =
                    format!("`{lower}` is a port of `{master}`, which receives its packets");
                (reason, format!("write `parent: {master}`"))
            }),
            LinkKind::Nic(_) | LinkKind::Bond(_) | LinkKind::Bridge { .. } => None,
        }
    }

    /// Checks that no VLAN ID occurs twice on a parent, and no NIC under two names.
    fn are_distinct(&self) -> bool {
        let mut tags = BTreeMap::new();
        let mut nics = BTreeMap::new();
        let mut distinct = true;
        for (name, shape) in &self.shapes {
            let (first, reason, help) = match &shape.kind {
                LinkKind::Vlan { parent, id } => (
                    tags.insert((parent, *id), *name),
                    format!("`{name}` is VLAN {id} of `{parent}`, and so is"),
                    "give one of them another ID or parent, or use one link for both",
                ),
                LinkKind::Nic(choice) => (
                    nics.insert(choice, *name),
                    format!("`{name}` is the same NIC as"),
                    "choose another NIC, or use one link for both",
                ),
                LinkKind::Bond(_) | LinkKind::Bridge { .. } => continue,
            };
            let Some(first) = first else { continue };
            distinct = false;
            self.tell(error(shape.spot, format!("{reason} `{first}`")).help(help));
        }
        distinct
    }

    /// Checks that no bond, VLAN or bridge has the kernel name of one of the node's NICs.
    fn have_free_names(&self) -> bool {
        let mut free = true;
        for (nic, shape) in &self.shapes {
            let LinkKind::Nic(NicChoice::Name(kernel)) = &shape.kind else { continue };
            let Some(holder) = self.shapes.get(kernel) else { continue };
            if matches!(holder.kind, LinkKind::Nic(_)) {
                continue;
            }
            free = false;
            let reason = format!("`{kernel}` is the kernel's name of the NIC `{nic}`");
            let help = "choose another name: each name can exist only once in the kernel";
            self.tell(error(holder.spot, reason).on_key().help(help));
        }
        free
    }

    /// Checks that no link depends on itself, directly or through others.
    fn have_no_cycles(&self) -> bool {
        let mut open: BTreeSet<&IfName> = self.shapes.keys().copied().collect();
        let mut acyclic = true;
        loop {
            self.shed(&mut open);
            let Some(start) = open.first().copied() else { return acyclic };
            acyclic = false;
            let cycle = self.cycle_below(start, &open);
            self.tell_cycle(&cycle);
            open.retain(|name| !cycle.contains(name));
        }
    }

    /// Removes every link that depends on no other link in `open`, until only cycles and the links above them are left.
    fn shed(&self, open: &mut BTreeSet<&IfName>) {
        loop {
            let before = open.clone();
            open.retain(|name| self.lower_in(name, &before).is_some());
            if open.len() == before.len() {
                return;
            }
        }
    }

    /// The first link below `name` that is in `others`.
    fn lower_in<'s>(&self, name: &IfName, others: &BTreeSet<&'s IfName>) -> Option<&'s IfName> {
        let lower = &self.shapes.get(name)?.lower;
        lower.iter().find_map(|(lower, _)| others.get(lower).copied())
    }

    /// Follows the links downwards from `start`. Each link in `open` has one below it, so some link is reached twice,
    /// and closes the cycle.
    fn cycle_below<'s>(&self, start: &'s IfName, open: &BTreeSet<&'s IfName>) -> Vec<&'s IfName> {
        let mut way = vec![start];
        let mut last = start;
        while let Some(next) = self.lower_in(last, open) {
            if let Some(at) = way.iter().position(|name| *name == next) {
                return way.split_off(at);
            }
            way.push(next);
            last = next;
        }
        way
    }

    /// Warns of bridges that connect two NICs or bonds without a spanning tree. The
    /// links must not have cycles.
    fn warn_of_loops(&self) {
        for (bridge, shape) in &self.shapes {
            if !matches!(shape.kind, LinkKind::Bridge { stp: false, .. }) {
                continue;
            }
            let Some((first, _)) = shape.lower.first() else { continue };
            let mut others = shape.lower.iter();
            let other = others.find(|(port, _)| self.base(port) != self.base(first));
            let Some((port, spot)) = other else { continue };
            let reason = format!(
                "bridge `{bridge}` connects `{first}` and `{port}`: if both lead to the same \
                 network, this is a loop that floods it"
            );
            self.tell(warning(*spot, reason).help(NO_LOOP));
        }
    }

    /// The link below all VLANs: the one that is connected to a network.
    fn base<'s>(&'s self, link: &'s IfName) -> &'s IfName {
        let mut base = link;
        while let Some(LinkKind::Vlan { parent, .. }) = self.shapes.get(base).map(|it| &it.kind) {
            base = parent;
        }
        base
    }

    fn tell_cycle(&self, cycle: &[&IfName]) {
        let Some(first) = cycle.first() else { return };
        let Some(shape) = self.shapes.get(first) else { return };
        let way: Vec<String> = cycle.iter().map(|link| format!("`{link}`")).collect();
        let reason = format!("`{first}` depends on itself: {} on `{first}`", way.join(" on "));
        let help = "change a parent or a port so that the lowest link is a NIC";
        self.tell(error(shape.spot, reason).help(help));
    }
}

fn has_ports(kind: &LinkKind) -> bool {
    matches!(kind, LinkKind::Bond(_) | LinkKind::Bridge { .. })
}

/// Checks that the node has a link with this name, and reports if it has none.
pub(super) fn is_link(check: Check<'_>, node: &MergedNode, name: &IfName, spot: Spot) -> bool {
    if node.links.contains_key(name) {
        return true;
    }
    let known: Vec<&str> = node.links.keys().map(IfName::as_str).collect();
    let help = match nearest(name.as_str(), &known) {
        Some(meant) => format!("did you mean `{meant}`? The links are {}", some(known)),
        None if known.is_empty() => format!("give `links: {{{name}: …}}`; there are none"),
        None => format!("the links are {}", some(known)),
    };
    check.tell_on(node, error(spot, format!("there is no link `{name}`")).help(help));
    false
}
