//! The requests to ZooKeeper at several sizes of a cluster.

use serde_json::{Value, json};
use trilith_cluster::records::Key;
use trilith_cluster::rollout::View;
use trilith_node::render::rollout::settings::PATH;
use trilith_types::names::NodeId;

use super::*;
use crate::operator::creation;
use crate::{api, backups};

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

async fn start_with_a_vm_on_node_4(is_large: bool) {
    zookeeper::set_large(is_large);
    node::vms::set_guests(1000..=1000, 3000..=3000);
    set_up(0).await.unwrap();
    while !post("/v1/vms", creation(1)).await {
        assert!(world().elapsed() < SETUP, "cannot create vm1");
    }
    move_to(4).await;
    // The first scheduled backup begins within a minute, and has requests of its own.
    sleep(Duration::from_secs(90).saturating_sub(world().elapsed())).await;
}

/// Ends the sessions of a coordinator and of node 4, in a cluster of this size. Only the coordinator returns at once.
async fn lose_sessions(nodes: usize) {
    zookeeper::set_size(nodes);
    [1, 4].map(id).into_iter().for_each(zookeeper::expire_sessions);
    sleep(Duration::from_secs(10)).await;
    let has_session = |node| zookeeper::entry(&Key::alive(id(node)).path()).is_some();
    assert_eq!([1, 4].map(has_session), [true, false]);
}

/// The requests for a move of a VM from one hypervisor to another.
fn requests_for_a_move(nodes: u16, is_large: bool) -> u64 {
    let main = async move || {
        start_with_a_vm_on_node_4(is_large).await;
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

async fn power_off_moves_the_vm() {
    node::poweroff(id(4));
    sleep(Duration::from_mins(3)).await;
    assert_ne!(records().vm(1).unwrap().place.node, id(4));
    assert!(node::vms::ends().is_empty(), "the guest was shut down instead of moved");
}

#[test]
fn a_hypervisor_that_waits_for_a_new_session_moves_its_vms_when_it_shuts_down() {
    let main = async || {
        start_with_a_vm_on_node_4(true).await;
        lose_sessions(100_000).await;
        power_off_moves_the_vm().await;
    };
    simulate(cluster::config(4), 1, main).unwrap();
}

#[test]
fn a_hypervisor_that_waits_for_its_first_session_moves_its_vms_when_it_shuts_down() {
    let main = async || {
        start_with_a_vm_on_node_4(true).await;
        zookeeper::set_size(100_000);
        world().server(id(4)).process("controller").unwrap().kill();
        sleep(Duration::from_secs(30)).await;
        assert!(zookeeper::entry(&Key::alive(id(4)).path()).is_none());
        zookeeper::slow(Duration::from_millis(100));
        power_off_moves_the_vm().await;
    };
    simulate(cluster::config(4), 1, main).unwrap();
}

#[test]
fn a_backup_waits_for_the_session_of_a_hypervisor() {
    let main = async || {
        start_with_a_vm_on_node_4(true).await;
        let count = || backups::stored().values().filter(|it| it.snapshot.is_some()).count();
        let before = count();
        lose_sessions(4096).await;
        assert!(post(&format!("/v1/targets/{}/backups", api::TARGET), json!({"vms": []})).await);
        sleep(Duration::from_mins(10)).await;
        assert_eq!(count(), before + 1);
    };
    simulate(cluster::config(4), 1, main).unwrap();
}

#[test]
fn the_monitor_has_no_moves_planned_while_there_is_no_rollout() {
    let main = async || {
        start_with_a_vm_on_node_4(false).await;
        let path = format!("{PATH}?brief=true");
        let brief: View = node::forward(id(1), "GET", &path, String::new()).await.unwrap();
        assert!(brief.health.vms.is_empty() && brief.nodes.len() == 4);
        assert_eq!(node::rollout(id(1)).await.unwrap().health.vms[&id(4)].moves.len(), 1);
    };
    simulate(cluster::config(4), 1, main).unwrap();
}
