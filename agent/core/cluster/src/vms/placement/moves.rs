//! Chooses new nodes for VMs that leave theirs: for one VM, and for all VMs of a node that is drained.
//!
//! The largest VM is placed first. The nodes are filled evenly, as for new VMs. If some VM has no room then, they are
//! filled one after the other, which keeps large gaps for large VMs.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use trilith_types::names::{NodeId, VmId};
use trilith_types::vms::Power;

use super::Node;
use super::account::{self, Account, Need};
use crate::vms::{Vm, Volumes, moves};

/// The new nodes for the VMs of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Moves {
    /// The new node for each VM that can move.
    pub targets: BTreeMap<VmId, NodeId>,
    /// The names of the others, each with the reason. VMs that are off are left out: they can stay.
    pub stuck: BTreeMap<String, String>,
}

/// The order in which nodes get VMs.
#[derive(Debug, Clone, Copy)]
pub(super) enum Fill {
    /// Nodes with much free memory first.
    Evenly,
    /// Like `Tightly`, but nodes without room for the whole [`super::overhead`] last.
    Safely,
    /// Nodes with little free memory first.
    Tightly,
}

/// Chooses new nodes for all VMs that are on a node or on their way there. `vms`: all VMs on record.
pub fn drain(from: NodeId, nodes: &BTreeMap<NodeId, Node<'_>>, vms: &BTreeMap<VmId, Vm>) -> Moves {
    let mut nodes = nodes.clone();
    if let Some(node) = nodes.get_mut(&from) {
        node.drained = true;
    }
    let even = assign(from, &nodes, vms, Fill::Evenly);
    if even.stuck.is_empty() {
        return even;
    }
    let [safe, tight] = [Fill::Safely, Fill::Tightly].map(|fill| assign(from, &nodes, vms, fill));
    [even, safe, tight].into_iter().min_by_key(|it| it.stuck.len()).unwrap_or_default()
}

/// Chooses the new node for one VM: `to`, or the best one.
///
/// # Errors
/// Why the VM cannot move.
pub fn one(
    vm: &Vm,
    to: Option<NodeId>,
    nodes: &BTreeMap<NodeId, Node<'_>>,
    vms: &BTreeMap<VmId, Vm>,
) -> Result<NodeId, String> {
    let allowed = |id: NodeId| id == vm.place.node || to.is_none_or(|to| to == id);
    let nodes = nodes.iter().filter(|(id, _)| allowed(**id)).map(|(id, node)| (*id, *node));
    let nodes: BTreeMap<NodeId, Node<'_>> = nodes.collect();
    target(vm, &nodes, vms, Fill::Evenly).map(|found| found.id)
}

fn assign(
    from: NodeId,
    nodes: &BTreeMap<NodeId, Node<'_>>,
    vms: &BTreeMap<VmId, Vm>,
    fill: Fill,
) -> Moves {
    let mut moves = Moves { stuck: strangers(from, nodes, vms), ..Moves::default() };
    // With the choices so far, which take room as well.
    let (leaving, mut vms) = (leaving(from, vms), vms.clone());
    for vm in leaving {
        let found = if nodes.get(&vm.place.node).is_some_and(|node| !node.drained) {
            Ok(vm.place.node)
        } else {
            target(vm, nodes, &vms, fill).map(|found| found.id)
        };
        match found {
            Ok(to) => {
                vms.insert(vm.id.clone(), moves::requested(vm, to, 0));
                moves.targets.insert(vm.id.clone(), to);
            }
            Err(_) if vm.place.start.is_none() && vm.power != Power::On => {}
            Err(why) => _ = moves.stuck.insert(vm.name.to_string(), why),
        }
    }
    moves
}

/// The VMs that are on a node or on their way there, the largest first.
fn leaving(from: NodeId, vms: &BTreeMap<VmId, Vm>) -> Vec<&Vm> {
    let mut leaving: Vec<&Vm> = vms.values().filter(|vm| vm.destination() == from).collect();
    leaving.retain(|vm| vm.volumes != Volumes::Deleted);
    leaving.sort_by_key(|vm| (Reverse(vm.spec.memory), &vm.name));
    leaving
}

/// The VMs on a node that have no record. Only their owner can move them.
fn strangers(
    from: NodeId,
    nodes: &BTreeMap<NodeId, Node<'_>>,
    vms: &BTreeMap<VmId, Vm>,
) -> BTreeMap<String, String> {
    let hosting = nodes.get(&from).and_then(|node| node.hosting);
    let running = hosting.into_iter().flat_map(|hosting| &hosting.vms);
    let is_known = |id: &str| vms.keys().any(|known| known.as_str() == id);
    let others = running.filter(|(id, _)| !is_known(id));
    let why = "it was not created with `trilith vm`: move it with `virsh migrate`, or shut it down";
    others.map(|(_, vm)| (vm.name.clone(), why.to_owned())).collect()
}

