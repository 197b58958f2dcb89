//! The ACL and the DNS domain of a network.

use anyhow::{Result, ensure};
use serde_json::{from_value, json};
use trilith_cluster::networks::settings::{NetworkSettings as _, SettingChanges as _};

use crate::services::{offers, question};
use crate::traffic::{Stream, ask, refused};
use crate::world::{OUTSIDE, World, name, until};

pub(crate) fn rules_apply_in_their_order_and_only_across_the_border(
    world: &mut World,
) -> Result<()> {
    world.network("walled", json!({"subnets": [{"net": "10.7.0.0/24"}, {"net": "fd00:7::/64"}], "domain": "example.net"}))?;
    for (vm, network, node) in [("w4", "walled", 4), ("w5", "walled", 5), ("o4", "front", 4)] {
        world.vm(vm, network, node)?;
    }
    for rule in [
        json!({"name": "all", "direction": "in", "action": "count"}),
        json!({"name": "ping", "direction": "in", "action": "accept", "protocol": "icmp", "from": "0.0.0.0/0"}),
        json!({"name": "web", "direction": "in", "action": "accept", "protocol": "tcp:80"}),
        json!({"name": "rest", "direction": "in", "action": "drop"}),
        json!({"name": "mirror", "direction": "out", "action": "accept", "from": "10.7.0.2/32", "to": format!("{}/32", OUTSIDE[0])}),
        json!({"name": "others", "direction": "out", "action": "drop"}),
    ] {
        world
            .records
            .network_mut(&name("walled")?)?
            .add_rule(&from_value(json!({"rule": rule}))?)?;
    }
    // A group cannot allow what the ACL drops.
    world.group("open", json!({"inbound": ["any"], "outbound": ["any"]}), &["w5"])?;
    let mut streams = are_in_force(world)?;
    for to in [5, 4] {
        world.migrate("w4", to)?;
        streams.iter_mut().try_for_each(|it| it.echo(100_000))?;
    }
    world.records.network_mut(&name("walled")?)?.acl.clear();
    world.enforce()?;
    ensure!(!world.nodes[&4].sh("nft list ruleset")?.contains("acl-"));
    Stream::once(&world.vms["o4"].os, "10.7.0.2", 81)?.echo(10)
}

/// Returns the connections that the rules allow.
fn are_in_force(world: &World) -> Result<Vec<Stream>> {
    let [inside, neighbour, other] = ["w4", "w5", "o4"].map(|it| &world.vms[it].os);
    let all = ["10.7.0.2", "10.7.0.3", "fd00:7::2", "fd00:7::3"];
    let streams = all
        .iter()
        .map(|to| until("port 80 is open", || Stream::once(other, to, 80)))
        .collect::<Result<_>>()?;
    refused(other, &all.map(|to| (to, 81)))?;
    Stream::open(inside, "10.7.0.3", 81, "w5 10.7.0.2")?.echo(10)?;
    Stream::open(inside, "fd00:7::3", 81, "w5 fd00:7::2")?.echo(10)?;
    Stream::open(inside, OUTSIDE[0], 80, "outside 192.0.2.4")?.echo(100_000)?;
    refused(inside, &[(OUTSIDE[1], 80), (&world.vms["o4"].addresses[0].to_string(), 80)])?;
    refused(neighbour, &[(OUTSIDE[0], 80)])?;
    ensure!(offers(world, "w4", [10, 7, 0, 2])? == 1);
    Stream::once(neighbour, "10.7.0.2", 81)?;
    inside.sh("timeout 20 bash -c ': </dev/tcp/169.254.169.254/80'")?;
    for name in ["w5", "w5.example.net", "w5.walled.internal"] {
        ensure!(
            until("DNS answers", || ask(inside, "10.7.0.1", 53, &question(name)))?
                .ends_with(&[10, 7, 0, 3]),
            "{name}"
        );
    }
    let counted = world.nodes[&4].sh("nft list chain bridge trilith-networks acl-in-walled")?;
    ensure!(
        counted.lines().any(|it| it.contains("\"all\"") && !it.contains("packets 0")),
        "{counted}"
    );
    Ok(streams)
}
