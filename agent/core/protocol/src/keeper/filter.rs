//! The commands for nftables with which the kernel ends a lease.
//!
//! Each lease has a table of its own. Its set `armed` has an element with a timeout for each
//! request, and its map `confirmed` names the last request that a majority has granted. A frame
//! passes only if that request is still in the set, which the kernel checks for each frame.

use std::fmt::Write as _;
use std::net::IpAddr;

use trilith_node::vm_networks::names::from_ports;
use trilith_types::names::MacAddr;

use super::{Lease, Millis, Round};

/// The table of one lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Table {
    lease: Lease,
    /// Whether it filters the ports of a bridge, and not the frames that leave an interface.
    bridge: bool,
}

/// A change of a set or a map of marks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Edit {
    /// Removes all elements of the set or map with this name.
    Flush(&'static str),
    /// Adds an element to a set.
    Add {
        /// The name of the set.
        set: &'static str,
        /// The element.
        key: u32,
        /// The time after which the kernel ignores it.
        timeout: Millis,
    },
    /// Adds an element to a map.
    Put {
        /// The name of the map.
        map: &'static str,
        /// The key.
        key: u32,
        /// Its value.
        value: u32,
    },
}

impl Table {
    /// The table for the floating addresses.
    pub const PRIMARY: Self = Self { lease: Lease::Primary, bridge: false };

    /// The table for the VMs. `bridge`: they are connected by a bridge.
    pub fn of_vms(bridge: bool) -> Self {
        Self { lease: Lease::Node, bridge }
    }

    /// Replaces the table by one that lets no floating address pass these interfaces.
    pub fn for_addresses(self, interfaces: &[&str], addresses: &[IpAddr]) -> String {
        let mut rules = String::new();
        for address in addresses {
            let fields: &[&str] = match address {
                IpAddr::V4(_) => &["arp saddr ip", "ip saddr"],
                IpAddr::V6(_) => &["ip6 saddr", "icmpv6 type nd-neighbor-advert icmpv6 taddr"],
            };
            rules.extend(fields.iter().map(|field| format!("{field} {address} jump lease; ")));
        }
        self.replace("", &egress(interfaces, &rules))
    }

    /// Replaces the table by one that will let no frames of VMs pass this interface.
    /// [`Self::set_cards`] names them.
    pub fn for_vms(self, interface: Option<&str>) -> String {
        let rule = "ether saddr @cards jump lease;";
        let chains = if self.bridge {
            format!(
                "set unfiltered {{ type ifname; }}\nchain ports {{ type filter hook prerouting priority 0; \
                 iifname \"vnet*\" {rule} {} {rule} iifname @unfiltered jump lease; }}\n",
                from_ports()
            )
        } else {
            egress(interface.as_slice(), rule)
        };
        self.replace("set cards { type ether_addr; }\n", &chains)
    }

    /// Names the NICs of the VMs that need the lease.
    pub fn set_cards<'a>(self, cards: impl Iterator<Item = &'a MacAddr>) -> String {
        self.fill("cards", cards.map(ToString::to_string))
    }

    /// Names the links whose frames need the lease with any source address. Only the table for
    /// bridges has them.
    pub fn set_unfiltered<'a>(self, links: impl Iterator<Item = &'a String>) -> String {
        self.fill("unfiltered", links.map(|link| format!("\"{link}\"")))
    }

    /// Replaces the elements of a set.
    fn fill(self, set: &str, elements: impl Iterator<Item = String>) -> String {
        let list = elements.collect::<Vec<_>>().join(", ");
        let add = (!list.is_empty()).then(|| format!("add element {self} {set} {{ {list} }}"));
        format!("flush set {self} {set}\n{}", add.unwrap_or_default())
    }

    /// Starts the timer of a request.
    pub fn arm(self, round: Round) -> Vec<Edit> {
        vec![Edit::Add { set: "armed", key: mark(round), timeout: self.lease.lasts() }]
    }

    /// Lets frames pass until the timer of this request ends.
    pub fn confirm(round: Round) -> Vec<Edit> {
        vec![Edit::Flush("confirmed"), Edit::Put { map: "confirmed", key: 1, value: mark(round) }]
    }

    /// Lets no frames pass.
    pub fn close() -> Vec<Edit> {
        vec![Edit::Flush("confirmed")]
    }

    /// Whether its family is `bridge`, and not `netdev`.
    pub fn is_for_bridge(self) -> bool {
        self.bridge
    }

    /// Its name, without the family.
    pub fn name(self) -> &'static str {
        match self.lease {
            Lease::Primary => "trilith-primary",
            Lease::Node => "trilith-vms",
        }
    }

    /// Removes the table, if it exists.
    pub fn remove(self) -> String {
        format!("table {self}\ndelete table {self}\n")
    }

    /// Replaces the table by one with these sets and chains, and with the chain `lease`. That chain
    /// uses the mark of a frame as a variable: it loads the confirmed request, and accepts the
    /// frame only if that request is still armed.
    fn replace(self, sets: &str, chains: &str) -> String {
        format!(
            "{}table {self} {{
set armed {{ type mark; flags timeout; }}
map confirmed {{ type mark : mark; }}
{sets}chain lease {{
meta mark set 1
meta mark set meta mark map @confirmed
meta mark @armed meta mark set 0 accept
counter drop
}}
{chains}}}
",
            self.remove()
        )
    }
}

impl std::fmt::Display for Table {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", if self.bridge { "bridge" } else { "netdev" }, self.name())
    }
}

/// A chain with these rules for each interface. It also sees ARP, and the frames of packet sockets.
fn egress(interfaces: &[&str], rules: &str) -> String {
    let mut chains = String::new();
    for (number, name) in interfaces.iter().enumerate() {
        let hook = format!("type filter hook egress device \"{name}\" priority 0;");
        let _ = writeln!(chains, "chain out{number} {{ {hook} {rules} }}");
    }
    chains
}

/// The number of a request as a mark of 32 bits, which is never the key of the map.
fn mark(round: Round) -> u32 {
    u32::try_from(round % (1 << 31)).unwrap_or_default() + 2
}
