//! Parses the hosts file of an Ansible inventory in INI format. The values of its variables are
//! dropped, because they may be passwords.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result};

/// The group that contains every host.
const ALL: &str = "all";

const NOT_INI: &str = "is not in INI format: write `[CLUSTER]`, then one host name per line";

/// The groups of a hosts file, by name.
#[derive(Default)]
pub(super) struct Hosts(BTreeMap<String, Group>);

#[derive(Default)]
struct Group {
    hosts: Vec<String>,
    children: Vec<String>,
    /// Descriptions of the lines that set variables.
    variables: Vec<String>,
}

impl Hosts {
    /// Parses the text of a hosts file.
    pub(super) fn parse(text: &str) -> Result<Self> {
        let (mut all, mut section) = (Self::default(), ("ungrouped", ""));
        for (number, line) in (1..).zip(text.lines()) {
            let line = line.split('#').next().unwrap_or_default().trim();
            if let Some(head) = line.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
                section = head.split_once(':').unwrap_or((head, ""));
            } else if !line.is_empty() && !line.starts_with(';') {
                let group = all.0.entry(section.0.to_owned()).or_default();
                group
                    .add(section.1, line, number)
                    .with_context(|| format!("line {number} {NOT_INI}"))?;
            }
        }
        Ok(all)
    }

    /// Returns the groups that list hosts themselves.
    pub(super) fn groups(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter(|(_, it)| !it.hosts.is_empty()).map(|(name, _)| name.as_str())
    }

    /// Returns the hosts of a group and of the groups below it.
    pub(super) fn members(&self, group: &str) -> BTreeSet<&str> {
        let below = self.0.iter().filter(|(name, _)| self.layers(name).contains(&group));
        below.flat_map(|(_, it)| &it.hosts).map(String::as_str).collect()
    }

    /// Returns a group and the groups above it in Ansible's order of precedence, the weakest first.
    pub(super) fn layers<'a>(&'a self, group: &'a str) -> Vec<&'a str> {
        let above: BTreeSet<&str> = self.generations(group).flatten().collect();
        let mut layers: Vec<&str> = above.into_iter().filter(|name| *name != ALL).collect();
        layers.sort_by_key(|name| self.generations(name).count());
        layers.insert(0, ALL);
        layers
    }

    /// Returns a group, its parents, their parents and so on. The limit ends circular definitions.
    fn generations<'a>(&'a self, group: &'a str) -> impl Iterator<Item = Vec<&'a str>> {
        let parents = move |names: &Vec<&'a str>| {
            let has = |it: &Group| it.children.iter().any(|child| names.contains(&child.as_str()));
            let parents = self.0.iter().filter(|(name, it)| *name != ALL && has(it));
            let parents: Vec<&str> = parents.map(|(name, _)| name.as_str()).collect();
            (!parents.is_empty()).then_some(parents)
        };
        std::iter::successors(Some(vec![group]), parents).take(self.0.len() + 1)
    }

    /// Returns all groups that have a host in common with a group.
    pub(super) fn overlapping(&self, group: &str) -> Vec<&str> {
        let own = self.members(group);
        self.0.keys().map(String::as_str).filter(|it| !self.members(it).is_disjoint(&own)).collect()
    }

    /// Describes the lines that may set variables for the hosts of a group.
    pub(super) fn variables(&self, group: &str) -> Vec<String> {
        let groups = self.overlapping(group).into_iter().filter_map(|name| self.0.get(name));
        groups.flat_map(|it| it.variables.clone()).collect()
    }
}

impl Group {
    /// Adds a line of a section of this kind. Returns `None` if the line is malformed.
    fn add(&mut self, kind: &str, line: &str, number: usize) -> Option<()> {
        let first = line.split_whitespace().next()?;
        match kind {
            "children" => self.children.push(first.to_owned()),
            "vars" => {
                let name = line.split_once('=')?.0.trim();
                self.variables.push(format!("{name} (line {number})"));
            }
            "" => {
                self.hosts.extend(expand(first)?);
                if line.contains('=') {
                    self.variables.push(format!("variables of {first} (line {number})"));
                }
            }
            _ => return None,
        }
        Some(())
    }
}

/// Returns the host names of a pattern such as `hv1`, `hv1:22` or `hv[01:03].example.net`.
fn expand(pattern: &str) -> Option<Vec<String>> {
    let port = pattern.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok());
    let pattern = port.map_or(pattern, |(name, _)| name);
    let names = if let Some((before, rest)) = pattern.split_once('[') {
        let (range, after) = rest.split_once(']')?;
        let (from, to) = range.split_once(':')?;
        let (numbers, width) = (from.parse::<u16>().ok()?..=to.parse().ok()?, from.len());
        numbers.map(|number| format!("{before}{number:0width$}{after}")).collect()
    } else {
        vec![pattern.to_owned()]
    };
    names.iter().all(|name| is_name(name)).then_some(names)
}

/// Whether a text has only the characters of host names and variable names.
pub(super) fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_')
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
}
