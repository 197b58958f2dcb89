//! Chooses the addresses and the servers of a new cluster in an existing network, and writes them in
//! place of the template's. A line that differs from the template's is never replaced.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::net::{IpAddr, Ipv4Addr};

use ipnet::Ipv4Net;
use trilith_node::hardware_report::quoted;
use trilith_types::names::Host;

#[cfg(test)]
mod tests;

/// The lines of the template of `trilith cluster init`.
const SUBNET: &str = concat!(
    "      subnet: 192.0.2.0/24 # CHANGE: node 1 gets 192.0.2.1, node 2 gets 192.0.2.2, …\n",
    "      gateway: 192.0.2.254 # CHANGE: your router\n",
);
const DNS: &str = "  servers: [192.0.2.254] # CHANGE: DNS resolvers\n";
const TIME: &str = "  servers: [192.0.2.254] # CHANGE: NTP servers; without any, the coordinators \
                    agree on a time among themselves\n";
const EXAMPLE: &str = "# The addresses in this example are reserved for documentation (RFC 5737) and \
                       lead nowhere.\n#\n";

/// The time servers of the image's distribution.
const PUBLIC_TIME: [&str; 3] =
    ["0.debian.pool.ntp.org", "1.debian.pool.ntp.org", "2.debian.pool.ntp.org"];
/// The most DNS or time servers that are proposed.
const MOST_SERVERS: usize = 3;
/// The longest search for free addresses covers a subnet of this prefix length.
const SEARCHED_PREFIX: u8 = 24;
/// The size of the preferred blocks. The last digit of a node's address is then its ID.
const ROUND: u8 = 10;

/// The IPv4 addresses of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Addresses {
    /// The subnet.
    pub subnet: Ipv4Net,
    /// Its router.
    pub gateway: Option<Ipv4Addr>,
    /// The floating address. Each node gets this address plus its ID.
    pub floating: Ipv4Addr,
}

impl Addresses {
    /// Writes the addresses into a cluster file for which [`is_unedited`] holds.
    pub fn write(&self, text: &str) -> String {
        let Self { subnet, gateway, floating } = *self;
        let offset = floating.to_bits().saturating_sub(subnet.network().to_bits());
        let lines = [
            Some(format!("subnet: {subnet}")),
            gateway.map(|gateway| format!("gateway: {gateway}")),
            Some("# The DHCP range of the router must not contain these addresses.".to_owned()),
            Some(format!("floating: {floating}")),
            Some(format!("offset: {offset} # node 1 gets {}, and so on", after(floating, 1))),
        ];
        let lines: Vec<String> = lines.into_iter().flatten().collect();
        let lines = format!("      {}\n", lines.join("\n      "));
        text.replacen(SUBNET, &lines, 1).replacen(EXAMPLE, "", 1)
    }

    /// Describes the addresses for people. `last_id` is the highest node ID.
    pub fn describe(&self, last_id: u16) -> String {
        let Self { subnet, gateway, floating } = *self;
        let gateway = gateway.map_or_else(|| "no gateway".to_owned(), |it| format!("gateway {it}"));
        format!(
            "network: {subnet}, {gateway}, floating address {floating}, node 1 at {}\n\
             the DHCP range of your router must not contain {floating} to {}: else change that \
             range, or choose other addresses with --floating",
            after(floating, 1),
            after(floating, last_id)
        )
    }
}

/// Whether the addresses in a cluster file are still those of the template.
pub fn is_unedited(text: &str) -> bool {
    let is_own = |line: &str| ["floating:", "offset:"].iter().any(|key| line.starts_with(key));
    text.contains(SUBNET) && !text.lines().map(str::trim_start).any(is_own)
}

/// Whether a cluster file still has the subnet of the template, in whatever form.
pub fn is_example(text: &str) -> bool {
    let mut lines = text.lines().filter_map(|line| line.split('#').next());
    lines.any(|line| line.contains("subnet") && line.contains("192.0.2.0/24"))
}

/// Replaces the DNS servers of the template. `None`: the file has others.
pub fn with_dns(text: &str, servers: &[IpAddr]) -> Option<String> {
    with_servers(text, DNS, servers)
}

