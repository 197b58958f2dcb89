//! What a VM cannot reach or forge.

use std::net::{Ipv4Addr, Ipv6Addr};

use anyhow::{Result, ensure};
use trilith_node::vm_networks::names;
use trilith_types::names::MacAddr;
use trilith_types::networks::catalog::Finding;

use crate::traffic::{self, Frames, Stream, contains, frame, ipv4, ipv6, refused, udp};
use crate::world::{Guest, NODES, OUTSIDE, World, until};

pub(crate) fn a_vm_reaches_no_core_address_and_no_other_port_of_its_node(
    world: &mut World,
) -> Result<()> {
    // The firewall opens this port to everybody.
    NODES.iter().try_for_each(|id| world.nodes[id].enter(|| traffic::serve("node", 443)))?;
    Stream::open(&world.router, "192.0.2.4", 443, "node 192.0.2.254")?;
    // This lets the server answer in VRFs, so only the rules keep VMs from it.
    world.nodes[&4].write_sysctl("net/ipv4/tcp_l3mdev_accept", "1")?;
    let a = &world.vms["a"].os;
    Stream::open(a, OUTSIDE[0], 80, "outside 192.0.2.4")?;
    let nodes = [
        "192.0.2.4",
        "192.0.2.1",
        "192.0.2.5",
        "2001:db8::4",
        "2001:db8::1",
        "10.0.1.4",
        "10.0.1.1",
    ];
    let all = nodes.into_iter().chain(["10.1.0.1", "fd00:1::1", "169.254.169.254"]);
    let reached = refused(a, &all.map(|address| (address, 443)).collect::<Vec<_>>());
    world.nodes[&4].write_sysctl("net/ipv4/tcp_l3mdev_accept", "0")?;
    let answered = a.sh(&format!(
        "for it in {}; do ping -q -c 1 -W 2 $it >/dev/null 2>&1 && echo $it & done; wait",
        nodes.join(" ")
    ))?;
    ensure!(answered.is_empty(), "these answer pings: {answered}");
    reached
}

/// Frames with a text each. Only those with `honest` may pass.
fn frames(mac: MacAddr, own: Ipv6Addr) -> Vec<Vec<u8>> {
    let (other, gateway) =
        (MacAddr([0x52, 1, 2, 3, 4, 5]), names::link_local(names::gateway(10_000)));
    let arp = |sender: MacAddr, from: [u8; 4], text: &[u8]| {
        frame(
            mac,
            0x0806,
            &[&[0, 1, 8, 0, 6, 4, 0, 2], &sender.0[..], &from, &[0; 6], &[10, 1, 0, 99], text]
                .concat(),
        )
    };
    let icmp = |from, kind: u8, target: Ipv6Addr, text: &[u8]| {
        ipv6(
            mac,
            from,
            (58, 2),
            &[&[kind, 0, 0, 0, 0, 0, 0, 0], &target.octets()[..], text].concat(),
        )
    };
    let victim = Ipv6Addr::new(0xfd00, 1, 0, 0, 0, 0, 0, 0x99);
    vec![
        udp(other, [10, 1, 0, 2], [9, 9], b"forged MAC"),
        udp(mac, [10, 1, 0, 99], [9, 9], b"forged IPv4"),
        udp(mac, [10, 1, 0, 2], [67, 68], b"forged DHCP answer"),
        udp(mac, [0; 4], [68, 67], b"forged, or a DHCP request"),
        frame(
            mac,
            0x8100,
            &[&[0, 5], &udp(mac, [10, 1, 0, 2], [9, 9], b"forged tag")[12..]].concat(),
        ),
        frame(mac, 0x88b5, b"forged protocol"),
        arp(mac, [10, 1, 0, 1], b"forged ARP address"),
        arp(other, [10, 1, 0, 2], b"forged ARP sender"),
        icmp(victim, 128, own, b"forged IPv6"),
        icmp(own, 136, victim, b"forged neighbour"),
        icmp(own, 136, gateway, b"forged gateway"),
        icmp(gateway, 135, victim, b"forged link-local address"),
        icmp(names::link_local(mac), 134, own, b"forged router"),
        icmp(names::link_local(mac), 137, own, b"forged redirect"),
        ipv6(
            mac,
            own,
            (17, 6),
            &[&[2, 0x23, 2, 0x22, 0, 21, 0, 0], &b"forged DHCPv6"[..]].concat(),
        ),
        arp(mac, [10, 1, 0, 2], b"honest ARP"),
        icmp(own, 136, own, b"honest neighbour"),
        udp(mac, [10, 1, 0, 2], [9, 9], b"honest IPv4"),
    ]
}

