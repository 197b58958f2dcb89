//! The trash: deleted VMs keep their disks and snapshots for a time, but neither their names nor their memory.

use axum::Json;
use axum::extract::State;
use axum::response::Response;
use trilith_cluster::vms::api::{RestoreVm, TrashVm, VmList, VmView};
use trilith_cluster::vms::changes::trash::{deleted, purged, restored};
use trilith_cluster::vms::tasks::Goal;

use super::update;
use crate::api::{Shared, now};
use crate::call::Call;
use crate::failure::Failure;
use crate::records::Records;
use crate::request::{Path, Strict};

/// Move a VM to the trash.
///
/// It is switched off at once if it runs.
#[utoipa::path(
    post, path = "/v1/vms/{name}/trash", tag = "trash", operation_id = "trash_vm",
    params(("name" = String, Path, description = "The name of the VM.")),
    request_body = TrashVm,
    responses((status = 202, description = "The VM will be in the trash.", body = VmView))
)]
pub(crate) async fn put(
    call: Call,
    Path(name): Path<String>,
    Strict(TrashVm { keep }): Strict<TrashVm>,
) -> Result<Response, Failure> {
    let until = now() + u64::from(keep);
    update(&call, ("delete", Goal::Trashed), &name, |_, vm| Ok(deleted(vm, until))).await
}

/// List the VMs in the trash.
#[utoipa::path(
    get, path = "/v1/trash", tag = "trash", operation_id = "list_trash",
    responses((status = 200, description = "The VMs, sorted by name. Several can have the same name.", body = VmList))
)]
pub(crate) async fn list(State(api): State<Shared>) -> Result<Json<VmList>, Failure> {
    let records = api.records()?;
    let mut vms: Vec<VmView> = records.trash.values().map(|vm| api.view(&records, vm)).collect();
    vms.sort_by(|one, other| (&one.name, one.created).cmp(&(&other.name, other.created)));
    Ok(Json(VmList { vms }))
}

/// Take a VM out of the trash.
///
/// It is off afterwards.
#[utoipa::path(
    post, path = "/v1/trash/{id}/restore", tag = "trash", operation_id = "restore_vm",
    params(("id" = String, Path, description = "The ID of the VM.")),
    request_body = RestoreVm,
    responses((status = 202, description = "The VM.", body = VmView))
)]
pub(crate) async fn restore(
    call: Call,
    Path(id): Path<String>,
    Strict(RestoreVm { name }): Strict<RestoreVm>,
) -> Result<Response, Failure> {
    let draft = |records: &Records| Ok(restored(call.api.cluster(records), &id, name.as_ref())?);
    call.change((&format!("restore {id}"), Goal::Off), draft).await?.one()
}

/// Remove a VM in the trash, and its disks, for good.
#[utoipa::path(
    delete, path = "/v1/trash/{id}", tag = "trash", operation_id = "purge_vm",
    params(("id" = String, Path, description = "The ID of the VM.")),
    responses((status = 202, description = "The VM and its disks will be removed.", body = VmView))
)]
pub(crate) async fn purge(call: Call, Path(id): Path<String>) -> Result<Response, Failure> {
    let draft = |records: &Records| Ok(purged(records, &id)?.into());
    call.change((&format!("purge {id}"), Goal::Removed), draft).await?.one()
}
