//! The data of the disks in a round of an import.

use std::num::NonZeroUsize;
use std::time::Duration;

use axum::Json;
use axum::body::Body;
use futures_util::StreamExt as _;
use serde_json::Value;
use tokio::time::timeout;
use trilith_protocol::volumes::{Command, SECTOR};
use trilith_pvc::imports::changes::{self, present};
use trilith_pvc::imports::{Import, Progress, Round};
use trilith_types::vms::volumes;

use crate::call::Call;
use crate::failure::Failure;
use crate::permits::Permits;
use crate::programs;
use crate::records::Records;
use crate::request::Path;
use crate::transfer::patient::patient;
use crate::transfer::upload::storage;

/// The longest time without new data. PVC reads a GiB before it sends it.
const IDLE: Duration = Duration::from_mins(10);

/// The disks that this node writes at the same time. Others wait, because a refusal would interrupt their rounds.
static WRITERS: Permits = Permits(4);

/// The name of the VM, the ID of the round and the number of the disk.
pub(super) type Place = (String, String, NonZeroUsize);

/// Serves `write_import`.
pub(super) async fn write(
    call: Call,
    Path(place): Path<Place>,
    body: Body,
) -> Result<Json<Import>, Failure> {
    let body = patient(body);
    let (_turn, disk) = (WRITERS.acquire().await, place.2.get() - 1);
    let before =
        present(&call.records()?.imports, &place.0, &place.1)?.value.disks.get(disk).copied();
    let import = advance(&call, &place, Progress::Writing, None).await?;
    if call.plan {
        return Ok(Json(import));
    }
    let (round, volume) = (&import.round, volumes::disk(&import.round.id, disk));
    if before == Some(Progress::Empty) {
        // Ceph refuses the removal while a writer of an earlier round has the volume open.
        run(&[Command::Remove { volume: volume.clone() }]).await?;
        let pool = round.spec.disks.get(disk).and_then(|it| it.pool.clone());
        run(&[Command::Create { volume: volume.clone(), size: SECTOR, pool }]).await?;
    }
    let program = programs::Import::patch(&volume, &round.snapshot, round.base.as_deref());
    let mut program = program.map_err(|error| storage(&error))?;
    let received = pass(body, &mut program).await;
    // The program ends by itself: Ceph would keep the volume of a killed one open for half a minute.
    received.and(program.end().await.map_err(|error| storage(&error)))?;
    let size = run(&[Command::Size { volume }]).await?.first().and_then(Value::as_u64);
    advance(&call, &place, Progress::Written, size).await.map(Json)
}

/// Serves `seal_import`.
pub(super) async fn seal(call: Call, Path(place): Path<Place>) -> Result<Json<Import>, Failure> {
    advance(&call, &place, Progress::Sealed, None).await.map(Json)
}

/// Whether Ceph has all disks with their sizes. The controller would replace a missing one by an empty one.
pub(super) async fn exist(Round { id, spec, .. }: &Round) -> Result<bool, Failure> {
    let questions: Vec<Command> = (0..spec.disks.len())
        .map(|disk| Command::Size { volume: volumes::disk(id, disk) })
        .collect();
    Ok(run(&questions).await?.iter().zip(&spec.disks).all(|(size, disk)| *size == disk.size))
}

pub(super) async fn run(commands: &[Command]) -> Result<Vec<Value>, Failure> {
    programs::volumes(commands).await.map_err(|error| storage(&error))
}

/// Passes a body to the program, until either ends.
async fn pass(body: Body, program: &mut programs::Import) -> Result<(), Failure> {
    let mut body = body.into_data_stream();
    let silent = |_| Failure::bad("the client has stopped to send the disk");
    while let Some(data) = timeout(IDLE, body.next()).await.map_err(silent)? {
        let data =
            data.map_err(|error| Failure::bad(format!("the disk is incomplete: {error}")))?;
        if program.write(&data).await.is_err() {
            break;
        }
    }
    Ok(())
}

/// Records the next state of a disk, and its size in bytes.
async fn advance(
    call: &Call,
    (name, round, number): &Place,
    to: Progress,
    size: Option<u64>,
) -> Result<Import, Failure> {
    let disk = (name.as_str(), round.as_str(), number.get() - 1);
    let make = |records: &Records| changes::advance(records, &records.imports, disk, (to, size));
    let (import, _) = make(&*call.records()?)?;
    call.write(|records| Ok(make(records)?.1)).await.map(|()| import)
}
