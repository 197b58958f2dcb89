//! `/v1/imports`: VMs whose disks arrive from PVC. [`trilith_pvc::imports`] has the rules.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use trilith_core::cluster::networks::ports::check_macs;
use trilith_core::cluster::vms::Vm;
use trilith_core::cluster::vms::api::{VmView, check};
use trilith_core::cluster::vms::format::EIGHTH;
use trilith_core::cluster::vms::storage::Command;
use trilith_core::cluster::vms::tasks::Goal;
use trilith_core::types::names::VmName;
use trilith_core::types::vms::volumes;
use trilith_pvc::imports::{FinishImport, Import, ImportList, Progress, Round};
use trilith_zookeeper::{Change, Versioned};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::pools;
use super::vms::create::choose;
use crate::api::{Shared, now};
use crate::call::{Call, Draft};
use crate::failure::Failure;
use crate::records::{Records, path};
use crate::request::{Path, Strict};
use crate::transfer::upload::storage;
use crate::{places, programs};

mod disks; // the data of a round

/// The size of the seed volume in bytes. It stays empty, so that cloud-init does not set the OS up again.
const SEED: u64 = 1 << 20;

/// The routes with their documentation.
pub(super) fn routes() -> OpenApiRouter<Shared> {
    OpenApiRouter::new()
        .routes(routes!(list))
        .routes(routes!(begin, discard))
        .routes(routes!(finish))
        .routes(routes!(disks::write))
        .routes(routes!(disks::seal))
}

/// List the VMs that arrive from PVC.
#[utoipa::path(
    get, path = "/v1/imports", tag = "imports", operation_id = "list_imports",
    responses((status = 200, description = "All imports, sorted by name.", body = ImportList))
)]
async fn list(State(api): State<Shared>) -> Result<Json<ImportList>, Failure> {
    Ok(Json(ImportList {
        imports: api.records()?.imports.values().map(|it| it.value.clone()).collect(),
    }))
}

/// Begin a round of an import.
///
/// A round brings one snapshot of all disks, and ends any round before it. It is refused if the VM could not be created now.
#[utoipa::path(
    put, path = "/v1/imports/{name}", tag = "imports", operation_id = "begin_import",
    params(("name" = String, Path, description = "The name of the VM.")),
    request_body = Round,
    responses((status = 200, description = "The import.", body = Import))
)]
async fn begin(
    call: Call,
    Path(name): Path<String>,
    Strict(round): Strict<Round>,
) -> Result<Json<Import>, Failure> {
    let (name, id) = (VmName::try_from(name)?, trilith_host::uuid().to_string());
    round.check()?;
    pools::check(&*call.records()?, &round.spec).await?;
    let make = |records: &Records| -> Result<Import, Failure> {
        call.api.require(records, EIGHTH)?;
        let mut others = records.imports.values().map(|it| &it.value);
        if let Some(Import { name, .. }) =
            others.find(|it| it.round.id == round.id && it.name != name)
        {
            return Err(Failure::conflict(format!(
                "the import {name} has this UUID: run `trilith pvc discard {name}`"
            )));
        }
        let old = records.imports.get(name.as_str()).map(|it| &it.value);
        let new = Import::begin(&name, old, round.clone(), id.clone())
            .map_err(|why| Failure::conflict(why.0))?;
        placed(&call, records, &new).map(|_| new)
    };
    let import = make(&*call.records()?)?;
    // The second change keeps two imports from taking one UUID at the same time.
    call.write(|it| Ok(vec![put(&call, it, &make(it)?), places::chosen(&call.api, it)])).await?;
    Ok(Json(import))
}

/// Turn a complete import into a VM.
#[utoipa::path(
    post, path = "/v1/imports/{name}/finish", tag = "imports", operation_id = "finish_import",
    params(("name" = String, Path, description = "The name of the VM.")),
    request_body = FinishImport,
    responses((status = 202, description = "The VM.", body = VmView))
)]
async fn finish(
    call: Call,
    Path(name): Path<String>,
    Strict(FinishImport { power }): Strict<FinishImport>,
) -> Result<Response, Failure> {
    let (records, action) = (call.records()?, format!("import {name}"));
    if let Some(earlier) = call.earlier(&records, &action)? {
        return earlier.one();
    }
    let import = &find(&records, &name)?.value;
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
        let vm = Vm { power, ..placed(&call, records, import)? };
        let reserve = call.api.put(path("names", &vm.name), &vm.id, None);
        let also = vec![remove(records, import)?, reserve, places::chosen(&call.api, records)];
        Ok(Draft { vms: vec![vm], also })
    };
    call.change((&action, Goal::of(power)), draft).await?.one()
}

