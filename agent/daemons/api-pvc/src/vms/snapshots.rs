//! Snapshots of VMs.

use std::time::Duration;

use serde_json::{Value, json};
use trilith_clock::now;
use trilith_cluster::records::format::FOURTEENTH;
use trilith_cluster::vms::snapshots::{answer, question};
use trilith_endpoints as endpoints;
use trilith_protocol::volumes::snapshots::target;
use trilith_pvc::domain::Domain;
use trilith_types::names::{SnapshotName, VmName};
use trilith_types::utc;

use super::find;
use crate::failure::Failure;
use crate::{Answer, Ask};

/// The time limit for the snapshots of all VMs.
const LIMIT: Duration = Duration::from_secs(20);

/// A snapshot in JSON. `taken` is in seconds since 1970-01-01 UTC.
pub(super) fn describe(name: &str, taken: u64, disks: &[String]) -> Value {
    let disks: Value = disks.iter().map(|disk| format!("{disk}@{name}")).collect();
    json!({
        "name": name, "timestamp": taken.to_string(), "age": now().saturating_sub(taken),
        "xml_diff_lines": [], "rbd_snapshots": disks,
    })
}

/// Adds their snapshots to VMs in JSON, the newest first.
pub(crate) async fn add(ask: &Ask, vms: &mut [Value]) -> Result<(), Failure> {
    let record = |json: &Value| {
        Some(&ask.records.vm(&json["uuid"].as_str()?.to_owned().try_into().ok()?)?.value)
    };
    let vms = vms.iter_mut().filter_map(|json| Some((record(json)?, json)));
    let vms: Vec<_> = vms.filter(|(vm, _)| !vm.spec.disks.is_empty()).collect();
    if vms.is_empty() {
        return Ok(());
    }
    let questions: Vec<_> = vms.iter().map(|(vm, _)| question(vm)).collect();
    let answers = ask.backend.ask_volumes(&questions, LIMIT).await;
    let answers =
        answers.map_err(|error| Failure::away(format!("cannot read the snapshots: {error}")))?;
    for ((vm, json), found) in vms.into_iter().zip(&answers) {
        let disks = Domain::of(&vm.id, &vm.name, &vm.spec, &ask.names).devices.disks;
        let all =
            answer(found).into_iter().rev().filter(|it| target(it.name.as_str()).is_none()).map(
                |it| {
                    let count = it.volumes.iter().filter(|part| part.starts_with("disk")).count();
                    describe(it.name.as_str(), it.created, disks.get(..count).unwrap_or(&disks))
                },
            );
        json["snapshots"] = all.collect();
    }
    Ok(())
}

pub(super) async fn take(ask: Ask) -> Answer {
    let vm = find(&ask)?;
    if !vm.volumes.is_empty() {
        ask.backend.require_format(&ask.records, FOURTEENTH)?;
    }
    let time = utc::format(trilith_host::clock::system().as_secs())
        .replace(|c: char| !c.is_ascii_digit(), "");
    let name = ask.text("snapshot_name").unwrap_or(&time);
    let reply = ask.send(endpoints::take_snapshot(&vm.name), json!({"name": name})).await?;
    Ok(ask.task("vm.create_snapshot", &reply))
}

pub(super) async fn delete(ask: Ask) -> Answer {
    let (vm, snapshot) = named(&ask)?;
    let reply = ask.send(endpoints::delete_snapshot(&vm, &snapshot), Value::Null).await?;
    Ok(ask.task("vm.remove_snapshot", &reply))
}

pub(super) async fn roll_back(ask: Ask) -> Answer {
    let (vm, snapshot) = named(&ask)?;
    // In PVC, attached volumes are disks like the others.
    let request = json!({"volumes": "rollback"});
    let reply = ask.send(endpoints::roll_back_vm(&vm, &snapshot), request).await?;
    Ok(ask.task("vm.rollback_snapshot", &reply))
}

/// The VM and the snapshot that a request names.
fn named(ask: &Ask) -> Result<(VmName, SnapshotName), Failure> {
    let snapshot = SnapshotName::try_from(ask.need("snapshot_name")?.to_owned())?;
    Ok((find(ask)?.name, snapshot))
}
