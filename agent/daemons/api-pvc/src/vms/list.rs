//! VMs and mirrors in PVC's JSON. The API has no counters of disks and cards, so these are 0.

use serde_json::{Value, json};
use trilith_pvc::domain::Domain;
use trilith_pvc::imports::{Import, Round};
use trilith_pvc::{labels, shown};
use trilith_types::architecture::Architecture;
use trilith_types::vms::Spec;

use super::snapshots;
use crate::{Answer, Ask};

/// The fields of `GET /vm/NAME/meta`.
pub(super) const META: &str =
    "node_limit node_selector node_autostart migration_method migration_max_downtime";

pub(super) async fn list(ask: Ask) -> Answer {
    let mut vms = ask.select(("VM", 0), &["name", "uuid"], all(&ask))?;
    vms.retain(|vm| {
        let has_tag = |tag| vm["tags"].as_array().into_iter().flatten().any(|it| it["name"] == tag);
        let [node, state] =
            ["node", "state"].map(|field| ask.text(field).map(|it| vm[field] == it));
        [node, state, ask.text("tag").map(has_tag)]
            .into_iter()
            .flatten()
            .all(|fits| fits != ask.is("negate"))
    });
    snapshots::add(&ask, &mut vms).await?;
    Ok(vms.into())
}

/// The name of a VM, and these fields.
pub(super) fn part(ask: &Ask, fields: &str) -> Answer {
    let vm = ask.select(("VM", 0), &["name", "uuid"], all(ask))?.swap_remove(0);
    Ok(fields.split(' ').chain(["name"]).map(|field| (field, vm[field].clone())).collect())
}

/// All VMs without their snapshots, and all complete mirrors, sorted by name.
pub(crate) fn all(ask: &Ask) -> Vec<Value> {
    let vms = super::all(ask).map(|vm| {
        let (mut json, last) =
            (describe(&super::domain(ask, &vm), &vm.spec), super::last_node(&vm));
        json["state"] = shown::state(&vm).into();
        json["node"] = vm.node.as_ref().map_or("", |it| it.as_str()).into();
        json["last_node"] = last.unwrap_or_default().into();
        json["migrated"] = last.map_or("no".to_owned(), |node| format!("from {node}")).into();
        json["failed_reason"] = vm.problem.unwrap_or_default().into();
        json
    });
    let imports = ask.records.imports.values().map(|it| &it.value).filter(|it| it.is_complete());
    let mut all: Vec<Value> = vms.chain(imports.map(|it| mirror(ask, it))).collect();
    all.sort_by(|one, other| one["name"].as_str().cmp(&other["name"].as_str()));
    all
}

fn mirror(ask: &Ask, import: &Import) -> Value {
    let Round { id, spec, sources, snapshot, taken, base: _ } = &import.round;
    let mut domain = Domain::of(id, &import.name, spec, &ask.names);
    domain.devices.disks.clone_from(sources);
    let mut json = describe(&domain, spec);
    json["snapshots"] = json!([snapshots::describe(snapshot, *taken, sources)]);
    json
}

/// A VM that has no node.
fn describe(domain: &Domain, spec: &Spec) -> Value {
    let tags = labels::tags(spec).into_iter();
    let tags: Value = tags
        .map(|(name, protected)| json!({"name": name, "type": "user", "protected": protected}))
        .collect();
    let cards = domain.devices.cards.iter().map(|card| {
        json!({
            "type": "bridge", "vni": card.vni, "mac": card.mac, "source": card.bridge(), "model": "virtio",
            "rd_bytes": 0, "rd_packets": 0, "rd_errors": 0, "rd_drops": 0,
            "wr_bytes": 0, "wr_packets": 0, "wr_errors": 0, "wr_drops": 0,
        })
    });
    let disks = domain.devices.disks.iter().enumerate().map(|(number, name)| {
        json!({
            "type": "rbd", "name": name, "dev": shown::device(number), "bus": "scsi",
            "rd_req": 0, "rd_bytes": 0, "wr_req": 0, "wr_bytes": 0,
        })
    });
    let nodes = &spec.placement.nodes;
    json!({
        "name": domain.name, "uuid": domain.id, "description": spec.notes, "tags": tags,
        "state": "mirror", "node": "", "last_node": "", "migrated": "no", "failed_reason": "",
        "node_limit": (!nodes.is_empty()).then_some(nodes), "node_selector": "mem",
        "node_autostart": labels::get(spec, labels::AUTOSTART).is_some(),
        "migration_method": labels::get(spec, labels::METHOD), "migration_max_downtime": null,
        "profile": labels::get(spec, labels::PROFILE), "snapshots": [],
        "memory": spec.memory >> 20, "memory_stats": {},
        "vcpu": spec.cpus, "vcpu_topology": format!("1/{}/1", spec.cpus), "vcpu_stats": {},
        "type": "hvm", "arch": Architecture::NATIVE.processor(), "machine": Architecture::NATIVE.machine(), "console": "unix",
        "emulator": Architecture::NATIVE.emulator(), "features": ["acpi", "apic"],
        "vnc": {"listen": null, "port": null}, "controllers": [{"type": "scsi", "model": "virtio-scsi"}],
        "networks": cards.collect::<Value>(), "disks": disks.collect::<Value>(), "xml": domain.xml(),
    })
}
