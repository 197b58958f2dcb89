//! The trash: deleted VMs keep their disks and snapshots for a time, but neither their names nor their memory.

use axum::Json;
use axum::extract::State;
use axum::response::Response;
use trilith_core::cluster::vms::api::{RestoreVm, TrashVm, VmList, VmView};
use trilith_core::cluster::vms::decision::History;
use trilith_core::cluster::vms::tasks::Goal;
use trilith_core::cluster::vms::{PURGED, Vm, Volumes};
use trilith_core::types::vms::Power;

use super::{edit, update};
use crate::api::{Shared, now};
use crate::call::{Call, Draft};
use crate::failure::Failure;
use crate::places;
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
    let kept_until = Some(now() + u64::from(keep));
    let deleted = |_: &Records, vm: &Vm| {
        let next = Vm { volumes: Volumes::Deleted, kept_until, ..vm.clone() };
        Ok(Draft { vms: vec![next], also: vec![edit::free_name(vm)] })
    };
    update(&call, ("delete", Goal::Trashed), &name, deleted).await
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
    let api = &call.api;
    let draft = |records: &Records| {
        let mut vm = find(records, &id)?.clone();
        if vm.kept_until.take() == Some(PURGED) {
            return Err(Failure::conflict(format!("the disks of {} are being removed", vm.name)));
        }
        vm.name = name.clone().unwrap_or(vm.name);
        // It may have been deleted before all its disks existed.
        (vm.volumes, vm.power) = (Volumes::Wanted, Power::Off);
        (vm.history, vm.moving) = (History::default(), None);
        vm.spec.iso.take_if(|image| !records.images.contains_key(image));
        vm.spec.placement.nodes.retain(|node| api.node(node.as_str()).is_some());
        vm.place.node = edit::place(api, records, &vm, &vm.spec)?;
        let also = vec![edit::take_name(api, records, &vm)?, places::chosen(api, records)];
        let vms = vec![vm];
        places::keep_reserve(api, records, &vms)?;
        Ok(Draft { vms, also })
    };
    call.change((&format!("restore {id}"), Goal::Off), draft).await?.one()
}

/// Remove a VM in the trash, and its disks, for good.
#[utoipa::path(
    delete, path = "/v1/trash/{id}", tag = "trash", operation_id = "purge_vm",
    params(("id" = String, Path, description = "The ID of the VM.")),
    responses((status = 202, description = "The VM and its disks will be removed.", body = VmView))
)]
pub(crate) async fn purge(call: Call, Path(id): Path<String>) -> Result<Response, Failure> {
    let draft = |records: &Records| {
        Ok(Vm { kept_until: Some(PURGED), ..find(records, &id)?.clone() }.into())
    };
    call.change((&format!("purge {id}"), Goal::Removed), draft).await?.one()
}

fn find<'a>(records: &'a Records, id: &str) -> Result<&'a Vm, Failure> {
    let found = records.trash.values().find(|vm| vm.value.id.as_str() == id);
    found.map(|vm| &vm.value).ok_or_else(|| Failure::missing("deleted VM", id))
}
