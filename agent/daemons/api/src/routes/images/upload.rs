//! Adds an image from an uploaded file.

use axum::Json;
use axum::body::Body;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use tracing::warn;
use trilith_core::cluster::records::Transaction;
use trilith_core::cluster::vms::api::Problem;
use trilith_core::cluster::vms::changes::images;
use trilith_core::cluster::vms::storage::Command;
use trilith_core::cluster::vms::{FORMAT, Image};
use trilith_core::types::names::{ImageName, Sha256};
use trilith_core::types::vms::volumes;

use crate::api::now;
use crate::call::Call;
use crate::claims::Busy;
use crate::failure::Failure;
use crate::programs::{self, ProgramError};
use crate::request::Path;
use crate::transfer::upload::{Upload, storage};

/// Add an image.
///
/// The body is the file of the image as it is: raw, qcow2, VMDK, VHDX or ISO. The answer comes when the image can be used.
#[utoipa::path(
    put, path = "/v1/images/{name}", tag = "images", operation_id = "add_image",
    params(
        ("name" = String, Path, description = "The name of the new image."),
        ("Digest" = Option<String>, Header, description = "The SHA-256 that the file must have, as `sha-256=BASE64` (RFC 3230)."),
    ),
    request_body(content = Vec<u8>, content_type = "application/octet-stream", description = "The file."),
    responses(
        (status = 201, description = "The image.", body = Image),
        (status = 204, description = "With `plan`: the name is free."),
        (status = 411, description = "The header `Content-Length` is missing.", body = Problem, content_type = "application/problem+json"),
        (status = 400, description = "The file is no usable image.", body = Problem, content_type = "application/problem+json"),
        (status = 409, description = "There is such an image already.", body = Problem, content_type = "application/problem+json"),
    )
)]
pub(crate) async fn put(
    call: Call,
    Path(name): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Failure> {
    let name = ImageName::try_from(name).map_err(|error| Failure::bad(error.to_string()))?;
    images::is_free(&call.records()?.snapshot, &name)?;
    if call.plan {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    let image = Call::finish(add(call, name, Upload::new(&headers, body)?)).await?;
    Ok((StatusCode::CREATED, Json(image)).into_response())
}

async fn add(
    Call { api, client, .. }: Call,
    name: ImageName,
    upload: Upload,
) -> Result<Image, Failure> {
    let (creator, volumes) = (client.name(), [volumes::upload(&name), volumes::image(&name)]);
    let _claim = api.uploads.claim(&volumes[1], creator).map_err(|busy| match busy {
        Busy::By(user) => Failure::conflict(format!("{user} is adding this image")),
        Busy::Others => Failure::away("this node is receiving other files: try again later"),
    })?;
    is_idle(&name).await?;
    // An earlier upload may have left its volumes.
    remove(&volumes).await.map_err(|error| storage(&error))?;
    let stored = store(upload, &volumes).await;
    if stored.is_err()
        && let Err(error) = remove(&volumes).await
    {
        warn!("the next upload of the image {name} removes its volumes: {error}");
    }
    let (size, sha256) = stored?;
    let image =
        Image { format: FORMAT, name, size, sha256, created: now(), creator: creator.into() };
    api.records.change(Transaction::create(&image)).await?;
    Ok(image)
}

/// Stores the file, and makes the snapshot that disks are cloned from.
async fn store(upload: Upload, volumes: &[String; 2]) -> Result<(u64, Sha256), Failure> {
    let stored = upload.store(volumes, None).await?;
    let snapshot = Command::Snapshot { volume: volumes[1].clone() };
    programs::volumes(&[snapshot]).await.map_err(|error| storage(&error))?;
    Ok(stored)
}

/// Refuses a name that another node is adding an image with. That node has one of its volumes open.
pub(crate) async fn is_idle(name: &ImageName) -> Result<(), Failure> {
    let watchers =
        [volumes::upload(name), volumes::image(name)].map(|volume| Command::Watchers { volume });
    let open = programs::volumes(&watchers).await.map_err(|error| storage(&error))?;
    if open.iter().any(|count| count.as_u64() != Some(0)) {
        return Err(Failure::conflict("another node is adding this image"));
    }
    Ok(())
}

async fn remove(volumes: &[String; 2]) -> Result<(), ProgramError> {
    let remove = volumes.clone().map(|volume| Command::Remove { volume });
    programs::volumes(&remove).await.map(drop)
}
