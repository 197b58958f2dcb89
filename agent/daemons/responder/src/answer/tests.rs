//! Tests of the answers, without sockets.

mod addresses; // DHCP and router advertisements
mod names; // DNS

use std::net::{Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};
use smoltcp::wire::{EthernetProtocol, IpProtocol};
use trilith_protocol::clock::ntp;

use super::dns::{Decision, Transport};
use super::metadata::Document;
use super::*;
use crate::data::Data;
use crate::example::{self, MAC};

fn frame4(message: &[u8]) -> Vec<u8> {
    let (from, to) = (Ipv4Addr::UNSPECIFIED, Ipv4Addr::BROADCAST);
    let datagram = frames::udp((from.into(), 68), (to.into(), 67), message);
    frames::ethernet(
        MAC,
        [0xff; 6],
        EthernetProtocol::Ipv4,
        &frames::ipv4_packet(from, to, &datagram),
    )
}

fn frame6(protocol: IpProtocol, payload: &[u8]) -> Vec<u8> {
    let packet = frames::ipv6_packet(Ipv6Addr::LOCALHOST, Ipv6Addr::LOCALHOST, protocol, payload);
    frames::ethernet(MAC, [0x33; 6], EthernetProtocol::Ipv6, &packet)
}

/// A DHCP request of each family, and a router solicitation.
fn requests() -> [Vec<u8>; 3] {
    let own = Ipv6Addr::LOCALHOST.into();
    let association = dhcp6::option(3, &[&[0; 12][..], &dhcp6::option(5, &[1; 24])].concat());
    let rebind = frames::udp((own, 546), (own, 547), &example::dhcp6(6, &association));
    [
        frame4(&example::dhcp4(MAC, 1, Ipv4Addr::UNSPECIFIED, &[57, 2, 5, 0, 61, 2, 0, 1])),
        frame6(IpProtocol::Udp, &rebind),
        frame6(IpProtocol::Icmpv6, &[133, 0, 0, 0, 0, 0, 0, 0]),
    ]
}

#[test]
fn frames_are_answered_only_from_the_mac_of_the_port() {
    for mut request in requests() {
        assert!(frames::answer(&example::port("tap1"), None, &request).is_some());
        request[11] ^= 1;
        assert_eq!(frames::answer(&example::port("tap1"), None, &request), None);
    }
}

#[test]
fn a_client_is_found_by_vrf_and_address() {
    let data = Data::new(example::answers());
    for (vrf, address, name) in [
        ("vrf1", "::ffff:10.1.0.5", Some("web")),
        ("vrf1", "fd01::6", Some("db")),
        ("vrf2", "10.1.0.5", Some("other")),
        ("vrf2", "10.1.0.6", None),
        ("vrf1", "192.0.2.9", None),
    ] {
        let found = data.client(vrf, address.parse().unwrap()).map(|it| it.port.name.to_string());
        assert_eq!(found.as_deref(), name, "{vrf} {address}");
    }
}

#[test]
fn ntp_answers_only_clients_and_returns_their_time() {
    let request = |first| [&[first, 0, 6][..], &[0; 37], b"12345678"].concat();
    let now = Duration::from_millis(1500);
    let answer = ntp::answer(&request(0x23), now).unwrap();
    assert_eq!(answer[..3], [0x24, 11, 6]);
    assert_eq!(&answer[24..32], b"12345678");
    assert_eq!(answer[32..], [0x83, 0xaa, 0x7e, 0x81, 0x80, 0, 0, 0].repeat(2));
    for other in [0x24, 0x26, 0x17, 0x03, 0x2b] {
        assert_eq!(ntp::answer(&request(other), now), None, "{other:#x}");
    }
}

fn document(port: &str, path: &str) -> Option<String> {
    match metadata::document(&example::answers(), &example::port(port), path)? {
        Document::Text(_, text) => Some(text),
        Document::UserData(vm) => Some(vm.to_string()),
    }
}

