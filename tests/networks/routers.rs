//! Unfiltered ports, Ethernet addresses of other hypervisors, and rate limits.

use std::thread;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use trilith_cluster::networks::cards::UnfilteredPorts as _;
use trilith_cluster::networks::changes::ObjectChanges as _;
use trilith_nftables::{Nftables, Sets};
use trilith_protocol::keeper::filter::{Edit, Table};
use trilith_types::names::MacAddr;

use crate::services::offers;
use crate::traffic::{Frames, SILENCE, Stream, contains, frame};
use crate::world::{World, name, until};

/// An address that no card has: that of a virtual router of VRRP.
const VIRTUAL: MacAddr = MacAddr([0, 0, 0x5e, 0, 1, 1]);

/// The router `fw` on node 4 has VLAN 100 without a tag, and 101 and 102 with tags. `p` on its node is in 101, `q` on node 5
/// in 102, and `r` on its node in 103.
pub(crate) fn world() -> Result<World> {
    let mut world = World::empty(false)?;
    for id in 100..104 {
        world.network(&format!("v{id}"), json!({"trunk": "lan", "vlan": id}))?;
    }
    let unfiltered = json!({"vlans": [101, 102]});
    world.records.put_group(&name("closed")?, &serde_json::from_value(json!({"inbound": []}))?)?;
    for (vm, node, card) in [
        ("fw", 4, json!({"network": "v100", "mac": "00:50:56:00:00:01", "unfiltered": unfiltered})),
        ("p", 4, json!({"network": "v101", "mac": "bc:24:11:00:00:02"})),
        ("q", 5, json!({"network": "v102", "mac": "fe:00:00:00:00:03"})),
        // A group makes the bridges of the node track connections.
        ("r", 4, json!({"network": "v103", "groups": ["closed"]})),
    ] {
        let mut record = world.record(vm, "upstream", node)?;
        record.spec.nics = vec![serde_json::from_value(card)?];
        world.boot(vm, record)?;
    }
    let router = &world.vms["fw"].os;
    router.write_sysctl("net/ipv4/ip_forward", "1")?;
    for (vm, id) in [("p", 101), ("q", 102)] {
        router.ip(&format!(
            "link add link eth0 name v{id} up type vlan id {id}\naddress add 172.16.{id}.1/24 dev v{id}"
        ))?;
        world.vms[vm].os.ip(&format!(
            "address add 172.16.{id}.9/24 dev eth0\nroute add default via 172.16.{id}.1"
        ))?;
    }
    world.publish().map(|()| world)
}

/// Opens a packet socket at the card of a VM.
fn card(world: &World, vm: &str) -> Result<Frames> {
    let guest = &world.vms[vm];
    guest.os.enter(|| Frames::open(&format!("to{}", guest.node)))
}

/// A broadcast with these tags and this payload.
fn tagged(from: MacAddr, tags: &[u8], payload: &[u8]) -> Vec<u8> {
    let plain = frame(from, 0x88b5, payload);
    let tags: Vec<u8> = tags.iter().flat_map(|id| [0x81, 0, 0, *id]).collect();
    [&plain[..12], &tags[..], &plain[12..]].concat()
}

/// Sends frames from `fw` and `p`, and checks that exactly these reach the switch.
fn expect(world: &World, expected: &[&str]) -> Result<()> {
    let probes: [(&str, &str, MacAddr, &[u8]); 8] = [
        ("untagged", "fw", VIRTUAL, &[]),
        ("first VLAN", "fw", VIRTUAL, &[101]),
        ("second VLAN", "fw", VIRTUAL, &[102]),
        ("other network", "fw", VIRTUAL, &[103]),
        ("outside of the trunk", "fw", VIRTUAL, &[7]),
        ("two tags", "fw", VIRTUAL, &[101, 7]),
        ("ordinary", "p", world.vms["p"].mac, &[]),
        ("forged", "p", VIRTUAL, &[]),
    ];
    until("the expected frames pass", || {
        let switch = world.router.enter(|| Frames::open("trunk0"))?;
        for (text, vm, from, tags) in probes {
            card(world, vm)?.send(&tagged(from, tags, text.as_bytes()))?;
        }
        // The test is that no other frame follows.
        thread::sleep(SILENCE);
        let frames = switch.received();
        let mut passed = probes.map(|it| it.0).to_vec();
        passed.retain(|text| frames.iter().any(|it| contains(it, text.as_bytes())));
        ensure!(passed == expected, "{passed:?} pass instead of {expected:?}");
        Ok(())
    })
}

