//! Tests that `trilith-network` protects the nodes from VMs, with node 1 of the lab's cluster file.
//!
//! The limits at the ports of managed and bridged networks need the image's kernel, and are in `tests/networks`.

use std::net::UdpSocket;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use nix::sys::signal::Signal;
use trilith_tests::command::sh;
use trilith_tests::quorums::within;
use trilith_types::names::MacAddr;
use trilith_types::networks::catalog::{Finding, Routing};

mod frames; // the frames of a VM
mod node; // the node with its links

use frames::{CARD, GUEST, OWN, arp, ipv4, udp};
use node::{Guest, Node, PATIENCE, Wire};

/// The entries of the table of connections, as the node reads them.
const CAPACITY: usize = 6400;
/// The NFS server of the backups in the node's cluster file.
const BACKUPS: [u8; 4] = [10, 30, 0, 20];

/// Sends each sample, and checks that exactly the honest ones appear on a link.
fn only_honest_frames_pass(guest: &mut Guest, link: &str) -> Result<()> {
    let (wire, samples) = (Wire::open(link)?, frames::samples());
    samples.iter().try_for_each(|sample| guest.send(&sample.frame))?;
    let passed = wire.received();
    let wrong = samples.iter().filter(|it| it.is_honest != it.is_among(&passed));
    let wrong: Vec<&str> = wrong.map(|sample| sample.name.as_str()).collect();
    ensure!(wrong.is_empty(), "wrongly passed or dropped at {link}: {wrong:#?}");
    Ok(())
}

/// Waits until a table contains this text.
fn has_rule(table: &str, text: &str) -> Result<()> {
    within(PATIENCE, || {
        let rules = sh(&format!("nft list table {table}"))?;
        ensure!(rules.contains(text), "{rules}");
        Ok(())
    })
}

#[test]
fn a_vm_on_a_shared_link_cannot_pose_as_a_node() -> Result<()> {
    let node = Node::start(false, CAPACITY)?;
    // The first frames of a new VM or NIC can come before the node has noticed it.
    node.signal(Signal::SIGSTOP)?;
    let mut guest = node.macvtap("macvtap0")?;
    only_honest_frames_pass(&mut guest, "wan")?;
    // These need the node's own ARP and neighbour discovery.
    sh("ping -c 1 -W 5 10.30.0.254")?;
    sh("ping -c 1 -W 5 fd30:1::254")?;
    node.signal(Signal::SIGCONT)?;
    within(PATIENCE, || sh("nft list chain netdev trilith-macvtaps check").map(drop))?;
    // Other VMs on the same link get all frames that pass here.
    only_honest_frames_pass(&mut guest, "macvtap0")?;
    node.reports(&[Finding::Forges(CARD)])?;
    sh("ip link delete macvtap0")?;
    node.reports(&[])
}

#[test]
fn a_vm_in_a_bridge_cannot_pose_as_a_node() -> Result<()> {
    let node = Node::start(true, CAPACITY)?;
    node.signal(Signal::SIGSTOP)?;
    for port in ["vnet0", "tr-520102030406"] {
        only_honest_frames_pass(&mut Node::tap(port)?, "wan")?;
    }
    // The node does this for an unfiltered port.
    sh("nft add element bridge trilith-sources routers { vnet1 }")?;
    let (mut router, wire) = (Node::tap("vnet1")?, Wire::open("wan")?);
    for (to, passes) in [([192, 0, 2, 1], true), ([10, 30, 0, 2], false)] {
        let frame = ipv4(CARD, [OWN, to], &udp(9));
        router.send(&frame)?;
        ensure!(wire.received().contains(&frame) == passes, "a router's packet to {to:?}");
    }
    sh("ip link delete vnet1")?;
    node.signal(Signal::SIGCONT)?;
    let tap = MacAddr([0xfe, 1, 2, 3, 4, 5]);
    node.reports(&[Finding::Forges(MacAddr([0x52, 1, 2, 3, 4, 6])), Finding::Forges(tap)])
}

#[test]
fn the_router_of_the_node_may_be_a_vm_on_a_shared_link() -> Result<()> {
    let node = Node::start(false, CAPACITY)?;
    sh(&format!("ip neighbour replace 10.30.0.254 lladdr {CARD} dev wan nud permanent"))?;
    node.tell(Routing { candidates: vec![vec![CARD]], ..Routing::default() })?;
    let (mut router, wire) = (node.macvtap("macvtap0")?, Wire::open("wan")?);
    has_rule("netdev trilith-macvtaps", "jump forwarded")?;
    for (to, passes) in [([192, 0, 2, 1], true), ([10, 30, 0, 2], false)] {
        let frame = ipv4(CARD, [OWN, to], &udp(9));
        router.send(&frame)?;
        ensure!(wire.received().contains(&frame) == passes, "a router's packet to {to:?}");
    }
    Ok(())
}

