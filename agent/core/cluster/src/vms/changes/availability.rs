//! The state of high availability, and the requests of people for another primary, a fence or a hold. Times are seconds since
//! 1970-01-01 UTC.

use trilith_protocol::keeper::Handover;
use trilith_types::names::NodeId;

use super::Cluster;
use super::places::keepers;
use crate::fencing::{self, Availability, Fence, Hold, LONGEST_HOLD, NEVER_REPORTED, Node};
use crate::records::stored::shutdown::{Progress, Reading};
use crate::records::{Key, Refusal, Snapshot, Transaction};

/// The state of high availability.
pub fn view(cluster: Cluster<'_>, now: u64) -> Availability {
    let (nodes, records) = (keepers(cluster), cluster.records);
    let name = |id: NodeId| cluster.names.get(&id).cloned();
    let fence = |id: &NodeId| Some((name(*id)?, records.fences.get(id)?.value.clone()));
    let unprotected = nodes.iter().filter(|(_, node)| !node.is_protected());
    Availability {
        primary: fencing::primary(&nodes).and_then(name),
        hold: records.hold.as_ref().map(|it| it.value.clone()).filter(|it| now < it.until),
        shutdown: Progress::of(records, cluster.names),
        ups: Reading::of(records),
        silent: fencing::silent(&nodes).into_iter().filter_map(name).collect(),
        fences: nodes.keys().filter_map(fence).collect(),
        unprotected: unprotected.filter_map(|(id, _)| name(*id)).collect(),
        bmcs: records.bmcs.iter().filter_map(|(id, why)| Some((name(*id)?, why.clone()))).collect(),
        fencing_off: fencing::unconfirmed(&nodes)
            .map(|all| all.into_iter().filter_map(name).collect()),
        ill: nodes
            .iter()
            .filter_map(|(id, it)| Some((name(*id)?, it.illness()?.to_owned())))
            .collect(),
    }
}

/// Requests that the node with this ID and name becomes the primary.
pub fn hand_over(cluster: Cluster<'_>, to: NodeId, name: &str) -> Result<Transaction, Refusal> {
    let is_witness = cluster.settings.nodes.get(&to).is_some_and(|it| it.witness);
    let nodes = keepers(cluster);
    if let Some(why) = is_witness.then_some("it is a witness").or(objection(nodes.get(&to))) {
        return Err(Refusal::Conflict(format!("{name} cannot be the primary: {why}")));
    }
    let number = cluster.records.handover.as_ref().map_or(1, |it| it.value.number.wrapping_add(1));
    Ok(cluster.records.put_at(&Key::handover(), &Handover { to, number }))
}

fn objection<'a>(node: Option<&'a Node<'_>>) -> Option<&'a str> {
    match node.filter(|node| node.coordinator) {
        None => Some("it is no coordinator"),
        Some(node) if !node.alive => Some("it does not answer"),
        Some(node) if node.keeper().is_none() => Some("it needs a newer release"),
        Some(node) => node.illness(),
    }
}

/// The node with this name. One that was removed from the cluster file is known by its last report.
pub fn known(cluster: Cluster<'_>, name: &str) -> Result<NodeId, Refusal> {
    let present = cluster.names.iter().find(|(_, it)| it.as_str() == name).map(|(id, _)| *id);
    let removed = cluster.records.nodes.iter().filter(|(id, _)| !cluster.names.contains_key(id));
    let removed = removed.filter(|(_, it)| it.name.as_str() == name).map(|(id, _)| *id).max();
    present.or(removed).ok_or_else(|| Refusal::missing("node", name))
}

/// Records that a witness has seen that the node with this ID and name is off.
///
/// A fence that cannot be parsed is replaced by one for the node's last boot. All its steps are repeated, and the next boot ends it.
pub fn confirm_off(
    cluster: Cluster<'_>,
    (id, name): (NodeId, &str),
    witness: &str,
    now: u64,
) -> Result<Transaction, Refusal> {
    let (witness, power) = (Some(witness.to_owned()), Some(now));
    let (key, records) = (Key::fence(id), cluster.records);
    let fence = match records.fences.get(&id).map(|old| &old.value) {
        Some(old) if old.power.is_some() => return Ok(Transaction::default()),
        Some(old) => Fence { power, witness, ..old.clone() },
        None => {
            let state = if records.contains(&key) {
                "keeps its unreadable fence until it is confirmed as off"
            } else {
                "is not fenced"
            };
            let boot = silent_boot(cluster, id)
                .map_err(|why| Refusal::Conflict(format!("{name} {state}: {why}")))?;
            Fence { boot, since: now, power, witness, unchecked: true, ..Fence::default() }
        }
    };
    Ok(key.put(&fence, records.version(&key)))
}

