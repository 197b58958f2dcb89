//! The tables of nftables with which the kernel ends a lease. The model reads the keeper's commands, and refuses any
//! whose effect it does not have.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::str::Lines;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use trilith_keeper::Filter;
use trilith_protocol::keeper::filter::{Edit, Table};
use trilith_types::names::MacAddr;

use crate::world::{State, world};

/// The ports of VMs on a bridge, as a rule names them.
pub(super) const PORTS: &str = "vnet*";

/// The rest of the chain `lease`, whose effect is [`Lease::passes`].
const LEASE: [&str; 5] = [
    "meta mark set 1",
    "meta mark set meta mark map @confirmed",
    "meta mark @armed meta mark set 0 accept",
    "counter drop",
    "}",
];

/// The tables of one boot.
#[derive(Clone, Default)]
pub(super) struct Nftables(Arc<State<Vec<Rules>>>);

/// One table.
#[derive(Clone, Default)]
struct Rules {
    is_for_bridge: bool,
    name: String,
    /// The frames that jump to the chain `lease`, each with its interface.
    jumps: Vec<(String, Source)>,
    cards: BTreeSet<MacAddr>,
    unfiltered: BTreeSet<String>,
    lease: Lease,
    /// The senders whose packets the node does not receive.
    ignored: Vec<IpAddr>,
}

/// The senders that a rule matches.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Cards,
    /// All senders behind the links in the set `unfiltered`.
    Unfiltered,
    Address(IpAddr),
}

#[derive(Clone, Default)]
struct Lease {
    /// The set `armed`, with the end of each element.
    armed: BTreeMap<u32, Instant>,
    confirmed: BTreeMap<u32, u32>,
}

impl Nftables {
    /// Whether a frame of this card passes a table at an interface.
    pub(super) fn passes_card(&self, table: Table, interface: &str, card: MacAddr) -> bool {
        let drops = |it: &Rules| {
            let is_named =
                it.unfiltered.iter().any(|link| link.starts_with(interface.trim_end_matches('*')));
            let by_address = it.cards.contains(&card) && it.drops(interface, Source::Cards);
            it.is(table) && (by_address || (is_named && it.drops("", Source::Unfiltered)))
        };
        !self.0.with(|all| all.iter().any(drops))
    }

    /// Whether a packet from this address leaves an interface.
    pub(super) fn passes_address(&self, interface: &str, address: IpAddr) -> bool {
        !self.0.with(|all| all.iter().any(|it| it.drops(interface, Source::Address(address))))
    }

    /// Whether the node drops all packets from an address for which this holds.
    pub(super) fn ignores(&self, matches: impl Fn(IpAddr) -> bool) -> bool {
        self.0.with(|all| all.iter().flat_map(|it| &it.ignored).copied().any(matches))
    }
}

impl Filter for Nftables {
    fn run(&mut self, commands: &str) -> io::Result<()> {
        let (mut all, mut lines) = (self.0.with(|all| all.clone()), commands.lines());
        while let Some(line) = lines.next() {
            let done = command(&mut all, line, &mut lines);
            done.ok_or_else(|| io::Error::other(format!("the model refuses `{line}`")))?;
        }
        let before = self.ignores(|_| true);
        self.0.with(|present| *present = all);
        if before || self.ignores(|_| true) {
            world().network.wake();
        }
        Ok(())
    }

    fn change(&mut self, tables: &[Table], edits: &[Edit]) -> io::Result<()> {
        self.0.with(|all| {
            let edited = |table: &Table| -> io::Result<(usize, Lease)> {
                let index =
                    all.iter().position(|it| it.is(*table)).ok_or(io::ErrorKind::NotFound)?;
                let mut lease = all[index].lease.clone();
                edits.iter().try_for_each(|edit| lease.edit(*edit))?;
                Ok((index, lease))
            };
            let leases = tables.iter().map(edited).collect::<io::Result<Vec<_>>>()?;
            for (index, lease) in leases {
                all[index].lease = lease;
            }
            Ok(())
        })
    }
}

