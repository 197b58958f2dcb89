//! The commands for nftables with which the kernel ends a lease.
//!
//! Each lease has a table of its own. Its set `armed` has an element with a timeout for each request, and its map
//! `confirmed` names the last request that a majority has granted. A frame passes only if that request is still in the
//! set, which the kernel checks for each frame.

use std::fmt::Write as _;
use std::net::IpAddr;

use super::{Lease, Round};
use crate::types::names::MacAddr;

/// The table of one lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Table {
    lease: Lease,
    /// Whether it filters the ports of a bridge, and not the frames that leave an interface.
    bridge: bool,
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

    /// Replaces the table by one that will let no frames of VMs pass this interface. [`Self::set_cards`] names them.
    pub fn for_vms(self, interface: Option<&str>) -> String {
        let rule = "ether saddr @cards jump lease;";
        let chains = if self.bridge {
            format!(
                "chain ports {{ type filter hook prerouting priority 0; iifname \"vnet*\" {rule} }}\n"
            )
        } else {
            egress(interface.as_slice(), rule)
        };
        self.replace("set cards { type ether_addr; }\n", &chains)
    }

    /// Names the network cards of the VMs that need the lease.
    pub fn set_cards<'a>(self, cards: impl Iterator<Item = &'a MacAddr>) -> String {
        let cards = cards.map(ToString::to_string).collect::<Vec<_>>().join(", ");
        let add = (!cards.is_empty()).then(|| format!("add element {self} cards {{ {cards} }}"));
        format!("flush set {self} cards\n{}", add.unwrap_or_default())
    }

    /// Starts the timer of a request.
    pub fn arm(self, round: Round) -> String {
        format!("add element {self} armed {{ {} timeout {}ms }}", mark(round), self.lease.lasts())
    }

    /// Lets frames pass until the timer of this request ends.
    pub fn confirm(self, round: Round) -> String {
        format!("{}\nadd element {self} confirmed {{ 1 : {} }}", self.close(), mark(round))
    }

    /// Lets no frames pass.
    pub fn close(self) -> String {
        format!("flush map {self} confirmed")
    }

    /// Removes the table, if it exists.
    pub fn remove(self) -> String {
        format!("table {self}\ndelete table {self}\n")
    }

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
        let family = if self.bridge { "bridge" } else { "netdev" };
        match self.lease {
            Lease::Primary => write!(f, "{family} trilith-primary"),
            Lease::Node => write!(f, "{family} trilith-vms"),
        }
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
fn mark(round: Round) -> u64 {
    (round % (1 << 31)) + 2
}
