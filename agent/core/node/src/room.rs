//! What a cluster leaves for VMs: memory, CPUs and safe space, from the cluster file and the hardware of its nodes.
//!
//! The figures are those that the status shows for a cluster without VMs and data.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use trilith_config::cluster_file::{Config, DiskKind, Node, Osd, device_classes};
use trilith_types::names::{ByteSize, NodeId};

use crate::ceph::osds;
use crate::ceph::space::Space;
use crate::ceph::space::planned::Planned;
use crate::diagnosis::disks::Disk;
use crate::services::{Capacity, Limits};

#[cfg(test)]
mod tests;
mod text; // the summary for people

/// What is known about the hardware of a node. The default is nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Hardware {
    /// Its memory in bytes.
    pub memory: Option<u64>,
    /// Its logical CPUs.
    pub cpus: Option<Cpus>,
    /// Its disks.
    pub disks: Option<Disks>,
}

/// A number of logical CPUs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cpus {
    /// All that the server has.
    All(usize),
    /// Those that a running node leaves for VMs.
    ForVms(usize),
}

/// The disks of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Disks {
    /// All disks that the server reports. The rules of the node choose among them.
    Found(Vec<Disk>),
    /// The bytes of each disk, for each rule in `osds`. The last size also counts for further rules.
    Sizes(Vec<u64>),
}

/// What is left for VMs. Its text is a summary of four lines, each with its line end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ForVms {
    /// Memory in bytes.
    pub memory: Left,
    /// Logical CPUs.
    pub cpus: Left,
    /// Space in Ceph.
    pub space: SafeSpace,
}

/// The memory or the CPUs of the nodes that run VMs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Left {
    /// What each node with known hardware leaves, by its name.
    pub known: BTreeMap<String, u64>,
    /// The most that each other node keeps for its services, by its name.
    pub unknown: BTreeMap<String, u64>,
}

/// The data that Ceph can take, and still rebuild after the worst loss of a disk or a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SafeSpace {
    /// The bytes of each pool, by its name. Empty if there are no OSDs, or if some are unknown.
    pub pools: BTreeMap<String, u64>,
    /// The nodes with disks of unknown size.
    pub unknown: BTreeSet<String>,
    /// Whether some disks count with the `min_size` of their rule.
    pub is_minimum: bool,
    /// The number of copies of the data.
    pub copies: u8,
    /// Whether room for a rebuild is kept (`ceph.rebuild_reserve`).
    pub keeps_reserve: bool,
}

impl Hardware {
    /// The hardware that a server reports. 0 stands for unknown memory or CPUs.
    pub fn of(memory: u64, cpus: usize, disks: &[Disk]) -> Self {
        Self {
            memory: (memory > 0).then_some(memory),
            cpus: (cpus > 0).then_some(Cpus::All(cpus)),
            disks: Some(Disks::Found(disks.to_vec())),
        }
    }
}

impl ForVms {
    /// Whether the hardware of all nodes was known.
    pub fn is_complete(&self) -> bool {
        self.memory.unknown.is_empty()
            && self.cpus.unknown.is_empty()
            && self.space.unknown.is_empty()
            && !self.space.is_minimum
    }
}

/// Computes what a cluster leaves for VMs. The hardware of a node that `hardware` lacks is unknown.
pub fn for_vms(config: &Config, hardware: &BTreeMap<NodeId, Hardware>) -> ForVms {
    let (mut memory, mut cpus) = (Left::default(), Left::default());
    for node in config.nodes.values().filter(|node| node.runs_vms) {
        let (own, reserve) = (hardware.get(&node.id), node.reserve);
        let left = own.and_then(|it| it.memory).map(|bytes| {
            Capacity { memory: bytes, ..Capacity::default() }.for_vms(reserve).unwrap_or(0)
        });
        memory.add(node, left, reserve.memory_on(0, 0));
        let left = own.and_then(|it| it.cpus).map(|count| cpus_left(node, count) as u64);
        cpus.add(node, left, reserve.cpus.map_or_else(|| reserve.advised_cpus(), u64::from));
    }
    ForVms { memory, cpus, space: safe_space(config, hardware) }
}

