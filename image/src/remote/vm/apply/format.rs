//! The schema of a file, and objects in its notation.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use serde::Serialize;
use serde_json::{Value, json};
use trilith_cluster::vms::api::{ViewState, VmView};
use trilith_cluster::vms::file::{
    GroupEntry, ImageEntry, NetworkEntry, VmEntry, VmFile, VmOptions, VolumeEntry, schemas,
};
use trilith_cluster::vms::volume::{VolumeState, VolumeView};
use trilith_types::names::{ByteSize, NetName, Period, Unit};
use trilith_types::networks::{DEFAULT_TENANT, Group, Kind, Network};
use trilith_types::vms::Power;
use trilith_types::vms::volumes::POOL;
use trilith_types::yaml;
use trilith_types::yaml::Value as Yaml;

use super::state::State;

/// The version of the format.
pub(super) const VERSION: u8 = 1;
/// The numbers that have a unit in a file: the path and the type of their map, their key, and their unit in the API.
pub(super) const QUANTITIES: [(&str, &str, &str, Unit); 7] = [
    ("volumes/*", "VolumeEntry", "size", Unit::Disk),
    ("vms/*", "Spec", "memory", Unit::Bytes),
    ("vms/*", "Spec", "shutdown_timeout", Unit::Seconds),
    ("vms/*/disks/*", "Disk", "size", Unit::Disk),
    ("vms/*/nics/*", "Nic", "rate", Unit::Rate),
    ("vms/*/limits", "Limits", "bandwidth", Unit::Rate),
    ("vms/*/snapshots", "Schedule", "every", Unit::Seconds),
];

/// The JSON schema of a file.
pub(crate) fn schema() -> Value {
    let mut types = schemas();
    for (_, name, key, unit) in QUANTITIES {
        let field = &mut types[name]["properties"][key];
        let example = if unit == Unit::Seconds { "5m" } else { "8GiB" };
        let text = field["description"].as_str().unwrap_or_default();
        let text = format!("{text} Write it with a unit, such as {example}.");
        *field = json!({"description": text, "anyOf": [{"type": "string"}, {"const": 0}]});
    }
    let options = types["VmOptions"]["properties"].as_object().cloned().unwrap_or_default();
    if let Some(keys) = types["Spec"]["properties"].as_object_mut() {
        keys.remove("share");
        keys.extend(options);
    }
    for name in ["Spec", "Placement"] {
        types[name]["properties"]["labels"]["additionalProperties"]["type"] =
            json!(["string", "number"]);
    }
    close(&mut types);
    let mut root = types["VmFile"].clone();
    root["$schema"] = json!("https://json-schema.org/draft/2020-12/schema");
    root["properties"]["version"]["const"] = json!(VERSION);
    root["patternProperties"] = json!({"^x-": true});
    root["$defs"] = types;
    root
}

