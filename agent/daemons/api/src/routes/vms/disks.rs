//! The content of a VM's disk.

use std::io;
use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::Uri;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::response::{IntoResponse as _, Response};
use futures_util::stream::try_unfold;
use futures_util::{StreamExt as _, TryStreamExt as _};
use tracing::warn;
use trilith_core::cluster::vms::api::Problem;
use trilith_core::types::vms::volumes;
use uuid::Uuid;

use super::{edit, resting};
use crate::access::refused;
use crate::api::Shared;
use crate::door::Client;
use crate::failure::Failure;
use crate::programs::Export;
use crate::request::Path;

/// Read a disk of a VM that is off.
///
/// The answer is the raw content. If the VM starts or changes meanwhile, the connection ends before the last byte.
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
) -> Result<Response, Failure> {
    // Only coordinators have a key for Ceph.
    api.may_change(&uri)?;
    edit::settled(&api, &name).await;
    let records = api.records()?;
    let vm = resting(&records, &name)?;
    let disk = number.checked_sub(1).and_then(|at| Some((at, vm.value.spec.disks.get(at)?)));
    let (at, disk) = disk.ok_or_else(|| Failure::missing("disk", &number.to_string()))?;
    let claim = api.exports.claim(&Uuid::new_v4(), client.name());
    let claim =
        claim.map_err(|_| Failure::away("this node is sending other disks: try again later"))?;
    let export = Export::start(&volumes::disk(&vm.value.id, at));
    let export = export.map_err(|error| Failure::internal(error.to_string()))?;

    let (shared, id, version) = (Arc::clone(&api), vm.value.id.clone(), vm.version);
    // Each piece is checked after it was read. A start or a rollback is in the record before it changes a disk.
    let pieces = try_unfold(export, Export::next).map_err(io::Error::other).map(move |piece| {
        let _held = &claim;
        let now = shared.records().ok().and_then(|records| Some(records.vm(&id)?.version));
        if now == Some(version) { piece } else { Err(io::Error::other("the VM has changed")) }
    });
    let pieces = pieces.inspect_err(move |error| warn!("the export of {name} has ended: {error}"));
    let body = Body::from_stream(pieces.take_until(async move { refused(&api, &client).await }));
    let headers = [
        (CONTENT_TYPE, "application/octet-stream".to_owned()),
        (CONTENT_LENGTH, disk.size.to_string()),
    ];
    Ok((headers, body).into_response())
}