pub(crate) fn a_router_passes_two_vlans_and_serves_dhcp(world: &mut World) -> Result<()> {
    Stream::open(&world.vms["p"].os, "172.16.102.9", 80, "q 172.16.101.9")?.echo(100_000)?;
    let (router, log) = (&world.vms["fw"].os, "/run/dnsmasq.log");
    let _server = router.start(
        "dnsmasq --no-daemon --conf-file=/dev/null --port=0 --no-ping --leasefile-ro \
         --dhcp-range=172.16.101.9,172.16.101.9 --dhcp-range=172.16.102.9,172.16.102.9",
        log,
    )?;
    for (vm, id) in [("p", 101), ("q", 102)] {
        offers(world, vm, [172, 16, id, 9])
            .with_context(|| format!("no offer for {vm}: {:?}", router.read(log)))?;
    }
    Ok(())
}

pub(crate) fn only_a_router_sends_from_any_address_and_only_into_its_vlans(
    world: &mut World,
) -> Result<()> {
    expect(world, &["untagged", "first VLAN", "second VLAN", "ordinary"])
}

pub(crate) fn a_silent_router_is_reached_in_its_vlans_after_a_move(
    world: &mut World,
) -> Result<()> {
    let mut stream = Stream::open(&world.vms["p"].os, "172.16.102.9", 80, "q 172.16.101.9")?;
    for to in [5, 4] {
        let switch = world.router.enter(|| Frames::open("trunk0"))?;
        world.migrate("fw", to)?;
        let head = frame(world.vms["fw"].mac, 0x8035, &[]);
        let mut count = 0;
        until("the router is announced in its three VLANs", || {
            count += switch.received().iter().filter(|it| it.starts_with(&head)).count();
            ensure!(count >= 3, "the switch has {count} announcements");
            Ok(())
        })?;
        stream.echo(10)?;
    }
    Ok(())
}

pub(crate) fn a_rate_limit_drops_the_excess(world: &mut World) -> Result<()> {
    let mut time = |rate: u64| -> Result<u64> {
        world.vms.get_mut("p").context("no such VM")?.record.spec.nics[0].rate = rate;
        world.enforce()?;
        let mut stream = Stream::open(&world.vms["p"].os, "172.16.101.1", 80, "fw 172.16.101.9")?;
        let begin = Instant::now();
        stream.echo(1 << 20).map(|()| begin.elapsed().as_secs())
    };
    let (limited, free) = (time(128 << 10)?, time(0)?);
    ensure!(
        limited >= 6 && free < limited,
        "1 MiB takes {limited} s with the limit, {free} s without"
    );
    Ok(())
}

/// The test takes the part of a keeper that is cut off, and then hangs.
pub(crate) fn vms_fall_silent_when_the_lease_ends(world: &mut World) -> Result<()> {
    let table = Table::of_vms(true);
    let links = world.records.unfiltered_links(world.vms.values().map(|vm| &vm.record));
    let cards = table.set_cards(world.vms.values().map(|vm| &vm.mac));
    let rules = [table.for_vms(None), cards, table.set_unfiltered(links.iter())].join("\n");
    let change = |world: &World, edits: Vec<Edit>| {
        world.nodes[&4].enter(|| Ok(Sets::open()?.change(&[table], &edits)?))
    };
    world.nodes[&4].enter(|| Ok(Nftables::open()?.run(&rules)?))?;
    // A real lease could end before an emulated processor has sent the frames.
    let long = Edit::Add { set: "armed", key: 99, timeout: 600_000 };
    change(world, vec![long, Edit::Put { map: "confirmed", key: 1, value: 99 }])?;
    only_a_router_sends_from_any_address_and_only_into_its_vlans(world)?;
    change(world, [table.arm(1), Table::confirm(1)].concat())?;
    expect(world, &[])
}