#[test]
fn user_data_is_that_of_the_port_and_needs_its_permission() {
    let path = "/openstack/2018-08-27/user_data";
    for port in ["tap1", "tap3", "tap4"] {
        assert_eq!(document(port, path), Some(example::port(port).vm.to_string()));
    }
    let port = Port { user_data: false, ..example::port("tap1") };
    assert_eq!(metadata::document(&example::answers(), &port, path), None);
}

#[test]
fn metadata_has_the_same_documents_in_each_listed_version() {
    for version in document("tap1", "/openstack").unwrap().lines() {
        for name in document("tap1", &format!("/openstack/{version}/")).unwrap().lines() {
            let latest = document("tap1", &format!("/openstack/latest/{name}")).unwrap();
            assert_eq!(document("tap1", &format!("/openstack/{version}/{name}")), Some(latest));
        }
    }
    for path in ["/", "/openstack/latest/user_data/db", "/openstack/1999/meta_data.json"] {
        assert_eq!(document("tap1", path), None, "{path}");
    }
}

#[test]
fn metadata_describes_all_ports_of_only_the_vm_that_asks() {
    let read = |port, name: &str| -> Value {
        serde_json::from_str(&document(port, &format!("/openstack/latest/{name}")).unwrap())
            .unwrap()
    };
    let meta = read("tap3", "meta_data.json");
    assert_eq!(meta["uuid"], "00000000-0000-4000-8000-000000000002");
    assert_eq!(meta["hostname"], "db");
    assert_eq!(meta["public_keys"], json!({ "key-0": example::KEY }));
    let network = read("tap1", "network_data.json");
    let column = |list: &str, key: &str| -> Value {
        network[list].as_array().unwrap().iter().map(|it| it[key].clone()).collect()
    };
    assert_eq!(
        column("links", "ethernet_mac_address"),
        json!(["52:54:00:00:00:01", "52:54:00:00:00:02"])
    );
    assert_eq!(
        column("networks", "type"),
        json!(["ipv4_dhcp", "ipv6_dhcpv6-stateful", "ipv4_dhcp", "ipv6"])
    );
    assert_eq!(column("services", "address"), json!(["10.1.0.1", "fd01::1"]));
}

/// Passes bytes to every parser.
fn answer_all(data: &Data, bytes: &[u8]) {
    let client = data.client("vrf1", [10, 1, 0, 5].into()).unwrap();
    let frame = frames::answer(client.port, Some(client.tenant), bytes);
    assert!(frame.is_none_or(|frame| frame.len() <= 1280));
    ntp::answer(bytes, Duration::MAX);
    metadata::document(&data.answers, client.port, &String::from_utf8_lossy(bytes));
    if let Decision::Forward(query) = dns::decide(client, bytes, Transport::Udp) {
        assert!(!query.is_answered_by(bytes));
        query.relay(bytes.to_vec());
    }
}

#[test]
fn no_input_causes_a_panic() {
    let data = Data::new(example::answers());
    let names = ["web", "5.0.1.10.in-addr.arpa", "0.0.1.0.d.f.ip6.arpa", "example.org"];
    let queries = names.map(|name| example::query(name, simple_dns::TYPE::A, Some(1400)));
    let valid = prop::sample::select([&requests()[..], &queries].concat());
    let edits = prop::collection::vec(any::<(Index, u8)>(), 0..6);
    let rng_seed = RngSeed::Fixed(1);
    let config = ProptestConfig {
        cases: 5000,
        rng_seed,
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    proptest!(config, |(mut bytes in valid, edits in edits, cut: Index)| {
        for (place, value) in edits {
            *place.get_mut(&mut bytes) = value;
            answer_all(&data, &bytes);
        }
        answer_all(&data, &bytes[..cut.index(bytes.len())]);
    });
}

#[test]
fn no_value_of_a_header_byte_causes_a_panic() {
    let port = example::port("tap1");
    for request in requests() {
        for (place, value) in (12..62).flat_map(|place| (0..=u8::MAX).map(move |it| (place, it))) {
            let mut frame = request.clone();
            frame[place] = value;
            frames::answer(&port, None, &frame);
        }
    }
}
