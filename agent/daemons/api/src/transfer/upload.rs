//! Stores an uploaded file in Ceph. A raw file becomes the new volume; any other one is stored in a volume of its own, from
//! which `qemu-img` writes the new one.

use std::time::Duration;

use aws_lc_rs::digest::{Context, SHA256};
use axum::body::{Body, Bytes};
use axum::http::header::CONTENT_LENGTH;
use axum::http::{HeaderMap, StatusCode};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http_body_util::BodyExt as _;
use serde_json::{Value, json};
use tokio::time::timeout;
use trilith_cluster::vms::image_file::{self, Format, HEAD, Tables};
use trilith_cluster::vms::pools::Pool;
use trilith_cluster::vms::storage::PROGRAM;
use trilith_protocol::volumes::{Command, NO_ROOM};
use trilith_types::names::{Sha256, hex};
use trilith_types::vms::volumes::POOL;

use crate::failure::Failure;
use crate::pools;
use crate::programs::{self, Import, ProgramError, USER};

/// The longest time without new data from the client.
pub(super) const IDLE: Duration = Duration::from_mins(2);

/// A file while it arrives.
pub(crate) struct Upload {
    /// The size of the file in bytes.
    size: u64,
    /// The SHA-256 that the file must have.
    expected: Option<Vec<u8>>,
    /// Whether the client has confirmed that the file is a raw disk, whatever it contains.
    is_raw: bool,
    file: File,
}

impl Upload {
    /// Reads the headers `Content-Length`, `Digest` and `Trilith-Raw`.
    pub(crate) fn new(headers: &HeaderMap, body: Body) -> Result<Self, Failure> {
        let size = headers.get(CONTENT_LENGTH).and_then(|size| size.to_str().ok()?.parse().ok());
        let size = size.ok_or_else(|| {
            Failure::new(StatusCode::LENGTH_REQUIRED, "the header `Content-Length` is missing")
        })?;
        let expected =
            headers.get("digest").map(|digest| expected(digest.as_bytes())).transpose()?;
        let is_raw = headers.get(image_file::RAW).is_some_and(|it| it == "yes");
        Ok(Self { size, expected, is_raw, file: File { body, hash: Context::new(&SHA256) } })
    }

    /// Stores the file, and makes the second volume from it, with its data in `pool`. Returns the size of this volume in
    /// bytes, and the digest of the file. After an error, both volumes may exist.
    pub(crate) async fn store(
        mut self,
        [uploaded, target]: &[String; 2],
        pool: Option<String>,
    ) -> Result<(u64, Sha256), Failure> {
        let head = self.head().await?;
        let format =
            if self.is_raw { Format::confirmed(self.size) } else { Format::of(&head, self.size) };
        let format = format.map_err(Failure::bad)?;
        if format == Format::Raw && pool.is_some() {
            create(target, self.size, pool.clone()).await?;
        }
        self.write(if format == Format::Raw { target } else { uploaded }, head).await?;
        let sha256 = self.digest()?;
        if format == Format::Raw {
            return Ok((self.size, sha256));
        }
        let size = convert(format, uploaded, (target, pool)).await?;
        let remove = [Command::Remove { volume: uploaded.clone() }];
        programs::volumes(&remove).await.map_err(|error| storage(&error))?;
        Ok((size, sha256))
    }

    /// Reads the bytes that show the format.
    async fn head(&mut self) -> Result<Bytes, Failure> {
        let mut head = Vec::new();
        while head.len() < HEAD {
            let Some(data) = self.file.next().await? else { break };
            head.extend_from_slice(&data);
        }
        Ok(head.into())
    }

    /// The digest of the whole file, if it is the expected one.
    fn digest(&self) -> Result<Sha256, Failure> {
        let hash = self.file.hash.clone().finish();
        if self.expected.as_ref().is_some_and(|expected| expected.as_slice() != hash.as_ref()) {
            return Err(Failure::bad(
                "the file was changed on the way: it has another SHA-256 than the header `Digest`",
            ));
        }
        Sha256::try_from(hex(hash.as_ref())).map_err(|error| Failure::internal(error.to_string()))
    }

    /// Writes the whole file to a volume. `head` are the bytes that have arrived already.
    async fn write(&mut self, volume: &str, head: Bytes) -> Result<(), Failure> {
        let mut import = Import::start(volume, self.size).map_err(|error| storage(&error))?;
        let mut tables = Tables::of(&head).filter(|_| !self.is_raw);
        let mut next = Some(head);
        while let Some(data) = next {
            if let Some(tables) = &mut tables {
                tables.pass(&data);
            }
            // The program has ended: its error message has the reason.
            if import.write(&data).await.is_err() {
                break;
            }
            next = self.file.next().await?;
        }
        import.end().await.map_err(|error| storage(&error))?;
        tables.as_ref().map_or(Ok(()), require_whole)
    }
}

/// Refuses a file that is cut short. All its bytes must have passed the tables.
pub(super) fn require_whole(tables: &Tables) -> Result<(), Failure> {
    if !tables.is_whole() {
        return Err(Failure::bad("the file is damaged or incomplete: copy it again"));
    }
    Ok(())
}

