//! Creates volumes: empty ones, clones, and those with the content of an uploaded file.

use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use trilith_cluster::records::format::FORMAT;
use trilith_cluster::vms::PURGED;
use trilith_cluster::vms::api::Fault;
use trilith_cluster::vms::changes::volumes as rules;
use trilith_cluster::vms::changes::volumes::is_free;
use trilith_cluster::vms::volume::{CreateVolume, Volume, VolumeState, VolumeView};
use trilith_protocol::volumes::{Command, SECTOR};
use trilith_types::names::VolumeName;
use trilith_types::vms::volumes::{self, POOL};

use crate::api::now;
use crate::call::Call;
use crate::failure::Failure;
use crate::records::{State, random_id};
use crate::request::{Path, Strict};
use crate::transfer::sparse::{Sparse, is_interrupted, resumable};
use crate::transfer::upload::{Upload, storage};
use crate::{pools, programs};

/// The header with the pool of an imported volume.
const POOL_HEADER: &str = "Trilith-Pool";
/// The longest wait until the controller has freed the name of a volume that could not be created.
const FREED: Duration = Duration::from_secs(10);

/// The answer with a new volume.
type Created = Result<(StatusCode, Json<VolumeView>), Failure>;

/// Serves `create_volume`.
pub(crate) async fn create(call: Call, Strict(request): Strict<CreateVolume>) -> Created {
    let records = call.records()?;
    let (origin, size) = rules::source(&records, &request)?;
    let pool = request.pool.or_else(|| Some(origin?.pool.clone()));
    let new = Volume { size, file: request.file, ..begin(&call, request.name, pool).await? };
    let (volume, pool) = (volumes::separate(&new.id), new.data_pool());
    let command = match (origin, &request.image) {
        (Some(origin), _) => {
            Command::Copy { from: volumes::separate(&origin.id), volume, size, pool }
        }
        (None, Some(image)) => Command::Clone { from: volumes::image(image), volume, size, pool },
        (None, None) => Command::Create { volume, size, pool },
    };
    Call::finish(carry_out(call, new, async move { run(command).await.map(|()| size) })).await
}

