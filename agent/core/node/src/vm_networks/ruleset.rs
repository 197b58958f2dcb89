//! Tables of nftables as data, and the commands that change one ruleset into another. A port is a few elements of sets; a
//! changed chain is replaced. Each change is one transaction, so no packet meets half of it.

use std::collections::BTreeMap;
use std::fmt::{Display, Write as _};
use std::net::IpAddr;

use ipnet::IpNet;

use super::{Scope, names};

/// The tables, each with its family.
const TABLES: [&str; 2] = ["bridge trilith-networks", "inet trilith-networks"];
/// The chain of the node's firewall that drops incoming packets, with its table.
pub const FIREWALL: &str = "inet trilith input";

/// The tables for the networks of VMs. An empty table does not exist.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ruleset([Table; 2]);

/// One table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Table {
    sets: BTreeMap<String, Set>,
    chains: BTreeMap<String, Chain>,
}

/// A set or a map.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Set {
    /// Its type and flags. A map has a colon in them.
    declaration: String,
    /// The keys, each with its value in a map.
    elements: BTreeMap<String, Option<String>>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Chain {
    /// The type, hook and priority of a base chain.
    hook: Option<&'static str>,
    rules: Vec<String>,
}

/// The words of nftables for an address family.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Family {
    /// The name of the protocol: `ip` or `ip6`.
    pub(super) ip: &'static str,
    /// The version, with which the names of its sets end.
    pub(super) v: u8,
}

/// Both address families.
pub(super) const FAMILIES: [Family; 2] = [Family { ip: "ip", v: 4 }, Family { ip: "ip6", v: 6 }];

impl Family {
    pub(super) fn of(address: IpAddr) -> Self {
        FAMILIES[usize::from(address.is_ipv6())]
    }

    /// The prefixes of this family as an anonymous set; `None` if there are none.
    pub(super) fn among(self, nets: &[IpNet]) -> Option<String> {
        listed(IpNet::aggregate(&nets.to_vec()).iter().filter(|net| Self::of(net.addr()) == self))
    }
}

/// An anonymous set or map; `None` if it would be empty.
pub(super) fn listed<T: Display>(items: impl IntoIterator<Item = T>) -> Option<String> {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    (!items.is_empty()).then(|| format!("{{ {} }}", items.join(", ")))
}

impl Table {
    pub(super) fn declare(&mut self, set: impl Into<String>, declaration: impl Into<String>) {
        self.sets.entry(set.into()).or_default().declaration = declaration.into();
    }

    pub(super) fn insert(&mut self, set: impl Into<String>, key: impl Display) {
        self.sets.entry(set.into()).or_default().elements.insert(key.to_string(), None);
    }

    pub(super) fn map(&mut self, map: impl Into<String>, key: impl Display, value: impl Display) {
        self.sets
            .entry(map.into())
            .or_default()
            .elements
            .insert(key.to_string(), Some(value.to_string()));
    }

    pub(super) fn hook(&mut self, chain: &str, hook: &'static str) {
        self.chains.entry(chain.into()).or_default().hook = Some(hook);
    }

    /// Appends rules to a chain, one for each line, and creates the chain if it is new.
    pub(super) fn rules(&mut self, chain: impl Into<String>, lines: impl AsRef<str>) {
        let lines = lines.as_ref().lines().map(str::trim).filter(|line| !line.is_empty());
        self.chains.entry(chain.into()).or_default().rules.extend(lines.map(str::to_owned));
    }

