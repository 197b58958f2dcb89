//! Chooses the node that each VM moves to before its own node restarts, and finds the VMs that cannot move.
//!
//! The method is best fit: the largest VM comes first, and each VM goes to the node with the least free memory that is
//! enough for it, which keeps large gaps for large VMs. Nodes that already run the new release are preferred, because a
//! VM there does not have to move again in this rollout. Room for the whole [`overhead`] of QEMU counts even more. If some
//! VM finds no node in this way, the preferences are dropped.
//!
//! The result depends on the nodes' reports alone, so every node computes the same.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::health::Vms;
use super::{Member, Request};
use crate::cluster::drain::Move;
use crate::cluster::vms::placement::overhead;
use crate::types::names::{NodeId, NodeName, size};
use crate::types::networks::functions::{self, Counts};
use crate::types::status::hosting::{Hosting, Vm};

/// A node that VMs can move to.
#[derive(Clone)]
struct Place<'a> {
    name: &'a NodeName,
    hosting: &'a Hosting,
    /// Whether the node already runs the new release.
    done: bool,
    /// The memory that is still free for VMs, in bytes.
    room: u64,
    /// The part of it that is left after the whole [`overhead`] of the VMs there.
    safe: u64,
    /// The virtual functions that are still free.
    functions: Counts,
}

/// The nodes that come first.
#[derive(Clone, Copy)]
struct Prefer {
    /// Those with room for the whole [`overhead`].
    safe: bool,
    /// Those that already run the new release.
    done: bool,
}

/// The VMs of a node and their target nodes. `None`: libvirt does not answer there.
pub(super) fn vms(
    nodes: &BTreeMap<NodeId, Member>,
    from: NodeId,
    request: Option<&Request>,
) -> Option<Vms> {
    let own = nodes.get(&from).filter(|member| member.silent.is_none());
    let parts = &own?.report.as_ref()?.parts;
    let Some(hosting) = &parts.hosting else { return parts.vms.map(untold) };
    let places = places(nodes, from, request);
    Some(best_plan(hosting, &places))
}

/// The plan with the most preferences among those that leave the fewest VMs behind.
fn best_plan(own: &Hosting, places: &BTreeMap<NodeId, Place<'_>>) -> Vms {
    let plan = |(safe, done)| assign(own, places.clone(), Prefer { safe, done });
    let first = plan((true, true));
    if first.stuck.is_empty() {
        return first;
    }
    let others = [(true, false), (false, true), (false, false)].map(plan);
    others
        .into_iter()
        .fold(first, |best, it| if it.stuck.len() < best.stuck.len() { it } else { best })
}

/// The VMs of a node whose older release reports only their number: none of them can be moved automatically.
fn untold(running: u32) -> Vms {
    let why = "the release on this node does not report its VMs: move them by hand";
    let stuck = (running > 0).then(|| (format!("each of {running} VMs"), why.to_owned()));
    Vms { running, stuck: stuck.into_iter().collect(), moves: Vec::new() }
}

/// All other nodes that answer, run a proven release and are not skipped by the rollout.
fn places<'a>(
    nodes: &'a BTreeMap<NodeId, Member>,
    from: NodeId,
    request: Option<&Request>,
) -> BTreeMap<NodeId, Place<'a>> {
    let left_out = |id: &NodeId| request.is_some_and(|request| request.without.contains(id));
    let place = |(id, member): (&NodeId, &'a Member)| {
        let hosting = member.report.as_ref()?.parts.hosting.as_ref()?;
        let done = request.is_some_and(|request| member.has(&request.version));
        let extras = hosting.vms.values().map(|vm| overhead::reported(vm) - vm.takes());
        let place = Place {
            name: &member.name,
            hosting,
            done,
            room: hosting.room,
            safe: extras.fold(hosting.room, u64::saturating_sub),
            functions: hosting.free_functions(),
        };
        (*id != from && !left_out(id) && member.is_sound()).then_some((*id, place))
    };
    nodes.iter().filter_map(place).collect()
}

/// Assigns each VM to a node.
fn assign(own: &Hosting, mut places: BTreeMap<NodeId, Place<'_>>, prefer: Prefer) -> Vms {
    let mut all: Vec<(&String, &Vm)> = own.vms.iter().collect();
    all.sort_by_key(|(uuid, machine)| (Reverse(machine.memory), &machine.name, *uuid));
    let running = u32::try_from(all.len()).unwrap_or(u32::MAX);
    let mut machines = Vms { running, ..Vms::default() };
    for (uuid, machine) in all {
        match choose((uuid, machine), own, &places, prefer) {
            Ok((id, takes)) => {
                let Some(place) = places.get_mut(&id) else { continue };
                place.room = place.room.saturating_sub(takes);
                if takes > 0 {
                    place.safe = place.safe.saturating_sub(overhead::reported(machine));
                    functions::take(&mut place.functions, &machine.functions);
                }
                let (name, to) = (machine.name.clone(), place.name.clone());
                machines.moves.push(Move {
                    vm: uuid.clone(),
                    name,
                    to,
                    number: None,
                    steady: false,
                });
            }
            Err(why) => _ = machines.stuck.insert(machine.name.clone(), why),
        }
    }
    machines
}

