//! Verifies that every key of the cluster file has an effect on a node. The test
//! changes one value of a cluster file at a time, and compares everything that the nodes derive from the file.

use std::collections::BTreeSet;

use serde_json::Value;
use trilith_config::bundle::Bundle;
use trilith_config::cluster_file::{self, Config, Match, Node};
use trilith_config::edition::Edition;
use trilith_config::secrets::NodeSecrets;
use trilith_config::secrets::certificate::Certificate;
use trilith_config::secrets::needs::Needs;
use trilith_config::secrets::sample::AUTHORITY;
use trilith_lifecycle::slots::Release;
use trilith_lifecycle::{install, var_disk};
use trilith_types::yaml;

use super::texts;
use crate::ceph::{self, osds, pools};
use crate::peers::Members;
use crate::render::Size;
use crate::{desired, frr, libvirt, network, patroni, services, zookeeper};

/// An example with every key.
const EVERY_KEY: &str = include_str!("../../../../../../image/src/manual/every-key.yaml");

/// Defaults that the nodes of no other file use.
const DEFAULTS: &str = "
version: 1
cluster: {name: a, domain: a.example.net}
coordinators: [1]
links: {lan: {nic: {driver: virtio_net}}}
networks:
  upstream: {link: lan, ipv4: {subnet: 10.0.0.0/24}}
  cluster: {same_as: upstream}
  storage: {same_as: upstream}
node_defaults: {var_disk: {kind: ssd}, osds: [{disk: {kind: hdd}}], labels: {rack: r1}}
nodes: [{id: 1, name: a, bmc: {address: 10.9.0.1, user: a, secret: a, protocol: ipmi}}]
ceph: {failure_domain: rack}
";

/// The version of the format has no other value, and no effect on a node.
const VERSION: &str = ".version";
/// There is one fence agent, so this key has no other value.
const AGENT: &str = "Outlet.agent";

/// Everything that the programs of one node derive from the cluster file.
#[derive(PartialEq)]
struct Effects {
    /// [`crate::identity::Machine::fits`] compares each value with the machine.
    matches: Match,
    needs: Needs,
    members: Option<Members>,
    install: Option<install::Desired>,
    var_disk: var_disk::Desired,
    network: Option<network::Desired>,
    services: Option<services::Desired>,
    zookeeper: zookeeper::Desired,
    ceph: ceph::Desired,
    osds: osds::Desired,
    pools: pools::Desired,
    patroni: patroni::Desired,
    frr: Option<frr::Desired>,
    libvirt: libvirt::Desired,
}

impl Effects {
    fn on(config: &Config, node: &Node) -> Self {
        let (id, needs) = (node.id, Needs::of(config, node));
        let secrets = NodeSecrets::blank(&needs);
        let bundle = Bundle {
            node: id,
            config: config.clone(),
            secrets: secrets.clone(),
            signer: Certificate::read(&AUTHORITY.certificate).unwrap(),
            edition: Edition::default(),
            resets: false,
        };
        Self {
            matches: node.matches.clone(),
            needs,
            members: Members::new(config, id),
            install: install::Desired::of(&bundle, Release::default(), String::new(), 0),
            var_disk: var_disk::Desired::of(&bundle, false, 0),
            network: desired::network(config, id),
            services: desired::services(config, id, &secrets, Size::default()),
            zookeeper: desired::zookeeper(config, id, &secrets),
            ceph: desired::ceph(config, id, &secrets),
            osds: desired::osds(config, id, &secrets),
            pools: desired::pools(config, &secrets),
            patroni: desired::patroni(config, id, &secrets),
            frr: desired::frr(config, id, &secrets),
            libvirt: desired::libvirt(config, id, &secrets),
        }
    }
}

/// The effects of a cluster file on all nodes; `None` if it has errors.
fn effects(file: &Value) -> Option<Vec<Effects>> {
    // JSON is also YAML.
    let config = cluster_file::load(&file.to_string()).ok()?;
    Some(config.nodes.values().map(|node| Effects::on(&config, node)).collect())
}

/// The name and the definition of a type in the schema. A type that is defined in place has no name.
type Type<'a> = (&'a str, &'a Value);

/// Follows the reference to the definition of a type.
fn resolve<'a>(schema: &'a Value, part: &'a Value) -> Type<'a> {
    // The first alternative is the word `auto`.
    let part = part["anyOf"].as_array().and_then(|all| all.last()).unwrap_or(part);
    match part["$ref"].as_str().and_then(|path| path.strip_prefix("#/$defs/")) {
        Some(name) => (name, &schema["$defs"][name]),
        None => ("", part),
    }
}

/// Collects the keys of a type and of all types in it, as `TYPE.KEY`.
fn collect_keys(schema: &Value, (name, definition): Type<'_>, keys: &mut BTreeSet<String>) {
    for (key, part) in definition["properties"].as_object().into_iter().flatten() {
        if keys.insert(format!("{name}.{key}")) {
            collect_keys(schema, resolve(schema, part), keys);
        }
    }
    for part in [&definition["items"], &definition["additionalProperties"]] {
        if part.is_object() {
            collect_keys(schema, resolve(schema, part), keys);
        }
    }
}

/// A value in a cluster file.
struct Place<'a> {
    /// Its JSON pointer (RFC 6901).
    pointer: String,
    /// The keys that lead to it, as `TYPE.KEY`.
    keys: Vec<String>,
    kind: Type<'a>,
    value: &'a Value,
}

