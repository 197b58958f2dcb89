//! `/v1/images`: the images from which disks of VMs are cloned.

pub(super) mod capture; // images from VMs
pub(super) mod upload; // new images

use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use serde_json::Value;
use tokio::time::timeout;
use trilith_cluster::vms::Image;
use trilith_cluster::vms::api::{ImageList, Problem};
use trilith_cluster::vms::changes::images::{self, find};
use trilith_protocol::volumes::Command;
use trilith_types::vms::volumes;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::api::Shared;
use crate::call::Call;
use crate::failure::Failure;
use crate::programs;
use crate::request::Path;

/// The longest wait for the list of uploads.
const LISTED: Duration = Duration::from_secs(5);

/// The routes for images.
pub(super) fn routes() -> OpenApiRouter<Shared> {
    OpenApiRouter::new()
        .routes(routes!(list))
        .routes(routes!(get, upload::put, delete))
        .routes(routes!(capture::post))
}

/// List the images.
#[utoipa::path(
    get, path = "/v1/images", tag = "images", operation_id = "list_images",
    params(("uploads" = Option<bool>, Query, description = "Whether to ask Ceph for unfinished uploads too.")),
    responses((status = 200, description = "All images, sorted by name.", body = ImageList))
)]
pub(crate) async fn list(State(api): State<Shared>, uri: Uri) -> Result<Json<ImageList>, Failure> {
    let images = api.records()?.images.values().map(|it| it.value.clone()).collect();
    if uri.query() != Some("uploads=true") {
        return Ok(Json(ImageList { images, uploads: Vec::new() }));
    }
    // Only coordinators have a key for Ceph.
    api.may_change(&uri)?;
    let question = [Command::List { prefix: volumes::UPLOAD.to_owned() }];
    let answers = timeout(LISTED, programs::volumes(&question)).await;
    let answers = answers.unwrap_or(Err(programs::ProgramError::Late(LISTED)));
    let answers = answers.map_err(|error| Failure::internal(error.to_string()))?;
    let names = answers.iter().filter_map(Value::as_array).flatten();
    let uploads = names.filter_map(|it| it.as_str()?.strip_prefix(volumes::UPLOAD));
    Ok(Json(ImageList { images, uploads: uploads.map(str::to_owned).collect() }))
}

/// Show an image.
#[utoipa::path(
    get, path = "/v1/images/{name}", tag = "images", operation_id = "get_image",
    params(("name" = String, Path, description = "The name of the image.")),
    responses(
        (status = 200, description = "The image.", body = Image),
        (status = 404, description = "There is no such image.", body = Problem, content_type = "application/problem+json"),
    )
)]
pub(crate) async fn get(
    State(api): State<Shared>,
    Path(name): Path<String>,
) -> Result<Json<Image>, Failure> {
    let records = api.records()?;
    Ok(Json(find(&records, &name)?.value.clone()))
}

/// Delete an image.
///
/// VMs that were created from it stay. It must not be in the CD drive of a VM. This also removes an interrupted upload.
#[utoipa::path(
    delete, path = "/v1/images/{name}", tag = "images", operation_id = "delete_image",
    params(("name" = String, Path, description = "The name of the image.")),
    responses((status = 204, description = "The image is deleted."))
)]
pub(crate) async fn delete(call: Call, Path(name): Path<String>) -> Result<StatusCode, Failure> {
    let is_missing = find(&call.records()?.snapshot, &name).is_err();
    if is_missing && upload::abandon(&call, &name).await? {
        return Ok(StatusCode::NO_CONTENT);
    }
    let image = find(&call.records()?.snapshot, &name)?.value.name.clone();
    call.write(|records| Ok(images::delete(records, &image)?)).await?;
    if call.plan {
        return Ok(StatusCode::NO_CONTENT);
    }
    // A volume that remains is removed when another image with this name is added.
    let remove = Command::Remove { volume: volumes::image(&image) };
    programs::volumes(&[remove]).await.map_err(|error| {
        Failure::internal(format!("the image is deleted, but its volume remains: {error}"))
    })?;
    Ok(StatusCode::NO_CONTENT)
}
