//! Proposes moves of running VMs that even out the nodes, for example after a drain has ended.
//!
//! A VM moves if its node breaks its rules, if another node suits its groups better, or if another node would still have
//! as much free memory as its own afterwards. Each move makes the cluster strictly better, so repeated calls come to an
//! end and never go in circles.

use std::cmp::{Ordering, Reverse};
use std::collections::BTreeMap;

use super::account::{self, Need, Objection};
use super::moves::{Fill, target};
use super::{Node, takes};
use crate::cluster::vms::{Vm, Volumes, moves};
use crate::types::names::{NodeId, VmId};
use crate::types::vms::Power;

/// The new node for each VM that should move. `vms`: all VMs on record. The moves can happen in any order, because none
/// counts on the memory that another one frees.
pub fn moves(
    nodes: &BTreeMap<NodeId, Node<'_>>,
    vms: &BTreeMap<VmId, Vm>,
) -> BTreeMap<VmId, NodeId> {
    let runs = |vm: &&Vm| {
        vm.place.start.is_some() && vm.power == Power::On && vm.volumes == Volumes::Ready
    };
    let (leaving, mut staying): (Vec<&Vm>, Vec<&Vm>) =
        vms.values().filter(runs).partition(|vm| vm.open_move().is_some());
    // The memory that each node gets back from VMs that leave it.
    let mut freed: BTreeMap<NodeId, u64> = BTreeMap::new();
    for vm in leaving {
        *freed.entry(vm.place.node).or_default() += takes(&vm.spec);
    }
    // Large VMs first, which needs the fewest moves.
    staying.sort_by_key(|vm| (Reverse(vm.spec.memory), &vm.name));
    let (mut planned, mut targets) = (vms.clone(), BTreeMap::new());
    for vm in staying {
        let freed = freed.entry(vm.place.node).or_default();
        let to = better(vm, *freed, nodes, &planned);
        planned.insert(vm.id.clone(), moves::requested(vm, to.unwrap_or(vm.place.node), 0));
        if let Some(to) = to {
            *freed += takes(&vm.spec);
            targets.insert(vm.id.clone(), to);
        }
    }
    targets
}

/// The node that is better for a VM than its own, which gets back `freed` bytes from other moves.
fn better(
    vm: &Vm,
    freed: u64,
    nodes: &BTreeMap<NodeId, Node<'_>>,
    vms: &BTreeMap<VmId, Vm>,
) -> Option<NodeId> {
    let (best, need) = (target(vm, nodes, vms, Fill::Evenly).ok()?, Need::of(vm));
    let own = account::without(vm, nodes, vms.values()).remove(&vm.place.node)?;
    // The VM has its memory there already.
    if !matches!(own.objections(&need).first(), None | Some(Objection::Memory(_))) {
        return Some(best.id);
    }
    let is_better = match best.fit(&vm.spec).cmp(&own.fit(&vm.spec)) {
        Ordering::Less => true,
        // The load follows a move only within an hour, so it is never the reason for one.
        Ordering::Equal => !best.is_busy() && best.room >= own.room + freed + 2 * takes(&vm.spec),
        Ordering::Greater => false,
    };
    (is_better && best.safe() >= need.whole).then_some(best.id)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::moves::tests::running;
    use super::super::tests::Cluster;
    use super::*;

    /// Carries out the proposed moves, and returns their number.
    fn balance(cluster: &mut Cluster, vms: &mut BTreeMap<VmId, Vm>) -> usize {
        let targets = moves(&cluster.nodes(), vms);
        let index = |node: NodeId| usize::from(u16::from(node)) - 1;
        for (id, to) in &targets {
            let vm = vms.get_mut(id).unwrap();
            let from = &mut cluster.hostings[index(vm.place.node)];
            let seen = from.vms.remove(id.as_str()).unwrap();
            from.room += seen.takes();
            let there = &mut cluster.hostings[index(*to)];
            there.room = there.room.checked_sub(seen.takes()).unwrap();
            there.vms.insert(id.to_string(), seen);
            vm.place.node = *to;
        }
        targets.len()
    }

    #[test]
    fn an_empty_node_gets_its_share_and_then_nothing_moves() {
        let mut cluster = Cluster::new(&[5, 10]);
        let mut vms = running(&mut cluster, &[1; 4]);
        assert_eq!([balance(&mut cluster, &mut vms), balance(&mut cluster, &mut vms)], [2, 0]);
    }

    proptest! {
        #[test]
        fn repeated_balancing_comes_to_an_end_and_overfills_no_node(
            rooms in prop::collection::vec(0_u64..24, 2..5),
            sizes in prop::collection::vec(1_u64..6, 0..12),
            groups in prop::collection::vec(prop::option::of("[ab]"), 24),
        ) {
            let mut cluster = Cluster::new(&rooms);
            let mut vms = running(&mut cluster, &sizes);
            for (vm, groups) in vms.values_mut().zip(groups.chunks(2)) {
                vm.spec.placement.spread.clone_from(&groups[0]);
                vm.spec.placement.together.clone_from(&groups[1]);
            }
            prop_assert!((0..10).any(|_| balance(&mut cluster, &mut vms) == 0));
        }
    }
}
