//! Data and requests for tests.

use std::net::Ipv4Addr;

use serde_json::{Value, json};
use simple_dns::rdata::{OPT, RData};
use simple_dns::{CLASS, Name, Packet, PacketFlag, QTYPE, Question};
use trilith_node::vm_networks::answers::{Answers, Port};

/// The Ethernet address of the port `tap1`.
pub(crate) const MAC: [u8; 6] = [0x52, 0x54, 0, 0, 0, 1];
pub(crate) const KEY: &str =
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAILM+rvN+ot98qgEN796jTiQfZfG1KaT0PtFDJ/XFSqti me@host";

/// The VM `web` with the ports `tap1` and `tap2` (bridged), `db` with `tap3`, and in another tenant `other` with `tap4`, which
/// has the address of `tap1`.
pub(crate) fn answers() -> Answers {
    let address = |address, gateway: Option<&str>, is_default| json!({ "address": address, "gateway": gateway, "is_default": is_default });
    let router =
        |vrf| json!({ "mac": "02:74:72:00:00:07", "vrf": vrf, "domain": "front.internal" });
    let port = |number: u8, (name, vm, card): (&str, u8, u8), addresses: &[Value], router| {
        json!({
            "index": 100 + number, "vm": format!("00000000-0000-4000-8000-00000000000{vm}"),
            "name": name, "keys": [KEY], "card": card, "mac": format!("52:54:00:00:00:0{number}"),
            "mtu": 1450, "addresses": addresses, "dns": ["10.1.0.1", "fd01::1"], "router": router,
            "user_data": true,
        })
    };
    let (four, six) = (Some("10.1.0.1"), Some("fd01::1"));
    let web = [address("10.1.0.5/24", four, true), address("fd01::5/64", six, true)];
    let db = [address("10.1.0.6/24", four, false), address("fd01::6/64", six, false)];
    let bridged = [address("192.0.2.9/24", None, false), address("2001:db8::9/64", None, false)];
    let names =
        json!({ "web.front.internal": ["10.1.0.5", "fd01::5"], "db.back.internal": ["10.2.0.6"] });
    let zones = ["front.internal", "back.internal", "empty.internal"];
    let answers = json!({
        "resolvers": [],
        "tenants": {
            "vrf1": { "index": 1, "names": names, "zones": zones, "subnets": ["10.1.0.0/24", "10.2.0.0/16", "fd01::/64"] },
            "vrf2": { "index": 2, "names": {}, "subnets": ["10.1.0.0/24"] },
        },
        "ports": {
            "tap1": port(1, ("web", 1, 0), &web, router("vrf1")),
            "tap2": port(2, ("web", 1, 1), &bridged, Value::Null),
            "tap3": port(3, ("db", 2, 0), &db, router("vrf1")),
            "tap4": port(4, ("other", 3, 0), &web, router("vrf2")),
        },
    });
    serde_json::from_value(answers).unwrap()
}

pub(crate) fn port(name: &str) -> Port {
    answers().ports.remove(name).unwrap()
}

/// A DHCP message for IPv4 with the broadcast flag.
pub(crate) fn dhcp4(mac: [u8; 6], kind: u8, own: Ipv4Addr, options: &[u8]) -> Vec<u8> {
    let start = [1, 1, 6, 0, 9, 9, 9, 9, 0, 0, 0x80, 0];
    let cookie_and_type = [99, 130, 83, 99, 53, 1, kind];
    [&start[..], &own.octets(), &[0; 12], &mac, &[0; 202], &cookie_and_type, options, &[255]]
        .concat()
}

/// A DHCP message for IPv6 with a client ID.
pub(crate) fn dhcp6(kind: u8, options: &[u8]) -> Vec<u8> {
    [&[kind, 9, 9, 9, 0, 1, 0, 10, 0, 3, 0, 1][..], &MAC, options].concat()
}

/// A DNS query; `size` is that of EDNS.
pub(crate) fn query(name: &str, kind: impl Into<QTYPE>, size: Option<u16>) -> Vec<u8> {
    let mut packet = Packet::new_query(7);
    packet.set_flags(PacketFlag::RECURSION_DESIRED);
    packet.questions.push(Question::new(
        Name::new_unchecked(name),
        kind.into(),
        CLASS::IN.into(),
        false,
    ));
    *packet.opt_mut() = size.map(|udp_packet_size| OPT {
        opt_codes: Vec::new(),
        udp_packet_size,
        version: 0,
        flags: 0,
    });
    packet.build_bytes_vec().unwrap()
}

/// The response code and the records of a DNS answer, as an independent parser reads them.
pub(crate) fn summary(answer: &[u8]) -> String {
    let packet = Packet::parse(answer).unwrap();
    assert!(packet.id() == 7 && packet.has_flags(PacketFlag::RESPONSE), "{packet:?}");
    let mut words = vec![format!("{:?}", packet.rcode())];
    words.extend(packet.has_flags(PacketFlag::TRUNCATION).then(|| "truncated".to_owned()));
    words.extend(packet.answers.iter().map(|record| match &record.rdata {
        RData::A(it) => Ipv4Addr::from(it.address).to_string(),
        RData::AAAA(it) => std::net::Ipv6Addr::from(it.address).to_string(),
        RData::PTR(it) => it.0.to_string(),
        other => format!("{:?}", other.type_code()),
    }));
    words.join(" ")
}
