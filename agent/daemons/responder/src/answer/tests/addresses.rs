//! Tests of DHCP and router advertisements.

use smoltcp::phy::ChecksumCapabilities;
use smoltcp::wire::{
    DhcpPacket, Icmpv6Packet, Icmpv6Repr, Ipv6Packet, NdiscPrefixInfoFlags, NdiscRepr,
    NdiscRouterFlags,
};

use super::*;
use crate::answer::dhcp6::{Options, option};

const NONE: Ipv4Addr = Ipv4Addr::UNSPECIFIED;
const OWN: Ipv4Addr = Ipv4Addr::new(10, 1, 0, 5);
const ALL: Ipv4Addr = Ipv4Addr::BROADCAST;

fn ask4(data: &Data, port: &str, kind: u8, own: Ipv4Addr, options: &[u8]) -> Option<dhcp4::Reply> {
    let port = &data.answers.ports[port];
    dhcp4::answer(port, data.tenant(port), &example::dhcp4(port.mac.0, kind, own, options))
}

fn option4(reply: &dhcp4::Reply, kind: u8) -> Option<Vec<u8>> {
    let packet = DhcpPacket::new_checked(&reply.message).unwrap();
    packet.options().find(|it| it.kind == kind).map(|it| it.data.to_vec())
}

#[test]
fn dhcp4_grants_only_the_recorded_address() {
    let data = Data::new(example::answers());
    let (offer, ack, nak) = (2, 5, 6);
    let cases: [(&str, u8, Ipv4Addr, &[u8], _); 9] = [
        ("discover", 1, NONE, &[50, 4, 10, 1, 0, 9], Some((offer, OWN, ALL))),
        ("select", 3, NONE, &[50, 4, 10, 1, 0, 5, 54, 4, 10, 1, 0, 1], Some((ack, OWN, ALL))),
        ("other server", 3, NONE, &[50, 4, 10, 1, 0, 5, 54, 4, 10, 1, 0, 2], None),
        ("other address", 3, NONE, &[50, 4, 10, 1, 0, 9], Some((nak, NONE, ALL))),
        ("renewal", 3, OWN, &[], Some((ack, OWN, OWN))),
        ("wrong renewal", 3, Ipv4Addr::new(10, 1, 0, 9), &[], Some((nak, NONE, ALL))),
        ("inform", 8, OWN, &[], Some((ack, NONE, OWN))),
        ("decline", 4, NONE, &[], None),
        ("release", 7, OWN, &[], None),
    ];
    for (name, kind, own, options, expected) in cases {
        let found = ask4(&data, "tap1", kind, own, options).map(|reply| {
            let given = DhcpPacket::new_checked(&reply.message).unwrap().your_ip();
            assert_eq!(option4(&reply, 51).is_some(), given == OWN, "the lease time of {name}");
            (option4(&reply, 53).unwrap()[0], given, reply.to)
        });
        assert_eq!(found, expected, "{name}");
    }
}

#[test]
fn dhcp4_options_follow_from_the_port() {
    let data = Data::new(example::answers());
    let cases: [(&str, u8, &[u8]); 17] = [
        ("tap1", 1, &[255, 255, 255, 0]),
        ("tap1", 3, &[10, 1, 0, 1]),
        ("tap1", 6, &[10, 1, 0, 1]),
        ("tap1", 12, b"web"),
        ("tap1", 15, b"front.internal"),
        ("tap1", 26, &1450_u16.to_be_bytes()),
        ("tap1", 42, &[10, 1, 0, 1]),
        ("tap1", 51, &3600_u32.to_be_bytes()),
        ("tap1", 54, &[10, 1, 0, 1]),
        ("tap1", 61, &[0, 7]),
        ("tap1", 121, &[32, 169, 254, 169, 254, 10, 1, 0, 1, 0, 10, 1, 0, 1]),
        ("tap3", 3, &[]),
        ("tap3", 121, &[32, 169, 254, 169, 254, 10, 1, 0, 1, 16, 10, 2, 10, 1, 0, 1]),
        ("tap2", 15, &[]),
        ("tap2", 42, &[]),
        ("tap2", 54, &[192, 0, 2, 0]),
        ("tap2", 121, &[]),
    ];
    for (port, kind, expected) in cases {
        let reply = ask4(&data, port, 1, NONE, &[61, 2, 0, 7]).unwrap();
        let expected = Some(expected).filter(|it| !it.is_empty());
        assert_eq!(option4(&reply, kind).as_deref(), expected, "option {kind} of {port}");
    }
}

#[test]
fn dhcp4_returns_a_client_identifier_of_any_type() {
    let data = Data::new(example::answers());
    for id in [b"\0router", b"router1", b"\x01router"] {
        let options = [&[61, 7][..], id.as_slice(), &[50, 4, 10, 1, 0, 5]].concat();
        let reply = ask4(&data, "tap1", 3, NONE, &options).unwrap();
        assert_eq!((option4(&reply, 53), option4(&reply, 61)), (Some(vec![5]), Some(id.to_vec())));
    }
}

