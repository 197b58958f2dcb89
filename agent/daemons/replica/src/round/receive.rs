//! The standby of a round.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::sync::Mutex;

use anyhow::{Context as _, Result, ensure};
use blake3::Hash;
use trilith_repository::{BLOCK, SECTOR, THREADS, is_empty, parallel, patch};

use super::extents::{self, Extent, LONGEST_NOTE, WHOLE};
use super::wire::{self, END, EXTENDED, Message, Request, Response};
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
    /// The note of the round that has made the newest seal; empty if there is none.
    fn note(&self) -> Result<String>;
    /// Stores the note of this round.
    fn set_note(&self, note: &str) -> Result<()>;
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
            let opened =
                if message.number < EXTENDED { Response::Opened } else { Response::Extended };
            return Ok((opened(it.base().map(str::to_owned), it.stored()?), bitmap));
        }
        Request::Block(number, at, hash) => {
            return block(part(number)?, (*at, hash.parse()?), WHOLE, &message.data()?);
        }
        Request::Extents(number, at, hash, list) => {
            ensure!(extents::are_valid(list), "a block has invalid extents");
            return block(part(number)?, (*at, hash.parse()?), list, &message.data()?);
        }
        Request::Note(number) => return Ok((Response::Done, part(number)?.0.note()?.into_bytes())),
        Request::Checkpoint(number, before, digest) => {
            let (it, done) = part(number)?;
            ensure!(
                wire::digest(&mut locked(done), *before) == *digest,
                "other blocks have arrived than were sent"
            );
            let note = String::from_utf8(message.data()?)?;
            if (1..=LONGEST_NOTE).contains(&note.len()) {
                it.set_note(&note)?;
            }
            it.store(*before)?;
        }
        Request::Seal => {}
    }
    Ok((Response::Done, Vec::new()))
}

fn block(
    (disk, done): &Part<impl Replica>,
    (number, hash): (u64, Hash),
    extents: &[Extent],
    piece: &[u8],
) -> Result<(Response, Vec<u8>)> {
    let (old, inside) = extents::read(disk, number, extents)?;
    ensure!(inside > 0, "a block is outside of its disk");
    let new = patched(&old, piece).context("a block is incomplete")?;
    if blake3::hash(&new) != hash {
        let sectors = old.chunks(SECTOR).flat_map(|it| wire::sector(&hash, it));
        return Ok((Response::Differs, sectors.collect()));
    }
    let (mut places, mut from) = (Vec::new(), 0);
    for (first, end) in extents {
        let to = inside.min(from + (end - first) * SECTOR);
        let at = number * BLOCK as u64 + (first * SECTOR) as u64;
        places.push((at, &old[from..to], &new[from..to]));
        from = to;
    }
    let changed = parallel(&places, |(at, old, new)| replace(disk, *at, old, new))?;
    locked(done).insert(number, hash);
    Ok((if changed.contains(&true) { Response::Done } else { Response::Equal }, Vec::new()))
}

/// Applies a piece, without a copy if it has no sectors or all. `None`: it is too short.
fn patched<'a>(old: &'a [u8], piece: &'a [u8]) -> Option<Cow<'a, [u8]>> {
    if let Some(bitmap) = piece.len().checked_sub(old.len()) {
        return Some(Cow::Borrowed(&piece[bitmap..]));
    }
    let mut new = Cow::Borrowed(old);
    if !piece.is_empty() {
        patch(new.to_mut().as_mut_slice(), piece)?;
    }
    Some(new)
}

/// Writes the sectors from the first to the last one that differs. Returns whether any does.
fn replace(disk: &impl Replica, at: u64, old: &[u8], new: &[u8]) -> Result<bool> {
    let differs = || old.chunks(SECTOR).zip(new.chunks(SECTOR)).map(|(old, new)| old != new);
    let changed = differs().position(|it| it).zip(differs().rposition(|it| it));
    match changed {
        // Only a whole block frees its object.
        _ if !new.is_empty() && is_empty(new) => disk.write(at, new)?,
        Some((first, last)) => disk.write(
            at + (first * SECTOR) as u64,
            &new[first * SECTOR..new.len().min((last + 1) * SECTOR)],
        )?,
        None => {}
    }
    Ok(changed.is_some())
}
