//! The memory that QEMU needs beyond the fixed amount with which nodes count each VM ([`takes`]).
//!
//! New and growing VMs need room for it. A VM that must leave its node prefers a node with such room, but does not depend
//! on one: so a cluster that was filled without this rule can still be upgraded, and recovers from a failure.

use trilith_types::status::hosting;
use trilith_types::vms::Spec;

use super::takes;
use crate::vms::Vm;

/// Bytes for QEMU itself, with the firmware, the screen and the seed.
const BASE: u64 = 176 << 20;
/// Bytes for each CPU.
const CPU: u64 = 8 << 20;
/// Bytes for each disk and volume, which has its own Ceph client.
pub const DISK: u64 = 48 << 20;
/// Page tables have 8 bytes for each 4 KiB.
const PAGE_TABLES: u64 = 512;

/// All memory that a VM with this number of attached volumes needs on its node, in bytes.
pub fn whole(spec: &Spec, volumes: usize) -> u64 {
    sum(spec.memory, spec.cpus.into(), spec.disks.len() + volumes).max(takes(spec))
}

/// Like [`whole`], for a VM in the report of a node. Reports do not list disks, so it counts one.
pub fn reported(vm: &hosting::Vm) -> u64 {
    sum(vm.memory, vm.cpus, 1).max(vm.takes())
}

fn sum(memory: u64, cpus: usize, disks: usize) -> u64 {
    let qemu = BASE + memory / PAGE_TABLES + DISK * disks as u64;
    memory.saturating_add(qemu).saturating_add(CPU.saturating_mul(cpus as u64))
}

/// The bytes that a VM needs in addition with a new description.
pub fn growth(vm: &Vm, spec: &Spec) -> u64 {
    whole(spec, vm.attached.len()).saturating_sub(whole(&vm.spec, vm.attached.len()))
}

/// The bytes of a VM that its node does not count.
pub(super) fn extra(vm: &Vm) -> u64 {
    whole(&vm.spec, vm.attached.len()) - takes(&vm.spec)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::super::moves::tests::running;
    use super::super::moves::{Fill, drain, target};
    use super::super::tests::{Cluster, GIB, spec};
    use super::super::{balance, place, room_to_grow, spare};
    use super::*;
    use crate::vms::decision::tests::id;
    use trilith_types::vms::Disk;

    #[test]
    fn a_new_vm_needs_room_for_its_page_tables_cpus_and_disks() {
        let fits = |spec: &Spec| {
            let cluster = Cluster::new(&[spec.memory / GIB + 1]);
            place(spec, 1, &cluster.nodes(), &BTreeMap::new()).is_ok()
        };
        assert!(fits(&spec(300, false)) && !fits(&spec(512, false)));
        assert!(!fits(&Spec { cpus: 32, ..spec(300, false) }));
        assert!(!fits(&Spec { disks: vec![Disk::new(GIB); 16], ..spec(300, false) }));
    }

    #[test]
    fn a_tight_drain_leaves_room_for_the_overhead_if_it_can() {
        let mut cluster = Cluster::new(&[0, 1025, 1030, 2100]);
        let vms = running(&mut cluster, &[1024]);
        let to =
            |fill| target(vms.values().next().unwrap(), &cluster.nodes(), &vms, fill).unwrap().id;
        assert_eq!([Fill::Safely, Fill::Tightly].map(to), [id(3), id(2)]);
    }

    #[test]
    fn balancing_overfills_no_node_for_the_sake_of_a_group() {
        let moves = |room| {
            let mut cluster = Cluster::new(&[9, room]);
            let mut vms = running(&mut cluster, &[1024, 1024]);
            for vm in vms.values_mut() {
                vm.spec.placement.spread = Some("db".into());
            }
            balance::moves(&cluster.nodes(), &vms).len()
        };
        assert_eq!([1025, 1030].map(moves), [0, 1]);
    }

    #[test]
    fn a_full_cluster_takes_no_more_but_can_be_drained() {
        let mut cluster = Cluster::new(&[2, 1025]);
        let vms = running(&mut cluster, &[1024]);
        let (vm, mut nodes) = (vms.values().next().unwrap(), cluster.nodes());
        assert_eq!(drain(id(1), &nodes, &vms).targets[&vm.id], id(2));
        let check = |before| spare::check(&nodes, before, std::slice::from_ref(vm)).is_ok();
        assert_eq!([&vms, &BTreeMap::new()].map(check), [true, false]);
        nodes.remove(&id(2));
        assert!(place(&spec(1, false), 1, &nodes, &vms).is_err());
        assert!(room_to_grow(vm, &vm.spec, &nodes, &vms).unwrap() < GIB);
    }
}
