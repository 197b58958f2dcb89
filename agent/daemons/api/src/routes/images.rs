//! `/v1/images`: the images from which disks of VMs are cloned.

pub(super) mod capture; // images from VMs
pub(super) mod upload; // new images

use std::time::Duration;

use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::{Json, Router};
use serde_json::Value;
use tokio::time::timeout;
use trilith_cluster::vms::Image;
use trilith_cluster::vms::api::ImageList;
use trilith_cluster::vms::changes::images::{self, find};
use trilith_protocol::volumes::Command;
use trilith_types::vms::volumes;

use super::handler::router;
use crate::api::Shared;
use crate::call::Call;
use crate::failure::Failure;
use crate::programs;
use crate::request::Path;

/// The longest wait for the list of uploads.
const LISTED: Duration = Duration::from_secs(5);

/// The routes for images.
pub(super) fn routes() -> Router<Shared> {
    router! {
        list_images => list,
        get_image => get,
        add_image => upload::put,
        delete_image => delete,
        capture_image => capture::post,
    }
}

/// Serves `list_images`.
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

/// Serves `get_image`.
pub(crate) async fn get(
    State(api): State<Shared>,
    Path(name): Path<String>,
) -> Result<Json<Image>, Failure> {
    let records = api.records()?;
    Ok(Json(find(&records, &name)?.value.clone()))
}

/// Serves `delete_image`.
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
