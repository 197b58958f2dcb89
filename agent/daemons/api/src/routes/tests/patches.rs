//! For each field of each object that has a PATCH, a request with only that field leaves all others as they were.

use std::collections::BTreeSet;

use trilith_cluster::records::Transaction;
use trilith_cluster::records::format::NEWEST;
use trilith_cluster::shares::changes::gateway;
use trilith_cluster::shares::secret;
use trilith_cluster::vms::seed::change::Files;
use trilith_cluster::vms::volume::Volume;
use trilith_config::secrets::sealing::Sealer;
use trilith_types::names::VmId;
use trilith_types::vms::Spec;

use super::changes::{ANY, call_to};
use super::*;
use crate::request::Patch;
use crate::routes::vms::{change, seed};

/// The fields of a VM whose change needs Ceph, images or devices, or is refused for this VM.
const UNCHECKED: [&str; 7] = [
    "/secure_boot",
    "/tpm",
    "/iso",
    "/devices",
    "/hardware/second_iso",
    "/hardware/more_boot_disks",
    "/share",
];

fn read<T: serde::de::DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

/// A description in which hardly a field has its default.
fn present() -> Value {
    let hardware = json!({
        "revision": 2, "os": "windows", "no_seed": true, "netboot": "last", "no_nesting": true,
        "smbios": {"manufacturer": "a", "product": "a", "version": "a", "serial": "a", "sku": "a", "family": "a"},
    });
    json!({
        "cpus": 2, "memory": 1 << 30, "firmware": "bios", "labels": {"a": "1", "b": "2"},
        "disks": [{"size": 1024, "bus": "sata"}], "nics": [{"network": "upstream", "model": "e1000e"}],
        "placement": {"spread": "web", "nodes": ["hv2"]}, "tpm": true, "boot": ["disk"],
        "limits": {"iops": 100, "bandwidth": 1 << 20, "cpu": 50}, "snapshots": {"every": 600, "keep": 3},
        "startup": {"class": 2, "after": ["s1"], "ready": "agent", "port": "192.0.2.1:22"},
        "ha": false, "shutdown_timeout": 30, "throttle": false, "freeze": false, "upgrade_restart": true,
        "protect": true, "release_memory": true, "notes": "old",
        "hardware": hardware,
    })
}

/// Another value for each field.
fn others() -> Value {
    let hardware = json!({
        "revision": 1, "os": null, "clock": null, "second_iso": "tools", "no_seed": null, "boot_disk": 0, "more_boot_disks": [1],
        "netboot": "first", "cpu_model": "EPYC", "no_nesting": null,
        "smbios": {
            "uuid": "0d0d7e3e-6b0e-4d7b-9b43-8c2e54f8a9c3", "manufacturer": "b", "product": null,
            "version": "b", "serial": "b", "sku": "b", "family": "b",
        },
    });
    json!({
        "cpus": 3, "memory": 1 << 29, "firmware": "uefi", "labels": {"a": "3"},
        "disks": [{"size": 2048}], "nics": [{"network": "upstream"}],
        "placement": {"spread": "db", "together": null, "labels": null, "nodes": ["hv1"]},
        "secure_boot": true, "tpm": null, "devices": ["gpu"], "iso": "tools", "boot": null,
        "limits": {"iops": 200, "bandwidth": 2 << 20, "cpu": null}, "snapshots": {"every": 900, "keep": 4},
        "startup": {"class": 3, "after": null, "ready": "running", "port": null},
        "ha": null, "shutdown_timeout": null, "throttle": null, "freeze": null, "upgrade_restart": null,
        "protect": null, "release_memory": null, "notes": "new", "share": null,
        "hardware": hardware,
    })
}

fn document() -> Value {
    json!(trilith_endpoints::document())
}

/// The JSON pointers of all fields of a schema, at every depth.
fn fields(document: &Value, schema: &Value, place: &str) -> Vec<String> {
    let choices = schema["oneOf"].as_array().into_iter().flatten();
    if let Some(target) = choices.chain([schema]).find_map(|it| it["$ref"].as_str()) {
        return fields(document, document.pointer(&target[1..]).unwrap(), place);
    }
    let Some(all) = schema["properties"].as_object().filter(|_| place != "/share") else {
        return vec![place.to_owned()];
    };
    all.iter().flat_map(|(key, it)| fields(document, it, &format!("{place}/{key}"))).collect()
}

/// The request with only one field of the samples.
fn only(samples: &Value, field: &str) -> Value {
    let value = samples.pointer(field).unwrap_or_else(|| panic!("add a sample for {field}"));
    field[1..].rsplit('/').fold(value.clone(), |inner, key| json!({key: inner}))
}

/// The JSON pointers of the values that differ.
fn differences(old: &Value, new: &Value, place: &str) -> Vec<String> {
    let (Some(one), Some(other)) = (old.as_object(), new.as_object()) else {
        return if old == new { Vec::new() } else { vec![place.to_owned()] };
    };
    let keys: BTreeSet<&String> = one.keys().chain(other.keys()).collect();
    keys.into_iter()
        .flat_map(|it| differences(&old[it], &new[it], &format!("{place}/{it}")))
        .collect()
}

