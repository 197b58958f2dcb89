//! Attaches volumes to VMs, and detaches them.

use axum::response::Response;
use trilith_cluster::vms::api::{Problem, VmView};
use trilith_cluster::vms::changes::attach::{attached, detached};
use trilith_cluster::vms::tasks::Goal;

use super::{edit, update};
use crate::call::Call;
use crate::failure::Failure;
use crate::request::Path;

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
    let verb = format!("attach {volume} to");
    update(&call, (&verb, Goal::Changed), &name, |cluster, vm| {
        attached(cluster.records, vm, &volume)
    })
    .await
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
    let verb = format!("detach {volume} from");
    update(&call, (&verb, Goal::Changed), &name, |_, vm| detached(vm, &volume)).await
}
