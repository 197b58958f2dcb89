//! Attaches volumes to VMs, and detaches them.

use axum::response::Response;
use trilith_core::cluster::vms::api::check::MOST_DEVICES;
use trilith_core::cluster::vms::api::{Problem, VmView};
use trilith_core::cluster::vms::tasks::Goal;
use trilith_core::cluster::vms::{Vm, volume};

use super::edit::{self, Edited};
use super::{stays, update};
use crate::call::Call;
use crate::failure::Failure;
use crate::records::Records;
use crate::request::Path;
use crate::routes::volumes;

/// Attach a volume to a VM.
///
/// A running VM is `changing` until it has the volume.
#[utoipa::path(
    put, path = "/v1/vms/{name}/volumes/{volume}", tag = "volumes", operation_id = "attach_volume",
    params(
        ("name" = String, Path, description = "The name of the VM."),
        ("volume" = String, Path, description = "The name of the volume."),
    ),
    responses(
        (status = 202, description = "The VM will have the volume.", body = VmView),
        (status = 409, description = "Another VM has the volume.", body = Problem, content_type = "application/problem+json"),
    )
)]
pub(crate) async fn attach(
    call: Call,
    Path((name, volume)): Path<(String, String)>,
) -> Result<Response, Failure> {
    let edit = |records: &Records, vm: &Vm| {
        let found = volumes::ready(records, &volume)?;
        if !vm.has(&found.value.id) {
            volumes::unused(records, &found.value)?;
        }
        stays(vm)?;
        let full = || {
            Failure::conflict(format!("{name} has {MOST_DEVICES} volumes, and can have no more"))
        };
        let vm = volume::attached(vm, &found.value).ok_or_else(full)?;
        // Of two requests for the same volume, only one can replace this version of its record.
        Ok(Edited { vm, also: vec![volumes::replace(&call.api, &found.value, found.version)] })
    };
    update(&call, (&format!("attach {volume} to"), Goal::Changed), &name, edit).await
}

/// Detach a volume from a VM.
///
/// A running VM loses it at once, like a disk that is pulled out. It is `changing` until QEMU has closed the volume.
#[utoipa::path(
    delete, path = "/v1/vms/{name}/volumes/{volume}", tag = "volumes", operation_id = "detach_volume",
    params(
        ("name" = String, Path, description = "The name of the VM."),
        ("volume" = String, Path, description = "The name of the volume."),
    ),
    responses((status = 202, description = "The VM will lose the volume.", body = VmView))
)]
pub(crate) async fn detach(
    call: Call,
    Path((name, volume)): Path<(String, String)>,
) -> Result<Response, Failure> {
    edit::settled(&call.api, &name).await;
    let edit = |_: &Records, vm: &Vm| {
        let found = vm.attached.iter().find(|it| it.name.as_str() == volume);
        let found = found.ok_or_else(|| Failure::missing("attached volume", &volume))?;
        stays(vm).map(|()| volume::detached(vm, &found.id))
    };
    update(&call, (&format!("detach {volume} from"), Goal::Changed), &name, edit).await
}
