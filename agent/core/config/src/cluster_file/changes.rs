//! Compares two cluster files key by key.
//!
//! The comparison walks the YAML, and takes defaults from the schema, so a new key needs no code here.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Serialize;
use serde_json::Value;
use trilith_types::names::NodeId;

use super::document::{self, Kind, Node as Tree};
use super::problem::Problems;
use super::spots::Spots;
use super::{Config, Problem, Severity, check, schema, tidy};

/// The keys that lead to a value. An item of `nodes` has the name of its node as its key.
type Path = Vec<String>;

/// A key whose value differs.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct ChangedKey {
    /// The path, such as `ceph.pool.size` or `nodes[hv1].wipe`.
    pub key: String,
    /// The value before the change.
    pub old: String,
    /// The value after the change.
    pub new: String,
}

impl fmt::Display for ChangedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} -> {}", self.key, self.old, self.new)
    }
}

/// A valid cluster file.
#[derive(Debug, Clone, Copy)]
pub struct File<'a> {
    /// Its text.
    pub text: &'a str,
    /// Its content.
    pub config: &'a Config,
}

/// The keys that differ, and those whose default follows such a key.
pub fn keys(before: File<'_>, after: File<'_>) -> Vec<ChangedKey> {
    // A renamed node has its new name in both files.
    let nodes = before.config.nodes.values().chain(after.config.nodes.values());
    let names: BTreeMap<NodeId, String> = nodes.map(|it| (it.id, it.name.to_string())).collect();
    let [old, new] = [before, after].map(|file| Values::of(file, &names));
    let schema = schema();
    let paths: BTreeSet<&Path> =
        old.written.keys().chain(new.written.keys()).chain(new.derived.keys()).collect();
    let differs = |path: &&Path| {
        let derived = old.derived.get(*path).zip(new.derived.get(*path));
        let is_written = old.written.get(*path) != new.written.get(*path);
        // The keys below `reserve` describe the change from `reserve: auto`.
        let has_parts = old.has_below(path) || new.has_below(path);
        (is_written && !has_parts) || derived.is_some_and(|(old, new)| old != new)
    };
    let changed = |path: &Path| ChangedKey {
        key: match path.as_slice() {
            [first, name, rest @ ..] if first == "nodes" => {
                format!("nodes[{name}].{}", rest.join("."))
            }
            all => all.join("."),
        },
        old: old.shown(path, schema.as_value()),
        new: new.shown(path, schema.as_value()),
    };
    paths.into_iter().filter(differs).map(changed).collect()
}

/// The warnings about the text `after` that `before` does not have.
pub fn new_warnings(before: &str, after: &str) -> Vec<Problem> {
    let warnings = |text: &str| {
        let mut all = check(text).problems;
        all.retain(|problem| problem.severity == Severity::Warning);
        all
    };
    // The index of an item changes when an earlier item is removed.
    let identity = |problem: &Problem| {
        (problem.path.replace(|it: char| it.is_ascii_digit(), ""), problem.reason.clone())
    };
    let mut known: Vec<_> = warnings(before).iter().map(identity).collect();
    let mut all = warnings(after);
    all.retain(|problem| {
        let own = identity(problem);
        known.iter().position(|it| *it == own).map(|at| known.swap_remove(at)).is_none()
    });
    all
}

/// The values of one file. A list is one value.
struct Values {
    written: BTreeMap<Path, String>,
    /// The values of the keys whose default depends on other keys.
    derived: BTreeMap<Path, String>,
}

impl Values {
    fn of(file: File<'_>, names: &BTreeMap<NodeId, String>) -> Self {
        let mut values = Self { written: BTreeMap::new(), derived: derived(file.config) };
        if let Ok((mut tree, spots)) = document::parse(file.text) {
            tidy::visit(&mut tree, &spots, &mut Problems::default());
            values.add(Vec::new(), &tree, &spots, names);
        }
        values
    }

    fn add(&mut self, path: Path, tree: &Tree, spots: &Spots, names: &BTreeMap<NodeId, String>) {
        let below = |key: String| path.iter().cloned().chain([key]).collect::<Path>();
        match &tree.kind {
            Kind::Null => {}
            Kind::Map(entries) if !entries.is_empty() => {
                for (key, value) in entries {
                    self.add(below(key.clone()), value, spots, names);
                }
            }
            Kind::List(nodes) if path == ["nodes"] => {
                for (at, node) in nodes.iter().enumerate() {
                    let name = id(node, spots).and_then(|id| names.get(&id).cloned());
                    self.add(below(name.unwrap_or_else(|| at.to_string())), node, spots, names);
                }
            }
            Kind::Bool(_)
            | Kind::Int(_)
            | Kind::Float(_)
            | Kind::Text(_)
            | Kind::List(_)
            | Kind::Map(_) => drop(self.written.insert(path, flow(tree, spots))),
        }
    }

    fn has(&self, path: &[String]) -> bool {
        self.written.contains_key(path) || self.has_below(path)
    }

