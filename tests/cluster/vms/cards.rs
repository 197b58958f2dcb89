//! Tests cards with the Ethernet addresses of other hypervisors: multicast, moves and fencing. Tagged VLANs need the image's
//! kernel, and are in `tests/networks`.

use std::fs;

use anyhow::{Result, ensure};
use tempfile::NamedTempFile;
use trilith_tests::api::{COUNTER, prepare, trilith};
use trilith_tests::failover::ready;
use trilith_tests::lab::{Container, Lab, Spec};
use trilith_tests::quorums::start;

use super::ha::cut_off;
use super::{SOON, node, refused, vm};

mod user_data; // the metadata service

/// The address of the card in `upstream`.
const SHARED: &str = "005056000001";
/// The address of the card with an unfiltered port.
const ROUTER: &str = "bc2411000002";
/// The address of the card with an ordinary port in the same network.
const PLAIN: &str = "00155d000003";
/// An address that no card has.
const OTHER: &str = "020000000009";

#[test]
fn foreign_cards_get_multicast_move_and_are_fenced() -> Result<()> {
    let lab = &cluster()?;
    trilith(lab, "network create office --trunk lan")?;
    let like = COUNTER.replace("none", "upstream");
    let macs = format!("--mac 1={SHARED} --mac 2={ROUTER} --mac 3={PLAIN}");
    let cards = format!("--network office --network office {macs} --unfiltered 2=on");
    trilith(lab, &format!("vm create fw {like} {cards}"))?;
    refused(lab, &format!("vm create two {like} --mac {ROUTER}"), "fw has the Ethernet address")?;
    refused(lab, &format!("vm create two {like} --mac 52:54:00:30:02:00"), "the node n2 has")?;
    let first = node(lab, &vm(lab, "fw")?)?;
    let second = lab.node(if first.name() == "n4" { "n3" } else { "n4" })?;
    is_connected(&first, &second)?;
    // This node is no coordinator, so its API has no key for Ceph.
    user_data::is_served(lab, &lab.node("n4")?, "fw")?;
    trilith(lab, &format!("vm move fw --to {}", second.name()))?;
    is_connected(&second, &first)?;
    ready(lab)?;
    falls_silent(lab, &second)
}

/// The frames do not come from QEMU, so freezing it would not stop them.
fn falls_silent(lab: &Lab, node: &Container<'_>) -> Result<()> {
    let expect = |expected: [bool; 4]| -> Result<()> {
        let passed = [
            crosses(node, [ROUTER, PLAIN], OTHER)?,
            crosses(node, [PLAIN, ROUTER], PLAIN)?,
            crosses(node, [PLAIN, ROUTER], OTHER)?,
            send(node, SHARED, 1).is_ok(),
        ];
        ensure!(passed == expected, "router, ordinary, forged and upstream pass: {passed:?}");
        send(node, OTHER, 1)
    };
    node.until("all but forged frames pass", SOON, || expect([true, true, false, true]))?;
    cut_off(lab, node.name())?;
    node.until("the VM is silent", SOON, || expect([false; 4]))
}

/// Whether a broadcast with this source address gets from one port to another. `tc` turns it round at the first port, as if
/// the VM had sent it.
fn crosses(node: &Container<'_>, [from, to]: [&str; 2], source: &str) -> Result<bool> {
    let answer = node.shell(&format!(
        "set -e; tc qdisc add dev tr-{from} clsact; trap 'tc qdisc delete dev tr-{from} clsact' EXIT
tc filter add dev tr-{from} egress protocol 0x88b5 u32 match u32 0 0 action mirred ingress redirect dev tr-{from}
python3 -c \"from socket import *; from select import select
r = socket(AF_PACKET, SOCK_RAW); r.bind(('tr-{to}', 3)); s = socket(AF_PACKET, SOCK_RAW); s.bind(('tr-{from}', 0))
frame = bytes.fromhex('ff' * 6 + '{source}' + '88b5' * 24); s.send(frame); got = None
while got != frame and select([r], [], [], 1)[0]: got = r.recv(99)
print(got == frame)\""
    ))?;
    Ok(answer.trim() == "True")
}

/// The lab's cluster with a trunk without VLANs.
fn cluster() -> Result<Lab> {
    let (spec, file) = (Spec::sample()?, NamedTempFile::new()?);
    let trunk =
        "\nvm_networks: {trunks: {lan: {link: br1}}}\nlinks:\n  br1: {bridge: {ports: []}}\n";
    fs::write(&file, fs::read_to_string(&spec.cluster)?.replace("\nlinks:\n", trunk))?;
    let lab = Lab::tied(&Spec { cluster: file.path().to_owned(), ..spec })?;
    start(&lab, &lab.names())?;
    prepare(&lab).map(|()| lab)
}

/// Sends frames from an address to the multicast group of a static IPv6 address, on the upstream link of a node.
fn send(node: &Container<'_>, from: &str, count: u64) -> Result<()> {
    let line = format!(
        "python3 -c \"import socket; s = socket.socket(socket.AF_PACKET, socket.SOCK_RAW); s.bind(('vm-upstream', 0)); \
         [s.send(bytes.fromhex('3333ff123456{from}' + '88b5' * 24)) for _ in range({count})]\""
    );
    node.shell(&line).map(drop)
}

/// Waits until the port is in its bridge, and the other card gets a group that its silent OS has not joined.
fn is_connected(own: &Container<'_>, other: &Container<'_>) -> Result<()> {
    own.until("the bridge learns at the port", SOON, || {
        let port = own.shell(&format!("ip -details link show tr-{ROUTER}"))?;
        ensure!(port.contains("master br1") && port.contains("learning on"), "{port}");
        Ok(())
    })?;
    let received = || -> Result<u64> {
        Ok(own.shell("cat /sys/class/net/macvtap*/statistics/rx_packets")?.trim().parse()?)
    };
    own.until("the card gets multicast", SOON, || {
        let before = received()?;
        send(other, OTHER, 200)?;
        let count = received()? - before;
        ensure!(count >= 200, "it has got {count} of 200 frames");
        Ok(())
    })
}
