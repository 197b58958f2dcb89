//! DHCP, DNS, NTP and metadata.

use std::net::{Ipv6Addr, UdpSocket};
use std::thread;

use anyhow::{Result, ensure};
use serde_json::Value;
use trilith_node::vm_networks::{answers, names};
use trilith_types::networks::catalog;

use crate::traffic::{Frames, SILENCE, ask, contains, ipv6, udp};
use crate::world::{KEY, World, until};

/// Sends a frame from a VM, and returns the number of answers with these bytes.
fn answers(world: &World, vm: &str, request: &[u8], part: &[u8]) -> Result<usize> {
    let vm = &world.vms[vm];
    let cable = vm.os.enter(|| Frames::open(&format!("to{}", vm.node)))?;
    let count = || {
        cable
            .received()
            .iter()
            .filter(|frame| frame[6..12] != vm.mac.0 && contains(frame, part))
            .count()
    };
    let first = until("the node answers", || {
        cable.send(request)?;
        // The test is that no second answer follows.
        thread::sleep(SILENCE);
        let count = count();
        ensure!(count > 0);
        Ok(count)
    })?;
    Ok(first)
}

/// The number of DHCP offers for a VM with this address.
pub(crate) fn offers(world: &World, vm: &str, address: [u8; 4]) -> Result<usize> {
    let mac = world.vms[vm].mac;
    let options = [99, 130, 83, 99, 53, 1, 1, 255];
    let discover =
        [&[1, 1, 6, 0][..], b"test", &[0; 20], &mac.0, &[0; 202], &options, &[0; 64]].concat();
    answers(
        world,
        vm,
        &udp(mac, [0; 4], [68, 67], &discover),
        &[&b"test"[..], &[0; 8], &address].concat(),
    )
}

/// Proxmox has no DHCP in networks with EVPN.
pub(crate) fn the_own_node_answers_dhcp_once_also_without_records(world: &mut World) -> Result<()> {
    ensure!(offers(world, "a", [10, 1, 0, 2])? == 1);
    // The controller has restarted without ZooKeeper, and so has `trilith-network`.
    world.nodes[&4].sh(&format!("rm {} {}", catalog::FILE, answers::FILE))?;
    world.restart(4)?;
    until("the responder has its data", || world.nodes[&4].read(answers::FILE))?;
    ensure!(offers(world, "a", [10, 1, 0, 2])? == 1 && offers(world, "x", [10, 1, 0, 2])? == 1);
    let (mac, own) = (world.vms["a"].mac, "fd00:1::2".parse::<Ipv6Addr>()?.octets());
    let client = [&[0, 1, 0, 10, 0, 3, 0, 1], &mac.0[..], &[0, 3, 0, 12], &[0; 12]].concat();
    let solicit = [&[2, 0x22, 2, 0x23, 0, 42, 0, 0, 1, 7, 7, 7], &client[..]].concat();
    ensure!(answers(world, "a", &ipv6(mac, names::link_local(mac), (17, 6), &solicit), &own)? == 1);
    let prefix = [&own[..4], &[0; 12]].concat();
    ensure!(
        answers(
            world,
            "a",
            &ipv6(mac, names::link_local(mac), (58, 2), &[133, 0, 0, 0, 0, 0, 0, 0]),
            &prefix
        )? == 1
    );
    world.publish()
}

/// A question for the IPv4 address of a name.
pub(crate) fn question(name: &str) -> Vec<u8> {
    let label =
        |label: &str| [&[u8::try_from(label.len()).unwrap_or_default()], label.as_bytes()].concat();
    [
        vec![7, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0],
        name.split('.').flat_map(label).collect(),
        vec![0, 0, 1, 0, 1],
    ]
    .concat()
}

pub(crate) fn the_gateway_answers_dns_ntp_and_metadata(world: &mut World) -> Result<()> {
    let resolver = world.router.enter(|| Ok(UdpSocket::bind("192.0.2.254:53")?))?;
    thread::spawn(move || {
        let mut buffer = [0; 512];
        while let Ok((length, from)) = resolver.recv_from(&mut buffer) {
            // The answer has the flag "authoritative", and the error "no such name".
            buffer[2..4].copy_from_slice(&[0x85, 0x83]);
            let _lost = resolver.send_to(&buffer[..length], from);
        }
    });
    let (a, x) = (&world.vms["a"].os, &world.vms["x"].os);
    for gateway in ["10.1.0.1", "fd00:1::1"] {
        let answer = until("DNS answers", || ask(a, gateway, 53, &question("c.back.internal")))?;
        ensure!(answer.ends_with(&[10, 2, 0, 2]), "{answer:?}");
        ensure!(
            ask(x, gateway, 53, &question("c.back.internal"))?[3] & 0xf == 3,
            "another tenant gets the name"
        );
        ensure!(ask(a, gateway, 53, &question("example.net"))?[2..4] == [0x85, 0x83]);
        let time = ask(a, gateway, 123, &[&[0x23][..], &[0; 47]].concat())?;
        ensure!(time[0] & 7 == 4 && time[40..44] != [0; 4], "{time:?}");
    }
    let get = "import urllib.request as it; print(it.urlopen('http://169.254.169.254/openstack/latest/meta_data.json').read().decode())";
    for (vm, os) in [("a", a), ("x", x)] {
        let data: Value = serde_json::from_str(&os.sh(&format!("python3 -c \"{get}\""))?)?;
        ensure!(data["name"] == vm && data["public_keys"].to_string().contains(KEY), "{data}");
    }
    Ok(())
}
