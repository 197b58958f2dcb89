//! Tells the neighbours that an address is at this interface: by a gratuitous ARP request
//! (RFC 5227, 3), or an unsolicited neighbour advertisement (RFC 4861, 7.2.6).

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::AsRawFd as _;

use nix::sys::socket::{
    AddressFamily, LinkAddr, MsgFlags, SockFlag, SockType, sendto, setsockopt, socket, sockopt,
};
use smoltcp::phy::ChecksumCapabilities;
use smoltcp::wire::{
    ArpOperation, ArpPacket, ArpRepr, EthernetAddress, Icmpv6Packet, Icmpv6Repr, IpProtocol,
    Ipv6Packet, Ipv6Repr, NdiscNeighborFlags, NdiscRepr,
};
use trilith_node::vm_networks::names::LOCAL;

/// The multicast address of all nodes on a link.
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
/// The Ethernet address of [`ALL_NODES`].
const ALL_NODES_MAC: [u8; 6] = [0x33, 0x33, 0, 0, 0, 1];
const BROADCAST_MAC: [u8; 6] = [0xff; 6];
const ETHERTYPE_ARP: [u8; 2] = [0x08, 0x06];
const ETHERTYPE_IPV6: [u8; 2] = [0x86, 0xdd];

/// Sends one announcement.
pub(crate) fn announce(address: IpAddr, link: &LinkAddr) -> io::Result<()> {
    let own_mac = link.addr().ok_or(io::ErrorKind::Unsupported)?;
    let (destination, ethertype, packet) = match address {
        IpAddr::V4(address) => {
            (BROADCAST_MAC, ETHERTYPE_ARP, arp(address, EthernetAddress(own_mac)))
        }
        IpAddr::V6(address) => {
            (ALL_NODES_MAC, ETHERTYPE_IPV6, advertisement(address, EthernetAddress(own_mac)))
        }
    };
    let flags = SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC;
    let socket = socket(AddressFamily::Packet, SockType::Raw, flags, None)?;
    // Without the mark, the frame would count as that of a VM.
    setsockopt(&socket, sockopt::Mark, &LOCAL)?;
    let frame = [&destination[..], &own_mac, &ethertype, &packet].concat();
    Ok(sendto(socket.as_raw_fd(), &frame, link, MsgFlags::empty()).map(drop)?)
}

fn arp(address: Ipv4Addr, own_mac: EthernetAddress) -> Vec<u8> {
    let request = ArpRepr::EthernetIpv4 {
        operation: ArpOperation::Request,
        source_hardware_addr: own_mac,
        source_protocol_addr: address,
        target_hardware_addr: EthernetAddress([0; 6]),
        target_protocol_addr: address,
    };
    let mut bytes = vec![0; request.buffer_len()];
    request.emit(&mut ArpPacket::new_unchecked(&mut bytes));
    bytes
}

fn advertisement(address: Ipv6Addr, own_mac: EthernetAddress) -> Vec<u8> {
    let flags = NdiscNeighborFlags::OVERRIDE;
    let lladdr = Some(own_mac.into());
    let message =
        Icmpv6Repr::Ndisc(NdiscRepr::NeighborAdvert { flags, target_addr: address, lladdr });
    let header = Ipv6Repr {
        src_addr: address,
        dst_addr: ALL_NODES,
        next_header: IpProtocol::Icmpv6,
        payload_len: message.buffer_len(),
        hop_limit: 255,
    };
    let mut bytes = vec![0; header.buffer_len() + message.buffer_len()];
    let mut packet = Ipv6Packet::new_unchecked(&mut bytes);
    header.emit(&mut packet);
    let mut payload = Icmpv6Packet::new_unchecked(packet.payload_mut());
    message.emit(&address, &ALL_NODES, &mut payload, &ChecksumCapabilities::default());
    bytes
}