/// Forbids unknown keys, and lets references point to `$defs`.
fn close(schema: &mut Value) {
    match schema {
        Value::String(text) => *text = text.replace("#/components/schemas/", "#/$defs/"),
        Value::Array(items) => items.iter_mut().for_each(close),
        Value::Object(map) => {
            map.values_mut().for_each(close);
            if map.contains_key("properties") {
                map.insert("additionalProperties".into(), false.into());
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// All objects as a file, except shares and deleted objects.
pub(super) fn dump(state: &State, name: &str) -> Result<String> {
    let images = state.images.iter().map(|(name, it)| {
        let (from, content) = (format!("images/{name}"), Some(it.sha256.clone()));
        (name.to_string(), ImageEntry { from, content, ..ImageEntry::default() })
    });
    let is_plain = |it: &VmView| it.spec.share.is_none() && it.state != ViewState::Deleting;
    let volumes = state.volumes.values().filter(|it| it.state == VolumeState::Ready);
    let vms = state.vms.values().filter(|it| is_plain(it));
    let records = &state.networks;
    let file = VmFile {
        version: VERSION,
        name: name.to_owned(),
        images: images.collect(),
        networks: records.networks.values().map(|it| (it.name.to_string(), network(it))).collect(),
        groups: records.groups.values().map(|it| (it.name.to_string(), group(it))).collect(),
        volumes: volumes.map(|it| (it.name.to_string(), volume(it))).collect(),
        vms: vms.map(|it| (it.name.to_string(), vm(it, state))).collect(),
    };
    Ok(yaml::to_string(&with_units(yaml::to_value(file)?, ""))?)
}

/// The entry of a network.
pub(super) fn network(it: &Network) -> NetworkEntry {
    let Network { kind, subnets, dns, domain, reserved, acl, .. } = it.clone();
    let vlan = if let Kind::Bridged { vlan, .. } = kind { vlan } else { None };
    let (tenant, exit, trunk) = (tenant(&it.tenant), it.exit(), it.trunk().cloned());
    NetworkEntry { tenant, subnets, exit, trunk, vlan, dns, domain, reserved, acl }
}

/// The entry of a security group.
pub(super) fn group(it: &Group) -> GroupEntry {
    let (inbound, outbound) = (it.inbound.clone(), Some(it.outbound.clone()));
    GroupEntry { tenant: tenant(&it.tenant), inbound, outbound }
}

fn tenant(name: &NetName) -> Option<NetName> {
    (name.as_str() != DEFAULT_TENANT).then(|| name.clone())
}

fn volume(it: &VolumeView) -> VolumeEntry {
    VolumeEntry { size: it.size, pool: (it.pool != POOL).then(|| it.pool.clone()), image: None }
}

fn vm(it: &VmView, state: &State) -> VmEntry {
    let mut spec = it.spec.clone();
    spec.disown_file();
    spec.hardware.revision = spec.revision();
    for disk in &mut spec.disks {
        disk.copy = 0;
        disk.image.take_if(|image| !state.images.contains_key(image));
        disk.pool.take_if(|pool| pool.as_str() == POOL);
    }
    let power = if it.power == Power::On { Power::On } else { Power::Off };
    let volumes = it.volumes.iter().cloned().collect();
    VmEntry { spec, options: VmOptions { power, volumes, ..VmOptions::default() } }
}

/// Adds the units to a value whose path in a file is `prefix`.
fn with_units(mut value: Yaml, prefix: &str) -> Yaml {
    for (map, _, key, unit) in QUANTITIES {
        if let Some(path) = format!("{map}/{key}").strip_prefix(prefix) {
            add_unit(&mut value, path, unit);
        }
    }
    value
}

fn add_unit(value: &mut Yaml, path: &str, unit: Unit) {
    let (step, rest) = path.split_once('/').unwrap_or((path, ""));
    if let Some(number) = value.as_u64() {
        *value = Yaml::String(match unit {
            Unit::Bytes | Unit::Disk | Unit::Rate => ByteSize::of(number).to_string(),
            Unit::Seconds => Period::seconds(number.try_into().unwrap_or(u32::MAX)).to_string(),
        });
    }
    for item in value.as_sequence_mut().into_iter().flatten() {
        add_unit(item, rest, unit);
    }
    for (key, item) in value.as_mapping_mut().into_iter().flatten() {
        if step == "*" || key.as_str() == Some(step) {
            add_unit(item, rest, unit);
        }
    }
}

/// The differences between two entries of a section, such as `memory: 1GiB -> 2GiB`.
pub(super) fn differences<T: Serialize>(section: &str, old: &T, new: &T) -> Vec<String> {
    let [old, new] = [old, new].map(|it| {
        let value = yaml::to_value(it).unwrap_or_default();
        let mut all = BTreeMap::new();
        leaves(&json!(with_units(value, &format!("{section}/*/"))), "", &mut all);
        all
    });
    let paths: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let line = |path: &String| {
        let [was, now] = [&old, &new].map(|it| it.get(path).map_or("(not set)", String::as_str));
        (was != now).then(|| format!("{}: {was} -> {now}", path.trim_start_matches('.')))
    };
    paths.into_iter().filter_map(line).collect()
}

fn leaves(value: &Value, path: &str, all: &mut BTreeMap<String, String>) {
    for (key, item) in value.as_object().into_iter().flatten() {
        leaves(item, &format!("{path}.{key}"), all);
    }
    for (at, item) in value.as_array().into_iter().flatten().enumerate() {
        leaves(item, &format!("{path}[{at}]"), all);
    }
    if !value.is_object() && !value.is_array() {
        all.insert(path.to_owned(), value.to_string().trim_matches('"').to_owned());
    }
}
