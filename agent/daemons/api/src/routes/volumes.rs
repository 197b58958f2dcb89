//! `/v1/volumes`: volumes that are no part of a VM. The answer to a change comes when it is done, so there are no tasks.

pub(super) mod create; // new volumes
mod rename; // new names
pub(super) mod trash; // deleted volumes

use std::collections::BTreeMap;

use axum::extract::State;
use axum::http::Uri;
use axum::response::Response;
use axum::{Extension, Json};
use trilith_core::cluster::vms::Vm;
use trilith_core::cluster::vms::api::Problem;
use trilith_core::cluster::vms::storage::Command;
use trilith_core::cluster::vms::volume::{
    self, ResizeVolume, Volume, VolumeList, VolumeState, VolumeView,
};
use trilith_core::types::names::VolumeId;
use trilith_core::types::vms::volumes;
use trilith_zookeeper::{Change, Versioned};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::vms::stays;
use crate::api::{Api, Shared};
use crate::backups::groups;
use crate::call::Call;
use crate::door::Client;
use crate::failure::Failure;
use crate::programs;
use crate::records::{Records, path};
use crate::request::{Path, Strict};
use crate::transfer::download;

/// The routes with their documentation.
pub(super) fn routes() -> OpenApiRouter<Shared> {
    OpenApiRouter::new()
        .routes(routes!(list, create::create))
        .routes(routes!(get, resize, trash::purge))
        .routes(routes!(export, create::import))
        .routes(routes!(trash::put))
        .routes(routes!(trash::restore))
        .routes(routes!(rename::rename))
}

/// List the volumes.
#[utoipa::path(
    get, path = "/v1/volumes", tag = "volumes", operation_id = "list_volumes",
    responses((status = 200, description = "All volumes, sorted by name.", body = VolumeList))
)]
pub(crate) async fn list(State(api): State<Shared>) -> Result<Json<VolumeList>, Failure> {
    Ok(Json(VolumeList { volumes: views(&*api.records()?) }))
}

/// Show a volume.
#[utoipa::path(
    get, path = "/v1/volumes/{name}", tag = "volumes", operation_id = "get_volume",
    params(("name" = String, Path, description = "The name of the volume.")),
    responses((status = 200, description = "The volume.", body = VolumeView))
)]
pub(crate) async fn get(
    State(api): State<Shared>,
    Path(name): Path<String>,
) -> Result<Json<VolumeView>, Failure> {
    let records = api.records()?;
    let volume = &find(&records, &name)?.value;
    Ok(Json(volume.view(user(&records, volume))))
}

/// Extend a volume.
///
/// A running VM that has it sees the new size a moment later.
#[utoipa::path(
    patch, path = "/v1/volumes/{name}", tag = "volumes", operation_id = "resize_volume",
    params(("name" = String, Path, description = "The name of the volume.")),
    request_body = ResizeVolume,
    responses((status = 200, description = "The volume.", body = VolumeView))
)]
pub(crate) async fn resize(
    call: Call,
    Path(name): Path<String>,
    Strict(ResizeVolume { size }): Strict<ResizeVolume>,
) -> Result<Json<VolumeView>, Failure> {
    let records = call.records()?;
    let volume = Volume { size, ..ready(&records, &name)?.value.clone() };
    resized(&call, &records, &volume)?;
    // Ceph would cut a VM off from its disks that does not let go of them.
    let is_silent = |vm: &&Vm| groups::answers(&records, vm).is_err();
    if let Some(Vm { name: vm, .. }) = user(&records, &volume).filter(is_silent) {
        return Err(Failure::conflict(format!(
            "{name} cannot grow while the node of {vm} does not answer: try again when {vm} runs or is off"
        )));
    }
    let view = volume.view(user(&records, &volume));
    if call.plan {
        return Ok(Json(view));
    }
    let vm = user(&records, &volume).map(|vm| vm.id.clone());
    Call::finish(async move {
        let extend = [Command::Extend { volume: volumes::separate(&volume.id), size }];
        let done = match &vm {
            Some(vm) => {
                groups::protected(&call.api.records, vm, programs::volumes(&extend)).await?
            }
            None => programs::volumes(&extend).await,
        };
        done.map_err(|error| Failure::internal(error.to_string()))?;
        call.write(|records| resized(&call, records, &volume)).await.map(|()| Json(view))
    })
    .await
}

