use super::*;
use crate::records::format::NEWEST;
use crate::replicas::api::{DemoteReplica, DrillReplica, PromoteReplica};
use crate::replicas::peers::Peer;
use crate::vms::changes::tests::{World, vm};

const BY: Author<'static> =
    Author { name: "alice", now: 7, random: String::new, new_id: String::new };

fn request(to: &str) -> ReplicateVm {
    ReplicateVm { to: to.to_owned().try_into().unwrap(), every: 900, rate: None }
}

/// `web01` is replicated to `cellar`. `shed` is another peer.
fn source() -> World {
    let mut world = World::new(NEWEST);
    let peers = ["cellar", "shed"].map(|name| Transaction::create(&Peer::new(request(name).to)));
    world.commit(&peers.into_iter().collect());
    world.commit(&Transaction::create(&vm()));
    let (replica, vm) = replicated(&world.records, "web01", &request("cellar"), BY).unwrap();
    world.commit(&world.records.put(&vm.unwrap()).and(Transaction::create(&replica)));
    world
}

#[test]
fn vm_has_one_replica_whose_peer_stays() {
    let World { records, .. } = source();
    for (peer, has_replica) in [("cellar", true), ("shed", false)] {
        assert_eq!(replicated(&records, "web01", &request(peer), BY).is_ok(), has_replica);
        assert_eq!(peers::remove(&records, peer).is_err(), has_replica);
    }
}

#[test]
fn source_refuses_the_actions_of_other_roles_and_writes_only_changes() {
    let world = source();
    let (cluster, id) = (world.cluster(), vm().id);
    let promote = PromoteReplica::default();
    for (done, reason) in [
        (
            edited(cluster, &id, |it| actions::promote(cluster, it, "web01", &promote, BY)),
            "not the standby",
        ),
        (
            edited(cluster, &id, |it| {
                actions::drill(cluster, it, "web01", DrillReplica::default(), BY)
            }),
            "not the standby",
        ),
        (
            edited(cluster, &id, |it| {
                actions::demote(cluster, it, "web01", DemoteReplica::default(), BY)
            }),
            "not superseded",
        ),
        (edited(cluster, &id, |it| actions::cancel_move(it, "web01")), "does not move"),
    ] {
        assert!(done.unwrap_err().to_string().contains(reason), "{reason}");
    }
    assert!(edited(cluster, &id, |_| Ok(())).unwrap().is_empty());
    let stamped = edited(cluster, &id, |it| it.both().map(|(_, vm)| vm.created = 9));
    assert_eq!(stamped.unwrap().len(), 2);
}

#[test]
fn a_person_permits_one_start_of_a_waiting_vm() {
    let (mut world, id) = (source(), vm().id);
    let start = |world: &World| edited(world.cluster(), &id, |it| actions::start(it, "web01"));
    let waits = |world: &World| all(&world.records, 7).replicas[0].waits;
    let switch_on = |it: &mut Edit| {
        let (_, vm) = it.both()?;
        (vm.power, vm.place.start) = (trilith_types::vms::Power::On, None);
        Ok(())
    };
    world.commit(&edited(world.cluster(), &id, switch_on).unwrap());
    assert!(waits(&world));
    world.commit(&start(&world).unwrap());
    assert!(!waits(&world));
    assert_eq!(all(&world.records, 7).replicas[0].epoch, 1);
    assert!(start(&world).unwrap_err().to_string().contains("does not wait for its peer"));
}