/// Checks that nothing has changed but this field, and that it has the requested value.
fn check(old: &Value, new: &Value, field: &str, samples: &Value) {
    let changed = differences(old, new, "");
    assert!(changed.iter().all(|it| it.starts_with(field)), "{field} has changed {changed:?}");
    let wanted = samples.pointer(field).unwrap();
    assert!(
        wanted.is_object() || new.pointer(field).unwrap_or_default() == wanted,
        "{field}: {new}"
    );
}

/// A cluster with an object of each kind.
async fn site() -> Shared {
    let mut records = records();
    let mut vm = records.vm_named("web01").unwrap().value.clone();
    vm.spec = read(present());
    let share = json!({
        "name": "s1", "kind": "nfs", "size": 1 << 30, "clients": ["10.0.0.0/24"],
        "address": "10.0.0.50/24", "router": "10.0.0.254", "mtu": 1400,
    });
    let id: VmId = read(json!("00000000-0000-4000-8000-000000000001"));
    let spec = gateway(&records, &read(share), (&id, &secret(&[0; 32])), None).spec;
    let share = Vm { id, name: read(json!("s1")), spec, ..vm.clone() };
    let volume: Volume = read(json!({
        "format": 1, "id": share.id, "name": "data", "size": 1024, "pool": "machines", "complete": true,
        "created": 7, "creator": "admin", "file": "shop",
    }));
    records.snapshot.set(&Key::of(&vm), &vm, 3, 16);
    let new = Transaction::create(&share).and(Key::vm_name(&share.name).put(&share.id, None));
    records.snapshot = records.after(&new.and(Transaction::create(&volume))).unwrap();
    for node in [1, 2] {
        report(&mut records, node).format = NEWEST;
    }
    let mut settings = api(1, super::records()).settings.clone();
    let file = include_str!("../../../../../../tests/networks/cluster.yaml");
    let config = trilith_config::cluster_file::load(file).unwrap();
    settings.site = config.site();
    settings.sealer = Some(Sealer::new("key".to_owned().into()));
    let api = Api::new(settings, None, Handle::in_memory(records));
    let rule = json!({"name": "all", "action": "drop", "direction": "in", "protocol": "any"});
    let network =
        json!({"domain": "a.example", "reserved": [{"address": "10.1.0.9"}], "acl": [rule]});
    for (line, body) in [
        ("PUT /v1/networks/front", json!({"subnets": [{"net": "10.1.0.0/24"}], "exit": "none"})),
        ("PATCH /v1/networks/front", network),
        ("POST /v1/users", json!({"name": "alice", "role": "admin", "lifetime": 600})),
    ] {
        ok(&api, line, &body).await;
    }
    api
}

async fn ok(api: &Shared, line: &str, body: &Value) -> Value {
    let (code, _, answer) = call_to(api, line, ANY, body).await;
    assert_eq!(code / 100, 2, "{line} {body}: {answer}");
    answer
}

/// The fields of a view and of the objects in it.
fn flat(view: &Value) -> serde_json::Map<String, Value> {
    let fields = |(key, it): (&String, &Value)| {
        if it.is_object() { flat(it) } else { [(key.clone(), it.clone())].into_iter().collect() }
    };
    view.as_object().unwrap().iter().flat_map(fields).collect()
}

/// Changes each field of the object at a path. `ignored`: the parts of its view that follow from others.
async fn each_field(path: &str, fields: &[String], samples: &Value, ignored: &[&str]) {
    let api = site().await;
    let shown = |mut view: Value| {
        view.as_object_mut().unwrap().retain(|key, _| !ignored.contains(&key.as_str()));
        if path.starts_with("/v1/vms") { view } else { Value::Object(flat(&view)) }
    };
    let old = match path.rsplit_once('/') {
        Some((list @ "/v1/users", _)) => {
            ok(&api, &format!("GET {list}"), &Value::Null).await["users"][0].take()
        }
        _ => ok(&api, &format!("GET {path}"), &Value::Null).await,
    };
    let old = shown(old);
    for field in fields {
        let new = ok(&api, &format!("PATCH {path}?plan=true"), &only(samples, field)).await;
        check(&old, &shown(new), field, samples);
    }
}

async fn each_field_of_a_vm(document: &Value, mut own: Vec<String>) {
    let (old, samples) = (json!({"spec": read::<Spec>(present())}), json!({"spec": others()}));
    for field in fields(document, &document["components"]["schemas"]["Spec"], "") {
        let whole = format!("/spec{field}");
        let change = change::merged(&Patch(read(only(&samples, &whole))), &read(present()));
        check(&old, &json!(change.unwrap()), &whole, &samples);
        own.extend((!UNCHECKED.contains(&field.as_str())).then_some(whole));
    }
    // `timeout` is an option of `power`, and is not stored in a VM that is off.
    own.retain(|it| it != "/spec" && it != "/timeout");
    let samples = json!({"spec": others(), "name": "web02", "power": "on"});
    each_field("/v1/vms/web01", &own, &samples, &["version", "state", "node"]).await;
}

