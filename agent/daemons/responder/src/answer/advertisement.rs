//! Router advertisements (RFC 4861, 4.2; RFC 8106). They send the VM to DHCP for its address.

use trilith_node::vm_networks::answers::Port;

use super::{LEASE, ipv6, ipv6_dns_servers};

/// The lifetime of the default route in seconds: three periods of unsolicited advertisements.
const ROUTER_LIFETIME: u16 = 1800;
/// The flags M and O: the address and other settings come from DHCP.
const MANAGED_AND_OTHER: u8 = 0xc0;
/// The flag L without A: the prefix is on the link, and the VM must not choose addresses in it.
const ON_LINK: u8 = 0x80;

/// Options by number.
const LINK_LAYER_ADDRESS: u8 = 1;
const PREFIX: u8 = 3;
const MTU: u8 = 5;
const DNS: u8 = 25;

/// The ICMP message without its checksum, if the port has a router and an IPv6 address.
pub(super) fn message(port: &Port) -> Option<Vec<u8>> {
    let router = port.router.as_ref()?;
    let own = port.addresses.iter().find(|it| it.address.addr().is_ipv6())?;
    let lifetime = if own.is_default { ROUTER_LIFETIME } else { 0 };
    // Type, code, checksum, hop limit and flags; the zeros leave the timers of neighbour discovery to the VM.
    let start = [134, 0, 0, 0, 64, MANAGED_AND_OTHER];
    let mut message = [&start[..], &lifetime.to_be_bytes(), &[0; 8]].concat();
    let (lease, prefix) = (LEASE.to_be_bytes(), ipv6(own.address.network())?.octets());
    let flags = [own.address.prefix_len(), ON_LINK];
    message.extend(option(PREFIX, &[&flags, &lease, &lease, &[0; 4], &prefix])?);
    message.extend(option(MTU, &[&[0; 2], &port.mtu.to_be_bytes()])?);
    message.extend(option(LINK_LAYER_ADDRESS, &[&router.mac.0])?);
    let servers = ipv6_dns_servers(port);
    if !servers.is_empty() {
        message.extend(option(DNS, &[&[0; 2], &lease, &servers])?);
    }
    Some(message)
}

/// An option, whose length is in units of 8 bytes.
fn option(kind: u8, fields: &[&[u8]]) -> Option<Vec<u8>> {
    let data = fields.concat();
    let units = u8::try_from((2 + data.len()) / 8).ok()?;
    Some([&[kind, units][..], &data].concat())
}