/// The changes that give a volume its new size, also in the VM that has it.
fn resized(call: &Call, records: &Records, new: &Volume) -> Result<Vec<Change>, Failure> {
    let old = Some(ready(records, new.name.as_str())?).filter(|old| old.value.id == new.id);
    let old = old.ok_or_else(|| Failure::missing("volume", new.name.as_str()))?;
    if let Some(fault) = volume::wrong_size(new.size, old.value.size) {
        return Err(Failure::wrong(vec![fault]));
    }
    let keeps = |vm: &&Vm| vm.attached.iter().any(|it| it.id == new.id && !it.leaving);
    let vm = user(records, new).filter(keeps);
    vm.map(stays).transpose()?;
    let mut vms: Vec<Vm> = vm.and_then(|vm| volume::attached(vm, new)).into_iter().collect();
    let mut changes = call.replace(records, &mut vms)?;
    changes.push(replace(&call.api, new, old.version));
    Ok(changes)
}

/// Read a volume that no VM has.
///
/// The answer is the raw content. If the volume is attached or changed meanwhile, the connection ends before the last byte.
#[utoipa::path(
    get, path = "/v1/volumes/{name}/content", tag = "volumes", operation_id = "export_volume",
    params(("name" = String, Path, description = "The name of the volume.")),
    responses(
        (status = 200, description = "The content.", body = Vec<u8>, content_type = "application/octet-stream"),
        (status = 307, description = "A coordinator answers: `Location` has its URL."),
        (status = 409, description = "A VM has the volume.", body = Problem, content_type = "application/problem+json"),
    )
)]
pub(crate) async fn export(
    State(api): State<Shared>,
    Path(name): Path<String>,
    Extension(client): Extension<Client>,
    uri: Uri,
) -> Result<Response, Failure> {
    // Only coordinators have a key for Ceph.
    api.may_change(&uri)?;
    let records = api.records()?;
    let found = ready(&records, &name)?;
    unused(&records, &found.value)?;
    let (volume, version) = (volumes::separate(&found.value.id), (found.created, found.version));
    download::answer((api, client), (volume, found.value.size), move |records| {
        find(records, &name).is_ok_and(|now| (now.created, now.version) == version)
    })
}

/// All volumes with their states.
pub(super) fn views(records: &Records) -> Vec<VolumeView> {
    let users = all_vms(records).flat_map(|vm| vm.attached.iter().map(move |it| (&it.id, vm)));
    let users: BTreeMap<&VolumeId, &Vm> = users.collect();
    let view = |it: &Versioned<Volume>| it.value.view(users.get(&it.value.id).copied());
    records.volumes.values().map(view).collect()
}

fn all_vms(records: &Records) -> impl Iterator<Item = &Vm> {
    records.vms.values().chain(records.trash.values()).map(|vm| &vm.value)
}

/// The VM that has a volume.
fn user<'a>(records: &'a Records, volume: &Volume) -> Option<&'a Vm> {
    all_vms(records).find(|vm| vm.has(&volume.id))
}

fn find<'a>(records: &'a Records, name: &str) -> Result<&'a Versioned<Volume>, Failure> {
    records.volumes.get(name).ok_or_else(|| Failure::missing("volume", name))
}

/// Finds a volume that can be used.
pub(super) fn ready<'a>(
    records: &'a Records,
    name: &str,
) -> Result<&'a Versioned<Volume>, Failure> {
    let found = find(records, name)?;
    let state = found.value.state();
    let advice = match state {
        VolumeState::Ready => return Ok(found),
        VolumeState::Incomplete => "wait until it is created, or delete it".to_owned(),
        VolumeState::Trash => format!("restore it with `trilith volume undelete {name}`"),
        VolumeState::Deleting => "it cannot be restored".to_owned(),
    };
    Err(Failure::conflict(format!("the volume {name} is {state}: {advice}")))
}

/// Refuses a request for a volume that a VM has.
pub(super) fn unused(records: &Records, volume: &Volume) -> Result<(), Failure> {
    let Some(Vm { name: vm, .. }) = user(records, volume) else { return Ok(()) };
    let name = &volume.name;
    let reason =
        format!("{vm} has the volume {name}: detach it with `trilith volume detach {name}`");
    Err(Failure::conflict(reason))
}

/// The change that replaces this version of a volume's record.
pub(super) fn replace(api: &Api, volume: &Volume, version: i32) -> Change {
    api.put(path("volumes", &volume.name), volume, Some(version))
}