pub(super) async fn create(volume: &str, size: u64, pool: Option<String>) -> Result<(), Failure> {
    let create = Command::Create { volume: volume.to_owned(), size, pool };
    programs::volumes(&[create]).await.map(drop).map_err(|error| storage(&error))
}

/// Whether a program on any node has one of the volumes of an upload open.
pub(crate) async fn is_open(volumes: &[String; 2]) -> Result<bool, Failure> {
    let watchers = volumes.clone().map(|volume| Command::Watchers { volume });
    let open = programs::volumes(&watchers).await.map_err(|error| storage(&error))?;
    Ok(open.iter().any(|count| count.as_u64() != Some(0)))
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
pub(super) async fn convert(
    format: Format,
    from: &str,
    (to, pool): (&str, Option<String>),
) -> Result<u64, Failure> {
    // As JSON, nothing in a name can change the meaning. Without `backing`, QEMU opens no other file.
    let volume = json!({ "driver": "rbd", "pool": POOL, "image": from, "user": USER });
    let source = json!({ "driver": format.driver(), "backing": null, "file": volume });
    let source = format!("json:{source}");
    let info = programs::qemu_img(&["info", "--output=json", &source]).await.map_err(unreadable)?;
    let size = image_file::size(&info).map_err(Failure::bad)?;
    let data_pool = pool.clone().unwrap_or_else(|| POOL.to_owned());
    fits(&source, size, &data_pool).await?;
    check(&source).await?;
    create(to, size, pool).await?;
    let target = format!("rbd:{POOL}/{to}:id={USER}");
    let arguments = ["convert", "-n", "--target-is-zero", "-W", "-O", "raw", &source, &target];
    tokio::select! {
        converted = programs::qemu_img(&arguments) => converted.map(|_| size).map_err(unreadable),
        reason = pools::room_ends([&data_pool[..]]) => Err(no_room(reason)),
    }
}

/// Refuses an image whose data does not fit into the free space. `qemu-img` could not continue a conversion that was stopped.
async fn fits(source: &str, size: u64, pool: &str) -> Result<(), Failure> {
    let room = pools::rooms().await.ok().and_then(|mut all| all.remove(pool));
    let Some(room) = room.filter(|room| room.free < size) else { return Ok(()) };
    // For the format `raw`, the holes would count.
    let measured = programs::qemu_img(&["measure", "--output=json", "-O", "qcow2", source]).await;
    let measured = measured.ok().and_then(|text| serde_json::from_str::<Value>(&text).ok());
    // The check that follows explains an image that cannot be measured.
    let needed = measured.and_then(|it| it["required"].as_u64()).unwrap_or_default();
    let pool = Pool { name: pool.to_owned(), free: room.free, ..Pool::default() };
    pool.refuses(needed).map_or(Ok(()), |reason| Err(no_room(reason)))
}

/// Refuses a damaged image, such as an incomplete download. A conversion would fill the missing part with zeros.
async fn check(source: &str) -> Result<(), Failure> {
    /// The exit code for blocks that only waste space (qemu-img(1)).
    const LEAKS: i32 = 3;
    match programs::qemu_img(&["check", "--quiet", source]).await {
        Ok(_) | Err(ProgramError::Failed { code: Some(LEAKS), .. }) => Ok(()),
        Err(ProgramError::Failed { said, code: Some(_), .. }) if !is_of_ceph(&said) => {
            Err(Failure::bad(format!(
                "the file is damaged or incomplete: copy it again, or repair it with `qemu-img check -r all`. {}",
                said.lines().next().unwrap_or_default()
            )))
        }
        Err(error) => Err(storage(&error)),
    }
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

/// The answer to an error of Ceph.
pub(crate) fn storage(error: &ProgramError) -> Failure {
    match error {
        ProgramError::Failed { program: PROGRAM, said, code } if *code == Some(NO_ROOM.into()) => {
            no_room(said.lines().last().unwrap_or_default())
        }
        _ => Failure::internal(format!("cannot store the data: {error}")),
    }
}

/// The answer to an upload that cannot continue. Without room, its part must go, which the status 507 would keep.
pub(crate) fn unresumable(failure: Failure) -> Failure {
    match failure {
        Failure::Refused { status: StatusCode::INSUFFICIENT_STORAGE, detail, .. } => {
            Failure::conflict(detail)
        }
        other => other,
    }
}

fn no_room(reason: impl Into<String>) -> Failure {
    Failure::new(StatusCode::INSUFFICIENT_STORAGE, reason)
}

/// Whether an error of `qemu-img` is about Ceph, so that the file may be sound.
fn is_of_ceph(said: &str) -> bool {
    let signs = ["while writing", "error connecting", "'rbd:", "timed out", "endpoint shutdown"];
    signs.iter().any(|it| said.contains(it))
}

fn unreadable(error: ProgramError) -> Failure {
    match error {
        ProgramError::Failed { said, code: Some(_), .. } if !is_of_ceph(&said) => {
            Failure::bad(format!("the file is no usable image: {said}"))
        }
        error => storage(&error),
    }
}
