//! Snapshots of VMs.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::timeout;
use trilith_cluster::records::format::FOURTEENTH;
use trilith_cluster::vms::snapshots::{answer, question};
use trilith_protocol::volumes::snapshots::target;
use trilith_pvc::domain::Domain;
use trilith_types::names::SnapshotName;
use trilith_types::utc;

use super::{find, path};
use crate::api::now;
use crate::failure::Failure;
use crate::programs::{self, ProgramError};
use crate::pvc::{Answer, Ask};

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
pub(in crate::pvc) async fn add(ask: &Ask, vms: &mut [Value]) -> Result<(), Failure> {
    let record = |json: &Value| {
        Some(&ask.records.vm(&json["uuid"].as_str()?.to_owned().try_into().ok()?)?.value)
    };
    let vms = vms.iter_mut().filter_map(|json| Some((record(json)?, json)));
    let vms: Vec<_> = vms.filter(|(vm, _)| !vm.spec.disks.is_empty()).collect();
    if vms.is_empty() {
        return Ok(());
    }
    let questions: Vec<_> = vms.iter().map(|(vm, _)| question(vm)).collect();
    let answers = timeout(LIMIT, programs::volumes(&questions))
        .await
        .unwrap_or(Err(ProgramError::Late(LIMIT)));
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
        ask.api().cluster(&ask.records).require(FOURTEENTH)?;
    }
    let time = utc::format(trilith_host::clock::system().as_secs())
        .replace(|c: char| !c.is_ascii_digit(), "");
    let name = ask.text("snapshot_name").unwrap_or(&time);
    let reply = ask.send("POST", &path(&vm, "/snapshots"), json!({"name": name})).await?;
    Ok(ask.task("vm.create_snapshot", &reply))
}

pub(super) async fn delete(ask: Ask) -> Answer {
    Ok(ask.task("vm.remove_snapshot", &ask.send("DELETE", &snapshot(&ask)?, Value::Null).await?))
}

pub(super) async fn roll_back(ask: Ask) -> Answer {
    let path = snapshot(&ask)? + "/rollback";
    // In PVC, attached volumes are disks like the others.
    let reply = ask.send("POST", &path, json!({"volumes": "rollback"})).await?;
    Ok(ask.task("vm.rollback_snapshot", &reply))
}

/// The path of the snapshot that a request names.
fn snapshot(ask: &Ask) -> Result<String, Failure> {
    let name = SnapshotName::try_from(ask.need("snapshot_name")?.to_owned())?;
    Ok(path(&find(ask)?, &format!("/snapshots/{name}")))
}
