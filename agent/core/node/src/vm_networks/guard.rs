//! Protects the nodes from VMs: no VM sends with an address of a node ([`sources`]), and none fills the table of tracked
//! connections ([`connections`]).
//!
//! These rules need no records, and match the interfaces of VMs by patterns. So they are in force before an interface
//! exists. The hook `qemu.d/guard` lets no VM start or arrive until they have been loaded.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use trilith_config::cluster_file::Config;
use trilith_types::names::MacAddr;
use trilith_types::networks::catalog::Finding;

use super::{Scope, names};

mod connections; // limits of tracked connections
mod sources; // frames with the address of a node
#[cfg(test)]
mod tests;

/// An empty file that exists once the rules have been loaded in this boot.
pub const LOADED: &str = "/run/trilith-network/guarded";

/// The seconds for which the kernel remembers a sender. `trilith-network` must look more often.
const MEMORY: u32 = 30;
/// The per cent of the table of connections from which it is nearly full.
const NEARLY_FULL: u64 = 80;

/// The addresses of all nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Protected {
    /// Their IP addresses, and the floating ones.
    pub addresses: BTreeSet<IpAddr>,
    /// The Ethernet addresses that the cluster file names.
    pub macs: BTreeSet<MacAddr>,
    /// The addresses of their routers, which forward packets with their addresses.
    pub routers: BTreeSet<IpAddr>,
}

impl Protected {
    /// Derives the addresses from the cluster file.
    pub fn of(config: &Config) -> Self {
        let networks = config.nodes.values().flat_map(|node| &node.networks);
        let own = networks.flat_map(|network| &network.addresses).map(|own| own.address.addr());
        let subnets = config.networks.distinct.iter().flat_map(|network| &network.subnets);
        let routers = subnets
            .clone()
            .flat_map(|subnet| subnet.routes.iter().map(|route| route.via).chain(subnet.gateway));
        let routers = routers.collect();
        Self {
            addresses: own.chain(subnets.filter_map(|subnet| subnet.floating)).collect(),
            macs: config.nodes.values().flat_map(|node| node.macs().copied()).collect(),
            routers,
        }
    }
}

/// The use of the kernel's table of tracked connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Occupancy {
    /// Its entries.
    pub entries: u64,
    /// The entries that it can hold.
    pub capacity: u64,
}

impl Occupancy {
    /// The problem of a table that is nearly full.
    pub fn finding(self) -> Option<Finding> {
        (self.entries * 100 >= self.capacity * NEARLY_FULL).then_some(Finding::TableNearlyFull)
    }
}

/// The meaning of a set in which the kernel notes dropped packets. Each meaning has its own name of the set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Offence {
    /// Interfaces that have sent with the address of a node.
    Forgery,
    /// Interfaces or Ethernet addresses that have exceeded their limit of connections.
    Flood,
    /// Any element: all senders together have exceeded a limit.
    Exhaustion,
    /// Interfaces that are the destination of too many connections.
    FloodedPort,
    /// The same for IPv4 addresses.
    FloodedIpv4,
    /// The same for IPv6 addresses.
    FloodedIpv6,
}

impl Offence {
    /// All kinds.
    pub const ALL: [Self; 6] = [
        Self::Forgery,
        Self::Flood,
        Self::Exhaustion,
        Self::FloodedPort,
        Self::FloodedIpv4,
        Self::FloodedIpv6,
    ];

    /// The name of its set.
    pub fn set(self) -> &'static str {
        match self {
            Self::Forgery => "forgers",
            Self::Flood => "flooders",
            Self::Exhaustion => "exhausted",
            Self::FloodedPort => "flooded",
            Self::FloodedIpv4 => "flooded4",
            Self::FloodedIpv6 => "flooded6",
        }
    }

    /// Declares its set, with keys of this type.
    fn declaration(self, key: &str) -> String {
        let name = self.set();
        format!(
            "set {name} {{ type {key}; size 64; flags dynamic, timeout; timeout {MEMORY}s; }}\n"
        )
    }

    /// The statement that notes the value of this expression.
    fn note(self, key: &str) -> String {
        format!("update @{} {{ {key} }}", self.set())
    }
}

