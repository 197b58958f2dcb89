//! Adds an image: stores the uploaded file in Ceph, and converts it if it has another format than raw.
//!
//! The data goes directly to Ceph, because a node has no room for images. A raw file becomes the volume of the image; any
//! other one is stored in a volume of its own, from which `qemu-img` writes the image.

use std::time::Duration;

use axum::Json;
use axum::body::{Body, Bytes};
use axum::http::header::CONTENT_LENGTH;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http_body_util::BodyExt as _;
use ring::digest::{Context, SHA256};
use serde_json::json;
use tokio::time::timeout;
use tracing::warn;
use trilith_core::cluster::vms::api::Problem;
use trilith_core::cluster::vms::image_file::{self, Format, HEAD};
use trilith_core::cluster::vms::storage::Command;
use trilith_core::cluster::vms::{FORMAT, Image};
use trilith_core::types::names::{ImageName, Sha256, hex};
use trilith_core::types::vms::volumes::{self, POOL};

use crate::api::{Api, now};
use crate::call::Call;
use crate::claims::Busy;
use crate::failure::Failure;
use crate::programs::{self, Import, ProgramError, USER};
use crate::records::path;
use crate::request::Path;

/// The longest time without new data from the client.
const IDLE: Duration = Duration::from_mins(2);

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
    if call.records()?.images.contains_key(&name) {
        return Err(Failure::conflict(format!("there is an image {name} already")));
    }
    if call.plan {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    let Call { api, client, .. } = call;
    let size = headers.get(CONTENT_LENGTH).and_then(|size| size.to_str().ok()?.parse().ok());
    let size = size.ok_or_else(|| {
        Failure::new(StatusCode::LENGTH_REQUIRED, "the header `Content-Length` is missing")
    })?;
    let upload = Upload {
        name,
        creator: client.name().to_owned(),
        size,
        expected: headers.get("digest").map(|digest| expected(digest.as_bytes())).transpose()?,
        file: File { body, hash: Context::new(&SHA256) },
    };
    // A task of its own, so that it removes its volumes even if the client disconnects.
    let added = tokio::spawn(async move { upload.add(&api).await });
    let image = added.await.map_err(|_| Failure::internal("the image was not added"))??;
    Ok((StatusCode::CREATED, Json(image)).into_response())
}

/// A new image, while its file arrives.
struct Upload {
    name: ImageName,
    creator: String,
    /// The size of the file in bytes.
    size: u64,
    /// The SHA-256 that the file must have.
    expected: Option<Vec<u8>>,
    file: File,
}

impl Upload {
    async fn add(mut self, api: &Api) -> Result<Image, Failure> {
        let _claim = api.uploads.claim(&self.name, &self.creator).map_err(|busy| match busy {
            Busy::By(user) => Failure::conflict(format!("{user} is adding this image")),
            Busy::Others => Failure::away("this node is adding other images: try again later"),
        })?;
        let volumes = [volumes::upload(&self.name), volumes::image(&self.name)];
        begin(&volumes).await?;
        let image = match self.store(&volumes).await {
            Ok(image) => image,
            Err(failure) => {
                if let Err(error) = remove(&volumes).await {
                    warn!(
                        "the next upload of the image {} removes its volumes: {error}",
                        self.name
                    );
                }
                return Err(failure);
            }
        };
        let create = api.put(path("images", &self.name), &image, None);
        api.records.change(vec![create]).await?;
        Ok(image)
    }

    /// Stores the file, and makes the volume of the image from it.
    async fn store(&mut self, [uploaded, image]: &[String; 2]) -> Result<Image, Failure> {
        let mut head = Vec::new();
        while head.len() < HEAD {
            let Some(data) = self.file.next().await? else { break };
            head.extend_from_slice(&data);
        }
        let format = Format::of(&head, self.size).map_err(Failure::bad)?;
        let volume = if format == Format::Raw { image } else { uploaded };
        self.write(volume, head.into()).await?;
        let hash = self.file.hash.clone().finish();
        if self.expected.as_ref().is_some_and(|expected| expected.as_slice() != hash.as_ref()) {
            return Err(Failure::bad(
                "the file was changed on the way: it has another SHA-256 than the header `Digest`",
            ));
        }
        let size = match format {
            Format::Raw => self.size,
            Format::Qcow2 | Format::Vmdk | Format::Vhdx => convert(format, uploaded, image).await?,
        };
        let finish = [
            Command::Remove { volume: uploaded.clone() },
            Command::Snapshot { volume: image.clone() },
        ];
        programs::volumes(&finish).await.map_err(|error| storage(&error))?;
        Ok(Image {
            format: FORMAT,
            name: self.name.clone(),
            size,
            sha256: Sha256::try_from(hex(hash.as_ref()))
                .map_err(|error| Failure::internal(error.to_string()))?,
            created: now(),
            creator: self.creator.clone(),
        })
    }