impl Left {
    fn add(&mut self, node: &Node, left: Option<u64>, kept: u64) {
        let nodes = if left.is_some() { &mut self.known } else { &mut self.unknown };
        nodes.insert(node.name.to_string(), left.unwrap_or(kept));
    }
}

/// The CPUs of a node for VMs. A server does not tell which CPUs share a core, so it may later keep one more.
fn cpus_left(node: &Node, cpus: Cpus) -> usize {
    match cpus {
        Cpus::ForVms(left) => left,
        Cpus::All(all) => {
            let capacity =
                Capacity { cpus: (0..=u16::MAX).take(all).collect(), ..Capacity::default() };
            capacity.without(node.reserve, &Limits::default()).allowed_cpus.map_or(0, |it| it.len())
        }
    }
}

fn safe_space(config: &Config, hardware: &BTreeMap<NodeId, Hardware>) -> SafeSpace {
    let (mut osds, mut unknown, mut is_minimum) = (Vec::new(), BTreeSet::new(), false);
    for node in config.nodes.values().filter(|node| !node.osds.is_empty()) {
        let own = match hardware.get(&node.id).and_then(|it| it.disks.as_ref()) {
            Some(Disks::Found(disks)) => on_found(node, disks),
            Some(Disks::Sizes(sizes)) => {
                by_rules(node, |index, _| sizes.get(index).or(sizes.last()).copied())
            }
            None => {
                is_minimum = true;
                by_rules(node, |_, rule| least_size(rule))
            }
        };
        unknown.extend(own.is_none().then(|| node.name.to_string()));
        osds.extend(own.into_iter().flatten());
    }
    let mut pools = BTreeMap::new();
    if unknown.is_empty() && !osds.is_empty() {
        let rooms = Space::planned(config, &osds).rooms();
        pools.extend(rooms.into_iter().map(|(name, room)| (name, room.free)));
    }
    let ceph = &config.settings.ceph;
    SafeSpace {
        is_minimum: is_minimum && unknown.is_empty(),
        pools,
        unknown,
        copies: ceph.pool.size,
        keeps_reserve: ceph.rebuild_reserve,
    }
}

/// The smallest disk that a rule accepts, if that has room for an OSD.
fn least_size(rule: &Osd) -> Option<u64> {
    rule.disk.min_size.filter(|size| Some(*size) > rule.system_size).map(ByteSize::bytes)
}

/// The OSDs that the rules of a node ask for, on disks of this size for each rule and its index.
fn by_rules(node: &Node, size: impl Fn(usize, &Osd) -> Option<u64>) -> Option<Vec<Planned<'_>>> {
    let mut osds = Vec::new();
    for (index, rule) in node.osds.iter().enumerate() {
        let bytes = size(index, rule)?.saturating_sub(rule.system_size.map_or(0, ByteSize::bytes));
        let class = device_classes::class(rule.class, rule.disk.kind);
        for _ in 0..rule.count.get() {
            osds.extend(on_disk(node, class, bytes, rule.per_disk.get()));
        }
    }
    Some(osds)
}

/// The OSDs that the rules of a node choose on its disks. `None`: a rule matches too many disks.
fn on_found<'a>(node: &'a Node, disks: &[Disk]) -> Option<Vec<Planned<'a>>> {
    let blocks = disks.iter().map(|disk| (disk.name.clone(), disk.block.clone())).collect();
    let system = node.osds.iter().find_map(|rule| rule.system_size).map_or(0, ByteSize::bytes);
    let mut osds = Vec::new();
    for (name, request) in osds::Desired::of(node).requests(blocks) {
        let disk = disks.iter().find(|disk| request.make && disk.name == name)?;
        let bytes = disk.block.size.saturating_sub(if request.on_system_disk { system } else { 0 });
        let class = device_classes::class(request.class, disk.block.kind);
        osds.extend(on_disk(node, class, bytes, request.per_disk));
    }
    Some(osds)
}

/// The OSDs that share the bytes of one disk.
fn on_disk(node: &Node, class: Option<DiskKind>, bytes: u64, count: u16) -> Vec<Planned<'_>> {
    let size = bytes.checked_div(u64::from(count)).filter(|size| *size > 0);
    size.map_or_default(|size| vec![Planned { node, class, size }; usize::from(count)])
}