/// The tables, by family and name. Each is replaced as a whole, which resets its counts of connections. So the rules that
/// change with the ports have tables of their own.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Guard(BTreeMap<&'static str, String>);

impl Guard {
    /// The commands that put these tables in force; empty if they are. `old`: the tables in the kernel, if they are known.
    pub fn commands(&self, old: Option<&Self>) -> String {
        let mut text = String::new();
        for (table, body) in &self.0 {
            if old.is_some_and(|old| old.0.get(table) == Some(body)) {
                continue;
            }
            let _ = writeln!(text, "add table {table}\ndelete table {table}");
            if !body.is_empty() {
                let _ = writeln!(text, "table {table} {{\n{body}}}");
            }
        }
        text
    }

    /// The sets in which the kernel notes dropped packets, each with its table.
    pub fn notes(&self) -> impl Iterator<Item = (&'static str, Offence)> {
        self.0.iter().flat_map(|(table, body)| {
            let all = Offence::ALL.into_iter();
            all.filter(|it| body.contains(&format!("set {} ", it.set()))).map(|it| (*table, it))
        })
    }
}

/// The keys in the output of `list set`.
pub fn keys(listing: &str) -> impl Iterator<Item = &str> {
    let rest = listing.split_once("elements = {").map_or("", |(_, rest)| rest);
    let elements = rest.split_once('}').map_or("", |(elements, _)| elements);
    let keys = elements.split(',').filter_map(|element| element.split_whitespace().next());
    keys.map(|key| key.trim_matches('"'))
}

impl Scope<'_> {
    /// The tables of this node. `capacity`: the entries that its table of connections can hold.
    pub fn guard(&self, capacity: u64) -> Guard {
        let nodes = &self.settings.protected.addresses;
        let limits = connections::tables(nodes, capacity, self.is_stateful());
        Guard(self.source_tables().into_iter().chain(limits).collect())
    }

    /// The problem that follows from a key in the set of an offence; `None`: the interface has gone with its VM.
    pub fn finding(&self, offence: Offence, key: &str) -> Option<Finding> {
        let sender = || MacAddr::try_from(key.to_owned()).ok().or_else(|| self.card_of(key));
        match offence {
            Offence::Forgery => sender().map(Finding::Forges),
            Offence::Flood => sender().map(Finding::Floods),
            Offence::Exhaustion => Some(Finding::TableNearlyFull),
            Offence::FloodedPort => self.card_of(key).map(Finding::FloodedNic),
            Offence::FloodedIpv4 | Offence::FloodedIpv6 => {
                key.parse().ok().map(Finding::FloodedAddress)
            }
        }
    }

    /// The Ethernet address of the NIC behind an interface. For a tap in a bridge of the node, its first byte differs.
    fn card_of(&self, link: &str) -> Option<MacAddr> {
        let own = self.observed.macs.get(link)?;
        let mut ports = self.ports.iter();
        let port = ports.find(|(_, port)| port.links().any(|name| name == link));
        Some(port.map(|(mac, _)| *mac).or(names::mac(link)).unwrap_or(*own))
    }
}

/// Declares a set with these elements.
fn set<T: std::fmt::Display>(
    name: &str,
    declaration: &str,
    elements: impl IntoIterator<Item = T>,
) -> String {
    let elements = super::ruleset::listed(elements).map(|all| format!(" elements = {all};"));
    format!("set {name} {{ {declaration};{} }}\n", elements.unwrap_or_default())
}

/// Declares the sets `nodes4` and `nodes6`.
fn address_sets(all: &BTreeSet<IpAddr>) -> String {
    set("nodes4", "type ipv4_addr", all.iter().filter(|it| it.is_ipv4()))
        + &set("nodes6", "type ipv6_addr", all.iter().filter(|it| it.is_ipv6()))
}
