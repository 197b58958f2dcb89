//! Nodes whose running VMs need more memory than the node has for them, if the whole [`overhead`] counts. Recoveries,
//! upgrades and moves may fill a node that far, and a VM of `virsh` passes no check.

use std::collections::BTreeMap;

use trilith_types::names::{NodeId, NodeName};
use trilith_types::status::hosting::Hosting;

use super::account::{self, Account, Need};
use super::starts::TOLERANCE;
use super::{Node, overhead};
use crate::vms::Vm;

/// A node that is too full.
#[derive(Debug, Clone, Copy)]
pub struct Excess<'a> {
    /// Its name.
    pub node: &'a NodeName,
    /// The memory that it lacks, in bytes.
    pub bytes: u64,
    /// The name of the smallest VM whose move ends this, or else of the largest that can move, with a node that has room.
    pub relief: Option<(&'a str, &'a NodeName)>,
}

/// The nodes that lack more than a start tolerates. `vms`: all VMs on record.
pub fn all<'a>(nodes: &BTreeMap<NodeId, Node<'a>>, vms: &[&'a Vm]) -> Vec<Excess<'a>> {
    let records: BTreeMap<&str, &Vm> = vms.iter().map(|vm| (vm.id.as_str(), *vm)).collect();
    let accounts = account::all(nodes, vms.iter().copied(), |vm| Some(vm.destination()));
    let excess = |own: &Account<'a>| {
        // A node that should run no VMs reports no memory for them.
        let hosting = own.node.hosting.filter(|_| !own.node.without_vms)?;
        let bytes = Some(lack(hosting, &records)).filter(|it| *it > TOLERANCE)?;
        let movable = hosting.vms.iter().filter(|(_, seen)| seen.stuck.is_none());
        let moves = movable.filter_map(|(id, seen)| {
            let vm = records.get(id.as_str()).copied().filter(|it| it.destination() == own.id)?;
            let need = Need { running: Some((hosting, seen)), ..Need::of(vm) };
            let fits = |it: &&Account<'a>| {
                it.id != own.id && it.safe() >= need.whole && it.objections(&need).is_empty()
            };
            let to = accounts.values().filter(fits).max_by_key(|it| it.safe())?;
            Some((need.whole, (vm.name.as_str(), to.node.name)))
        });
        let best = moves.min_by_key(|(whole, _)| (*whole < bytes, whole.abs_diff(bytes)));
        Some(Excess { node: own.node.name, bytes, relief: best.map(|it| it.1) })
    };
    accounts.values().filter_map(excess).collect()
}

/// The bytes that a node lacks for its running VMs. `records`: the VMs on record, by their IDs.
fn lack(hosting: &Hosting, records: &BTreeMap<&str, &Vm>) -> u64 {
    let extras = hosting.vms.iter().map(|(id, seen)| {
        let record = records.get(id.as_str()).copied();
        record.map_or_else(|| overhead::reported(seen) - seen.takes(), overhead::extra)
    });
    extras.fold(hosting.deficit, u64::saturating_add).saturating_sub(hosting.room)
}

#[cfg(test)]
mod tests {
    use super::super::moves::tests::running;
    use super::super::tests::{Cluster, GIB};
    use super::*;

    /// The lacking GiB and the advice, for VMs with this memory on the first of nodes with this room, all in GiB.
    fn found(rooms: &[u64], memories: &[u64], deficit: u64) -> Vec<(u64, String)> {
        let mut cluster = Cluster::new(rooms);
        let vms = running(&mut cluster, memories);
        cluster.hostings[0].deficit = deficit;
        let vms: Vec<&Vm> = vms.values().collect();
        let advice = |it: Excess<'_>| it.relief.map_or_default(|(vm, to)| format!("{vm} to {to}"));
        all(&cluster.nodes(), &vms).into_iter().map(|it| (it.bytes / GIB, advice(it))).collect()
    }

    #[test]
    fn a_node_without_room_for_the_overhead_is_found_with_the_move_that_helps() {
        // The page tables of these VMs take a little more than 2 GiB.
        let memories = [1, 8, 64, 1024];
        assert_eq!(found(&[3, 100], &memories, 0), []);
        assert_eq!(found(&[0, 4, 100], &memories, 0), [(2, "vm1 to n3".to_owned())]);
        assert_eq!(found(&[0, 4], &memories, 0), [(2, "vm0 to n2".to_owned())]);
        assert_eq!(found(&[0, 1], &memories, 0), [(2, String::new())]);
    }

    #[test]
    fn a_deficit_counts_beyond_what_a_start_tolerates() {
        assert_eq!(found(&[0], &[1], TOLERANCE), []);
        assert_eq!(found(&[0], &[1], GIB), [(1, String::new())]);
    }
}
