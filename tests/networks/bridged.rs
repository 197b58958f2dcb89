//! VLANs on a trunk.

use anyhow::{Result, ensure};
use serde_json::json;

use crate::namespace::Namespace;
use crate::services::offers;
use crate::traffic::{self, Stream, refused};
use crate::world::World;

pub(crate) fn a_vlan_connects_vms_and_hosts_but_not_the_node(world: &mut World) -> Result<()> {
    let subnets = json!([{"net": "172.16.0.0/24", "gateway": "172.16.0.1"}]);
    world.network("office", json!({"trunk": "lan", "vlan": 100, "subnets": subnets}))?;
    world.network("lab", json!({"trunk": "lan", "vlan": 101, "subnets": subnets}))?;
    for (vm, network, node) in [("p", "office", 4), ("q", "office", 5), ("r", "lab", 5)] {
        world.vm(vm, network, node)?;
    }
    let host = Namespace::new()?;
    world
        .router
        .ip(&format!("link add link trunk0 name eth0 netns {} type vlan id 100", host.path()))?;
    host.ip("link set eth0 up\naddress add 172.16.0.1/24 dev eth0")?;
    host.enter(|| traffic::serve("host", 80))?;
    let p = &world.vms["p"].os;
    Stream::open(p, "172.16.0.3", 80, "q 172.16.0.2")?.echo(100_000)?;
    Stream::open(p, "172.16.0.1", 80, "host 172.16.0.2")?;
    refused(&world.vms["r"].os, &[("172.16.0.1", 80), ("172.16.0.3", 80)])?;
    ensure!(offers(world, "p", [172, 16, 0, 2])? == 1);
    // The node would answer ARP for its addresses on any link.
    let probe = "ip route add 192.0.2.4 dev eth0; ! ping -c 1 -W 2 192.0.2.4 >/dev/null; ip neighbour show 192.0.2.4";
    for asker in [p, &host] {
        let entry = asker.sh(probe)?;
        ensure!(!entry.contains("lladdr"), "{entry}");
    }
    world.group("office", json!({"inbound": ["tcp:80@172.16.0.1"]}), &["p"])?;
    refused(&host, &[("172.16.0.2", 81)])?;
    let mut stream = Stream::open(&host, "172.16.0.2", 80, "p 172.16.0.1")?;
    world.group("office", json!({"inbound": ["tcp:81"]}), &[])?;
    for to in [5, 4] {
        world.migrate("p", to)?;
        stream.echo(10)?;
    }
    Ok(())
}
