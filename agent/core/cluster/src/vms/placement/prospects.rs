//! Decides whether the end of a silent node would help a VM. If not, its VMs are better off frozen: they continue when the
//! node returns.

use std::collections::{BTreeMap, BTreeSet};

use trilith_types::names::{NodeId, VmId};
use trilith_types::vms::Power;

use crate::vms::decision::View;
use crate::vms::placement::Node;
use crate::vms::placement::recovery::{self, Recovery};
use crate::vms::{Vm, Volumes};

/// The result.
#[derive(Debug, Default)]
pub struct Prospects {
    /// The nodes whose end would let a VM start, or would only end VMs that should be off.
    pub useful: BTreeSet<NodeId>,
    /// Why VMs of the other nodes could not start elsewhere.
    pub stuck: BTreeMap<VmId, String>,
}

impl Prospects {
    /// Judges nodes that VMs wait for. Free room counts for one node only, and first for those that are `fenced`.
    /// `frees`: whether the next steps against its node would prove the end of a VM.
    pub fn of(
        awaited: &BTreeSet<NodeId>,
        fenced: &BTreeSet<NodeId>,
        view: &View,
        nodes: &BTreeMap<NodeId, Node<'_>>,
        frees: impl Fn(&Vm) -> bool,
    ) -> Self {
        let mut all = Self::default();
        if awaited.is_empty() {
            return all;
        }
        let mut vms = view.vms.clone();
        reserve(&mut vms, fenced, nodes, Vm::is_protected);
        for id in awaited {
            let is_there = |vm: &Vm| vm.place.node == *id && vm.place.start.is_some();
            let mut others = view.clone();
            others.vms.retain(|_, vm| vm.place.node != *id);
            // A VM may have moved there. A guess is no reason to cut the power of a fenced node.
            others.vms.retain(|_, vm| !fenced.contains(id) || vm.targets.nodes.contains(id));
            let is_target = others.awaited().contains(id);
            let plan = reserve(&mut vms, &[*id].into(), nodes, &frees);
            // After the fence only the power is left to cut, which is too much for a VM that should be off.
            let is_idle = !fenced.contains(id)
                && !view.vms.values().any(|vm| {
                    is_there(vm) && vm.power == Power::On && vm.volumes != Volumes::Deleted
                });
            if is_target || is_idle || !plan.placed.is_empty() {
                all.useful.insert(*id);
            } else {
                all.stuck.extend(plan.stuck);
            }
        }
        all
    }
}

/// Gives other nodes to those started VMs of the failed nodes that would end, as far as there is room.
fn reserve(
    vms: &mut BTreeMap<VmId, Vm>,
    failed: &BTreeSet<NodeId>,
    nodes: &BTreeMap<NodeId, Node<'_>>,
    ends: impl Fn(&Vm) -> bool,
) -> Recovery {
    let mut after = vms.clone();
    after
        .retain(|_, vm| !failed.contains(&vm.place.node) || (vm.place.start.is_some() && ends(vm)));
    for vm in after.values_mut().filter(|vm| failed.contains(&vm.place.node)) {
        vm.place.start = None;
    }
    let plan = recovery::plan(failed, nodes, &after);
    vms.extend(plan.placed.iter().map(|vm| (vm.id.clone(), vm.clone())));
    plan
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vms::Start;
    use crate::vms::decision::tests::{id, vm};
    use crate::vms::placement::tests::{Cluster, spec};

    #[test]
    fn fence_is_useful_only_if_a_vm_could_start_elsewhere_or_should_be_off() {
        let cluster = Cluster::new(&[64, 5]);
        let mut nodes = cluster.nodes();
        nodes.get_mut(&id(1)).unwrap().hosting = None;
        for (memory, power, frees, expected) in [
            (2, Power::On, true, (1, 0)),
            (8, Power::On, true, (0, 1)),
            (2, Power::On, false, (0, 0)),
            (8, Power::Cut, true, (1, 0)),
        ] {
            let mut vm = Vm { spec: spec(memory, false), ..vm(power) };
            vm.place.start = Some(Start { boot: "b".into(), number: 1 });
            let view = View { vms: [(vm.id.clone(), vm)].into(), ..View::default() };
            let found = Prospects::of(&[id(1)].into(), &[].into(), &view, &nodes, |_| frees);
            assert_eq!((found.useful.len(), found.stuck.len()), expected, "{memory} {power:?}");
        }
    }

    /// The useful ones of the silent nodes 1 and 2, each with a VM of 3 GiB. Node 3 has room for one.
    fn useful(fenced: &[u16], power: Power) -> Vec<NodeId> {
        let cluster = Cluster::new(&[64, 64, 5]);
        let mut nodes = cluster.nodes();
        let record = |node: u16| {
            nodes.get_mut(&id(node)).unwrap().hosting = None;
            let mut vm = Vm { spec: spec(3, false), ..vm(power) };
            vm.id = format!("00000000-0000-4000-8000-{node:012}").try_into().unwrap();
            (vm.place.node, vm.place.start) =
                (id(node), Some(Start { boot: "b".into(), number: 1 }));
            (vm.id.clone(), vm)
        };
        let view = View { vms: [1, 2].map(record).into(), ..View::default() };
        let fenced: BTreeSet<_> = fenced.iter().copied().map(id).collect();
        let frees = |vm: &Vm| !fenced.contains(&vm.place.node);
        Prospects::of(&[1, 2].map(id).into(), &fenced, &view, &nodes, frees)
            .useful
            .into_iter()
            .collect()
    }

    #[test]
    fn room_for_one_vm_is_the_reason_for_one_fence() {
        assert_eq!(useful(&[], Power::On), [id(1)]);
        assert_eq!(useful(&[2], Power::On), []);
    }

    #[test]
    fn vm_that_should_be_off_is_no_reason_to_cut_the_power_of_a_fenced_node() {
        assert_eq!(useful(&[2], Power::Cut), [id(1)]);
    }
}
