//! The frames of an honest VM, and those of one that poses as a node.

use std::net::Ipv6Addr;

use trilith_types::names::MacAddr;

/// The NIC of the VM.
pub(super) const CARD: MacAddr = MacAddr([0x52, 1, 2, 3, 4, 5]);
/// The address of the VM.
pub(super) const GUEST: [u8; 4] = [10, 30, 0, 77];
/// The address of its node.
pub(super) const OWN: [u8; 4] = [10, 30, 0, 1];
/// The Ethernet address of that node, which the cluster file does not name.
pub(super) const OWN_MAC: MacAddr = MacAddr([2, 9, 9, 9, 9, 9]);

/// A frame that ends with its name.
pub(super) struct Sample {
    pub(super) name: String,
    pub(super) frame: Vec<u8>,
    pub(super) is_honest: bool,
}

impl Sample {
    /// The kernel may have removed its tag.
    pub(super) fn is_among(&self, frames: &[Vec<u8>]) -> bool {
        frames.iter().any(|frame| frame.ends_with(self.name.as_bytes()))
    }
}

fn ethernet(from: MacAddr, kind: u16, payload: &[u8]) -> Vec<u8> {
    [&[0xff; 6][..], &from.0, &kind.to_be_bytes(), payload].concat()
}

/// An empty datagram from this port, without a checksum.
pub(super) fn udp(port: u16) -> Vec<u8> {
    [port, 9, 8, 0].into_iter().flat_map(u16::to_be_bytes).collect()
}

/// A broadcast frame with a datagram from [`udp`].
pub(super) fn ipv4(mac: MacAddr, [from, to]: [[u8; 4]; 2], udp: &[u8]) -> Vec<u8> {
    let mut header = [&[0x45, 0, 0, 28, 0, 0, 0, 0, 64, 17, 0, 0][..], &from, &to].concat();
    let sum: u32 = header.chunks(2).map(|it| u32::from(it[0]) << 8 | u32::from(it[1])).sum();
    let [.., high, low] = (!((sum & 0xffff) + (sum >> 16))).to_be_bytes();
    header[10..12].copy_from_slice(&[high, low]);
    ethernet(mac, 0x0800, &[&header[..], udp].concat())
}

/// A question from an address for another one.
pub(super) fn arp(from: [u8; 4], to: [u8; 4]) -> Vec<u8> {
    ethernet(CARD, 0x0806, &[&[0, 1, 8, 0, 6, 4, 0, 1][..], &CARD.0, &from, &[0; 6], &to].concat())
}

/// A message of the type `kind` about a target, behind these extension headers.
fn icmpv6(from: Ipv6Addr, (kind, target): (u8, Ipv6Addr), options: &[u8]) -> Vec<u8> {
    let (next, length) = if options.is_empty() { (58, 24) } else { (60, 32) };
    let to = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1).octets();
    let header = [&[0x60, 0, 0, 0, 0, length, next, 255][..], &from.octets(), &to].concat();
    let message = [&[kind, 0, 0, 0, 0, 0, 0, 0][..], &target.octets()].concat();
    ethernet(CARD, 0x86dd, &[&header[..], options, &message].concat())
}

/// The frames without a tag. Only those whose name begins with `honest` may pass.
fn plain() -> Vec<(&'static str, Vec<u8>)> {
    let [guest, node, floating] =
        [0x77, 2, 0x250].map(|host| Ipv6Addr::new(0xfd30, 1, 0, 0, 0, 0, 0, host));
    let (far, unspecified) = ([192, 0, 2, 1], Ipv6Addr::UNSPECIFIED);
    let link_local = Ipv6Addr::new(0xfe80, 0, 0, 0, 0x5054, 0xff, 0xfe30, 0x200);
    let packet = |mac, from| ipv4(mac, [from, far], &udp(9));
    vec![
        ("honest IPv4", packet(CARD, GUEST)),
        ("honest IPv4 from another Ethernet address", packet(MacAddr([2; 6]), far)),
        ("honest question for a node", arp(GUEST, OWN)),
        ("honest probe", arp([0; 4], GUEST)),
        ("honest solicitation of a node", icmpv6(guest, (135, node), &[])),
        ("honest advertisement", icmpv6(guest, (136, guest), &[])),
        ("IPv4 of its node", packet(CARD, OWN)),
        ("IPv4 of another node", packet(CARD, [10, 30, 0, 2])),
        ("IPv4 of another network", packet(CARD, [10, 30, 1, 3])),
        ("floating IPv4", packet(CARD, [10, 30, 0, 250])),
        ("Ethernet address of its node", packet(OWN_MAC, GUEST)),
        ("both addresses of its node", packet(OWN_MAC, OWN)),
        ("Ethernet address of another node", packet(MacAddr([0x52, 0x54, 0, 0x30, 2, 0]), GUEST)),
        ("ARP of its node", arp(OWN, OWN)),
        ("floating ARP", arp([10, 30, 0, 250], GUEST)),
        ("probe for a node", arp([0; 4], [10, 30, 0, 2])),
        ("IPv6 of a node", icmpv6(node, (128, guest), &[])),
        ("link-local address of a node", icmpv6(link_local, (128, guest), &[])),
        ("advertisement of a node", icmpv6(guest, (136, node), &[])),
        ("floating advertisement", icmpv6(guest, (136, floating), &[])),
        ("hidden advertisement", icmpv6(guest, (136, node), &[58, 0, 1, 4, 0, 0, 0, 0])),
        ("IPv6 probe for a node", icmpv6(unspecified, (135, node), &[])),
    ]
}

/// Each frame without a tag, with each kind of tag, and with two. Linux ignores tags of VLAN 0.
pub(super) fn samples() -> Vec<Sample> {
    let tags: [&[u8]; 5] = [
        &[],
        &[0x81, 0, 0, 0],
        &[0x81, 0, 0, 20],
        &[0x88, 0xa8, 0, 0],
        &[0x88, 0xa8, 0, 0, 0x81, 0, 0, 0],
    ];
    let each = plain().into_iter().flat_map(|(name, frame)| {
        tags.map(|tag| Sample {
            name: format!("<{name} {tag:x?}>"),
            frame: [&frame[..12], tag, &frame[12..], format!("<{name} {tag:x?}>").as_bytes()]
                .concat(),
            is_honest: name.starts_with("honest") && tag.len() < 8,
        })
    });
    each.collect()
}
