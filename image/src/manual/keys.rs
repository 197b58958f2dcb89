//! Checks that the keys on all pages exist in the schema of the cluster file or of VM files. Values are not checked.

use std::fs;

use serde_json::Value as Schema;
use trilith_config::cluster_file;
use trilith_types::yaml::{self, Value};

use super::references::pages;
use crate::remote::vm::apply::format;

/// The pages that are generated from the code.
const GENERATED: [&str; 2] = ["cluster-file.md", "command-line.md"];

/// The beginnings of YAML blocks and of texts in backquotes that only look like keys: settings of other programs,
/// labels, messages, and names that the reader chooses.
const FOREIGN: [&str; 20] = [
    "#cloud-config",
    "again:",
    "attic:",
    "call.write",
    "client.",
    "debian-13:",
    "disable_root:",
    "disk.EnableUUID",
    "mon.",
    "node.session.",
    "osd.",
    "release.yml",
    "scrape_configs:",
    "systemd.",
    "trilith",
    "updater:",
    "ups.delay.",
    "upsd.",
    "v0.",
    "verdict:",
];

/// The last parts of the names of files and hosts.
const ENDINGS: [&str; 13] = [
    "age", "com", "internal", "json", "netboot", "pem", "png", "rs", "sh", "svg", "tar", "txt",
    "yaml",
];

/// The schemas of both kinds of files.
struct Schemas {
    cluster: Schema,
    vms: Schema,
}

impl Schemas {
    fn new() -> Self {
        let cluster = serde_json::to_value(cluster_file::schema()).unwrap();
        Self { cluster, vms: format::schema() }
    }

    /// Returns the unknown keys in the YAML blocks of a page, and in its texts in backquotes.
    fn unknown_on_page(&self, text: &str) -> Vec<String> {
        let mut all = Vec::new();
        for (number, part) in text.split("```").enumerate() {
            if number.is_multiple_of(2) {
                let spans = part.split('`').skip(1).step_by(2);
                all.extend(spans.flat_map(|span| self.unknown_in_span(span)));
            } else if let Some(block) = part.strip_prefix("yaml\n") {
                all.extend(self.unknown_in_block(block));
            }
        }
        all
    }

    /// Checks a block, which begins at the top level of its file. Only a VM file has a `name` there.
    fn unknown_in_block(&self, block: &str) -> Vec<String> {
        if is_foreign(block) {
            return Vec::new();
        }
        let mut file: Value = match yaml::from_str(block) {
            Ok(file) => file,
            Err(error) => return vec![format!("a block is not YAML: {error}")],
        };
        file.apply_merge().unwrap();
        let root = if file["name"].is_null() { &self.cluster } else { &self.vms };
        let keys = paths(&[], &file).into_iter().filter(|path| !path[0].starts_with("x-"));
        keys.filter(|path| !has(root, root, path)).map(|path| path.join(".")).collect()
    }

    /// Checks a text such as `nodes[].bmc` or `db: {size: 160GiB}`, which may begin at any level of either file.
    fn unknown_in_span(&self, span: &str) -> Vec<String> {
        let (key, value) = span.split_once(": ").unwrap_or((span, ""));
        let key = key.replace("[]", "");
        let start: Vec<&str> = key.split('.').collect();
        let is_key = key.starts_with(|first: char| first.is_ascii_lowercase())
            && key.chars().all(|it| it.is_ascii_alphanumeric() || "_.".contains(it))
            && (start.len() > 1 || !value.is_empty())
            && !ENDINGS.contains(start.last().unwrap());
        if !is_key || is_foreign(span) {
            return Vec::new();
        }
        let has_keys = value.starts_with(['{', '[']);
        let value: Value =
            if has_keys { yaml::from_str(value).unwrap_or_default() } else { Value::Null };
        let keys = paths(&start, &value).into_iter();
        keys.filter(|path| !self.any_type_has(path)).map(|path| path.join(".")).collect()
    }

    fn any_type_has(&self, path: &[&str]) -> bool {
        [&self.cluster, &self.vms].into_iter().any(|root| {
            let mut types = root["$defs"].as_object().unwrap().values().chain([root]);
            types.any(|it| it["properties"].get(path[0]).is_some() && has(root, it, path))
        })
    }
}

fn is_foreign(text: &str) -> bool {
    FOREIGN.iter().any(|start| text.starts_with(start))
}

/// Returns the paths of the innermost keys of a value, each after `start`. The items of a list have the path of the list.
fn paths<'a>(start: &[&'a str], value: &'a Value) -> Vec<Vec<&'a str>> {
    let mut all = Vec::new();
    for item in value.as_sequence().into_iter().flatten() {
        all.extend(paths(start, item));
    }
    for (key, inner) in value.as_mapping().into_iter().flatten() {
        let mut path = start.to_vec();
        path.push(key.as_str().unwrap_or("NAME"));
        all.extend(paths(&path, inner));
    }
    if all.is_empty() {
        all.push(start.to_vec());
    }
    all
}

/// Whether a part of the schema `root` allows this path of keys.
fn has(root: &Schema, schema: &Schema, path: &[&str]) -> bool {
    let Some((key, rest)) = path.split_first() else { return true };
    let target = schema["$ref"].as_str().and_then(|it| root.pointer(it.trim_start_matches('#')));
    let lists = ["anyOf", "oneOf", "allOf"].into_iter().filter_map(|it| schema[it].as_array());
    let mut alternatives = lists.flatten().chain(target).chain(schema.get("items"));
    let any_name = schema.get("additionalProperties").filter(|it| it.is_object());
    let inner = schema["properties"].get(*key).or(any_name);
    inner.is_some_and(|it| has(root, it, rest)) || alternatives.any(|it| has(root, it, path))
}

#[test]
fn every_key_on_a_page_exists() {
    let schemas = Schemas::new();
    let mut faults = Vec::new();
    for page in pages().iter().filter(|page| !GENERATED.iter().any(|it| page.ends_with(it))) {
        let unknown = schemas.unknown_on_page(&fs::read_to_string(page).unwrap());
        faults.extend(unknown.iter().map(|key| format!("{}: {key}", page.display())));
    }
    assert!(faults.is_empty(), "correct these keys, or add to FOREIGN:\n{}", faults.join("\n"));
}

#[test]
fn unknown_keys_are_found() {
    let schemas = Schemas::new();
    let unknown = |text: &str| schemas.unknown_on_page(text).join(" ");
    assert_eq!(unknown("`backups.targets`, `nodes[].bmc`, `mtu: 9000`, `cluster.yaml`"), "");
    assert_eq!(unknown("`backup.targets` or `backups.aims`"), "backup.targets backups.aims");
    assert_eq!(unknown("`db: {size: 1GiB, colour: red}`"), "db.colour");
    assert_eq!(unknown("```yaml\nnodes: [{id: 1, bmc: {usr: a}}]\n```"), "nodes.bmc.usr");
    assert_eq!(unknown("```yaml\nname: a\nvms: {b: {cpus: 1, wings: 1}}\n```"), "vms.b.wings");
}
