//! Links, routes and entries in the kernel, and the steps from the observed to the desired ones.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

use ipnet::IpNet;
use trilith_types::names::MacAddr;

use super::names;
use crate::network::{NicSelector, former_name};

/// The state of the kernel.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Observed {
    /// All links, by name.
    pub links: BTreeMap<String, Seen>,
    /// The objects of `trilith-network`.
    pub objects: BTreeSet<Object>,
    /// The link of each address on other links.
    pub addresses: BTreeMap<IpAddr, String>,
    /// The cards that FRR has found on other nodes, with the address of that node if the tunnel has it.
    pub remote: BTreeMap<MacAddr, Option<IpAddr>>,
    /// The other nodes that FRR has found for each tunnel.
    pub tunnel_ends: BTreeMap<String, BTreeSet<IpAddr>>,
    /// The waiting ports that have sent a frame.
    pub heard: BTreeSet<MacAddr>,
    /// The links that receive the frames of all multicast groups.
    pub all_multicast: BTreeSet<String>,
    /// The links of the type macvtap.
    pub macvtaps: BTreeSet<String>,
    /// The Ethernet address of each link that has one.
    pub macs: BTreeMap<String, MacAddr>,
    /// The Ethernet addresses of the neighbours on other links than those of `trilith-network`.
    pub neighbours: BTreeMap<IpAddr, MacAddr>,
}

/// A link in the kernel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Seen {
    /// Its index.
    pub index: u32,
    /// Its settings.
    pub link: Link,
    /// Whether `trilith-network` has created it.
    pub is_own: bool,
    /// Whether it is up.
    pub is_up: bool,
    /// Whether it is a port of a bridge that learns addresses from it.
    pub learns: bool,
    /// Its alternative names.
    pub aliases: Vec<String>,
    /// Its permanent address, PCI address and driver, if it is a network card.
    pub card: NicSelector,
}

/// The settings of a link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Link {
    /// Its kind.
    pub kind: Kind,
    /// Its MTU in bytes; `None`: any.
    pub mtu: Option<u32>,
    /// Its bridge or VRF.
    pub master: Option<String>,
}

/// The kinds of links, in the order in which they are created.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// A VRF with this routing table.
    Vrf(u32),
    /// A bridge. That of a managed network has the address of its gateway.
    Bridge(Option<MacAddr>),
    /// A VXLAN link with its VNI and the address of this node.
    Tunnel(u32, Ipv4Addr),
    /// A VLAN with its parent and its ID.
    Vlan(String, u16),
    /// A link that others create, such as the interface of a VM.
    Other,
}

/// Something in the kernel that is only added and removed. Each kind can depend on the ones before it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Object {
    /// An address of a link.
    Address(String, IpNet),
    /// The static forwarding entry of an active port.
    Station(MacAddr),
    /// The permanent neighbour entry for an address of an active port, with the bridge.
    Neighbour(String, IpAddr, MacAddr),
    /// A route.
    Route(Route),
    /// A routing rule.
    Rule(Rule),
}

/// A route.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Route {
    /// Its next hop.
    pub hop: Hop,
    /// Its table.
    pub table: u32,
    /// Its destination.
    pub to: IpNet,
    /// The largest packet in bytes, if it is less than the MTU of the link.
    pub mtu: Option<u32>,
}

/// The next hop of a route.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hop {
    /// None: the lookup ends in this table. The route has the lowest priority.
    Unreachable,
    /// None: packets are dropped silently.
    Blackhole,
    /// The destination is on this link.
    Link(String),
    /// A neighbour on this link.
    Via(String, IpAddr),
}

/// A routing rule: packets with this mark use this table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rule {
    /// Whether it is for IPv6.
    pub is_ipv6: bool,
    /// The mark, within [`names::SELECTOR`].
    pub mark: u32,
    /// The table.
    pub table: u32,
}

