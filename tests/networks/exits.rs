//! NAT, routed networks, public addresses and load balancers.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use serde_json::json;

use crate::traffic::{Stream, refused, serve};
use crate::world::{OUTSIDE, World, until};

const ROUTER: [&str; 2] = ["192.0.2.254", "2001:db8::fe"];
const NFS_PORT: u16 = 2049;

pub(crate) fn nat_keeps_tenants_apart(world: &mut World) -> Result<()> {
    let (a, x) = (&world.vms["a"].os, &world.vms["x"].os);
    // This VM ignores the MTU of its network.
    x.ip("link set eth0 mtu 1500")?;
    for (to, greeting) in OUTSIDE.into_iter().zip(["outside 192.0.2.4", "outside 2001:db8::4"]) {
        let range = |range: &str| {
            [a, x]
                .into_iter()
                .try_for_each(|vm| vm.write_sysctl("net/ipv4/ip_local_port_range", range))
        };
        range("41000 41001")?;
        let streams = [a, x].map(|vm| Stream::open(vm, to, 80, greeting));
        range("32768 60999")?;
        streams.into_iter().try_for_each(|stream| stream?.echo(100_000))?;
    }
    refused(&world.vms["c"].os, &OUTSIDE.map(|to| (to, 80)))?;
    // A neighbour of the nodes cannot use them as routers to private addresses.
    world.router.ip("route add 10.1.0.0/24 via 192.0.2.4")?;
    let reached = refused(&world.router, &[("10.1.0.2", 80)]);
    world.router.ip("route delete 10.1.0.0/24").and(reached)
}

/// The cluster file names [`OUTSIDE`] as the NFS server of the backups. One listener serves that host and the router.
pub(crate) fn nat_drops_only_nfs_to_the_server_of_the_backups(world: &mut World) -> Result<()> {
    world.router.enter(|| serve("outside", NFS_PORT))?;
    let vm = &world.vms["a"].os;
    let greetings = ["outside 192.0.2.4", "outside 2001:db8::4"];
    for ((backups, other), greeting) in OUTSIDE.into_iter().zip(ROUTER).zip(greetings) {
        Stream::open(vm, backups, 80, greeting)?;
        Stream::open(vm, other, NFS_PORT, greeting)?;
    }
    refused(vm, &OUTSIDE.map(|to| (to, NFS_PORT)))
}

/// Waits until the router has this many ways to both prefixes, and nothing else from the cluster.
pub(crate) fn announced(world: &World, ways: usize) -> Result<()> {
    until("the router has the prefixes", || {
        let routes = world.router.sh("ip route show proto bgp; ip -6 route show proto bgp")?;
        let prefixes: Vec<&str> = routes
            .lines()
            .filter_map(|line| line.split([' ', '\t']).next())
            .filter(|it| !it.is_empty())
            .collect();
        ensure!(
            prefixes == ["203.0.113.0/24", "2001:db8:1::/48"]
                && routes.matches(" via ").count() == 2 * ways,
            "{routes}"
        );
        Ok(())
    })
}

pub(crate) fn a_routed_network_is_reached_through_each_coordinator(
    world: &mut World,
) -> Result<()> {
    world.network("dmz", json!({"subnets": [{"net": "203.0.113.128/25"}, {"net": "2001:db8:1:1::/64"}], "exit": "routed"}))?;
    world.vm("d", "dmz", 4)?;
    world.group("dmz", json!({"inbound": ["tcp:80"], "outbound": ["tcp:80"]}), &["d"])?;
    announced(world, 2)?;
    let own = world.vms["d"].addresses.iter().map(ToString::to_string).collect::<Vec<_>>();
    let mut streams = Vec::new();
    for ((own, router), outside) in own.iter().zip(ROUTER).zip(OUTSIDE) {
        streams.push(Stream::open(&world.router, own, 80, &format!("d {router}"))?);
        streams.push(Stream::open(&world.vms["d"].os, outside, 80, &format!("outside {own}"))?);
        refused(&world.router, &[(own, 81)])?;
    }
    for to in [1, 5] {
        world.migrate("d", to)?;
        streams.iter_mut().try_for_each(|stream| stream.echo(100_000))?;
    }
    for id in [1, 2] {
        let sessions = |no: &str| {
            let commands =
                ROUTER.map(|router| format!("-c '{no}neighbor {router} shutdown'")).join(" ");
            world.nodes[&id].sh(&format!("vtysh -c configure -c 'router bgp' {commands}"))
        };
        sessions("")?;
        announced(world, 1)?;
        let passed = streams.iter_mut().try_for_each(|stream| stream.echo(10));
        sessions("no ").and(passed)?;
        announced(world, 2)?;
    }
    Ok(())
}