/// The target node of one VM, and the memory in bytes that it takes there.
///
/// # Errors
/// The reason why the VM cannot move.
fn choose(
    (uuid, machine): (&String, &Vm),
    own: &Hosting,
    places: &BTreeMap<NodeId, Place<'_>>,
    prefer: Prefer,
) -> Result<(NodeId, u64), String> {
    if let Some(why) = &machine.stuck {
        return Err(why.clone());
    }
    // While a VM moves, both nodes report it, and the target node has already reserved its memory.
    if let Some((id, _)) = places.iter().find(|(_, it)| it.hosting.vms.contains_key(uuid)) {
        return Ok((*id, 0));
    }
    let mut left: Vec<(NodeId, &Place<'_>)> = places.iter().map(|(id, it)| (*id, it)).collect();
    if left.is_empty() {
        return Err("no other node answers with a proven release and its free memory".into());
    }
    keep_compatible(&mut left, machine, own)?;
    left.retain(|(_, it)| functions::shortage(&it.functions, &machine.functions).is_none());
    if left.is_empty() {
        return Err("no other node has free virtual functions for its cards".into());
    }
    let takes = machine.takes();
    let most = left.iter().max_by_key(|(id, it)| (it.room, *id)).copied();
    left.retain(|(_, it)| it.room >= takes);
    let wanted = if prefer.safe { overhead::reported(machine) } else { 0 };
    let best = left
        .iter()
        .min_by_key(|(id, it)| (it.safe < wanted, prefer.done && !it.done, it.room, *id));
    best.map(|(id, _)| (*id, takes)).ok_or_else(|| no_room(takes, most.map(|(_, it)| it)))
}

/// Removes the nodes whose QEMU or CPUs cannot take over a VM. The error is the reason why none is left.
fn keep_compatible(
    left: &mut Vec<(NodeId, &Place<'_>)>,
    machine: &Vm,
    own: &Hosting,
) -> Result<(), String> {
    left.retain(|(_, it)| it.hosting.qemu >= own.qemu);
    if left.is_empty() {
        return Err("every other node has an older QEMU".into());
    }
    left.retain(|(_, it)| it.hosting.has_machine_type(machine));
    if left.is_empty() {
        return Err("no other QEMU has its old machine type: stop and start it".into());
    }
    left.retain(|(_, it)| !machine.passthrough || own.has_same_processor(it.hosting));
    if left.is_empty() {
        return Err("its CPU is `host-passthrough`, and no other node has this processor".into());
    }
    let missing = |place: &Place<'_>| own.missing_features(machine, place.hosting);
    let least = left.iter().map(|(_, it)| missing(it)).min_by_key(|it| it.names().count());
    if let Some(least) = least.filter(|least| !least.is_empty()) {
        return Err(format!("it needs {least}, and no other node has one with all its features"));
    }
    left.retain(|(_, it)| missing(it).is_empty());
    left.retain(|(_, it)| it.hosting.can_run(machine.cpus));
    if left.is_empty() {
        let cpus = machine.cpus;
        return Err(format!("it has {cpus} CPUs, which is too many for every other node"));
    }
    Ok(())
}

fn no_room(takes: u64, most: Option<&Place<'_>>) -> String {
    let most = most.map(|it| format!(", the most is {} on {}", size(it.room), it.name));
    format!(
        "it needs {} of memory, and no other node has that much free{}",
        size(takes),
        most.unwrap_or_default()
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::vms::decision::tests::id;

    /// The targets of VMs of these sizes among two nodes with this room, all in GiB.
    fn targets(sizes: &[u64], rooms: [u64; 2]) -> Vec<String> {
        let vm = |gib: &u64| (gib.to_string(), Vm { memory: gib << 30, ..Vm::default() });
        let own = Hosting { vms: sizes.iter().map(vm).collect(), ..Hosting::default() };
        let names = ["n1", "n2"].map(|name| NodeName::try_from(name.to_owned()).unwrap());
        let hosting = &Hosting::default();
        let place = |at: usize| {
            let (name, room) = (&names[at], rooms[at] << 30);
            Place { name, hosting, done: at == 0, room, safe: room, functions: Counts::default() }
        };
        let plan = best_plan(&own, &[(id(1), place(0)), (id(2), place(1))].into());
        plan.moves.iter().map(|it| it.to.to_string()).collect()
    }

    #[test]
    fn room_for_the_whole_overhead_is_preferred_but_not_required() {
        assert_eq!(targets(&[1024], [1025, 1030]), ["n2"]);
        assert_eq!(targets(&[1024], [1025, 1]), ["n1"]);
        assert_eq!(targets(&[1024, 601, 600], [1025, 1210]), ["n1", "n2", "n2"]);
    }
}