/// One change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Remove an object.
    Remove(Object),
    /// Delete a link.
    Delete(String),
    /// Create a link, which is down.
    Create(String, Kind),
    /// Write a kernel parameter, by its path below `/proc/sys`.
    Sysctl(String, &'static str),
    /// Set the MTU of a link.
    Mtu(String, u32),
    /// Make a link a port of another one, or of none.
    Master(String, Option<String>),
    /// Stop a bridge from learning at a port and from flooding frames for unknown cards to it. `true`: it is a tunnel,
    /// for which the bridge answers ARP and neighbour discovery.
    Quiet(String, bool),
    /// Bring a link up.
    Up(String),
    /// Make a link receive the frames of all multicast groups.
    AllMulticast(String),
    /// Add an object.
    Add(Object),
    /// Make the kernel report an entry again, which stays in use.
    Repeat(Object),
}

/// The desired state of the kernel.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Desired {
    /// The links, by name.
    pub links: BTreeMap<String, Link>,
    /// The interfaces of VMs at which the bridge learns addresses, and to which it floods frames for unknown cards.
    pub learning: BTreeSet<String>,
    /// The objects.
    pub objects: BTreeSet<Object>,
}

/// Plans the steps, removals first. A link that changes loses its objects, which the next plan adds again.
pub fn plan(desired: &Desired, observed: &Observed) -> Vec<Step> {
    let stale = observed.objects.difference(&desired.objects).cloned().collect::<Vec<_>>();
    let mut steps: Vec<Step> = stale.into_iter().rev().map(Step::Remove).collect();
    let fits = |name: &str, seen: &Seen| {
        desired.links.get(name).is_some_and(|it| it.kind == seen.link.kind)
    };
    for (name, seen) in observed.links.iter().filter(|(name, seen)| !fits(name, seen)) {
        if seen.is_own {
            steps.push(Step::Delete(name.clone()));
        } else if names::mac(name).is_some() && seen.link.master.is_some() {
            steps.push(Step::Master(name.clone(), None));
        }
    }
    let mut links: Vec<_> = desired.links.iter().collect();
    // The link of a tagged VLAN needs its interface to be up, with its MTU.
    links.sort_by_key(|(name, link)| (name.starts_with(names::TAGGED), &link.kind));
    for (name, link) in links {
        let seen = observed.links.get(name).filter(|seen| fits(name, seen));
        configure(name, link, seen, desired.learning.contains(name), &mut steps);
    }
    steps.extend(desired.objects.difference(&observed.objects).cloned().map(Step::Add));
    steps
}

/// Plans the steps for one link. Its parameters come before it is used, so an interruption leaves none out.
fn configure(name: &str, link: &Link, seen: Option<&Seen>, learns: bool, steps: &mut Vec<Step>) {
    let own = || name.to_owned();
    steps.extend(seen.is_none().then(|| Step::Create(own(), link.kind.clone())));
    let is_down = seen.is_none_or(|seen| !seen.is_up);
    let moves = link.master.as_ref() != seen.and_then(|seen| seen.link.master.as_ref());
    if is_down || moves {
        let path = |key: &str| format!("net/{}", key.replace('/', &format!("/conf/{name}/")));
        steps.extend(
            parameters(&link.kind).iter().map(|(key, value)| Step::Sysctl(path(key), value)),
        );
    }
    let mtu = link.mtu.filter(|mtu| seen.is_none_or(|seen| seen.link.mtu != Some(*mtu)));
    steps.extend(mtu.map(|mtu| Step::Mtu(own(), mtu)));
    steps.extend(moves.then(|| Step::Master(own(), link.master.clone())));
    let is_tunnel = matches!(link.kind, Kind::Tunnel(..));
    if learns && !moves && seen.is_some_and(|seen| !seen.learns) {
        // A port that joins a bridge has the default settings.
        steps.extend([Step::Master(own(), None), Step::Master(own(), link.master.clone())]);
    }
    let is_quiet = is_tunnel || (link.kind == Kind::Other && !learns);
    if is_quiet && (moves || seen.is_none_or(|seen| seen.learns)) {
        steps.push(Step::Quiet(own(), is_tunnel));
    }
    steps.extend(is_down.then(|| Step::Up(own())));
}

