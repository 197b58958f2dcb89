//! Chooses the nodes for the VMs of a request, before any of them is created.
//!
//! Every VM on record keeps its memory, devices and virtual functions on its node, also while it is off: so each one can start
//! again. VMs of a group are spread over the nodes or kept together, and other VMs go where most memory is free. Nodes whose
//! CPUs were busy in the last hour come last.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fmt;

use super::{Vm, Volumes};
use crate::types::names::{LabelKey, LabelValue, NodeId, NodeName, VmId, size};
use crate::types::networks::functions::{self, Counts};
use crate::types::networks::{Named, Network};
use crate::types::status::hosting::{self, Hosting};
use crate::types::vms::{Placement, Spec};

pub mod balance; // moves that even out the nodes
pub mod load; // the use of a node's CPUs in the last hour
pub mod moves; // new nodes for VMs that leave theirs
pub mod overhead; // the memory that QEMU needs for large VMs
pub mod prospects; // whether a fence would help a VM
pub mod recovery; // new nodes for the VMs of failed ones
pub mod spare; // memory that stays free for the VMs of one node

/// A node of the cluster.
#[derive(Debug, Clone, Copy)]
pub struct Node<'a> {
    /// Its name.
    pub name: &'a NodeName,
    /// Its labels in the cluster file.
    pub labels: &'a BTreeMap<LabelKey, LabelValue>,
    /// The names of its devices for VMs.
    pub devices: &'a BTreeSet<LabelKey>,
    /// The networks of the cluster.
    pub networks: &'a Named<Network>,
    /// Its capacity; `None`: the node, or its libvirt, does not answer.
    pub hosting: Option<&'a Hosting>,
    /// Whether it is drained.
    pub drained: bool,
    /// Whether the cluster file keeps VMs off it.
    pub without_vms: bool,
    /// The use of its CPUs in the last hour, in per cent.
    pub load: u8,
}

/// Some VMs of a request have no room, so none may be created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NoRoom {
    /// Number of VMs in the request.
    pub wanted: usize,
    /// Number of them that have room.
    pub fitting: usize,
    /// Memory that each one takes, in bytes, with that of QEMU.
    pub memory: u64,
    /// For each node, how much room it has left, or why it cannot have the VMs.
    pub nodes: BTreeMap<NodeName, String>,
}

impl fmt::Display for NoRoom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { wanted, fitting, memory, nodes } = self;
        write!(f, "there is room for {fitting} of {wanted} VMs, each with {}", size(*memory))?;
        nodes.iter().try_for_each(|(name, why)| write!(f, "; {name} {why}"))
    }
}

impl Error for NoRoom {}

/// A node that may have the VMs.
struct Candidate<'a> {
    node: NodeId,
    name: &'a NodeName,
    /// Free memory in bytes.
    room: u64,
    /// The part of it that is left after the whole [`overhead`] of the VMs there.
    safe: u64,
    /// The virtual functions that are free, and those that the VM needs.
    functions: (Counts, Counts),
    /// Number of VMs there from which the VM should keep apart.
    rivals: usize,
    /// Number of VMs there with which it should run together.
    partners: usize,
    /// Whether it has fewer CPUs for VMs than the VM.
    narrow: bool,
    /// Whether its CPUs were [busy](load::BUSY) in the last hour.
    busy: bool,
}

impl Candidate<'_> {
    /// The node with the lowest rank gets the VM.
    fn rank(&self) -> impl Ord + use<> {
        (self.fit(), self.busy, Reverse(self.room), self.node)
    }

    /// How well the node suits the groups and the CPUs of the VM; lower is better.
    fn fit(&self) -> impl Ord + use<> {
        (self.rivals, Reverse(self.partners), self.narrow)
    }
}

/// The memory by which a VM can grow on its node, in bytes. `spec`: its new description.
///
/// # Errors
/// Why its node cannot have it.
pub fn room_to_grow(
    vm: &Vm,
    spec: &Spec,
    nodes: &BTreeMap<NodeId, Node<'_>>,
    vms: &BTreeMap<VmId, Vm>,
) -> Result<u64, String> {
    let id = vm.destination();
    let node = nodes.get(&id).ok_or("its node is not in the cluster file")?;
    // The VM is there already, whatever the rules for its place are.
    let found =
        candidate(&Spec::new(spec.cpus, spec.memory), id, Node { drained: false, ..*node }, vms);
    found.map(|found| found.safe).map_err(|why| format!("{} {why}", node.name))
}