/// Collects a value and all values in it, the innermost first.
fn collect_places<'a>(schema: &'a Value, place: Place<'a>, all: &mut Vec<Place<'a>>) {
    let (name, definition) = place.kind;
    let entries = place.value.as_object().into_iter().flatten();
    for (key, value) in entries {
        let known = definition["properties"].get(key);
        let own = known.map(|_| format!("{name}.{key}"));
        let inner = Place {
            pointer: format!("{}/{key}", place.pointer),
            keys: place.keys.iter().cloned().chain(own).collect(),
            kind: resolve(schema, known.unwrap_or(&definition["additionalProperties"])),
            value,
        };
        collect_places(schema, inner, all);
    }
    for (index, value) in place.value.as_array().into_iter().flatten().enumerate() {
        let inner = Place {
            pointer: format!("{}/{index}", place.pointer),
            keys: place.keys.clone(),
            kind: resolve(schema, &definition["items"]),
            value,
        };
        collect_places(schema, inner, all);
    }
    all.push(place);
}

impl Place<'_> {
    /// Other values that may be valid in this place.
    fn others(&self, file: &Value) -> Vec<Value> {
        let (name, definition) = self.kind;
        match self.value {
            Value::Bool(value) => vec![(!value).into()],
            Value::Number(number) => {
                let number = number.as_u64().unwrap_or_default();
                vec![(number + 1).into(), number.saturating_sub(1).into()]
            }
            Value::String(text) => {
                let links = file["links"].as_object().filter(|_| name == "IfName");
                let links = links.into_iter().flatten().map(|(link, _)| link.as_str().into());
                let described = definition["oneOf"].as_array().into_iter().flatten();
                let words = described.map(|one| &one["const"]).cloned();
                let listed = definition["enum"].as_array().into_iter().flatten().cloned();
                other_texts(text).chain(words).chain(listed).chain(links).collect()
            }
            Value::Null | Value::Array(_) | Value::Object(_) => Vec::new(),
        }
    }

    /// The file with another value in this place; `None` removes the value.
    fn change(&self, file: &Value, other: Option<Value>) -> Option<Value> {
        let mut file = file.clone();
        let (parent, last) = self.pointer.rsplit_once('/')?;
        match (file.pointer_mut(parent)?, other) {
            (Value::Object(entries), Some(other)) => drop(entries.insert(last.to_owned(), other)),
            (Value::Object(entries), None) => drop(entries.remove(last)),
            (Value::Array(items), Some(other)) => items[last.parse::<usize>().ok()?] = other,
            (Value::Array(items), None) => drop(items.remove(last.parse().ok()?)),
            _ => return None,
        }
        Some(file)
    }
}

/// The text with one more letter, and with its first or last digit changed.
fn other_texts(text: &str) -> impl Iterator<Item = Value> {
    let is_digit = |c: char| c.is_ascii_digit();
    let next = move |at: usize| {
        let digit = (text.as_bytes()[at] - b'0' + 1) % 10;
        format!("{}{digit}{}", &text[..at], &text[at + 1..])
    };
    let digits = [text.rfind(is_digit), text.find(is_digit)].into_iter().flatten().map(next);
    digits.chain([format!("{text}x")]).map(Value::from)
}

/// Removes the keys that have an effect in this file from `missing`.
fn find_effects(schema: &Value, file: &Value, missing: &mut BTreeSet<String>) {
    let before = effects(file);
    assert!(before.is_some(), "{file}");
    let mut places = Vec::new();
    let (pointer, keys) = (String::new(), Vec::new());
    let root = Place { pointer, keys, kind: resolve(schema, schema), value: file };
    collect_places(schema, root, &mut places);
    for place in places {
        if !place.keys.iter().any(|key| missing.contains(key)) {
            continue;
        }
        let others = place.others(file).into_iter().map(Some).chain([None]);
        let mut changed = others.filter_map(|other| effects(&place.change(file, other)?));
        if changed.any(|after| before.as_ref() != Some(&after)) {
            missing.retain(|key| !place.keys.contains(key));
        }
    }
}

/// Keys that the operator's tool reads, and not the nodes: `trilith upgrade latest` takes the newest release of the
/// channel, and `trilith apply` puts the files of the certificate into the bundles.
const READ_BY_OPERATORS: [&str; 4] =
    ["Update.channel", "Api.certificate", "ApiCertificate.file", "ApiCertificate.key_file"];

#[test]
fn every_key_has_an_effect() {
    let schema = serde_json::to_value(cluster_file::schema()).unwrap();
    let mut missing = BTreeSet::new();
    collect_keys(&schema, resolve(&schema, &schema), &mut missing);
    assert!(missing.remove(VERSION) && missing.remove(AGENT) && missing.len() > 100, "{missing:?}");
    missing.retain(|key| !READ_BY_OPERATORS.contains(&key.as_str()));
    // It only permits a gateway that would be refused as a typing error.
    missing.retain(|key| key.rsplit('.').next() != Some("on_link"));
    // It must contain the name, so no other value of this test is valid.
    assert!(missing.remove("AcmeDns.zone"));
    // An erasure code can only be changed if there are more failure domains than it needs.
    let coded = DEFAULTS
        .replace("hdd}}", "hdd}, count: 8}")
        .replace("domain: rack", "domain: osd, erasure: {data: 4, parity: 2}");
    let mirrored = DEFAULTS.replace("var_disk", "system_disk: {kind: ssd}, mirror_disk");
    let pair = include_str!("../../../../../../tests/clusters/warnings/witness.yaml").to_owned();
    let samples = texts().into_iter().map(|(_, text)| text).chain([coded, mirrored, pair]);
    for text in [EVERY_KEY, DEFAULTS].map(str::to_owned).into_iter().chain(samples) {
        find_effects(&schema, &yaml::from_str(&text).unwrap(), &mut missing);
    }
    assert!(
        missing.is_empty(),
        "no value of these keys changes anything on a node: {missing:?}. Use them, \
         or show in a sample how they work"
    );
}