#[test]
fn dhcp4_sends_as_many_routes_as_fit() {
    let mut answers = example::answers();
    let subnets = (0..99).map(|it| ipnet::IpNet::new([10, 9, it, 0].into(), 24).unwrap());
    answers.tenants.get_mut("vrf1").unwrap().subnets.extend(subnets);
    let data = Data::new(answers);
    let small = ask4(&data, "tap3", 1, NONE, &[]).unwrap().message.len();
    assert!((541..=548).contains(&small), "{small}");
    let large = ask4(&data, "tap3", 1, NONE, &[57, 2, 5, 0]).unwrap();
    assert_eq!(option4(&large, 121).unwrap().len(), 248);
}

fn association(addresses: &[(&str, u32)], timers: [u32; 2]) -> Vec<u8> {
    let mut data = [7, timers[0], timers[1]].map(u32::to_be_bytes).concat();
    for (address, lifetime) in addresses {
        let (address, lifetime) = (address.parse::<Ipv6Addr>().unwrap(), lifetime.to_be_bytes());
        data.extend(option(5, &[&address.octets()[..], &lifetime, &lifetime].concat()));
    }
    data
}

#[test]
fn dhcp6_grants_only_the_recorded_address() {
    let (server, foreign) = (option(2, &[0, 3, 0, 1, 2, 2, 2, 2, 2, 2]), option(2, &[1; 10]));
    let has = |address| option(3, &association(&[(address, 0)], [0, 0]));
    let (own, old, rapid) = (has("fd01::5"), has("fd01::9"), option(14, &[]));
    let lease = association(&[("fd01::5", 3600)], [1800, 2880]);
    let replaced = association(&[("fd01::5", 3600), ("fd01::9", 0)], [1800, 2880]);
    let refused = [association(&[], [0, 0]), option(13, &[0, 6])].concat();
    let cases: [(&str, u8, &[&[u8]], _); 14] = [
        ("solicit", 1, &[&old], Some((2, 3, lease.clone()))),
        ("rapid commit", 1, &[&old, &rapid], Some((7, 3, lease.clone()))),
        ("prefix", 1, &[&option(25, &association(&[], [0, 0]))], Some((2, 25, refused))),
        ("request", 3, &[&own, &server], Some((7, 3, lease.clone()))),
        ("request without server", 3, &[&own], None),
        ("request to another server", 3, &[&own, &foreign], None),
        ("confirm", 4, &[&own], Some((7, 13, vec![0, 0]))),
        ("confirm another address", 4, &[&old], Some((7, 13, vec![0, 4]))),
        ("renew", 5, &[&own, &server], Some((7, 3, lease))),
        ("rebind another address", 6, &[&old], Some((7, 3, replaced))),
        ("release", 8, &[&own, &server], Some((7, 13, vec![0, 0]))),
        ("decline", 9, &[&own, &server], Some((7, 13, vec![0, 0]))),
        ("information", 11, &[], Some((7, 24, b"\x05front\x08internal\0".to_vec()))),
        ("relay", 12, &[&server], None),
    ];
    for (name, kind, options, expected) in cases {
        let request = example::dhcp6(kind, &options.concat());
        let found = dhcp6::answer(&example::port("tap1"), [2; 6], &request).map(|reply| {
            assert_eq!(reply[1..18], request[1..18], "the transaction and client of {name}");
            let code = expected.as_ref().map_or(2, |it| it.1);
            (reply[0], code, Options::parse(&reply[4..]).unwrap().first(code).unwrap().to_vec())
        });
        assert_eq!(found, expected, "{name}");
    }
}

#[test]
fn only_a_default_router_advertises_a_lifetime() {
    assert_eq!(frames::advertise(&example::port("tap2")), None);
    for (port, seconds) in [("tap1", 1800), ("tap3", 0)] {
        let frame = frames::advertise(&example::port(port)).unwrap();
        let packet = Ipv6Packet::new_checked(&frame[14..]).unwrap();
        let (from, to) = (packet.src_addr(), packet.dst_addr());
        assert_eq!(from.to_string(), "fe80::74:72ff:fe00:7");
        let message = Icmpv6Packet::new_checked(packet.payload()).unwrap();
        let parsed = Icmpv6Repr::parse(&from, &to, &message, &ChecksumCapabilities::default());
        let Ok(Icmpv6Repr::Ndisc(NdiscRepr::RouterAdvert {
            flags,
            router_lifetime,
            mtu,
            prefix_info,
            ..
        })) = parsed
        else {
            panic!("{parsed:?}")
        };
        assert_eq!(flags, NdiscRouterFlags::MANAGED | NdiscRouterFlags::OTHER);
        assert_eq!((router_lifetime.secs(), mtu), (seconds, Some(1450)));
        assert_eq!(prefix_info.unwrap().flags, NdiscPrefixInfoFlags::ON_LINK);
        assert!(
            frame.ends_with(&"fd01::1".parse::<Ipv6Addr>().unwrap().octets()),
            "the DNS server"
        );
    }
}