/// The kernel parameters of a link: `ipv4/rp_filter` stands for `net/ipv4/conf/LINK/rp_filter`.
fn parameters(kind: &Kind) -> &'static [(&'static str, &'static str)] {
    match kind {
        Kind::Vrf(_) => &[("ipv4/rp_filter", "0")],
        // All nodes have the addresses of a gateway, so they are no duplicates.
        Kind::Bridge(Some(_)) => &[
            ("ipv4/rp_filter", "0"),
            ("ipv4/send_redirects", "0"),
            ("ipv4/arp_ignore", "1"),
            ("ipv6/accept_dad", "0"),
        ],
        Kind::Bridge(None) | Kind::Tunnel(..) | Kind::Vlan(..) | Kind::Other => {
            &[("ipv6/disable_ipv6", "1")]
        }
    }
}

impl Observed {
    /// The steps for the cards that share the upstream link. Macvtap does not learn the multicast groups of a VM.
    pub fn multicast_steps(&self) -> Vec<Step> {
        let shared = self.links.keys().filter(|name| name.starts_with(names::SHARED));
        let deaf = shared.filter(|name| !self.all_multicast.contains(*name));
        deaf.cloned().map(Step::AllMulticast).collect()
    }

    /// The name of the one link that matches all given criteria.
    pub fn find(&self, wanted: &NicSelector) -> Option<&str> {
        let NicSelector { name, mac, pci, driver } = wanted;
        let former = name.as_ref().map(former_name);
        let is_renamed = |seen: &Seen| former.as_ref().is_some_and(|it| seen.aliases.contains(it));
        if let Some((name, _)) = self.links.iter().find(|(_, seen)| is_renamed(seen)) {
            return Some(name);
        }
        let mut found = self.links.iter().filter(|(own, seen)| {
            let mut names = seen.aliases.iter().chain([*own]);
            name.as_ref().is_none_or(|name| names.any(|it| it == name.as_str()))
                && (mac.is_none() || *mac == seen.card.mac)
                && (pci.is_none() || *pci == seen.card.pci)
                && (driver.is_none() || *driver == seen.card.driver)
        });
        found.next().filter(|_| found.next().is_none()).map(|(name, _)| name.as_str())
    }
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(link, address) => write!(f, "the address {address} of {link}"),
            Self::Station(mac) => write!(f, "the forwarding entry of {mac}"),
            Self::Neighbour(link, address, mac) => {
                write!(f, "the neighbour {address} ({mac}) on {link}")
            }
            Self::Rule(Rule { is_ipv6, mark, table }) => {
                write!(
                    f,
                    "the IPv{} rule from mark {mark} to table {table}",
                    if *is_ipv6 { 6 } else { 4 }
                )
            }
            Self::Route(Route { hop, table, to, mtu: _ }) => match hop {
                Hop::Unreachable => write!(f, "the unreachable route {to} in table {table}"),
                Hop::Blackhole => write!(f, "the blackhole route {to} in table {table}"),
                Hop::Link(link) => write!(f, "the route {to} on {link} in table {table}"),
                Hop::Via(link, via) => {
                    write!(f, "the route {to} via {via} on {link} in table {table}")
                }
            },
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Remove(object) => write!(f, "remove {object}"),
            Self::Add(object) => write!(f, "add {object}"),
            Self::Repeat(object) => write!(f, "report {object} to FRR again"),
            Self::Delete(name) => write!(f, "delete {name}"),
            Self::Create(name, Kind::Vrf(table)) => {
                write!(f, "create the VRF {name} with table {table}")
            }
            Self::Create(name, Kind::Bridge(_)) => write!(f, "create the bridge {name}"),
            Self::Create(name, Kind::Tunnel(vni, _)) => {
                write!(f, "create the tunnel {name} with VNI {vni}")
            }
            Self::Create(name, Kind::Vlan(parent, id)) => {
                write!(f, "create {name} as VLAN {id} on {parent}")
            }
            Self::Create(name, Kind::Other) => write!(f, "create {name}"),
            Self::Sysctl(path, value) => write!(f, "set {path} to {value}"),
            Self::Mtu(name, mtu) => write!(f, "set the MTU of {name} to {mtu}"),
            Self::Master(name, Some(master)) => write!(f, "connect {name} to {master}"),
            Self::Master(name, None) => write!(f, "disconnect {name}"),
            Self::Quiet(name, _) => write!(f, "stop learning at {name}"),
            Self::AllMulticast(name) => write!(f, "pass all multicast to {name}"),
            Self::Up(name) => write!(f, "bring {name} up"),
        }
    }
}