/// The last boot of a node that does not answer.
fn silent_boot(cluster: Cluster<'_>, id: NodeId) -> Result<String, &'static str> {
    // A node with a fence never counts as alive.
    let has_session =
        cluster.records.nodes.contains_key(&id) && cluster.records.contains(&Key::alive(id));
    if has_session && !fencing::silent(&keepers(cluster)).contains(&id) {
        return Err("it answers");
    }
    let boot = cluster.records.nodes.get(&id).map(|report| report.boot.clone());
    boot.filter(|boot| !boot.is_empty()).ok_or(NEVER_REPORTED)
}

/// The record of a hold that begins now.
pub fn hold(seconds: u64, creator: &str, now: u64) -> Result<Hold, Refusal> {
    if !(1..=LONGEST_HOLD).contains(&seconds) {
        return Err(Refusal::Wrong("a hold lasts from one second to 7 days".into()));
    }
    Ok(Hold { until: now + seconds, creator: creator.to_owned() })
}

/// Ends the hold, if there is one.
pub fn end_hold(records: &Snapshot) -> Transaction {
    records.delete(&Key::hold())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vms::changes::tests::World;
    use crate::vms::decision::tests::id;
    use trilith_protocol::keeper::Status;

    #[test]
    fn only_a_coordinator_with_a_keeper_becomes_the_primary() {
        let mut world = World::new(1);
        for (node, reason) in [(2, "no coordinator"), (1, "newer release")] {
            let refusal = hand_over(world.cluster(), id(node), "hv").unwrap_err();
            assert!(refusal.to_string().contains(reason), "{refusal}");
        }
        world.records.nodes.get_mut(&id(1)).unwrap().keeper = Some(Status::default());
        for number in [1, 2] {
            world.commit(&hand_over(world.cluster(), id(1), "hv1").unwrap());
            let handover = world.records.handover.as_ref().unwrap().value;
            assert_eq!(handover, Handover { to: id(1), number });
        }
    }

    #[test]
    fn only_a_node_that_does_not_answer_is_confirmed_as_off() {
        let off = |world: &World, node| confirm_off(world.cluster(), (id(node), "hv"), "alice", 7);
        let mut world = World::new(1);
        for (node, reason) in [(2, "it answers"), (3, NEVER_REPORTED)] {
            assert!(off(&world, node).unwrap_err().to_string().ends_with(reason), "{node}");
        }
        world.commit(&world.records.delete(&Key::alive(id(2))));
        world.commit(&Key::fence(id(1)).put(&Fence::default(), None));
        for (node, boot, unchecked) in [(2, "b", true), (1, "", false)] {
            world.commit(&off(&world, node).unwrap());
            let it = &world.records.fences[&id(node)].value;
            assert_eq!((it.boot.as_str(), it.unchecked, it.power), (boot, unchecked, Some(7)));
            assert!(off(&world, node).unwrap().is_empty());
        }
    }

    #[test]
    fn unreadable_fence_is_replaced_only_when_its_node_does_not_answer() {
        let off = |world: &World| confirm_off(world.cluster(), (id(2), "hv2"), "alice", 7);
        let mut world = World::new(1);
        world.records.set_unreadable(&Key::fence(id(2)));
        let refusal = off(&world).unwrap_err().to_string();
        assert!(refusal.contains("unreadable") && refusal.ends_with("it answers"), "{refusal}");
        world.commit(&world.records.delete(&Key::alive(id(2))));
        world.commit(&off(&world).unwrap());
        let it = &world.records.fences[&id(2)].value;
        assert_eq!((it.boot.as_str(), it.unchecked, it.storage), ("b", true, None));
    }

    #[test]
    fn hold_is_limited_and_ends() {
        assert!(hold(0, "alice", 7).is_err() && hold(LONGEST_HOLD + 1, "alice", 7).is_err());
        let mut world = World::new(1);
        world.commit(&Key::hold().put(&hold(60, "alice", 7).unwrap(), None));
        assert_eq!([66, 67].map(|now| view(world.cluster(), now).hold.is_some()), [true, false]);
        world.commit(&end_hold(&world.records));
        assert!(world.records.hold.is_none() && end_hold(&world.records).is_empty());
    }

    #[test]
    fn unreadable_hold_can_be_ended() {
        let mut records = Snapshot::default();
        records.set_unreadable(&Key::hold());
        assert!(!records.after(&end_hold(&records)).unwrap().contains(&Key::hold()));
    }
}
