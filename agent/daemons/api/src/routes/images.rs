//! `/v1/images`: the images from which disks of VMs are cloned.

pub(super) mod upload; // new images

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use trilith_core::cluster::vms::api::{ImageList, Problem};
use trilith_core::cluster::vms::storage::Command;
use trilith_core::cluster::vms::{Image, Volumes};
use trilith_core::types::vms::volumes;
use trilith_zookeeper::{Change, Versioned};

use crate::api::Shared;
use crate::call::Call;
use crate::failure::Failure;
use crate::records::{Records, path};
use crate::request::Path;
use crate::{places, programs};

/// List the images.
#[utoipa::path(
    get, path = "/v1/images", tag = "images", operation_id = "list_images",
    responses((status = 200, description = "All images, sorted by name.", body = ImageList))
)]
pub(crate) async fn list(State(api): State<Shared>) -> Result<Json<ImageList>, Failure> {
    let records = api.records()?;
    Ok(Json(ImageList { images: records.images.values().map(|it| it.value.clone()).collect() }))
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
/// VMs that were created from it stay. It must not be in the CD drive of a VM.
#[utoipa::path(
    delete, path = "/v1/images/{name}", tag = "images", operation_id = "delete_image",
    params(("name" = String, Path, description = "The name of the image.")),
    responses((status = 204, description = "The image is deleted."))
)]
pub(crate) async fn delete(call: Call, Path(name): Path<String>) -> Result<StatusCode, Failure> {
    let image = find(&*call.records()?, &name)?.value.name.clone();
    call.write(|records| {
        let user = records.vms.values().map(|vm| &vm.value).find(|vm| match vm.volumes {
            Volumes::Wanted => vm.spec.images().any(|used| *used == image),
            Volumes::Ready => vm.spec.iso.as_ref() == Some(&image),
            Volumes::Deleted => false,
        });
        if let Some(vm) = user {
            return Err(Failure::conflict(format!(
                "{0} needs the image: wait until its disks are ready, or eject it with `trilith vm set {0} --eject`", vm.name
            )));
        }
        let version = find(records, &name)?.version;
        // A VM that begins to use the image also changes the number of choices.
        Ok(vec![places::chosen(&call.api, records), Change::Delete { path: path("images", &name), version }])
    }).await?;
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

fn find<'a>(records: &'a Records, name: &str) -> Result<&'a Versioned<Image>, Failure> {
    let found = records.images.values().find(|image| image.value.name.as_str() == name);
    found.ok_or_else(|| Failure::missing("image", name))
}
