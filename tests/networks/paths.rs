//! Packets between VMs, and security groups.

use anyhow::{Result, ensure};
use serde_json::json;

use crate::traffic::{Stream, ask, refused};
use crate::world::World;

/// The bytes that the coordinators have received on the cluster network.
fn at_coordinators(world: &World) -> Result<u64> {
    let bytes = |id| {
        Ok(world.nodes[&id].sh("awk '/cl0:/ { print $2 }' /proc/net/dev")?.trim().parse::<u64>()?)
    };
    [1, 2].into_iter().map(bytes).sum()
}

/// PVC has tunnels only on coordinators, and routes every packet through the primary.
pub(crate) fn silent_vms_on_hypervisors_reach_each_other_without_a_third_node(
    world: &mut World,
) -> Result<()> {
    let ends = [
        ("10.2.0.2", "c 10.1.0.2"),
        ("fd00:2::2", "c fd00:1::2"),
        ("10.1.0.3", "b 10.1.0.2"),
        ("fd00:1::3", "b fd00:1::2"),
    ];
    for (to, greeting) in ends {
        let (mut stream, before) =
            (Stream::open(&world.vms["a"].os, to, 80, greeting)?, at_coordinators(world)?);
        stream.echo(1 << 20)?;
        let passed = at_coordinators(world)? - before;
        ensure!(passed < 50_000, "the coordinators have got {passed} bytes of the stream to {to}");
    }
    Stream::open(&world.vms["b"].os, "10.2.0.2", 80, "c 10.1.0.3").map(drop)
}

pub(crate) fn tenants_with_the_same_addresses_stay_apart(world: &mut World) -> Result<()> {
    let (a, x) = (&world.vms["a"].os, &world.vms["x"].os);
    // Both connections have the same ports as well.
    let range = |range: &str| {
        [a, x].into_iter().try_for_each(|vm| vm.write_sysctl("net/ipv4/ip_local_port_range", range))
    };
    range("40000 40001")?;
    let streams = [
        Stream::open(a, "10.1.0.3", 81, "b 10.1.0.2"),
        Stream::open(x, "10.1.0.3", 81, "y 10.1.0.2"),
    ];
    range("32768 60999")?;
    streams.into_iter().try_for_each(|stream| stream?.echo(10))?;
    Stream::open(x, "fd00:1::3", 80, "y fd00:1::2")?;
    refused(x, &[("10.2.0.2", 80), ("fd00:2::2", 80)])
}

pub(crate) fn groups_pass_only_what_their_rules_allow(world: &mut World) -> Result<()> {
    world.vm("client", "front", 4)?;
    world.vm("server", "back", 5)?;
    let [client, client6, server, server6] =
        [("client", 0), ("client", 1), ("server", 0), ("server", 1)]
            .map(|(vm, at)| world.vms[vm].addresses[at].to_string());
    world.group(
        "clients",
        json!({"outbound": ["tcp:80-81@10.2.0.0/24", "tcp:80@fd00:2::/64", "udp"]}),
        &["client"],
    )?;
    world.group(
        "servers",
        json!({"inbound": ["tcp:80@clients", "udp:81", "icmp"]}),
        &["server"],
    )?;
    let os = |vm: &str| &world.vms[vm].os;
    refused(os("a"), &[(&server, 80), (&server6, 80), (&client, 80)])?;
    Stream::open(os("client"), &server, 80, &format!("server {client}"))?.echo(100_000)?;
    Stream::open(os("client"), &server6, 80, &format!("server {client6}"))?.echo(100_000)?;
    ensure!(
        ask(os("client"), &server, 81, b"x")? == b"x"
            && ask(os("client"), &server, 80, b"x").is_err()
    );
    os("a").sh(&format!("ping -c 1 -W 10 {server}"))?;
    refused(os("client"), &[(&server, 81), ("10.1.0.3", 80), ("fd00:2::2", 81)])?;
    refused(os("server"), &[(&client, 80), ("10.2.0.2", 80)])?;
    // These are on the same node, in the same network and in another one.
    refused(os("c"), &[(&server, 80)])?;
    refused(os("b"), &[(&server, 80)])?;
    os("server").sh("ping -c 1 -W 10 10.2.0.1; ping -c 1 -W 10 fd00:2::1")?;
    world.group("servers", json!({"inbound": ["tcp:81"]}), &[])?;
    Stream::open(&world.vms["b"].os, &server, 81, "server 10.1.0.3").map(drop)
}