/// The same for TCP inside the network, which has a shortcut through the rules. `near` is another VM on the node.
fn segments(mac: MacAddr, near: &Guest) -> Result<Vec<Vec<u8>>> {
    let (own, other) = ([10, 1, 0, 2], near.addresses[0].to_string().parse::<Ipv4Addr>()?.octets());
    let tcp = |mac, from, text: &[u8]| {
        ipv4(mac, [from, [10, 1, 0, 99]], 6, &[&[0x50; 20], text].concat())
    };
    Ok(vec![
        tcp(near.mac, own, b"forged MAC of TCP"),
        tcp(mac, other, b"forged address of TCP"),
        tcp(near.mac, other, b"forged port of TCP"),
        frame(mac, 0x8100, &[&[0, 5], &tcp(mac, own, b"forged tag of TCP")[12..]].concat()),
        tcp(mac, own, b"honest TCP"),
    ])
}

pub(crate) fn forged_frames_never_leave_their_port(world: &mut World) -> Result<()> {
    world.vm("near", "front", 4)?;
    let (a, near) = (&world.vms["a"], &world.vms["near"]);
    let (sender, receiver) =
        (a.os.enter(|| Frames::open("to4"))?, near.os.enter(|| Frames::open("to4"))?);
    frames(a.mac, "fd00:1::2".parse()?).iter().try_for_each(|frame| sender.send(frame))?;
    segments(a.mac, near)?.iter().try_for_each(|frame| sender.send(frame))?;
    let mut all = Vec::new();
    until("the honest frames have arrived", || {
        all.extend(receiver.received());
        let honest = all.iter().filter(|frame| contains(frame, b"honest")).count();
        ensure!(honest == 4, "{honest} of 4");
        Ok(())
    })?;
    let forged: Vec<_> = all
        .iter()
        .filter(|frame| contains(frame, b"forged"))
        .map(|it| String::from_utf8_lossy(it))
        .collect();
    ensure!(forged.is_empty(), "{forged:?}");
    Ok(())
}

/// With a table of 16,000 entries, a port may open 100 connections in a second.
pub(crate) fn a_port_has_a_limit_of_connections(world: &mut World) -> Result<()> {
    const CAPACITY: &str = "/proc/sys/net/netfilter/nf_conntrack_max";
    world.vm("loud", "front", 4)?;
    world.vm("quiet", "front", 4)?;
    world.nodes[&4]
        .sh(&format!("echo 16000 >/run/capacity; mount --bind /run/capacity {CAPACITY}"))?;
    world.enforce()?;
    let (loud, quiet) = (&world.vms["loud"], &world.vms["quiet"]);
    let from = loud.addresses[0].to_string().parse::<Ipv4Addr>()?.octets();
    let sender = loud.os.enter(|| Frames::open("to4"))?;
    (10_000..13_000).try_for_each(|port| sender.send(&udp(loud.mac, from, [port, 9], b"flood")))?;
    let others = Stream::once(&quiet.os, OUTSIDE[0], 80).map(drop);
    let named = until("the node names the VM", || {
        let report = world.report(4)?;
        ensure!(report.findings.contains(&Finding::Floods(loud.mac)), "{report:?}");
        ensure!(report.problems.is_empty(), "{report:?}");
        Ok(())
    });
    world.nodes[&4].sh(&format!("umount {CAPACITY}"))?;
    others.and(named)
}