/// Returns a node for each of `count` VMs with the same description. `vms`: all VMs on record.
///
/// # Errors
/// There is not enough room for all of them.
pub fn place(
    spec: &Spec,
    count: usize,
    nodes: &BTreeMap<NodeId, Node<'_>>,
    vms: &BTreeMap<VmId, Vm>,
) -> Result<Vec<NodeId>, NoRoom> {
    let memory = overhead::whole(spec, 0);
    let (mut candidates, mut refused) = (Vec::new(), BTreeMap::new());
    for (id, node) in nodes {
        match candidate(spec, *id, *node, vms) {
            Ok(candidate) => candidates.push(Candidate { room: candidate.safe, ..candidate }),
            Err(why) => _ = refused.insert(node.name.clone(), why),
        }
    }
    let mut places = Vec::new();
    while places.len() < count {
        let fitting = candidates.iter_mut().filter(|it| it.room >= memory);
        let best = fitting.min_by_key(|it| it.rank());
        let Some(best) = best else {
            let left = candidates
                .iter()
                .map(|it| (it.name.clone(), format!("has {} free after that", size(it.room))));
            let nodes = refused.into_iter().chain(left).collect();
            return Err(NoRoom { wanted: count, fitting: places.len(), memory, nodes });
        };
        best.room -= memory;
        best.rivals += usize::from(spec.placement.spread.is_some());
        best.partners += usize::from(spec.placement.together.is_some());
        places.push(best.node);
        let (free, needed) = &mut best.functions;
        functions::take(free, needed);
        let full = functions::shortage(free, needed)
            .map(|trunk| format!("has no more virtual functions of the trunk {trunk}"));
        let device = spec.devices.first().map(|device| format!("has its {device} for one of them"));
        if let Some(why) = device.or(full) {
            refused.insert(best.name.clone(), why);
            candidates.retain(|it| places.last() != Some(&it.node));
        }
    }
    Ok(places)
}

/// The room of a node.
///
/// # Errors
/// Why the node cannot have the VMs.
fn candidate<'a>(
    spec: &Spec,
    id: NodeId,
    node: Node<'a>,
    vms: &BTreeMap<VmId, Vm>,
) -> Result<Candidate<'a>, String> {
    let placement = &spec.placement;
    let hosting = admit(spec, node)?;
    let here =
        || vms.values().filter(|vm| vm.destination() == id && vm.volumes != Volumes::Deleted);
    if let Some((vm, device)) =
        here().find_map(|vm| Some((vm, vm.spec.devices.intersection(&spec.devices).next()?)))
    {
        return Err(format!("has given its {device} to {}", vm.name));
    }
    let (mut free, needed) = (hosting.functions.clone(), needs(spec, node));
    here().for_each(|vm| functions::take(&mut free, &needs(&vm.spec, node)));
    if let Some(trunk) = functions::shortage(&free, &needed) {
        return Err(format!("has too few free `virtual_functions` of the trunk {trunk}"));
    }
    let members = |group: fn(&Placement) -> &Option<String>| match group(placement) {
        None => 0,
        own => here().filter(|vm| group(&vm.spec.placement) == own).count(),
    };
    let room = room(hosting, here());
    Ok(Candidate {
        node: id,
        name: node.name,
        room,
        safe: here().map(overhead::extra).fold(room, u64::saturating_sub),
        functions: (free, needed),
        rivals: members(|placement| &placement.spread),
        partners: members(|placement| &placement.together),
        narrow: usize::from(spec.cpus) > hosting.cpus,
        busy: node.load >= load::BUSY,
    })
}

/// The virtual functions that a VM needs.
fn needs(spec: &Spec, node: Node<'_>) -> Counts {
    functions::count(spec.functions().filter_map(|(_, name, _)| node.networks.get(name)?.trunk()))
}

/// The capacity of a node on which a VM may run.
///
/// # Errors
/// Why it may not run there, whatever memory is free.
fn admit<'a>(spec: &Spec, node: Node<'a>) -> Result<&'a Hosting, String> {
    let placement = &spec.placement;
    if node.without_vms {
        return Err("runs no VMs".into());
    }
    if node.drained {
        return Err("is drained".into());
    }
    if !placement.nodes.is_empty() && !placement.nodes.contains(node.name) {
        return Err("is not one of the requested nodes".into());
    }
    let missing =
        placement.labels.iter().find(|(key, value)| node.labels.get(*key) != Some(*value));
    if let Some((key, value)) = missing {
        return Err(format!("does not have the label {key}: {value}"));
    }
    if let Some(device) = spec.devices.difference(node.devices).next() {
        return Err(format!("has no device {device} in `vm_devices`"));
    }
    let hosting = node.hosting.ok_or("does not answer")?;
    let cpus = usize::from(spec.cpus);
    if !hosting.can_run(cpus) {
        return Err(format!("has too few CPUs for VMs: {}", hosting.cpus));
    }
    Ok(hosting)
}

/// The free memory of a node with these VMs on record, in bytes.
fn room<'a>(hosting: &Hosting, vms: impl Iterator<Item = &'a Vm>) -> u64 {
    // The reported memory is without that of running VMs. Those that will start, move here or grow need it as well.
    vms.fold(hosting.room, |room, vm| {
        let has = hosting.vms.get(vm.id.as_str()).map_or(0, hosting::Vm::takes);
        room.saturating_sub(takes(&vm.spec).saturating_sub(has))
    })
}

/// The memory that a VM takes on its node, in bytes.
fn takes(spec: &Spec) -> u64 {
    hosting::Vm { memory: spec.memory, ..hosting::Vm::default() }.takes()
}

#[cfg(test)]
mod tests;
