//! Drains a node, and ends the drain.

use std::collections::BTreeSet;

use trilith_types::names::{NodeId, VmId};

use super::{Cluster, Draft, places};
use crate::records::{Key, Refusal, Snapshot, Transaction};
use crate::vms::Vm;
use crate::vms::moves::{Fallback, requested};
use crate::vms::placement::moves::{self, Moves};

/// Maximum of VMs in one transaction, which ZooKeeper limits to 1 MB.
const MOST: usize = 400;

/// Marks a node as drained, and requests the moves of its VMs.
pub fn begin(cluster: Cluster<'_>, node: NodeId, fallback: Fallback) -> Result<Draft, Refusal> {
    let vms = leaving(cluster, node)?.into_iter().map(|vm| vm.with_fallback(fallback));
    Ok(Draft { vms: vms.collect(), also: mark(cluster.records, node, true) })
}

/// Removes the mark, and keeps the VMs on the node that still wait for their move.
pub fn end(cluster: Cluster<'_>, node: NodeId) -> Result<Transaction, Refusal> {
    let vms = cluster.records.vms.values().map(|vm| &vm.value);
    let waiting = vms.filter(|vm| vm.place.node == node && vm.moving.is_some()).take(MOST);
    let mut vms: Vec<Vm> = waiting.map(|vm| requested(vm, node, 0)).collect();
    Ok(cluster.replace(&mut vms)?.and(mark(cluster.records, node, false)))
}

/// Removes the marks of nodes that the cluster file no longer has, so that a later node with the same ID gets VMs. `None`:
/// there are no such marks.
pub fn forget_removed(
    records: &Snapshot,
    is_member: impl Fn(&NodeId) -> bool,
) -> Option<Transaction> {
    let before = &records.drained.as_ref()?.value;
    let kept: BTreeSet<NodeId> = before.iter().copied().filter(is_member).collect();
    (kept != *before).then(|| records.put_at(&Key::drained(), &kept))
}

/// The new records of all VMs that leave a node, also of those that were about to.
fn leaving(cluster: Cluster<'_>, node: NodeId) -> Result<Vec<Vm>, Refusal> {
    let (nodes, vms) = (places::nodes(cluster), places::vms(cluster.records));
    let Moves { targets, stuck } = moves::drain(node, &nodes, &vms);
    if !stuck.is_empty() {
        let each = stuck.iter().map(|(name, why)| format!("\n  {name}: {why}"));
        let each = each.collect::<String>();
        return Err(Refusal::conflict(format!("nothing changes, because VMs cannot move:{each}")));
    }
    let number = places::next(cluster.records);
    let moved = |(id, to): (&VmId, &NodeId)| Some(requested(vms.get(id)?, *to, number));
    let already = vms.values().filter(|vm| vm.place.node == node && vm.open_move().is_some());
    let already = already.filter(|vm| !targets.contains_key(&vm.id)).cloned();
    let mut all: Vec<Vm> = targets.iter().filter_map(moved).chain(already).collect();
    all.sort_by(|one, other| one.name.cmp(&other.name));
    if all.len() > MOST {
        return Err(Refusal::conflict(format!(
            "{} VMs would move, and a drain moves at most {MOST}: move some with `trilith vm move` first",
            all.len()
        )));
    }
    Ok(all)
}

/// The change that marks a node as drained, or removes the mark.
fn mark(records: &Snapshot, node: NodeId, drained: bool) -> Transaction {
    let mut nodes = records.drained.as_ref().map_or_default(|before| before.value.clone());
    if drained {
        nodes.insert(node);
    } else {
        nodes.remove(&node);
    }
    places::chosen(records).and(records.put_at(&Key::drained(), &nodes))
}