    /// Writes the whole file to a volume. `head` are the bytes that have arrived already.
    async fn write(&mut self, volume: &str, head: Bytes) -> Result<(), Failure> {
        let mut import = Import::start(volume, self.size).map_err(|error| storage(&error))?;
        let mut next = Some(head);
        while let Some(data) = next {
            // The program has ended: its error message has the reason.
            if import.write(&data).await.is_err() {
                break;
            }
            next = self.file.next().await?;
        }
        import.end().await.map_err(|error| storage(&error))
    }
}

/// Removes what remains from an earlier upload. Another node that is adding the same image has its volume open.
async fn begin(volumes: &[String; 2]) -> Result<(), Failure> {
    let watchers = volumes.clone().map(|volume| Command::Watchers { volume });
    let open = programs::volumes(&watchers).await.map_err(|error| storage(&error))?;
    if open.iter().any(|count| count.as_u64() != Some(0)) {
        return Err(Failure::conflict("another node is adding this image"));
    }
    remove(volumes).await.map_err(|error| storage(&error))
}

async fn remove(volumes: &[String; 2]) -> Result<(), ProgramError> {
    let remove = volumes.clone().map(|volume| Command::Remove { volume });
    programs::volumes(&remove).await.map(drop)
}

/// The uploaded file, which is hashed while it arrives.
struct File {
    body: Body,
    hash: Context,
}

impl File {
    /// The next bytes; `None` at the end.
    async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        loop {
            let frame = timeout(IDLE, self.body.frame()).await;
            let frame =
                frame.map_err(|_| Failure::bad("the client has stopped to send the file"))?;
            let Some(frame) = frame else { return Ok(None) };
            let frame =
                frame.map_err(|error| Failure::bad(format!("the file is incomplete: {error}")))?;
            // Other frames are trailers.
            if let Ok(data) = frame.into_data() {
                self.hash.update(&data);
                return Ok(Some(data));
            }
        }
    }
}

/// Converts an image from volume to volume. Returns the size of its disk in bytes.
async fn convert(format: Format, from: &str, to: &str) -> Result<u64, Failure> {
    // As JSON, nothing in a name can change the meaning. Without `backing`, QEMU opens no other file.
    let volume = json!({ "driver": "rbd", "pool": POOL, "image": from, "user": USER });
    let source = json!({ "driver": format.driver(), "backing": null, "file": volume });
    let source = format!("json:{source}");
    let info = programs::qemu_img(&["info", "--output=json", &source]).await.map_err(unreadable)?;
    let size = image_file::size(&info).map_err(Failure::bad)?;
    let create = Command::Create { volume: to.to_owned(), size, pool: None };
    programs::volumes(&[create]).await.map_err(|error| storage(&error))?;
    let target = format!("rbd:{POOL}/{to}:id={USER}");
    let arguments = ["convert", "-n", "--target-is-zero", "-W", "-O", "raw", &source, &target];
    programs::qemu_img(&arguments).await.map_err(unreadable)?;
    Ok(size)
}

/// The digest in the header `Digest`.
fn expected(header: &[u8]) -> Result<Vec<u8>, Failure> {
    let text = String::from_utf8_lossy(header);
    let all = text.split(',').filter_map(|one| one.trim().split_once('='));
    let digest = all.into_iter().find(|(name, _)| name.eq_ignore_ascii_case("sha-256"));
    let digest = digest.and_then(|(_, digest)| BASE64_STANDARD.decode(digest).ok());
    digest.ok_or_else(|| {
        Failure::bad("the header `Digest` is not `sha-256=` and the digest in base64")
    })
}

fn storage(error: &ProgramError) -> Failure {
    Failure::internal(format!("cannot store the image: {error}"))
}

fn unreadable(error: ProgramError) -> Failure {
    match error {
        ProgramError::Failed { said, .. } => {
            Failure::bad(format!("the file is no usable image: {said}"))
        }
        error => storage(&error),
    }
}
