//! The standby of a round.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::sync::Mutex;

use anyhow::{Context as _, Result, ensure};
use blake3::Hash;
use trilith_repository::{BLOCK, SECTOR, THREADS, is_empty, padded, parallel, patch};

use super::wire::{self, END, Message, Request, Response};
use super::{Disk, locked};

/// The volume that receives a part. It has the size of that part.
pub(crate) trait Replica: Disk {
    /// The name of the newest seal, if the volume has its snapshot.
    fn base(&self) -> Option<&str>;
    /// Writes data at a position in bytes. Zeros take no space.
    fn write(&self, at: u64, data: &[u8]) -> Result<()>;
    /// The last number from [`Self::store`] in this round, also in earlier tries; 0 without any.
    fn stored(&self) -> Result<u64>;
    /// Makes all written data safe, and then notes that the blocks before this number are complete.
    fn store(&self, blocks: u64) -> Result<()>;
    /// Takes the snapshot of this round.
    fn seal(&self) -> Result<()>;
}

/// A volume with the hashes of its blocks since the last checkpoint.
type Part<D> = (D, Mutex<BTreeMap<u64, Hash>>);

/// The requests of the source.
struct Input<R> {
    stream: R,
    bytes: u64,
    /// The number of the request for the seal, which is the last one.
    seal: Option<u64>,
}

/// Receives a round into the volumes that `open` returns, and takes their snapshots. Returns the received bytes.
pub(crate) fn receive<D: Replica>(
    (stream, output): (impl Read + Send, impl Write + Send),
    open: impl FnOnce() -> Result<Vec<D>>,
) -> Result<u64> {
    let (input, output) = (Mutex::new(Input { stream, bytes: 0, seal: None }), Mutex::new(output));
    let respond = |number, response: Response, data: &[u8]| {
        anyhow::Ok(locked(&output).write_all(&wire::encode(number, &response, data)?)?)
    };
    // The source then closes the connection, which ends the other threads.
    let report =
        |error: &anyhow::Error| drop(respond(0, Response::Failed(format!("{error:#}")), &[]));
    let parts: Vec<Part<D>> =
        open().inspect_err(report)?.into_iter().map(|it| (it, Mutex::default())).collect();
    let serve = || {
        while let Some(message) = next(&input)? {
            let (response, data) = carry_out(&parts, &message)?;
            respond(message.number, response, &data)?;
        }
        Ok(())
    };
    parallel(&[(); THREADS], |()| serve().inspect_err(report))?;
    let complete = parallel(&parts, |(it, _)| it.stored()).and_then(|all| {
        ensure!(all.iter().all(|it| *it == END), "the round is not complete");
        parallel(&parts, |(it, _)| it.seal())
    });
    complete.inspect_err(report)?;
    let input = locked(&input);
    respond(input.seal.unwrap_or_default(), Response::Done, &[]).map(|()| input.bytes)
}

/// The next request; `None` from the seal on.
fn next(input: &Mutex<Input<impl Read>>) -> Result<Option<Message<Request>>> {
    let mut input = locked(input);
    if input.seal.is_some() {
        return Ok(None);
    }
    let message = Message::read(&mut input.stream)?;
    input.bytes += message.length;
    input.seal = matches!(message.header, Request::Seal).then_some(message.number);
    Ok(input.seal.is_none().then_some(message))
}

fn carry_out(
    parts: &[Part<impl Replica>],
    message: &Message<Request>,
) -> Result<(Response, Vec<u8>)> {
    let part = |number: &usize| parts.get(*number).context("the round has no such part");
    match &message.header {
        Request::Open(number) => {
            let (it, _) = part(number)?;
            let bitmap = wire::bitmap(&[it.changes(None)?, it.changes(it.base())?])?;
            return Ok((Response::Opened(it.base().map(str::to_owned), it.stored()?), bitmap));
        }
        Request::Block(number, at, hash) => {
            return block(part(number)?, (*at, hash.parse()?), &message.data()?);
        }
        Request::Checkpoint(number, before, digest) => {
            let (it, done) = part(number)?;
            ensure!(
                wire::digest(&mut locked(done), *before) == *digest,
                "other blocks have arrived than were sent"
            );
            it.store(*before)?;
        }
        Request::Seal => {}
    }
    Ok((Response::Done, Vec::new()))
}

fn block(
    (disk, done): &Part<impl Replica>,
    (number, hash): (u64, Hash),
    piece: &[u8],
) -> Result<(Response, Vec<u8>)> {
    let (start, old) = (
        number.checked_mul(BLOCK as u64).context("a block has an invalid number")?,
        disk.read(number)?,
    );
    ensure!(!old.is_empty(), "a block is outside of its disk");
    let mut new = padded(old.clone());
    ensure!(piece.is_empty() || patch(&mut new, piece).is_some(), "a block is incomplete");
    if blake3::hash(&new) != hash {
        return Ok((
            Response::Differs,
            padded(old).chunks(SECTOR).flat_map(|it| wire::sector(&hash, it)).collect(),
        ));
    }
    new.truncate(old.len());
    let differs = || old.chunks(SECTOR).zip(new.chunks(SECTOR)).map(|(old, new)| old != new);
    let changed = differs().position(|it| it).zip(differs().rposition(|it| it));
    match changed {
        // Only a whole block frees its object.
        _ if is_empty(&new) => disk.write(start, &new)?,
        Some((first, last)) => disk.write(
            start + (first * SECTOR) as u64,
            &new[first * SECTOR..new.len().min((last + 1) * SECTOR)],
        )?,
        None => {}
    }
    locked(done).insert(number, hash);
    Ok((if changed.is_some() { Response::Done } else { Response::Equal }, Vec::new()))
}
