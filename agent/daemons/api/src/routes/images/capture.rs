//! Makes an image from a disk of a VM. The data is copied, so the image does not depend on the VM.

use std::time::Duration;

use axum::body::Body;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use futures_util::stream::unfold;
use serde_json::json;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tracing::warn;
use trilith_cluster::vms::Image;
use trilith_cluster::vms::api::{CaptureImage, CaptureNews};
use trilith_cluster::vms::changes::images;
use trilith_host::task::spawn;
use trilith_protocol::volumes::Command;
use trilith_types::names::{ImageName, Sha256};
use trilith_types::vms::volumes;

use super::upload::{claim, store};
use crate::call::Call;
use crate::failure::Failure;
use crate::programs::{self, Export, Import, ProgramError};
use crate::request::{Path, Strict};
use crate::routes::vms::snapshots::named;
use crate::transfer::digest::Digest;
use crate::transfer::moment::{Moment, disk};
use crate::transfer::upload::{storage, unresumable};

/// The time between two lines with the progress.
const PERIOD: Duration = Duration::from_secs(5);

/// A running copy.
struct Capture {
    work: JoinHandle<Result<Image, Failure>>,
    name: ImageName,
    /// The key of its upload.
    key: String,
    /// The size of the disk in bytes.
    size: u64,
    /// The position up to which the disk is copied.
    copied: u64,
}

/// Serves `capture_image`.
pub(crate) async fn post(
    call: Call,
    Path((name, number)): Path<(String, usize)>,
    Strict(request): Strict<CaptureImage>,
) -> Result<Response, Failure> {
    let records = call.records()?;
    let found = records.vm_named(&name)?;
    call.expect(found)?;
    images::is_free(&records, &request.name)?;
    let (vm, name, writer) = (found.value.clone(), request.name, call.writer()?);
    let (volume, size) = disk(&vm, number)?;
    let snapshot = named(&vm, request.snapshot.as_ref()).await?;
    if call.plan {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    let claim = claim(&call, &name).await?;
    let key = trilith_host::uuid().to_string();
    let (image, upload) = (name.clone(), key.clone());
    let work = spawn(async move {
        let fill = Box::pin(async {
            let moment = Moment::of(writer, &vm, &volume, snapshot).await?;
            let digest = copy(&moment, &image, &upload).await;
            let digest = digest.map_err(|error| unresumable(storage(&error)))?;
            Ok::<_, Failure>((moment.size, Sha256::try_from(digest)?))
        });
        let stored = store(call, (image.clone(), None), claim, true, fill).await;
        stored.inspect_err(|error| warn!("cannot make the image {image}: {error}"))
    });
    let first = Some(Capture { work, name, key, size, copied: 0 });
    let lines = unfold(first, |capture: Option<Capture>| async move {
        let (news, rest) = capture?.news().await;
        Some((Ok::<_, !>(format!("{}\n", json!(news))), rest))
    });
    Ok(([(CONTENT_TYPE, "application/x-ndjson")], Body::from_stream(lines)).into_response())
}

impl Capture {
    /// Waits for the next line, and returns the copy unless it has ended.
    async fn news(mut self) -> (CaptureNews, Option<Self>) {
        if let Ok(ended) = timeout(PERIOD, &mut self.work).await {
            let ended =
                ended.unwrap_or_else(|_| Err(Failure::internal("the copy was interrupted")));
            let failed = |error: Failure| CaptureNews::Error(error.to_string());
            return (ended.map_or_else(failed, CaptureNews::Image), None);
        }
        let position = programs::position(&volumes::upload(&self.name), &self.key).await;
        self.copied = position.ok().flatten().unwrap_or(self.copied);
        (CaptureNews::Percent(self.copied * 100 / self.size.max(1)), Some(self))
    }
}

/// Fills the volume of an image as an upload does, and returns the SHA-256 of its content.
async fn copy(from: &Moment, name: &ImageName, key: &str) -> Result<String, ProgramError> {
    let (upload, volume) = (volumes::upload(name), volumes::image(name));
    let create = Command::Create { volume: upload.clone(), size: from.size, pool: None };
    programs::volumes(&[create]).await?;
    let mut import = Import::receive(&upload, key)?;
    let passed = pass(from, &mut import).await;
    // The program ends by itself, so that it closes the volume.
    let ended = import.end().await;
    let digest = passed?;
    ended?;
    programs::volumes(&[Command::Rename { from: upload, volume: volume.clone() }]).await?;
    // Between two programs, an upload on another node can replace the volume.
    let stored = programs::position(&volume, key).await?;
    stored
        .and(Some(digest))
        .ok_or_else(|| ProgramError::Refused("another upload has this name".into()))
}

async fn pass(from: &Moment, import: &mut Import) -> Result<String, ProgramError> {
    let (mut export, mut digest) = (Export::start(&from.source, true)?, Digest::new(from.size));
    while let Some((data, rest)) = export.next().await? {
        digest.add(&data).await.map_err(|reason| ProgramError::Refused(reason.into()))?;
        if import.write(&data).await.is_err() {
            break;
        }
        export = rest;
    }
    Ok(digest.finish())
}