/// Carries out one command. The definition of a table continues in the next lines.
fn command(all: &mut Vec<Rules>, line: &str, next: &mut Lines<'_>) -> Option<()> {
    let words: Vec<&str> = line.split([' ', ',']).filter(|word| !word.is_empty()).collect();
    let find = |all: &[Rules], family: &str, name: &str| {
        all.iter().position(|it| it.is_for_bridge == (family == "bridge") && it.name == name)
    };
    match words[..] {
        [] => {}
        ["table", family @ ("bridge" | "netdev" | "inet"), name, ref rest @ ..] => {
            if find(all, family, name).is_none() {
                let (is_for_bridge, name) = (family == "bridge", name.to_owned());
                all.push(Rules { is_for_bridge, name, ..Rules::default() });
            }
            let index = find(all, family, name)?;
            match (rest, family) {
                ([], _) => {}
                (_, "inet") => all[index].define_input(next)?,
                _ => all[index].define(next)?,
            }
        }
        ["delete", "table", family, name] => {
            let index = find(all, family, name)?;
            all.remove(index);
        }
        ["flush", "set", family, name, "cards"] => {
            let index = find(all, family, name)?;
            all[index].cards.clear();
        }
        ["add", "element", family, name, "cards", "{", ref cards @ .., "}"] => {
            let index = find(all, family, name)?;
            for card in cards {
                all[index].cards.insert(MacAddr::try_from((*card).to_owned()).ok()?);
            }
        }
        ["flush", "set", "bridge", name, "unfiltered"] => {
            let index = find(all, "bridge", name)?;
            all[index].unfiltered.clear();
        }
        ["add", "element", "bridge", name, "unfiltered", "{", ref links @ .., "}"] => {
            let index = find(all, "bridge", name)?;
            all[index].unfiltered.extend(links.iter().map(|it| it.trim_matches('"').to_owned()));
        }
        _ => return None,
    }
    Some(())
}

impl Rules {
    fn is(&self, table: Table) -> bool {
        self.is_for_bridge == table.is_for_bridge() && self.name == table.name()
    }

    fn drops(&self, interface: &str, source: Source) -> bool {
        self.jumps.iter().any(|it| it.1 == source && it.0 == interface) && !self.lease.passes()
    }

    /// Reads the table of a witness. The model of Ceph's monitors has no elections without end, so their rules do nothing.
    fn define_input(&mut self, lines: &mut Lines<'_>) -> Option<()> {
        lines.take(2).eq(["chain input {", "type filter hook input priority 0;"]).then_some(())?;
        loop {
            match lines.next()?.split(' ').collect::<Vec<_>>()[..] {
                ["ip", "saddr", address, "drop"] => self.ignored.push(address.parse().ok()?),
                ["ip", "saddr", _, "tcp", _, "3300", "drop"] => {}
                ["}"] => return (lines.next()? == "}").then_some(()),
                _ => return None,
            }
        }
    }

    /// Reads sets and chains up to the end of the table.
    fn define(&mut self, lines: &mut Lines<'_>) -> Option<()> {
        loop {
            match lines.next()? {
                "}" => return Some(()),
                "set armed { type mark; flags timeout; }"
                | "map confirmed { type mark : mark; }"
                | "set unfiltered { type ifname; }"
                | "set cards { type ether_addr; }" => {}
                "chain lease {" => lines.by_ref().take(LEASE.len()).eq(LEASE).then_some(())?,
                line => self.hook(line.strip_prefix("chain ")?.split_once('{')?.1)?,
            }
        }
    }

    /// Reads the body of a chain that has a hook. Only the rules for cards and for IP packets have an effect here.
    fn hook(&mut self, body: &str) -> Option<()> {
        let mut device = None;
        for rule in body.split(';') {
            let words: Vec<&str> = rule.split_whitespace().map(|it| it.trim_matches('"')).collect();
            match words[..] {
                ["type", "filter", "hook", "egress", "device", name, "priority", _] => {
                    device = Some(name.to_owned());
                }
                ["iifname", "@unfiltered", "jump", "lease"] => {
                    self.jumps.push((String::new(), Source::Unfiltered));
                }
                ["iifname", name, .., "ether", "saddr", "@cards", "jump", "lease"] => {
                    self.jumps.push((name.to_owned(), Source::Cards));
                }
                ["ether", "saddr", "@cards", "jump", "lease"] => {
                    self.jumps.push((device.clone()?, Source::Cards));
                }
                ["ip" | "ip6", "saddr", address, "jump", "lease"] => {
                    self.jumps.push((device.clone()?, Source::Address(address.parse().ok()?)));
                }
                ["type", "filter", "hook", "prerouting", "priority", _]
                | ["arp" | "icmpv6", .., "jump", "lease"]
                | ["}"] => {}
                _ => return None,
            }
        }
        Some(())
    }
}

impl Lease {
    /// A mark that the map does not have stays as it is.
    fn passes(&self) -> bool {
        let mark = self.confirmed.get(&1).unwrap_or(&1);
        self.armed.get(mark).is_some_and(|end| Instant::now() < *end)
    }

    fn edit(&mut self, edit: Edit) -> io::Result<()> {
        match edit {
            Edit::Flush("armed") => self.armed.clear(),
            Edit::Flush("confirmed") => self.confirmed.clear(),
            Edit::Add { set: "armed", key, timeout } => {
                let now = Instant::now();
                self.armed.retain(|_, end| now < *end);
                self.armed.entry(key).or_insert(now + Duration::from_millis(timeout));
            }
            Edit::Put { map: "confirmed", key, value } => {
                if *self.confirmed.entry(key).or_insert(value) != value {
                    return Err(io::ErrorKind::AlreadyExists.into());
                }
            }
            Edit::Flush(_) | Edit::Add { .. } | Edit::Put { .. } => {
                return Err(io::ErrorKind::NotFound.into());
            }
        }
        Ok(())
    }
}
