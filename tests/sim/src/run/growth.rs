//! The requests to ZooKeeper at several sizes of a cluster.

use serde_json::{Value, json};
use trilith_core::types::names::NodeId;

use super::*;
use crate::api;
use crate::operator::creation;

fn id(number: u16) -> NodeId {
    NodeId::try_from(number).unwrap()
}

/// Sends a request to a coordinator, and waits for its effects. Returns whether it was accepted.
async fn post(path: &str, body: Value) -> bool {
    let answer = api::request(id(1), "POST", path, Some(body), None).await;
    sleep(Duration::from_secs(20)).await;
    answer.is_ok_and(|(status, _)| status < 300)
}

/// Moves the VM, unless it is on this node.
async fn move_to(node: u16) {
    let is_there = || {
        let records = records();
        let vm = records.vm(1).unwrap();
        vm.place.node == id(node) && vm.moving.is_none() && vm.targets.nodes.is_empty()
    };
    assert!(is_there() || post("/v1/vms/vm1/move", json!({"to": format!("n{node}")})).await);
    let end = Instant::now() + Duration::from_mins(3);
    while !is_there() {
        assert!(Instant::now() < end, "vm1 has not arrived: {:?}", records().vm(1));
        sleep(Duration::from_secs(1)).await;
    }
    sleep(Duration::from_secs(5)).await;
}

/// The requests for a move of a VM from one hypervisor to another.
fn requests_for_a_move(nodes: u16, is_large: bool) -> u64 {
    let main = async move || {
        zookeeper::set_large(is_large);
        node::vms::set_guests(1000..=1000, 3000..=3000);
        set_up(0).await.unwrap();
        while !post("/v1/vms", creation(1)).await {
            assert!(world().elapsed() < SETUP, "cannot create vm1");
        }
        move_to(4).await;
        // The first scheduled backup begins within a minute, and has requests of its own.
        sleep(Duration::from_secs(90).saturating_sub(world().elapsed())).await;
        let before = zookeeper::requests_for_entries();
        move_to(5).await;
        zookeeper::requests_for_entries() - before
    };
    simulate(cluster::config(nodes), 1, main).unwrap()
}

#[test]
fn requests_for_a_move_do_not_grow_with_a_large_cluster() {
    let (few, many) = (requests_for_a_move(5, true), requests_for_a_move(15, true));
    // Coordinators sometimes read two changes with one request.
    assert!(many <= few + few / 4, "{few} requests with 5 nodes, and {many} with 15");
    let all = requests_for_a_move(15, false);
    assert!(all > many + many / 2, "{all} requests if all nodes read, and otherwise {many}");
}
