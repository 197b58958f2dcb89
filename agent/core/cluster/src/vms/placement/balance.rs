//! Proposes moves of running VMs that even out the nodes, for example after a drain has ended.
//!
//! A VM moves if its node breaks its rules, if another node suits its groups better, or if another node would still have
//! as much free memory as its own afterwards. Each move makes the cluster strictly better, so repeated calls come to an
//! end and never go in circles.

use std::cmp::{Ordering, Reverse};
use std::collections::{BTreeMap, BTreeSet};

use trilith_types::names::{NodeId, VmId};
use trilith_types::vms::Power;

use super::account::{self, Need, Objection};
use super::moves::{Fill, target};
use super::{Node, takes};
use crate::records::format::NEWEST;
pub use crate::records::stored::vms::Repaired;
use crate::vms::{Vm, Volumes, moves};

pub mod automatic; // the times at which the cluster moves a VM by itself
pub mod suggestions; // the moves that are worth it without a request
pub mod usage; // the CPU time that the VMs of a node get and wait for

/// The new node for each VM that should move. `vms`: all VMs on record. The moves can happen in any order, because none
/// counts on the memory that another one frees.
pub fn moves(
    nodes: &BTreeMap<NodeId, Node<'_>>,
    vms: &BTreeMap<VmId, Vm>,
) -> BTreeMap<VmId, NodeId> {
    propose(vms, |vm, freed, vms| better(vm, Some(freed), nodes, vms))
}

/// The same only for rules and groups, which a rollout may have broken. If a VM lacks the room on the nodes that it may have, and
/// no other moves, the memory is evened out first. VMs that were `tried`, or whose last move has failed, stay.
pub fn repairs(
    nodes: &BTreeMap<NodeId, Node<'_>>,
    vms: &BTreeMap<VmId, Vm>,
    tried: &BTreeSet<VmId>,
) -> BTreeMap<VmId, NodeId> {
    let may_move = |vm: &Vm| vm.moving.is_none() && vm.format <= NEWEST && !tried.contains(&vm.id);
    let permits = |vm: &Vm, node: &Node<'_>| account::exclusions(&vm.spec, *node).is_empty();
    let is_displaced = |vm: &Vm| {
        let is_wrong =
            nodes.get(&vm.place.node).is_some_and(|it| it.hosting.is_some() && !permits(vm, it));
        is_wrong && !vm.spec.placement.is_empty() && nodes.values().any(|it| permits(vm, it))
    };
    // `better` looks at all VMs, so it is asked only where it may find something.
    let groups = Groups::of(nodes, vms);
    let targets = propose(vms, |vm, _, vms| {
        (may_move(vm) && (is_displaced(vm) || groups.may_improve(vm)))
            .then(|| better(vm, None, nodes, vms))?
    });
    let is_blocked = vms.values().any(|vm| runs(vm) && may_move(vm) && is_displaced(vm));
    if !targets.is_empty() || !is_blocked || vms.values().any(|vm| vm.open_move().is_some()) {
        return targets;
    }
    propose(vms, |vm, freed, vms| may_move(vm).then(|| better(vm, Some(freed), nodes, vms))?)
}

/// The numbers of VMs of each group on the nodes that can get VMs.
struct Groups<'a> {
    nodes: usize,
    spread: BTreeMap<&'a str, BTreeMap<NodeId, usize>>,
    together: BTreeMap<&'a str, BTreeMap<NodeId, usize>>,
}

impl<'a> Groups<'a> {
    fn of(nodes: &BTreeMap<NodeId, Node<'_>>, vms: &'a BTreeMap<VmId, Vm>) -> Self {
        let is_open =
            |node: &Node<'_>| node.hosting.is_some() && !node.takes_no_vms() && !node.drained;
        let count = |group: fn(&Vm) -> Option<&str>| {
            let mut all: BTreeMap<&str, BTreeMap<NodeId, usize>> = BTreeMap::new();
            let vms = vms.values().filter(|vm| nodes.get(&vm.destination()).is_some_and(is_open));
            for (name, vm) in vms.filter_map(|vm| Some((group(vm)?, vm))) {
                *all.entry(name).or_default().entry(vm.destination()).or_default() += 1;
            }
            all
        };
        Self {
            nodes: nodes.values().filter(|it| is_open(it)).count(),
            spread: count(|vm| vm.spec.placement.spread.as_deref()),
            together: count(|vm| vm.spec.placement.together.as_deref()),
        }
    }

    fn may_improve(&self, vm: &Vm) -> bool {
        let is_uneven = |counts: &BTreeMap<NodeId, usize>| {
            let least = counts.values().min().filter(|_| counts.len() == self.nodes);
            counts.get(&vm.place.node).is_some_and(|own| *own > least.unwrap_or(&0) + 1)
        };
        let rules = &vm.spec.placement;
        rules.spread.as_deref().and_then(|it| self.spread.get(it)).is_some_and(is_uneven)
            || rules
                .together
                .as_deref()
                .and_then(|it| self.together.get(it))
                .is_some_and(|it| it.len() > 1)
    }
}

fn runs(vm: &Vm) -> bool {
    vm.place.start.is_some() && vm.power == Power::On && vm.volumes == Volumes::Ready
}

/// `choose` gets a VM, the bytes that its node gets back from other moves, and all VMs after these moves.
fn propose(
    vms: &BTreeMap<VmId, Vm>,
    choose: impl Fn(&Vm, u64, &BTreeMap<VmId, Vm>) -> Option<NodeId>,
) -> BTreeMap<VmId, NodeId> {
    let (leaving, mut staying): (Vec<&Vm>, Vec<&Vm>) =
        vms.values().filter(|vm| runs(vm)).partition(|vm| vm.open_move().is_some());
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
        let to = choose(vm, *freed, &planned);
        planned.insert(vm.id.clone(), moves::requested(vm, to.unwrap_or(vm.place.node), 0));
        if let Some(to) = to {
            *freed += takes(&vm.spec);
            targets.insert(vm.id.clone(), to);
        }
    }
    targets
}

/// The node that is better for a VM than its own, which gets back `freed` bytes from other moves. Without
/// that number, free memory is no reason.
fn better(
    vm: &Vm,
    freed: Option<u64>,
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
        Ordering::Equal => freed.is_some_and(|freed| {
            !best.is_busy() && best.room >= own.room + freed + 2 * takes(&vm.spec)
        }),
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
