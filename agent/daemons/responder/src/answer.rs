//! The answers, as pure functions of the data and the request. These modules do no I/O and read no clock.

mod advertisement; // router advertisements
mod dhcp4; // DHCP for IPv4
mod dhcp6; // DHCP for IPv6
pub(crate) mod dns; // names of VMs, and which questions are forwarded
pub(crate) mod frames; // the Ethernet, IP and UDP headers of DHCP and router advertisements
pub(crate) mod metadata; // the documents for cloud-init
#[cfg(test)]
mod tests;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use trilith_node::vm_networks::answers::Port;

/// The lifetime of addresses, prefixes and DNS servers in seconds.
const LEASE: u32 = 3600;
/// The largest number of DNS servers in an answer. More would take the room of other options.
const DNS_SERVERS: usize = 8;

fn ipv4(address: IpAddr) -> Option<Ipv4Addr> {
    if let IpAddr::V4(address) = address { Some(address) } else { None }
}

fn ipv6(address: IpAddr) -> Option<Ipv6Addr> {
    if let IpAddr::V6(address) = address { Some(address) } else { None }
}

/// The bytes of the port's IPv6 DNS servers.
fn ipv6_dns_servers(port: &Port) -> Vec<u8> {
    let servers = port.dns.iter().copied().filter_map(ipv6);
    servers.take(DNS_SERVERS).flat_map(|server| server.octets()).collect()
}

/// A length as a field of 16 bits. All callers limit their data to less than the largest value.
fn length_field(length: usize) -> [u8; 2] {
    u16::try_from(length).unwrap_or(u16::MAX).to_be_bytes()
}
