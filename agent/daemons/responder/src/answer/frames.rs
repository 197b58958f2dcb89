//! Answers the Ethernet frames of a port: removes the headers of a request, and adds those of the answer.
//!
//! Checksums are not verified, because a virtio card may leave them unfinished.

use std::net::{Ipv4Addr, Ipv6Addr};

use smoltcp::phy::ChecksumCapabilities;
use smoltcp::wire::{
    EthernetFrame, EthernetProtocol, Icmpv6Packet, IpAddress, IpProtocol, Ipv4Packet, Ipv4Repr,
    Ipv6Packet, Ipv6Repr, UdpPacket,
};
use trilith_node::vm_networks::answers::{Port, Tenant};

use super::{advertisement, dhcp4, dhcp6, length_field};

/// The UDP port of a DHCP server for IPv4.
pub(crate) const DHCP4_PORT: u16 = 67;
/// The UDP port of a DHCP server for IPv6.
pub(crate) const DHCP6_PORT: u16 = 547;
/// The ICMP type of a router solicitation.
pub(crate) const SOLICITATION: u8 = 133;

/// The source of answers in a bridged network, where the node has no router.
const BRIDGED_MAC: [u8; 6] = [0x02, 0x74, 0x72, 0, 0, 0];
/// The address of all nodes on a link, and its Ethernet address.
const ALL_NODES: (Ipv6Addr, [u8; 6]) =
    (Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1), [0x33, 0x33, 0, 0, 0, 1]);
/// The hop limit that proves that a packet has passed no router (RFC 4861, 6.1).
const HOP_LIMIT: u8 = 255;

/// The frame that answers a frame from the VM, if any.
pub(crate) fn answer(port: &Port, tenant: Option<&Tenant>, frame: &[u8]) -> Option<Vec<u8>> {
    let frame = EthernetFrame::new_checked(frame).ok()?;
    if frame.src_addr().0 != port.mac.0 {
        return None;
    }
    match frame.ethertype() {
        EthernetProtocol::Ipv4 => answer_ipv4(port, tenant, frame.payload()),
        EthernetProtocol::Ipv6 => answer_ipv6(port, frame.payload()),
        _ => None,
    }
}

/// The frame with the router advertisement, if the port has a router and an IPv6 address. It is a multicast frame, but only
/// this port receives it.
pub(crate) fn advertise(port: &Port) -> Option<Vec<u8>> {
    let mut message = advertisement::message(port)?;
    let source = link_local(own_mac(port));
    Icmpv6Packet::new_unchecked(&mut message).fill_checksum(&source, &ALL_NODES.0);
    let packet = ipv6_packet(source, ALL_NODES.0, IpProtocol::Icmpv6, &message);
    Some(ethernet(own_mac(port), ALL_NODES.1, EthernetProtocol::Ipv6, &packet))
}

fn answer_ipv4(port: &Port, tenant: Option<&Tenant>, packet: &[u8]) -> Option<Vec<u8>> {
    let packet = Ipv4Packet::new_checked(packet).ok()?;
    if packet.next_header() != IpProtocol::Udp || packet.more_frags() || packet.frag_offset() != 0 {
        return None;
    }
    let reply = dhcp4::answer(port, tenant, udp_payload(packet.payload(), DHCP4_PORT)?)?;
    let datagram = udp((reply.from.into(), DHCP4_PORT), (reply.to.into(), 68), &reply.message);
    let to = if reply.to.is_broadcast() { [0xff; 6] } else { port.mac.0 };
    let packet = ipv4_packet(reply.from, reply.to, &datagram);
    Some(ethernet(own_mac(port), to, EthernetProtocol::Ipv4, &packet))
}

fn answer_ipv6(port: &Port, packet: &[u8]) -> Option<Vec<u8>> {
    let packet = Ipv6Packet::new_checked(packet).ok()?;
    match (packet.next_header(), packet.payload()) {
        (IpProtocol::Icmpv6, [SOLICITATION, 0, ..]) if packet.hop_limit() == HOP_LIMIT => {
            advertise(port)
        }
        (IpProtocol::Udp, datagram) => {
            let message = dhcp6::answer(port, own_mac(port), udp_payload(datagram, DHCP6_PORT)?)?;
            let (from, to) = (link_local(own_mac(port)), packet.src_addr());
            let datagram = udp((from.into(), DHCP6_PORT), (to.into(), 546), &message);
            let packet = ipv6_packet(from, to, IpProtocol::Udp, &datagram);
            Some(ethernet(own_mac(port), port.mac.0, EthernetProtocol::Ipv6, &packet))
        }
        _ => None,
    }
}

fn own_mac(port: &Port) -> [u8; 6] {
    port.router.as_ref().map_or(BRIDGED_MAC, |router| router.mac.0)
}

/// The link-local address of an Ethernet address (RFC 4291, appendix A).
fn link_local(mac: [u8; 6]) -> Ipv6Addr {
    let interface = [mac[0] ^ 2, mac[1], mac[2], 0xff, 0xfe, mac[3], mac[4], mac[5]];
    Ipv6Addr::from_bits(0xfe80 << 112 | u128::from(u64::from_be_bytes(interface)))
}

fn udp_payload(datagram: &[u8], port: u16) -> Option<&[u8]> {
    let datagram = UdpPacket::new_checked(datagram).ok()?;
    (datagram.dst_port() == port).then(|| datagram.payload())
}

pub(super) fn udp(from: (IpAddress, u16), to: (IpAddress, u16), payload: &[u8]) -> Vec<u8> {
    let header =
        [from.1.to_be_bytes(), to.1.to_be_bytes(), length_field(8 + payload.len()), [0; 2]];
    let mut bytes = [header.as_flattened(), payload].concat();
    UdpPacket::new_unchecked(&mut bytes).fill_checksum(&from.0, &to.0);
    bytes
}

pub(super) fn ipv4_packet(src_addr: Ipv4Addr, dst_addr: Ipv4Addr, datagram: &[u8]) -> Vec<u8> {
    let (next_header, payload_len) = (IpProtocol::Udp, datagram.len());
    let header = Ipv4Repr { src_addr, dst_addr, next_header, payload_len, hop_limit: 64 };
    let mut bytes = vec![0; header.buffer_len()];
    header.emit(&mut Ipv4Packet::new_unchecked(&mut bytes), &ChecksumCapabilities::default());
    bytes.extend(datagram);
    bytes
}

pub(super) fn ipv6_packet(
    src_addr: Ipv6Addr,
    dst_addr: Ipv6Addr,
    next_header: IpProtocol,
    payload: &[u8],
) -> Vec<u8> {
    let payload_len = payload.len();
    let header = Ipv6Repr { src_addr, dst_addr, next_header, payload_len, hop_limit: HOP_LIMIT };
    let mut bytes = vec![0; header.buffer_len()];
    header.emit(&mut Ipv6Packet::new_unchecked(&mut bytes));
    bytes.extend(payload);
    bytes
}

pub(super) fn ethernet(
    from: [u8; 6],
    to: [u8; 6],
    kind: EthernetProtocol,
    packet: &[u8],
) -> Vec<u8> {
    [&to[..], &from, &u16::from(kind).to_be_bytes(), packet].concat()
}
