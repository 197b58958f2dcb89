//! Decides whether the end of a silent node would help a VM. If not, its VMs are better off frozen: they continue when the
//! node returns.

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::vms::decision::View;
use crate::cluster::vms::placement::{Node, recovery};
use crate::cluster::vms::{Vm, Volumes};
use crate::types::names::{NodeId, VmId};
use crate::types::vms::Power;

/// The result.
#[derive(Debug, Default)]
pub struct Prospects {
    /// The nodes whose end would let a VM start, or would only end VMs that should be off.
    pub useful: BTreeSet<NodeId>,
    /// Why VMs of the other nodes could not start elsewhere.
    pub stuck: BTreeMap<VmId, String>,
}

impl Prospects {
    /// Judges nodes that VMs wait for. `frees`: whether the next steps against its node would prove the end of a VM.
    pub fn of(
        awaited: &BTreeSet<NodeId>,
        view: &View,
        nodes: &BTreeMap<NodeId, Node<'_>>,
        frees: impl Fn(&Vm) -> bool,
    ) -> Self {
        let mut all = Self::default();
        for id in awaited {
            let is_there = |vm: &Vm| vm.place.node == *id && vm.place.start.is_some();
            let mut after = view.clone();
            after.vms.retain(|_, vm| vm.place.node != *id);
            // A VM may have moved there.
            let is_target = after.awaited().contains(id);
            for mut vm in view.vms.values().filter(|vm| is_there(vm) && frees(vm)).cloned() {
                vm.place.start = None;
                after.vms.insert(vm.id.clone(), vm);
            }
            let plan = recovery::plan(&[*id].into(), nodes, &after.vms);
            let is_in_use = view
                .vms
                .values()
                .any(|vm| is_there(vm) && vm.power == Power::On && vm.volumes != Volumes::Deleted);
            if is_target || !is_in_use || !plan.placed.is_empty() {
                all.useful.insert(*id);
            } else {
                all.stuck.extend(plan.stuck);
            }
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::vms::Start;
    use crate::cluster::vms::decision::tests::{id, vm};
    use crate::cluster::vms::placement::tests::{Cluster, spec};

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
            let found = Prospects::of(&[id(1)].into(), &view, &nodes, |_| frees);
            assert_eq!((found.useful.len(), found.stuck.len()), expected, "{memory} {power:?}");
        }
    }
}