/// The seed is in Ceph, so this calls the rules of the route.
fn each_field_of_a_seed(fields: &[String]) {
    let vm = records().vm_named("web01").unwrap().value.clone();
    let after = |patch: Value, old: &Files| {
        seed::merged(&Patch(read(patch))).unwrap().files(&vm, old, "12345678").unwrap()
    };
    let shown = |files: &Files| {
        let keys =
            serde_json::from_str::<Value>(&files["meta-data"]).unwrap()["public-keys"].take();
        let text = |name: &str| files.get(name).cloned().filter(|it| it.contains("old"));
        json!({
            "ssh_keys": (keys != json!([])).then_some(keys),
            "user_data": text("user-data"),
            "network_config": text("network-config"),
        })
    };
    let key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f";
    let all =
        json!({"ssh_keys": [key], "user_data": "#!/bin/old", "network_config": "version: 2 # old"});
    let old = after(all, &Files::new());
    let samples = json!({"ssh_keys": null, "user_data": null, "network_config": null});
    for field in fields.iter().filter(|it| !it.starts_with("/lost_keys")) {
        let new = shown(&after(only(&samples, field), &old));
        assert_eq!(differences(&shown(&old), &new, ""), [field.as_str()]);
    }
    let lost = after(json!({"lost_keys": {"lost": [key], "new": []}}), &old);
    assert_eq!(differences(&shown(&old), &shown(&lost), ""), ["/ssh_keys"]);
}

#[tokio::test]
async fn patch_with_one_field_leaves_all_others_as_they_were() {
    let (document, mut routes) = (document(), 0);
    for (path, item) in document["paths"].as_object().unwrap() {
        let Some(operation) = item.get("patch") else { continue };
        let schema = &operation["requestBody"]["content"]["application/json"]["schema"];
        let mut fields = fields(&document, schema, "");
        assert!(fields.iter().all(|it| !it.is_empty()), "{path} has no schema");
        routes += 1;
        let (name, samples) = match path.as_str() {
            "/v1/vms/{name}" => {
                Box::pin(each_field_of_a_vm(&document, fields)).await;
                continue;
            }
            "/v1/vms/{name}/seed" => {
                each_field_of_a_seed(&fields);
                continue;
            }
            "/v1/volumes/{name}" => ("data", json!({"size": 2048})),
            "/v1/users/{name}" => ("alice", json!({"role": "viewer"})),
            "/v1/networks/{name}" => {
                ("front", json!({"exit": "nat", "domain": null, "reserved": null, "acl": null}))
            }
            "/v1/shares/{name}" => {
                // The secret is no field of the share.
                fields.retain(|it| it != "/new_secret");
                let (size, address) = (2_u64 << 30, "10.0.0.51/24");
                (
                    "s1",
                    json!({"size": size, "clients": ["10.0.0.7"], "address": address, "router": null, "mtu": null}),
                )
            }
            _ => panic!("add samples for PATCH {path}"),
        };
        Box::pin(each_field(
            &path.replace("{name}", name),
            &fields,
            &samples,
            &["target", "dependents", "state", "node"],
        ))
        .await;
    }
    assert_eq!(routes, 6);
}

#[tokio::test]
async fn patches_of_different_fields_add_up_and_null_removes_a_label() {
    let api = site().await;
    for spec in [json!({"memory": 1 << 29}), json!({"labels": {"a": null, "c": "3"}})] {
        ok(&api, "PATCH /v1/vms/web01", &json!({"spec": spec})).await;
    }
    let mut expected = present();
    expected["memory"] = json!(1 << 29);
    expected["labels"] = json!({"b": "2", "c": "3"});
    assert_eq!(api.records().unwrap().vm_named("web01").unwrap().value.spec, read(expected));
}

#[tokio::test]
async fn patch_is_refused_if_it_misspells_a_field_or_would_change_another_one() {
    let api = site().await;
    for (path, body, pointer) in [
        ("vms/web01", json!({"spec": {"protected": null}}), "/spec/protected"),
        ("vms/web01", json!({"spec": {"limits": {"iop": 1}}}), "/spec/limits/iop"),
        ("vms/web01", json!({"spec": {"memory": null}}), "/spec"),
        ("vms/web01", json!({"power": null}), "/power"),
        ("shares/s1", json!({"size": null, "router": null}), "/size"),
        ("shares/s1", json!({"address": "10.0.1.50/24"}), "/spec/share/router"),
    ] {
        let (code, _, answer) =
            call_to(&api, &format!("PATCH /v1/{path}?plan=true"), ANY, &body).await;
        assert_eq!((code, &answer["problems"][0]["pointer"]), (400, &json!(pointer)), "{answer}");
    }
}