/// Serves `import_volume`.
pub(crate) async fn import(
    call: Call,
    Path(name): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Failure> {
    let name = VolumeName::try_from(name).map_err(|error| Failure::bad(error.to_string()))?;
    let pool = headers.get(POOL_HEADER).map(|pool| String::from_utf8_lossy(pool.as_bytes()).into());
    if let Some(sparse) = Sparse::of(&headers)? {
        return Call::finish(import_sparse(call, name, pool, sparse, body)).await;
    }
    let new = begin(&call, name, pool).await?;
    let (names, pool) = ([volumes::import(&new.id), volumes::separate(&new.id)], new.data_pool());
    let claim = call.api.uploads.claim(&names[1], call.client.name());
    let claim =
        claim.map_err(|_| Failure::away("this node is receiving other files: try again later"))?;
    let upload = Upload::new(&headers, body);
    let fill = async move {
        let (_claim, (size, _)) = (claim, upload?.store(&names, pool).await?);
        extend(names, size).await
    };
    Ok(Call::finish(carry_out(call, new, fill)).await?.into_response())
}

/// Creates a volume from extents, or continues the incomplete one that has a part of the same file.
async fn import_sparse(
    call: Call,
    name: VolumeName,
    pool: Option<String>,
    mut sparse: Sparse,
    body: Body,
) -> Result<Response, Failure> {
    let earlier = call.records()?.volumes.get(name.as_str()).map(|it| it.value.clone());
    let earlier = earlier.filter(|it| it.state() == VolumeState::Incomplete);
    let new = match earlier.filter(|it| it.pool == pool.as_deref().unwrap_or(POOL)) {
        Some(earlier) => earlier,
        None => begin(&call, name, pool).await?,
    };
    let (names, pool) = ([volumes::import(&new.id), volumes::separate(&new.id)], new.data_pool());
    let _claim = sparse.begin(&call, &names).await?;
    if sparse.stored.is_none() {
        call.write(|records| Ok(rules::create(records, &new)?)).await?;
    }
    if call.plan {
        return Ok(sparse.planned());
    }
    let filled = match sparse.store(body, &names, pool).await {
        Ok((size, _)) => Ok(extend(names, size).await.map_err(resumable)?),
        Err(failure) if is_interrupted(&failure) => return Err(failure),
        Err(failure) => Err(failure),
    };
    Ok(conclude(call, new, filled).await?.into_response())
}

/// Extends an imported volume to whole sectors, and returns its size.
async fn extend([_, volume]: [String; 2], size: u64) -> Result<u64, Failure> {
    let size = size.next_multiple_of(SECTOR);
    run(Command::Extend { volume, size }).await.map(|()| size)
}

/// Checks the name and the pool of a new volume, and returns its first record.
async fn begin(call: &Call, name: VolumeName, pool: Option<String>) -> Result<Volume, Failure> {
    let (records, pool) = (call.records()?, pool.unwrap_or_else(|| POOL.to_owned()));
    is_free(&records, &name)?;
    if pool != POOL
        && let Some(reason) = pools::read(&records).await?.lacks(&pool)
    {
        return Err(Failure::wrong(vec![Fault::new("/pool", reason)]));
    }
    let (id, creator) = (random_id()?, call.client.name().to_owned());
    let (format, created, kept_until, problem) = (FORMAT, now(), None, None);
    Ok(Volume {
        format,
        id,
        name,
        size: 0,
        pool,
        complete: false,
        created,
        creator,
        kept_until,
        problem,
        file: None,
    })
}

async fn run(command: Command) -> Result<(), Failure> {
    programs::volumes(&[command]).await.map(drop).map_err(|error| storage(&error))
}

/// Writes the record, lets `fill` create the volume in Ceph and return its size, and completes the record.
async fn carry_out(
    call: Call,
    new: Volume,
    fill: impl Future<Output = Result<u64, Failure>>,
) -> Created {
    if call.plan {
        return Ok((StatusCode::OK, Json(new.view(None))));
    }
    call.write(|records| Ok(rules::create(records, &new)?)).await?;
    conclude(call, new, fill.await).await
}

/// Completes the record of a volume with its size, or removes the volume.
async fn conclude(call: Call, new: Volume, filled: Result<u64, Failure>) -> Created {
    let size = match filled {
        Ok(size) => size,
        Err(failure) => return Err(discard(&call, &new, failure).await),
    };
    let complete = |volume: &Volume| Volume { size, complete: true, ..volume.clone() };
    match call.write(|records| Ok(rules::edit(records, &new, complete)?)).await {
        Ok(()) => Ok((StatusCode::CREATED, Json(complete(&new).view(None)))),
        Err(failure @ Failure::Refused { status: StatusCode::NOT_FOUND, .. }) => {
            Err(discard(&call, &new, failure).await)
        }
        // ZooKeeper may have carried out a transaction that it has not confirmed, so the data must stay.
        Err(failure) => Err(failure),
    }
}

/// Removes a volume that could not be created, and returns the reason again.
async fn discard(call: &Call, own: &Volume, reason: Failure) -> Failure {
    // The controller does this again, unless a person has deleted the record meanwhile.
    let _ = programs::volumes(&own.removal()).await;
    let purged = |volume: &Volume| Volume { kept_until: Some(PURGED), ..volume.clone() };
    // After an error, people see the incomplete volume and can delete it.
    if call.write(|records| Ok(rules::edit(records, own, purged)?)).await.is_ok() {
        let is_gone = |state: &State| state.as_ref().is_ok_and(|it| is_free(it, &own.name).is_ok());
        call.api.records.wait(FREED, is_gone).await;
    }
    reason
}