    fn has_below(&self, path: &[String]) -> bool {
        let mut later = self.written.range(path.to_vec()..).map(|(key, _)| key);
        later.find(|key| key.as_slice() != path).is_some_and(|key| key.starts_with(path))
    }

    /// The value that is in effect, with its origin unless the file has it.
    fn shown(&self, path: &[String], schema: &Value) -> String {
        let default = || self.derived.get(path).cloned().or_else(|| self.default(path, schema));
        let written = self.written.get(path).cloned();
        written
            .or_else(|| self.inherited(path).map(|value| format!("{value} (inherited)")))
            .or_else(|| default().map(|value| format!("{value} (default)")))
            .unwrap_or_else(|| "none".to_owned())
    }

    /// The value that a node gets from `node_defaults` or `links`.
    fn inherited(&self, path: &[String]) -> Option<&String> {
        let (node, rest) = path.split_at_checked(2)?;
        let key = rest.first().filter(|_| node[0] == "nodes" && self.has(node))?;
        if key == "links" {
            return self.written.get(rest);
        }
        // A node's rule for a disk replaces the whole rule.
        let has_own = |key: &str| self.has(&[node, &[key.to_owned()]].concat());
        if key.ends_with("_disk")
            && [key.as_str(), "system_disk", "var_disk"].into_iter().any(has_own)
        {
            return None;
        }
        self.written.get(&[&["node_defaults".to_owned()], rest].concat())
    }

    /// The default in the description of the key, or in that of a missing section above it.
    fn default(&self, path: &[String], root: &Value) -> Option<String> {
        let mut schema = root;
        for (depth, key) in path.iter().enumerate() {
            let (parent, exists) = (resolved(schema, root), self.has(&path[..=depth]));
            let Some(property) = parent["properties"].get(key) else {
                // An entry of a map, or a node.
                let entry = parent.get("items").or_else(|| parent.get("additionalProperties"));
                schema = entry.filter(|_| exists)?;
                continue;
            };
            let description = property["description"].as_str().unwrap_or_default();
            let description = description.replace('\n', " ");
            if let Some((_, default)) = description.split_once("Default: ").filter(|_| !exists) {
                let default = default.trim_end_matches('.').replace('`', "");
                return Some(default).filter(|it| !it.starts_with("none"));
            }
            schema = property;
        }
        None
    }
}

/// The definition that a schema refers to. For `auto` or a map, it is that of the map.
fn resolved<'a>(schema: &'a Value, root: &'a Value) -> &'a Value {
    let named = schema["$ref"].as_str().and_then(|it| root.pointer(it.strip_prefix('#')?));
    let inner = named.or_else(|| schema["anyOf"].as_array()?.last());
    inner.map_or(schema, |inner| resolved(inner, root))
}

fn derived(config: &Config) -> BTreeMap<Path, String> {
    let (settings, zookeeper) = (&config.settings, config.settings.zookeeper);
    let path = |keys: &[&str]| keys.iter().map(ToString::to_string).collect::<Path>();
    let mut all = BTreeMap::from([
        (path(&["ceph", "pool", "min_size"]), settings.ceph.pool.min_size.to_string()),
        (path(&["zookeeper", "tick"]), zookeeper.tick.to_string()),
        (path(&["zookeeper", "init_limit"]), zookeeper.init_limit.to_string()),
        (path(&["zookeeper", "sync_limit"]), zookeeper.sync_limit.to_string()),
    ]);
    for (name, schedule) in &settings.backups.schedules {
        for (key, number) in schedule.keep.numbers() {
            let at = path(&["backups", "schedules", name.as_str(), "keep", key]);
            all.insert(at, number.to_string());
        }
    }
    all
}

/// The ID in an item of `nodes`.
fn id(node: &Tree, spots: &Spots) -> Option<NodeId> {
    let Kind::Map(entries) = &node.kind else { return None };
    let (_, id) = entries.iter().find(|(key, _)| key == "id")?;
    NodeId::try_from(flow(id, spots).parse::<u16>().ok()?).ok()
}

/// A value on one line. The keys of a map are sorted, because their order has no effect.
fn flow(tree: &Tree, spots: &Spots) -> String {
    // A serial number such as 0123 or 12e3 keeps its spelling.
    let spelt = |value: String| spots.scalar(tree.spot).map_or(value, str::to_owned);
    match &tree.kind {
        Kind::Null => "none".to_owned(),
        Kind::Bool(value) => value.to_string(),
        Kind::Int(value) => spelt(value.to_string()),
        Kind::Float(value) => spelt(value.to_string()),
        Kind::Text(text) if text.is_empty() => "\"\"".to_owned(),
        Kind::Text(text) => text.replace(char::is_control, " "),
        Kind::List(items) => {
            let items: Vec<String> = items.iter().map(|item| flow(item, spots)).collect();
            format!("[{}]", items.join(", "))
        }
        Kind::Map(entries) => {
            let entry = |(key, value): &(String, Tree)| format!("{key}: {}", flow(value, spots));
            let mut entries: Vec<String> = entries.iter().map(entry).collect();
            entries.sort_unstable();
            format!("{{{}}}", entries.join(", "))
        }
    }
}
