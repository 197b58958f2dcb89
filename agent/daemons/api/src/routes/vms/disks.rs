//! The content of a VM's disk.

use axum::Extension;
use axum::extract::State;
use axum::http::{HeaderMap, Uri};
use axum::response::Response;
use trilith_core::cluster::vms::api::Problem;
use trilith_core::cluster::vms::changes::edit::resting;
use trilith_core::types::vms::volumes;

use super::edit;
use crate::api::Shared;
use crate::door::Client;
use crate::failure::Failure;
use crate::request::Path;
use crate::transfer::download;

/// Read a disk of a VM that is off.
///
/// The answer is the raw content. If the VM starts or changes meanwhile, the connection ends before the last byte.
/// With `Accept: application/vnd.trilith.extents`, the answer has only the extents with data.
#[utoipa::path(
    get, path = "/v1/vms/{name}/disks/{number}", tag = "vms", operation_id = "export_disk",
    params(
        ("name" = String, Path, description = "The name of the VM."),
        ("number" = usize, Path, minimum = 1, description = "The number of the disk, from 1."),
    ),
    responses(
        (status = 200, description = "The disk.", body = Vec<u8>, content_type = "application/octet-stream"),
        (status = 307, description = "A coordinator answers: `Location` has its URL."),
        (status = 409, description = "The VM is not off.", body = Problem, content_type = "application/problem+json"),
    )
)]
pub(crate) async fn export(
    State(api): State<Shared>,
    Path((name, number)): Path<(String, usize)>,
    Extension(client): Extension<Client>,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Failure> {
    // Only coordinators have a key for Ceph.
    api.may_change(&uri)?;
    edit::settled(&api, &name).await;
    let records = api.records()?;
    let vm = resting(&records, &name)?;
    let disk = number.checked_sub(1).and_then(|at| Some((at, vm.value.spec.disks.get(at)?)));
    let (at, disk) = disk.ok_or_else(|| Failure::missing("disk", &number.to_string()))?;
    let (id, version) = (vm.value.id.clone(), vm.version);
    download::answer((api, client), &headers, (volumes::disk(&id, at), disk.size), move |records| {
        records.vm(&id).is_some_and(|vm| vm.version == version)
    })
}
