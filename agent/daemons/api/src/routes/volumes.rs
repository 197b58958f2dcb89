//! `/v1/volumes`: volumes that are no part of a VM. The answer to a change comes when it is done, so there are no tasks.

pub(super) mod create; // new volumes
mod rename; // new names
pub(super) mod trash; // deleted volumes

use axum::extract::State;
use axum::http::{HeaderMap, Uri};
use axum::response::Response;
use axum::{Extension, Json, Router};
use serde_json::Value;
use trilith_cluster::vms::changes::volumes as rules;
use trilith_cluster::vms::changes::volumes::{find, ready, unused, user, views};
use trilith_cluster::vms::volume::{ResizeVolume, Volume, VolumeList, VolumeView};
use trilith_protocol::volumes::Command;
use trilith_types::vms::volumes;

use super::handler::router;
use crate::api::Shared;
use crate::backups::groups;
use crate::call::Call;
use crate::door::Client;
use crate::failure::Failure;
use crate::programs;
use crate::request::{Patch, Path};
use crate::transfer::download;

/// The routes with their documentation.
pub(super) fn routes() -> Router<Shared> {
    router! {
        list_volumes => list,
        create_volume => create::create,
        get_volume => get,
        resize_volume => resize,
        delete_volume => trash::purge,
        export_volume => export,
        import_volume => create::import,
        trash_volume => trash::put,
        restore_volume => trash::restore,
        rename_volume => rename::rename,
    }
}

/// Serves `list_volumes`.
pub(crate) async fn list(State(api): State<Shared>) -> Result<Json<VolumeList>, Failure> {
    Ok(Json(VolumeList { volumes: views(&api.records()?.snapshot) }))
}

/// Serves `get_volume`.
pub(crate) async fn get(
    State(api): State<Shared>,
    Path(name): Path<String>,
) -> Result<Json<VolumeView>, Failure> {
    let records = api.records()?;
    let volume = &find(&records, &name)?.value;
    Ok(Json(volume.view(user(&records, volume))))
}

/// Serves `resize_volume`.
pub(crate) async fn resize(
    call: Call,
    Path(name): Path<String>,
    patch: Patch,
) -> Result<Json<VolumeView>, Failure> {
    let ResizeVolume { size } = patch.change(&Value::Null, &Value::Null)?;
    let records = call.records()?;
    let volume = Volume { size, ..ready(&records, &name)?.value.clone() };
    drop(rules::resize(call.api.cluster(&records), &volume)?);
    rules::may_grow(call.api.cluster(&records), &volume)?;
    let view = volume.view(user(&records, &volume));
    if call.plan {
        return Ok(Json(view));
    }
    let vm = user(&records, &volume).map(|vm| vm.id.clone());
    Call::finish(async move {
        let extend = [Command::Extend { volume: volumes::separate(&volume.id), size }];
        let done = match &vm {
            Some(vm) => {
                groups::protected(
                    &call.api.records,
                    call.api.witnesses,
                    vm,
                    programs::volumes(&extend),
                )
                .await?
            }
            None => programs::volumes(&extend).await,
        };
        done.map_err(|error| Failure::internal(error.to_string()))?;
        call.write(|records| Ok(rules::resize(call.api.cluster(records), &volume)?)).await?;
        Ok(Json(view))
    })
    .await
}

/// Serves `export_volume`.
pub(crate) async fn export(
    State(api): State<Shared>,
    Path(name): Path<String>,
    Extension(client): Extension<Client>,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Failure> {
    // Only coordinators have a key for Ceph.
    api.may_change(&uri)?;
    let records = api.records()?;
    let found = ready(&records, &name)?;
    unused(&records, &found.value)?;
    let (volume, version) = (volumes::separate(&found.value.id), (found.created, found.version));
    download::answer((api, client), &headers, (volume, found.value.size), move |records| {
        find(records, &name).is_ok_and(|now| (now.created, now.version) == version)
    })
}