/// Replaces the time servers of the template. `None`: the file has others.
pub fn with_time(text: &str, servers: &[Host]) -> Option<String> {
    with_servers(text, TIME, servers)
}

fn with_servers(text: &str, line: &str, servers: &[impl Display]) -> Option<String> {
    let all: Vec<String> = servers.iter().map(|server| quoted(&server.to_string())).collect();
    let new = format!("  servers: [{}]\n", all.join(", "));
    text.contains(line).then(|| text.replacen(line, &new, 1))
}

/// Lists servers for people.
pub fn list(servers: &[impl Display]) -> String {
    let all: Vec<String> = servers.iter().map(ToString::to_string).collect();
    if all.is_empty() { "none".to_owned() } else { all.join(", ") }
}

fn after(first: Ipv4Addr, distance: u16) -> Ipv4Addr {
    Ipv4Addr::from_bits(first.to_bits().saturating_add(u32::from(distance)))
}

/// The floating address, and the addresses of the nodes up to this ID.
pub fn block(floating: Ipv4Addr, last_id: u16) -> impl Iterator<Item = Ipv4Addr> {
    (0..=last_id).map(move |id| after(floating, id))
}

/// The addresses to probe: those of the subnet, or in a large one those around this computer's.
pub fn candidates(subnet: Ipv4Net, own: Ipv4Addr) -> Vec<Ipv4Addr> {
    let around = Ipv4Net::new(own, subnet.prefix_len().max(SEARCHED_PREFIX));
    around.map_or_default(|around| around.hosts().collect())
}

/// Chooses the floating address, so that it and the addresses of the nodes are free. High addresses
/// come first, because routers and other servers usually have low ones, and DHCP servers fill their
/// range from below. A round block with room for more nodes is preferred.
pub fn choose(free: &BTreeSet<Ipv4Addr>, last_id: u16) -> Option<Ipv4Addr> {
    let fits = |first: Ipv4Addr, last: u16| block(first, last).all(|it| free.contains(&it));
    let highest = || free.iter().rev().copied();
    let with_room = last_id.max(u16::from(ROUND - 1));
    let mut round = highest().filter(|first| first.octets()[3].is_multiple_of(ROUND));
    round
        .find(|first| fits(*first, with_room))
        .or_else(|| highest().find(|first| fits(*first, last_id)))
}

/// Whether a node can reach a server that this computer uses. The nodes get no IPv6 address, and
/// 100.64.0.0/10 has the resolvers of VPN clients.
fn is_reachable(address: IpAddr) -> bool {
    let IpAddr::V4(address) = address else { return false };
    let is_shared = matches!(address.octets(), [100, 64..=127, ..]);
    !(address.is_loopback() || address.is_link_local() || address.is_unspecified() || is_shared)
}

fn first_few<T: Clone + Ord>(servers: impl Iterator<Item = T>) -> Vec<T> {
    let mut seen = BTreeSet::new();
    servers.filter(|server| seen.insert(server.clone())).take(MOST_SERVERS).collect()
}

/// The DNS servers for the nodes: those of this computer that they can reach, or else the router.
pub fn dns(own: &[IpAddr], gateway: Option<Ipv4Addr>) -> Vec<IpAddr> {
    let usable = first_few(own.iter().copied().filter(|address| is_reachable(*address)));
    if usable.is_empty() { gateway.map(IpAddr::V4).into_iter().collect() } else { usable }
}

/// The time servers for the nodes: those of this computer that they can reach, or else public ones.
/// `is_online`: the nodes have a router and a DNS server.
pub fn time(own: &[Host], is_online: bool) -> Vec<Host> {
    let is_usable = |host: &&Host| match host {
        Host::Address(address) => is_reachable(*address),
        Host::Name(name) => is_online && name.as_str() != "localhost",
    };
    let usable = first_few(own.iter().filter(is_usable).cloned());
    if usable.is_empty() && is_online {
        PUBLIC_TIME.into_iter().filter_map(|name| Host::try_from(name.to_owned()).ok()).collect()
    } else {
        usable
    }
}