/// Delete an import with its data.
#[utoipa::path(
    delete, path = "/v1/imports/{name}", tag = "imports", operation_id = "discard_import",
    params(("name" = String, Path, description = "The name of the VM.")),
    responses((status = 204, description = "The import is deleted."))
)]
async fn discard(call: Call, Path(name): Path<String>) -> Result<StatusCode, Failure> {
    let old = find(&*call.records()?, &name)?.value.clone();
    if call.plan {
        return Ok(StatusCode::NO_CONTENT);
    }
    // The round ends first, so that nothing can finish the import. The record stays until no data is left.
    let disks = vec![Progress::Writing; old.disks.len()];
    let ended = Import { round_id: trilith_host::uuid().to_string(), disks, ..old.clone() };
    call.write(|it| present(it, &name, &old.round_id).map(|_| vec![put(&call, it, &ended)]))
        .await?;
    let id = &old.round.id;
    // A VM with this ID may have come from a backup, and owns these volumes then.
    if call.records()?.vm(id).is_none() {
        let all =
            (0..old.disks.len()).map(|disk| volumes::disk(id, disk)).chain([volumes::seed(id)]);
        let removals: Vec<Command> = all.map(|volume| Command::Remove { volume }).collect();
        programs::volumes(&removals).await.map_err(|error| {
            Failure::conflict(format!(
                "the data of {name} remains: {error}. Stop the sender, and try again in a minute"
            ))
        })?;
    }
    call.write(|records| Ok(vec![remove(records, &ended)?])).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Checks the VM of an import like a new one, and chooses its node.
fn placed(call: &Call, records: &Records, import: &Import) -> Result<Vm, Failure> {
    let (api, mut spec) = (&call.api, import.round.spec.clone());
    is_new(records, import)?;
    spec.disks.iter_mut().for_each(|disk| disk.size = disk.size.max(check::SECTOR));
    api.check(records, |known| check::new(&spec, known))?;
    let node =
        choose((&spec, 1), &places::vms(records), records, api)?.pop().unwrap_or(api.settings.node);
    let mut vm = Vm::new(import.round.id.clone(), import.name.clone(), spec, node);
    // A deleted VM may have had this ID, and nodes never repeat the number of a start.
    vm.place.starts = records.transaction.unsigned_abs();
    check_macs(&[&vm], &records.all_vms())?;
    records.networks.clone().connect(&vm)?;
    places::keep_reserve(api, records, std::slice::from_ref(&vm))?;
    Ok(Vm { created: now(), creator: call.client.name().to_owned(), ..vm })
}

/// Refuses an import whose name or ID a VM has.
fn is_new(records: &Records, import: &Import) -> Result<(), Failure> {
    let other =
        records.vm(&import.round.id).or(super::vms::find(records, import.name.as_str()).ok());
    other.map_or(Ok(()), |other| {
        Err(Failure::conflict(format!(
            "the VM {} has this name or UUID already: delete it, also from the trash, or restore a copy with `--as NAME`",
            other.value.name
        )))
    })
}

fn find<'a>(records: &'a Records, name: &str) -> Result<&'a Versioned<Import>, Failure> {
    records.imports.get(name).ok_or_else(|| Failure::missing("import", name))
}

/// Finds an import whose newest round has this ID.
fn present<'a>(
    records: &'a Records,
    name: &str,
    round: &str,
) -> Result<&'a Versioned<Import>, Failure> {
    let found = Some(find(records, name)?).filter(|it| it.value.round_id == round);
    found.ok_or_else(|| {
        Failure::conflict(format!("another transfer of {name} has begun: wait for its end"))
    })
}

fn put(call: &Call, records: &Records, import: &Import) -> Change {
    let version = records.imports.get(import.name.as_str()).map(|it| it.version);
    call.api.put(path("imports", &import.name), import, version)
}

fn remove(records: &Records, import: &Import) -> Result<Change, Failure> {
    let version = present(records, import.name.as_str(), &import.round_id)?.version;
    Ok(Change::Delete { path: path("imports", &import.name), version })
}
