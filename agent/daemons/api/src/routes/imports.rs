//! `/v1/imports`: VMs whose disks arrive from PVC or from another hypervisor. [`trilith_pvc::imports`] has the rules.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use axum::{Json, Router};
use trilith_cluster::vms::tasks::Goal;
use trilith_protocol::volumes::Command;
use trilith_pvc::imports::changes::{self, find};
use trilith_pvc::imports::{FinishImport, Import, ImportList, Progress, Round};
use trilith_types::names::VmName;
use trilith_types::vms::volumes;

use super::handler::router;
use super::pools;
use crate::api::{Shared, now};
use crate::call::Call;
use crate::failure::Failure;
use crate::programs;
use crate::records::Records;
use crate::request::{Path, Strict};
use crate::transfer::upload::storage;

mod disks; // the data of a round
mod files; // disks and firmware of other hypervisors

/// The size of the seed volume in bytes. It stays empty, so that cloud-init does not set the OS up again.
const SEED: u64 = 1 << 20;

/// The routes with their documentation.
pub(super) fn routes() -> Router<Shared> {
    router! {
        list_imports => list,
        begin_import => begin,
        discard_import => discard,
        finish_import => finish,
        write_import => disks::write,
        seal_import => disks::seal,
        fill_import => files::fill,
        set_import_firmware => files::set_firmware,
    }
}

/// Serves `list_imports`.
async fn list(State(api): State<Shared>) -> Result<Json<ImportList>, Failure> {
    Ok(Json(ImportList {
        imports: api.records()?.imports.values().map(|it| it.value.clone()).collect(),
    }))
}

/// Serves `begin_import`.
async fn begin(
    call: Call,
    Path(name): Path<String>,
    Strict(round): Strict<Round>,
) -> Result<Json<Import>, Failure> {
    let (name, id) = (VmName::try_from(name)?, trilith_host::uuid().to_string());
    round.check()?;
    pools::check(&*call.records()?, &round.spec).await?;
    let make =
        |it: &Records| changes::begin(call.api.cluster(it), &it.imports, &name, (&round, &id));
    let (import, _) = make(&*call.records()?)?;
    call.write(|records| Ok(make(records)?.1)).await?;
    Ok(Json(import))
}

/// Serves `finish_import`.
async fn finish(
    call: Call,
    Path(name): Path<String>,
    Strict(FinishImport { power }): Strict<FinishImport>,
) -> Result<Response, Failure> {
    let (records, action) = (call.records()?, format!("import {name}"));
    if let Some(earlier) = call.earlier(&records, &action)? {
        return earlier.one();
    }
    let import = &find(&records.imports, &name)?.value;
    if !import.is_complete() || !disks::exist(&import.round).await? {
        return Err(Failure::conflict(format!(
            "the disks of {name} have not arrived completely: send the VM again"
        )));
    }
    if !call.plan {
        let seed =
            Command::Create { volume: volumes::seed(&import.round.id), size: SEED, pool: None };
        programs::volumes(&[seed]).await.map_err(|error| storage(&error))?;
    }
    let draft = |records: &Records| {
        let (cluster, creator) = (call.api.cluster(records), (call.client.name(), now()));
        Ok(changes::finish(cluster, &records.imports, (import, power), creator)?)
    };
    call.change((&action, Goal::of(power)), draft).await?.one()
}

/// Serves `discard_import`.
async fn discard(call: Call, Path(name): Path<String>) -> Result<StatusCode, Failure> {
    let old = find(&call.records()?.imports, &name)?.value.clone();
    if call.plan {
        return Ok(StatusCode::NO_CONTENT);
    }
    // The round ends first, so that nothing can finish the import. The record stays until no data is left.
    let disks = vec![Progress::Writing; old.disks.len()];
    let ended = Import { round_id: trilith_host::uuid().to_string(), disks, ..old.clone() };
    call.write(|records| Ok(changes::end(&records.imports, &old.round_id, &ended)?)).await?;
    let id = &old.round.id;
    // A VM with this ID may have come from a backup, and owns these volumes then.
    if call.records()?.vm(id).is_none() {
        let removals = [Command::RemoveAll { prefix: volumes::all(id) }];
        programs::volumes(&removals).await.map_err(|error| {
            Failure::conflict(format!(
                "the data of {name} remains: {error}. Stop the sender, and try again in a minute"
            ))
        })?;
    }
    call.write(|records| Ok(changes::remove(&records.imports, &ended)?)).await?;
    Ok(StatusCode::NO_CONTENT)
}
