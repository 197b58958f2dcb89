//! Chooses new nodes for VMs that should start while their own node has failed or is full.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use trilith_types::names::{NodeId, VmId};
use trilith_types::status::hosting::Hosting;
use trilith_types::vms::Power;
use trilith_types::vms::features::Features;

use super::Node;
use super::moves::{Fill, target};
use crate::records::format::NEWEST;
use crate::vms::{Vm, Volumes, moves};

/// The result.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Recovery {
    /// The records with their new nodes. They must be written together.
    pub placed: Vec<Vm>,
    /// Why the other VMs stay.
    pub stuck: BTreeMap<VmId, String>,
}

/// Places the VMs of the failed nodes that run nowhere and should, by class and then the largest first. Each takes its room at once.
pub fn plan(
    failed: &BTreeSet<NodeId>,
    nodes: &BTreeMap<NodeId, Node<'_>>,
    vms: &BTreeMap<VmId, Vm>,
) -> Recovery {
    // Otherwise a VM would go back and forth between two such nodes, and never start.
    let can_stay = |vm: &Vm| nodes.get(&vm.place.node).is_some_and(lacks_only_features);
    place(|vm| failed.contains(&vm.place.node), can_stay, nodes, vms)
}

/// Places the VMs that should start, and whose nodes lack the memory.
pub fn from_full_nodes(nodes: &BTreeMap<NodeId, Node<'_>>, vms: &BTreeMap<VmId, Vm>) -> Recovery {
    let crowded = super::starts::crowded(|id| nodes.get(&id)?.hosting, vms);
    place(|vm| crowded.contains_key(&vm.id), |_| false, nodes, vms)
}

fn lacks_only_features(node: &Node<'_>) -> bool {
    let is_older = |it: &Hosting| it.without_kvm.is_none() && !it.missing_features.is_empty();
    !node.drained && !node.without_vms && node.hosting.is_some_and(is_older)
}

/// Like [`target`], but also among the nodes that lack CPU features. Most guests need none of those, so a start there is
/// better than none.
fn last_resort(
    vm: &Vm,
    nodes: &BTreeMap<NodeId, Node<'_>>,
    vms: &BTreeMap<VmId, Vm>,
) -> Result<NodeId, String> {
    let older = nodes.iter().filter(|(_, node)| lacks_only_features(node));
    let accepted: BTreeMap<NodeId, Hosting> = older
        .filter_map(|(id, node)| {
            Some((*id, Hosting { missing_features: Features::default(), ..node.hosting?.clone() }))
        })
        .collect();
    let nodes: BTreeMap<NodeId, Node<'_>> = nodes
        .iter()
        .map(|(id, node)| (*id, Node { hosting: accepted.get(id).or(node.hosting), ..*node }))
        .collect();
    target(vm, &nodes, vms, Fill::Evenly).map(|found| found.id)
}

/// `can_stay`: whether a VM starts on its own node if it gets no better one.
fn place(
    must_leave: impl Fn(&Vm) -> bool,
    can_stay: impl Fn(&Vm) -> bool,
    nodes: &BTreeMap<NodeId, Node<'_>>,
    vms: &BTreeMap<VmId, Vm>,
) -> Recovery {
    let waits = |vm: &&Vm| {
        let should_run = vm.power == Power::On && vm.volumes != Volumes::Deleted;
        should_run
            && vm.spec.ha
            && vm.place.start.is_none()
            && must_leave(vm)
            && vm.format <= NEWEST
    };
    let mut waiting: Vec<&Vm> = vms.values().filter(waits).collect();
    waiting.sort_by_key(|vm| (vm.spec.startup.class, Reverse(vm.spec.memory), &vm.name));
    let mut recovery = Recovery::default();
    if waiting.is_empty() {
        return recovery;
    }
    let mut vms = vms.clone();
    for vm in waiting {
        let mut found = target(vm, nodes, &vms, Fill::Evenly).map(|found| found.id);
        if found.is_err() && !can_stay(vm) && nodes.values().any(lacks_only_features) {
            found = last_resort(vm, nodes, &vms);
        }
        match found {
            Ok(to) => {
                let placed = moves::requested(vm, to, 0);
                vms.insert(vm.id.clone(), placed.clone());
                recovery.placed.push(placed);
            }
            Err(why) => _ = recovery.stuck.insert(vm.id.clone(), why),
        }
    }
    recovery
}

#[cfg(test)]
mod tests {
    use super::super::tests::{Cluster, spec};
    use super::*;
    use crate::vms::decision::tests::{id, vm};

    #[test]
    fn the_lowest_classes_get_the_room_and_the_others_a_reason() {
        let cluster = Cluster::new(&[64, 5, 3]);
        let mut nodes = cluster.nodes();
        nodes.get_mut(&id(1)).unwrap().hosting = None;
        let record = |(number, (memory, class, ha)): (usize, (u64, u8, bool))| {
            let id = VmId::try_from(format!("00000000-0000-4000-8000-{number:012}")).unwrap();
            let mut vm = Vm { id, spec: spec(memory, false), ..vm(Power::On) };
            (vm.spec.startup.class, vm.spec.ha) = (class, ha);
            (vm.id.clone(), vm)
        };
        let wanted = [(4, 5, true), (2, 1, true), (3, 1, true), (1, 0, false), (1, 9, true)];
        let vms: BTreeMap<_, _> = wanted.into_iter().enumerate().map(record).collect();
        let Recovery { placed, stuck } = plan(&[id(1)].into(), &nodes, &vms);
        let placed: Vec<_> =
            placed.iter().map(|vm| (vm.spec.memory >> 30, vm.place.node)).collect();
        assert_eq!(placed, [(3, id(2)), (2, id(3)), (1, id(2))]);
        assert!(stuck.keys().eq(vms.keys().take(1)), "{stuck:?}");
    }

    #[test]
    fn a_node_that_lacks_cpu_features_gets_the_vms_that_fit_nowhere_else() {
        let placed = |from: u16, room: u64| {
            let mut cluster = Cluster::new(&[64, 64, 32, room]);
            for older in [1, 2] {
                cluster.hostings[older].missing_features = ["avx2"].into_iter().collect();
            }
            let mut nodes = cluster.nodes();
            nodes.get_mut(&id(1)).unwrap().hosting = None;
            let mut vm = vm(Power::On);
            vm.place.node = id(from);
            let recovery = plan(&[1, 2, 3].map(id).into(), &nodes, &[(vm.id.clone(), vm)].into());
            recovery.placed.first().map(|it| it.place.node)
        };
        assert_eq!([placed(1, 2), placed(1, 1)], [Some(id(4)), Some(id(2))]);
        assert_eq!([placed(2, 2), placed(2, 1)], [Some(id(4)), None]);
    }
}