    /// Writes the commands that change `old` into this table. Nothing is deleted while something refers to it.
    fn commands(&self, old: &Self, table: &str, text: &mut String) {
        let mut line = |command: &str, rest: &dyn Display| {
            let _ = writeln!(text, "{command} {table} {rest}");
        };
        for (name, set) in self.sets.iter().filter(|(name, _)| !old.sets.contains_key(*name)) {
            line(
                &format!("add {}", set.word()),
                &format_args!("{name} {{ {}; }}", set.declaration),
            );
        }
        for (name, chain) in self.chains.iter().filter(|(name, _)| !old.chains.contains_key(*name))
        {
            let hook = chain.hook.map_or_default(|hook| format!(" {{ type {hook}; }}"));
            line("add chain", &format_args!("{name}{hook}"));
        }
        for (name, _) in
            old.chains.iter().filter(|(name, chain)| self.chains.get(*name) != Some(chain))
        {
            line("flush chain", name);
        }
        for (name, set) in &self.sets {
            let before = old.sets.get(name);
            let gone = before.into_iter().flat_map(|before| before.without(Some(set)));
            if let Some(keys) = listed(gone.map(|(key, _)| key)) {
                line("delete element", &format_args!("{name} {keys}"));
            }
            let new = set.without(before).map(|(key, value)| {
                value.as_ref().map_or_else(|| key.clone(), |it| format!("{key} : {it}"))
            });
            if let Some(elements) = listed(new) {
                line("add element", &format_args!("{name} {elements}"));
            }
        }
        for (name, chain) in
            self.chains.iter().filter(|(name, chain)| old.chains.get(*name) != Some(chain))
        {
            for rule in &chain.rules {
                line("add rule", &format_args!("{name} {rule}"));
            }
        }
        for (name, set) in old.sets.iter().filter(|(name, _)| !self.sets.contains_key(*name)) {
            line(&format!("delete {}", set.word()), name);
        }
        for name in old.chains.keys().filter(|name| !self.chains.contains_key(*name)) {
            line("delete chain", name);
        }
    }
}

impl Set {
    fn word(&self) -> &'static str {
        if self.declaration.contains(':') { "map" } else { "set" }
    }

    fn without<'a>(
        &'a self,
        other: Option<&'a Self>,
    ) -> impl Iterator<Item = (&'a String, &'a Option<String>)> {
        self.elements
            .iter()
            .filter(move |(key, value)| other.and_then(|it| it.elements.get(*key)) != Some(value))
    }
}

impl Ruleset {
    /// The commands that put this ruleset in force; empty if it is. `old`: the ruleset in the kernel, if it is known.
    pub fn commands(&self, old: Option<&Self>) -> String {
        let (mut text, empty) = (String::new(), Table::default());
        for (at, (name, table)) in TABLES.iter().zip(&self.0).enumerate() {
            let before = old.map(|old| &old.0[at]);
            if before.is_none_or(|before| *before != empty && *table == empty) {
                let _ = writeln!(text, "add table {name}\ndelete table {name}");
            }
            let before = before.unwrap_or(&empty);
            if *table != empty && table != before {
                let _ = writeln!(text, "add table {name}");
                table.commands(before, name, &mut text);
            }
        }
        text
    }

    /// Commands that change nothing, and fail if somebody has removed a table.
    pub fn probe(&self) -> String {
        let tables = TABLES.iter().zip(&self.0).filter(|(_, table)| !table.chains.is_empty());
        tables
            .flat_map(|(name, _)| ["add chain ", name, " probe\ndelete chain ", name, " probe\n"])
            .collect()
    }

    /// One chain of each table that must have rules, with its table. [`Self::probe`] succeeds for a flushed table.
    pub fn samples(&self) -> Vec<String> {
        let sample = |(name, table): (&&str, &Table)| {
            let (chain, _) = table.chains.iter().find(|(_, it)| !it.rules.is_empty())?;
            Some(format!("{name} {chain}"))
        };
        TABLES.iter().zip(&self.0).filter_map(sample).collect()
    }
}

/// Whether the output of `list chain` has a rule.
pub fn has_rules(listing: &str) -> bool {
    listing.lines().any(|line| line.starts_with("\t\t") && !line.starts_with("\t\ttype "))
}

impl Scope<'_> {
    /// The rules of this node. There are none while it has no networks of VMs.
    pub fn ruleset(&self) -> Ruleset {
        // A port must lose its bridge before its rules.
        let is_connected = self
            .observed
            .links
            .iter()
            .any(|(name, it)| it.link.master.is_some() && names::mac(name).is_some());
        let filter = (is_connected || !self.networks.is_empty()).then(|| self.filter());
        let router = (!self.tenants.is_empty()).then(|| self.router());
        Ruleset([filter.unwrap_or_default(), router.unwrap_or_default()])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flushed_table_has_a_sample_without_rules() {
        let mut table = Table::default();
        table.hook("empty", "filter hook input priority 0");
        table.rules("guard", "drop");
        assert_eq!(Ruleset([table, Table::default()]).samples(), ["bridge trilith-networks guard"]);
        let head = "table inet t {\n\tchain c {\n\t\ttype filter hook input priority filter;\n";
        assert!(has_rules(&format!("{head}\t\tdrop\n\t}}\n}}\n")));
        assert!(!has_rules(&format!("{head}\t}}\n}}\n")));
    }
}