pub(crate) fn public_addresses_and_forwarded_ports_follow_their_vm(
    world: &mut World,
) -> Result<()> {
    world.vm("e", "back", 4)?;
    world.vm("f", "front", 4)?;
    world.group("web", json!({"inbound": ["tcp:80"], "outbound": ["any"]}), &["e", "f"])?;
    world.public("e4", json!({"vm": "e", "address": "203.0.113.1"}))?;
    world.public("e6", json!({"vm": "e", "address": "2001:db8:1::1"}))?;
    world.public("f", json!({"vm": "f", "address": "203.0.113.2", "service": {"transport": "tcp", "port": 8080, "to": 80}}))?;
    world.public("y", json!({"vm": "y", "address": "203.0.113.3", "service": {"transport": "tcp", "port": 80, "to": 81}}))?;
    announced(world, 2)?;
    let (router, e) = (&world.router, &world.vms["e"].os);
    let mut streams = [
        Stream::open(router, "203.0.113.1", 80, "e 192.0.2.254")?,
        Stream::open(router, "2001:db8:1::1", 80, "e 2001:db8::fe")?,
        Stream::open(router, "203.0.113.2", 8080, "f 192.0.2.254")?,
        Stream::open(router, "203.0.113.3", 80, "y 192.0.2.254")?,
        Stream::open(e, OUTSIDE[0], 80, "outside 203.0.113.1")?,
        Stream::open(e, OUTSIDE[1], 80, "outside 2001:db8:1::1")?,
    ];
    refused(router, &[("203.0.113.1", 81), ("203.0.113.2", 80), ("203.0.113.9", 80)])?;
    for vm in ["a", "b", "f"] {
        Stream::open(&world.vms[vm].os, "203.0.113.2", 8080, "f 203.0.113.2")?.echo(10)?;
    }
    for (vm, to) in [("e", 5), ("f", 2), ("e", 1), ("f", 4)] {
        world.migrate(vm, to)?;
        streams.iter_mut().try_for_each(|stream| stream.echo(100_000))?;
    }
    Ok(())
}

pub(crate) fn a_load_balancer_uses_its_healthy_members(world: &mut World) -> Result<()> {
    for (vm, node) in [("m1", 1), ("m4", 4), ("m5", 5)] {
        world.vm(vm, "back", node)?;
    }
    world.group("pool", json!({"inbound": ["tcp:80"]}), &["m1", "m4", "m5"])?;
    let service = json!({"transport": "tcp", "port": 443, "to": 80});
    world
        .public("pool4", json!({"group": "pool", "address": "203.0.113.4", "service": service}))?;
    world.public(
        "pool6",
        json!({"group": "pool", "address": "2001:db8:1::4", "service": service}),
    )?;
    let spread = |to: &str, members: &[&str]| {
        until("the members get the connections", || {
            world.publish()?;
            let greetings =
                (0..40).map(|_| Ok(Stream::once(&world.router, to, 443)?.greeting[..2].to_owned()));
            let seen = greetings.collect::<Result<BTreeSet<String>>>()?;
            ensure!(seen.iter().eq(members), "{seen:?}");
            Ok(())
        })
    };
    spread("203.0.113.4", &["m1", "m4", "m5"])?;
    spread("2001:db8:1::4", &["m1", "m4", "m5"])?;
    let mut streams = (0..12)
        .map(|_| Stream::once(&world.router, "203.0.113.4", 443))
        .collect::<Result<Vec<_>>>()?;
    streams.retain(|stream| !stream.greeting.starts_with("m4"));
    world.vms["m4"].os.ip("link set eth0 down")?;
    spread("203.0.113.4", &["m1", "m5"])?;
    streams.iter_mut().try_for_each(|stream| stream.echo(10))?;
    Stream::once(&world.vms["a"].os, "203.0.113.4", 443)?.echo(10)
}
