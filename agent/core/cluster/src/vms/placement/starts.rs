//! Whether the node of a VM has the memory for its start.
//!
//! A VM that is off keeps its memory only in the accounts. An upgrade, a VM of `virsh` or a failed module can take it, and the
//! kernel of a node that is overfilled ends any of its VMs.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;

use trilith_types::names::{NodeId, VmId, size};
use trilith_types::status::hosting::{self, Hosting};
use trilith_types::vms::Power;

use super::takes;
use crate::vms::{Vm, Volumes};

/// The bytes by which VMs that have run before may overfill a node. A new kernel takes a few MiB from a node that was full.
pub(super) const TOLERANCE: u64 = hosting::OVERHEAD;

/// The figures of a start that does not fit, in bytes. The message follows the name of the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shortage {
    /// The memory that the VM takes.
    pub needed: u64,
    /// The memory that its node has left.
    pub free: u64,
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "has only {} of memory free, and the VM needs {}",
            size(self.free),
            size(self.needed)
        )
    }
}

/// The shortage at the next start of a VM, after all other VMs of its node that run or will. VMs that stay off do not count.
pub fn shortage(vm: &Vm, hosting: &Hosting, vms: &BTreeMap<VmId, Vm>) -> Option<Shortage> {
    let here: Vec<&Vm> = vms.values().filter(|it| it.destination() == vm.place.node).collect();
    let coming = here.iter().filter(|it| it.id != vm.id && it.place.start.is_none());
    let coming = coming.filter(|it| !it.stays_off() && it.volumes != Volumes::Deleted);
    let left = left(hosting, &here, |it| it.id != vm.id && it.place.start.is_some());
    after_start(vm, left.saturating_sub(coming.map(|it| takes(&it.spec)).sum())).err()
}

/// The VMs that should start and have no memory on their nodes. The lowest classes get it first, and then the largest VMs.
pub fn crowded<'a>(
    hosting: impl Fn(NodeId) -> Option<&'a Hosting>,
    vms: &BTreeMap<VmId, Vm>,
) -> BTreeMap<VmId, Shortage> {
    let mut nodes: BTreeMap<NodeId, Vec<&Vm>> = BTreeMap::new();
    for vm in vms.values() {
        nodes.entry(vm.destination()).or_default().push(vm);
    }
    let mut crowded = BTreeMap::new();
    for (node, mut here) in nodes {
        let Some(hosting) = hosting(node) else { continue };
        let mut left = left(hosting, &here, |it| it.place.start.is_some());
        here.retain(|it| {
            it.place.start.is_none() && it.power == Power::On && it.volumes != Volumes::Deleted
        });
        here.sort_by_key(|it| (it.spec.startup.class, Reverse(it.spec.memory), &it.name));
        for vm in here {
            match after_start(vm, left) {
                Ok(rest) => left = rest,
                Err(shortage) => _ = crowded.insert(vm.id.clone(), shortage),
            }
        }
    }
    crowded
}

/// The rest of the memory [`left`] after the start of a VM.
fn after_start(vm: &Vm, left: u64) -> Result<u64, Shortage> {
    let (needed, free) = (takes(&vm.spec), left.saturating_sub(TOLERANCE));
    let usable = if vm.place.starts > 0 { left } else { free };
    if needed <= usable { Ok(left - needed) } else { Err(Shortage { needed, free }) }
}

/// The memory of a node, with the [`TOLERANCE`], after those of its VMs that may run. Its report can lack a start, and still
/// have a VM that has ended.
fn left(hosting: &Hosting, here: &[&Vm], may_run: impl Fn(&Vm) -> bool) -> u64 {
    let reported = |vm: &Vm| hosting.vms.get(vm.id.as_str()).map_or(0, hosting::Vm::takes);
    let (started, ended): (Vec<&Vm>, Vec<&Vm>) = here.iter().copied().partition(|it| may_run(it));
    let unreported = started.into_iter().map(|it| takes(&it.spec).saturating_sub(reported(it)));
    let room = hosting.room.saturating_add(ended.into_iter().map(reported).sum());
    room.saturating_add(TOLERANCE).saturating_sub(hosting.deficit).saturating_sub(unreported.sum())
}

#[cfg(test)]
mod tests {
    use super::super::recovery::from_full_nodes;
    use super::super::tests::Cluster;
    use super::*;
    use crate::vms::decision::tests::{id, node, view, vm};
    use crate::vms::decision::{Step, next};

    /// Two VMs with 1 GiB that should start on the first node. `late` is in a higher class.
    fn waiting() -> BTreeMap<VmId, Vm> {
        let first = vm(Power::On);
        let id = "00000000-0000-4000-8000-000000000000".to_owned().try_into().unwrap();
        let mut late = Vm { id, name: "late".to_owned().try_into().unwrap(), ..first.clone() };
        late.spec.startup.class += 1;
        [first, late].map(|it| (it.id.clone(), it)).into()
    }

    #[test]
    fn controller_permits_no_start_that_would_overfill_a_node() {
        let (id, mut node) = node(1, "boot1", None);
        node.report.as_mut().unwrap().hosting =
            Some(Hosting { room: 2 << 30, ..Hosting::default() });
        let mut view = view(&vm(Power::On), [(id, node)]);
        view.vms = waiting();
        for it in view.vms.values_mut() {
            it.spec.startup.class = 1;
            view.open.insert(it.id.clone(), 0);
        }
        let written =
            |step| if let Step::Write(vm) = step { Some((vm.id.clone(), *vm)) } else { None };
        for _ in 0..3 {
            view.vms.extend(next(&view).into_iter().filter_map(written));
        }
        let left: Vec<_> = view.vms.values().filter(|it| it.place.start.is_none()).collect();
        let [Vm { problem: Some(problem), .. }] = left[..] else { panic!("{left:?}") };
        assert!(problem.contains(&format!("n1 has only {} of", size(768 << 20))), "{problem}");
    }

    #[test]
    fn vm_that_should_start_leaves_a_full_node() {
        let moved = |rooms: &[u64]| {
            let recovery = from_full_nodes(&Cluster::new(rooms).nodes(), &waiting());
            let placed = recovery.placed.iter().map(|it| (it.name.to_string(), it.place.node));
            (placed.collect::<Vec<_>>(), recovery.stuck.len())
        };
        assert_eq!(moved(&[3, 8]), (vec![], 0));
        assert_eq!(moved(&[2, 8]), (vec![("late".to_owned(), id(2))], 0));
        assert_eq!(moved(&[2, 1]), (vec![], 1));
    }

    #[test]
    fn vms_that_have_run_start_again_on_a_node_that_has_shrunk_a_little() {
        let left_off = |starts: u64, lost: u64| {
            let hosting = Hosting { room: (2560 - lost) << 20, ..Hosting::default() };
            let mut vms = waiting();
            for it in vms.values_mut() {
                it.place.starts = starts;
            }
            crowded(|_| Some(&hosting), &vms).len()
        };
        assert_eq!([left_off(1, 256), left_off(1, 257)], [0, 1]);
        assert_eq!([left_off(0, 0), left_off(0, 1)], [0, 1]);
    }
}
