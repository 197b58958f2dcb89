//! Subnets, and free addresses in them.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;

/// Prefixes with a special meaning (RFC 6890): "this network", loopback, link-local, multicast, and reserved ones.
const SPECIAL: [(IpAddr, u8); 7] = [
    (IpAddr::V4(Ipv4Addr::UNSPECIFIED), 8),
    (IpAddr::V4(Ipv4Addr::new(127, 0, 0, 0)), 8),
    (IpAddr::V4(Ipv4Addr::new(169, 254, 0, 0)), 16),
    (IpAddr::V4(Ipv4Addr::new(224, 0, 0, 0)), 3),
    (IpAddr::V6(Ipv6Addr::UNSPECIFIED), 8),
    (IpAddr::V6(Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 0)), 10),
    (IpAddr::V6(Ipv6Addr::new(0xff00, 0, 0, 0, 0, 0, 0, 0)), 8),
];

/// Whether two prefixes have an address in common.
pub fn overlap(one: IpNet, other: IpNet) -> bool {
    one.contains(&other) || other.contains(&one)
}

/// Why a prefix cannot hold the addresses of VMs.
pub fn unusable(net: IpNet) -> Option<String> {
    if net != net.trunc() {
        return Some(format!("{net} has host bits; write {}", net.trunc()));
    }
    let mut special =
        SPECIAL.iter().filter_map(|(address, length)| IpNet::new(*address, *length).ok());
    let special = special.find(|special| overlap(*special, net))?;
    Some(format!("{net} overlaps {special}, which has a special meaning"))
}

/// The addresses that hosts can have in a subnet, from the lowest: all but the first one, and in IPv4 the last one.
pub fn hosts(net: IpNet) -> impl Iterator<Item = IpAddr> {
    net.hosts().filter(move |address| is_host(net, *address))
}

/// Whether a host can have this address in a subnet.
pub fn is_host(net: IpNet, address: IpAddr) -> bool {
    net.contains(&address)
        && address != net.network()
        && (address.is_ipv6() || address != net.broadcast())
}

/// The lowest address of a prefix for which `is_free` holds, outside of the subnets in `taken`.
pub fn first_free(
    net: IpNet,
    taken: &[IpNet],
    is_free: &impl Fn(IpAddr) -> bool,
) -> Option<IpAddr> {
    if taken.iter().any(|taken| taken.contains(&net)) {
        return None;
    }
    if !taken.iter().any(|taken| net.contains(taken)) {
        return hosts(net).find(|address| is_free(*address));
    }
    net.subnets(net.prefix_len() + 1).ok()?.find_map(|half| first_free(half, taken, is_free))
}
