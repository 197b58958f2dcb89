use std::time::Duration;

use tokio::io::AsyncWriteExt as _;
use tokio::time::sleep;
use trilith_config::cluster_file::NetworkName;
use trilith_host::net::Address;
use trilith_protocol::keeper::filter::Table;
use trilith_protocol::keeper::{Lease, Orders, SOCKET};
use trilith_types::names::{NodeId, VmId};

use super::nftables::{Nftables, PORTS};
use super::{UNIT, can_send, holds_floating, ignores, qemu_starts, set_cable, stop, systemd};
use crate::cluster::{Shape, config, start};
use crate::contract::nftables::{CARD, check};
use crate::world::network::{Disturbance, connect};
use crate::world::{simulate, world};

fn id(number: u16) -> NodeId {
    number.try_into().unwrap()
}

/// Runs a test in a cluster that has settled.
fn in_cluster(nodes: u16, test: impl AsyncFnOnce() + Send) {
    let run = async move || {
        start().await.unwrap();
        sleep(Duration::from_secs(30)).await;
        test().await;
    };
    simulate(config(nodes), 1, run).unwrap();
}

/// Lets time pass, in which two nodes must never have the floating address. Returns the one that has it at the end.
async fn primary_after(millis: u64) -> Option<NodeId> {
    let holders =
        || world().servers.keys().copied().filter(|it| holds_floating(*it)).collect::<Vec<_>>();
    for _ in 0..millis / 10 {
        sleep(Duration::from_millis(10)).await;
        assert!(holders().len() <= 1, "{:?}", holders());
    }
    holders().pop()
}

/// Gives orders in the place of a node's controller.
async fn order(node: u16, orders: &Orders) {
    let server = world().server(id(node));
    server.process("controller").unwrap().stop();
    let mut socket = connect(server, Address::Unix(SOCKET.into())).await.unwrap();
    let line = serde_json::to_string(orders).unwrap() + "\n";
    socket.write_all(line.as_bytes()).await.unwrap();
    sleep(Duration::from_secs(1)).await;
}

#[test]
fn the_model_of_nftables_keeps_the_contract() {
    let run = async || {
        let nftables = Nftables::default();
        let passes = |_| nftables.passes_card(Table::of_vms(true), PORTS, CARD);
        check(&mut nftables.clone(), passes).await
    };
    simulate(config(1), 1, run).unwrap().unwrap();
}

#[test]
fn the_times_are_read_from_the_unit() {
    assert_eq!(systemd::setting("WatchdogSec"), Duration::from_mins(5));
    let pauses = [0, 2, 4, 9].map(|earlier| (systemd::pause(earlier).as_micros() + 500) / 1000);
    assert_eq!(pauses, [100, 447, 2000, 2000]);
}

#[test]
fn a_primary_that_hangs_loses_its_address_and_is_restarted() {
    in_cluster(3, async || {
        let old = primary_after(0).await.unwrap();
        let process = world().server(old).process(UNIT).unwrap();
        process.stop();
        assert_eq!(primary_after(Lease::Primary.lasts()).await, None);
        assert!(primary_after(10_000).await.is_some_and(|new| new != old));
        assert!(!process.has_ended());
        primary_after(6000).await.unwrap();
        assert!(process.has_ended() && world().server(old).process(UNIT).unwrap().is_running());
    });
}

#[test]
fn a_primary_that_stops_hands_over_before_its_lease_would_end() {
    in_cluster(3, async || {
        let old = primary_after(0).await.unwrap();
        stop(old).await;
        assert!(primary_after(500).await.is_some_and(|new| new != old));
    });
}

#[test]
fn a_primary_without_a_carrier_is_replaced() {
    in_cluster(3, async || {
        let old = primary_after(0).await.unwrap();
        set_cable(old, NetworkName::Upstream, false);
        assert!(primary_after(5000).await.is_some_and(|new| new != old));
    });
}

#[test]
fn a_card_sends_only_with_a_lease() {
    in_cluster(4, async || {
        let vm = VmId::try_from("00000000-0000-4000-8000-000000000001".to_owned()).unwrap();
        qemu_starts(id(4), &vm, vec![CARD]);
        let protected = Some([(vm.clone(), vec![CARD])].into());
        order(4, &Orders { protected, ..Orders::default() }).await;
        let cut = Disturbance { from: None, to: Some(id(4)), network: None, delay: None };
        world().network.disturb(cut);
        sleep(Duration::from_secs(3)).await;
        assert!(can_send(id(4), &vm));
        sleep(Duration::from_secs(1)).await;
        assert!(!can_send(id(4), &vm));
        world().network.heal(cut);
        sleep(Duration::from_secs(1)).await;
        assert!(can_send(id(4), &vm));
    });
}

#[test]
fn the_witness_chooses_one_of_two_servers_that_are_apart() {
    let run = async || {
        start().await.unwrap();
        sleep(Duration::from_secs(30)).await;
        let ignored = || [1, 2].map(|it| ignores(&world().server(id(3)), id(it)));
        for network in [None, Some(NetworkName::Storage)] {
            let cut = Disturbance { from: Some(id(2)), to: Some(id(1)), network, delay: None };
            world().network.disturb(cut);
            assert!(primary_after(20_000).await.is_some());
            assert!(ignored()[0] != ignored()[1], "{network:?}");
            world().network.heal(cut);
            assert!(primary_after(20_000).await.is_some());
            assert_eq!(ignored(), [false, false], "{network:?}");
        }
        let cut = Disturbance { from: Some(id(1)), to: Some(id(2)), network: None, delay: None };
        world().network.disturb(cut);
        let primary = primary_after(20_000).await;
        let [chosen, other] = if ignored()[1] { [1, 2] } else { [2, 1] }.map(|it| Some(id(it)));
        assert_eq!(primary, chosen);
        world().network.disturb(Disturbance { from: chosen, to: None, ..cut });
        assert_eq!(primary_after(20_000).await, other, "the other server takes over");
        assert_eq!(ignored(), [false, false]);
    };
    let shape = Shape { osds: 2, witness: true, ..Shape::plain(3) };
    simulate(shape.config().unwrap(), 1, run).unwrap();
}

#[test]
fn a_fenced_node_reboots() {
    in_cluster(4, async || {
        let server = world().server(id(4));
        let (boot, fenced) = (server.power(), [(id(4), server.boot_id())].into());
        order(1, &Orders { fenced, ..Orders::default() }).await;
        tokio::time::timeout(Duration::from_mins(30), server.leaves(boot)).await.unwrap();
    });
}

#[test]
fn the_coordinators_correct_a_wrong_clock() {
    in_cluster(3, async || {
        let server = world().server(id(2));
        server.clock_error.with(|error| *error = 3_600_000);
        sleep(Duration::from_secs(15)).await;
        assert!(server.clock_error.with(|error| error.abs()) <= 2000);
    });
}