/// The best node for a VM that leaves its own.
///
/// # Errors
/// Why it cannot move: with the free memory of each node, or another reason.
pub(super) fn target<'a>(
    vm: &Vm,
    nodes: &BTreeMap<NodeId, Node<'a>>,
    vms: &'a BTreeMap<VmId, Vm>,
    fill: Fill,
) -> Result<Account<'a>, String> {
    let own = nodes.get(&vm.place.node).and_then(|node| node.hosting);
    if own.is_none() && vm.place.start.is_some() {
        return Err("its node does not answer".into());
    }
    let running = own.and_then(|own| Some((own, own.vms.get(vm.id.as_str())?)));
    if let Some(why) = running.and_then(|(_, vm)| vm.stuck.as_ref()) {
        return Err(why.clone());
    }
    let need = Need { running, ..Need::of(vm) };
    // An earlier request for the VM must not take the room for this one.
    let mut accounts = account::without(vm, nodes, vms.values());
    accounts.remove(&vm.place.node);
    let mut refused = Vec::new();
    accounts.retain(|_, it| {
        let why = it.objections(&need).first().map(|why| format!("{} {why}", it.node.name));
        let fits = why.is_none();
        refused.extend(why);
        fits
    });
    let (fitting, whole) = (accounts.into_values(), need.whole);
    let best = match fill {
        Fill::Evenly => fitting.min_by_key(|it| {
            (it.safe() < whole, it.fit(&vm.spec), it.is_busy(), Reverse(it.room), it.id)
        }),
        Fill::Safely => fitting.min_by_key(|it| (it.safe() < whole, it.room, it.id)),
        Fill::Tightly => fitting.min_by_key(|it| (it.room, it.id)),
    };
    best.ok_or_else(|| need.refusal(refused))
}

#[cfg(test)]
pub(super) mod tests {
    use super::super::takes;
    use super::super::tests::{Cluster, GIB, spec};
    use super::*;
    use crate::vms::decision::tests::{id, vm};
    use crate::vms::{Place, Start};
    use trilith_types::status::hosting;

    /// VMs that run on node 1, each with this memory in GiB.
    pub(in super::super) fn running(cluster: &mut Cluster, memories: &[u64]) -> BTreeMap<VmId, Vm> {
        let node = id(1);
        let record = |(number, memory): (usize, &u64)| {
            let id = VmId::try_from(format!("00000000-0000-4000-8000-{number:012}")).unwrap();
            let start = Some(Start { boot: "boot1".into(), number: 1 });
            let place = Place { node, start, starts: 1 };
            let name = format!("vm{number}").try_into().unwrap();
            Vm { id, name, place, spec: spec(*memory, false), ..vm(Power::On) }
        };
        let vms: Vec<Vm> = memories.iter().enumerate().map(record).collect();
        for vm in &vms {
            let (name, memory) = (vm.name.to_string(), vm.spec.memory);
            let seen = hosting::Vm { name, memory, cpus: 1, ..hosting::Vm::default() };
            cluster.hostings[0].vms.insert(vm.id.to_string(), seen);
        }
        vms.into_iter().map(|vm| (vm.id.clone(), vm)).collect()
    }

    #[test]
    fn all_vms_of_a_drained_node_find_room_if_there_is_enough() {
        // 256 MiB of each VM are QEMU's.
        let mut cluster = Cluster::new(&[9, 5, 4]);
        let vms = running(&mut cluster, &[1, 1, 3, 2]);
        let moves = drain(id(1), &cluster.nodes(), &vms);
        assert_eq!((moves.targets.len(), moves.stuck.len()), (4, 0), "{moves:?}");
        let taken = |node| {
            let there = moves.targets.iter().filter(|(_, to)| **to == id(node));
            there.map(|(vm, _)| takes(&vms[vm].spec)).sum::<u64>()
        };
        assert!(taken(1) == 0 && taken(2) <= 5 * GIB && taken(3) <= 4 * GIB, "{moves:?}");
    }

    #[test]
    fn vms_without_room_are_named_with_the_free_memory_of_each_node() {
        let mut cluster = Cluster::new(&[9, 1, 9, 9]);
        let mut vms = running(&mut cluster, &[4]);
        cluster.hostings[0].qemu = 2;
        cluster.hostings[1].qemu = 2;
        let mut nodes = cluster.nodes();
        nodes.get_mut(&id(3)).unwrap().drained = true;
        let expected = "it needs 4.2 GiB of memory on another node: n2 has 1.0 GiB free; n3 is drained; \
                        n4 has an older QEMU";
        let moves = drain(id(1), &nodes, &vms);
        assert_eq!(moves.stuck, [("vm0".to_owned(), expected.to_owned())].into());
        vms.clear();
        let stuck = drain(id(1), &nodes, &vms).stuck;
        assert!(stuck["vm0"].contains("virsh"), "{stuck:?}");
    }

    #[test]
    fn a_running_vm_moves_only_to_nodes_with_the_features_of_its_cpu() {
        let mut cluster = Cluster::new(&[9, 9, 8, 7]);
        let vms = running(&mut cluster, &[2]);
        let cpus =
            ["vendor:AMD avx2 fma", "vendor:Intel avx2 fma", "vendor:AMD fma", "vendor:AMD avx2"];
        for (hosting, cpu) in cluster.hostings.iter_mut().zip(cpus) {
            hosting.features = cpu.split(' ').collect();
        }
        for vm in cluster.hostings[0].vms.values_mut() {
            vm.without = Some(["fma"].into_iter().collect());
        }
        let vm = vms.values().next().unwrap();
        let one = |to: Option<u16>| one(vm, to.map(id), &cluster.nodes(), &vms);
        assert_eq!(one(None), Ok(id(4)));
        assert!(one(Some(2)).unwrap_err().contains("n2 lacks a CPU from AMD"));
        assert!(one(Some(3)).unwrap_err().contains("n3 lacks a CPU with avx2"));
    }

    #[test]
    fn a_vm_moves_to_the_requested_node_or_to_the_one_with_most_room() {
        let mut cluster = Cluster::new(&[9, 3, 5]);
        let vms = running(&mut cluster, &[2]);
        let vm = vms.values().next().unwrap();
        let one = |to: Option<u16>| one(vm, to.map(id), &cluster.nodes(), &vms);
        assert_eq!((one(None), one(Some(2))), (Ok(id(3)), Ok(id(2))));
        assert!(one(Some(4)).unwrap_err().ends_with("there is no other node"));
    }
}