#[test]
fn a_confined_vm_on_a_shared_link_cannot_become_the_router_of_the_node() -> Result<()> {
    a_confined_vm_is_no_router(false)
}

#[test]
fn a_confined_vm_in_a_bridge_cannot_become_the_router_of_the_node() -> Result<()> {
    a_confined_vm_is_no_router(true)
}

fn a_confined_vm_is_no_router(has_bridge: bool) -> Result<()> {
    let (node, link) = (Node::start(has_bridge, CAPACITY)?, if has_bridge { "br0" } else { "wan" });
    sh(&format!("ip neighbour replace 10.30.0.254 lladdr {CARD} dev {link} nud permanent"))?;
    node.tell(Routing { confined: [CARD].into(), ..Routing::default() })?;
    let (mut guest, table, rule) = if has_bridge {
        (Node::tap("vnet0")?, "bridge trilith-sources", "\"vnet0\"")
    } else {
        (node.macvtap("macvtap0")?, "netdev trilith-macvtaps", "jump gateways")
    };
    has_rule(table, rule)?;
    let wire = Wire::open("wan")?;
    let nfs: Vec<u8> = [700, 2049, 8, 0].into_iter().flat_map(u16::to_be_bytes).collect();
    for (name, frame, passes) in [
        ("a question for the gateway", arp(GUEST, [10, 30, 0, 254]), true),
        ("a claim to the gateway", arp([10, 30, 0, 254], OWN), false),
        ("a claim to the server of the backups", arp(BACKUPS, OWN), false),
        ("NFS to that server", ipv4(CARD, [GUEST, BACKUPS], &nfs), false),
        ("another port of that server", ipv4(CARD, [GUEST, BACKUPS], &udp(9)), true),
        ("NFS to another server", ipv4(CARD, [GUEST, [10, 30, 0, 21]], &nfs), true),
        ("a packet of the node", ipv4(CARD, [OWN, [192, 0, 2, 1]], &udp(9)), false),
    ] {
        guest.send(&frame)?;
        ensure!(wire.received().contains(&frame) == passes, "{name} at {link}");
    }
    Ok(())
}

#[test]
fn a_vm_cannot_fill_the_table_of_connections() -> Result<()> {
    let node = Node::start(true, CAPACITY)?;
    let mut guest = Node::tap("vnet0")?;
    // The rate alone would admit more than the limit after nine seconds.
    let (begin, mut ports) = (Instant::now(), 1024..u16::MAX);
    while begin.elapsed() < Duration::from_secs(11) {
        guest.send(&ipv4(CARD, [GUEST, OWN], &udp(ports.next().unwrap_or(1))))?;
        std::thread::sleep(Duration::from_millis(1));
    }
    let own = Node::connections_from(GUEST)?;
    ensure!(own == CAPACITY / 64, "the VM has {own} connections");
    node.reports(&[Finding::Floods(CARD)])?;
    for number in 0..2000_u16 {
        let [high, low] = number.to_be_bytes();
        guest.send(&ipv4(MacAddr([2, 0, 0, 0, high, low]), [GUEST, OWN], &udp(40_000 + number)))?;
    }
    let all = Node::connections_from(GUEST)?;
    ensure!(all > own && all <= CAPACITY / 32, "with forged addresses, it has {all} connections");
    let (other, wire) = ([10, 30, 0, 2], Wire::open("wire")?);
    (1..=500).try_for_each(|port| wire.send(&ipv4(CARD, [other, OWN], &udp(port))))?;
    let admitted = Node::connections_from(other)?;
    ensure!(admitted == 500, "another node has opened {admitted} of 500 connections");
    Ok(())
}

#[test]
fn a_nearly_full_table_of_connections_is_reported() -> Result<()> {
    let node = Node::start(true, 500)?;
    node.reports(&[])?;
    let socket = UdpSocket::bind("127.0.0.1:0")?;
    (1..=400).try_for_each(|port| socket.send_to(&[], ("127.0.0.1", port)).map(drop))?;
    node.reports(&[Finding::TableNearlyFull])
}
