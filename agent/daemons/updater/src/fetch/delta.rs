//! Downloads the difference between a part and that of an older release. It consists of pieces, which are verified
//! before use, and the progress is saved after each. For zstd frames, the difference between their contents is
//! downloaded, and the result is compressed again.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use anyhow::{Context as _, Result};
use aws_lc_rs::digest::{Context, SHA256};
use trilith_lifecycle::release::{Delta, Inside, PIECE, Part, Piece, REFERENCE, frames};
use trilith_types::names::{Sha256, sha256_hex};
use zstd::zstd_safe::{DCtx, get_error_name};

use super::{Fetch, Old, Place, sha256};
use crate::memory::Begun;
use crate::source::Bad;

impl Fetch<'_> {
    pub(super) async fn delta(
        &mut self,
        (name, part): (&str, &Part),
        delta: &Delta,
        to: &Place,
        old: &Old,
    ) -> Result<()> {
        sound(delta, part, old)?;
        let target = self.releases.target(&delta.download.target, delta.download.size)?;
        let mut made = self.made(name, delta, to)?;
        let done = &delta.pieces[..made.len()];
        let (mut from, mut at) = (sum(done, |it| it.size), sum(done, |it| it.makes));
        for piece in &delta.pieces[made.len()..] {
            let mut result = Made::new(to, at, piece.makes);
            made.push(if let (Some(root), Some(offset)) = (&old.new_root, piece.in_root) {
                result.write_all(&read(root, offset, piece.makes)?).with_context(writing)?;
                result.finish()?
            } else {
                let frame = self.source.range(&target.path, from, piece.size).await?;
                verify(&frame, piece, delta)?;
                undo(&frame, old, piece, result)?
            });
            to.sync()?;
            let target = delta.download.target.clone();
            self.memory.put(self.folder, name, Begun::Delta { target, made: made.clone() })?;
            (from, at) = (from + piece.size, at + piece.makes);
            self.tell(at, part)?;
        }
        Ok(())
    }

    /// Returns the hashes of the pieces from earlier tries that are still in place.
    fn made(&self, name: &str, delta: &Delta, to: &Place) -> Result<Vec<Sha256>> {
        let mut there = Vec::new();
        let Some(Begun::Delta { target, made }) = self.memory.parts.get(name) else {
            return Ok(there);
        };
        if *target != delta.download.target {
            return Ok(there);
        }
        let mut at = 0;
        for (piece, claim) in delta.pieces.iter().zip(made) {
            if to.sha256(at, piece.makes)?.as_ref() != Some(claim) {
                break;
            }
            there.push(claim.clone());
            at += piece.makes;
        }
        Ok(there)
    }
}

fn verify(frame: &[u8], piece: &Piece, delta: &Delta) -> Result<(), Bad> {
    if sha256_hex(frame) == piece.sha256.as_str() {
        return Ok(());
    }
    Err(Bad(format!("a piece of {} differs from its hash", delta.download.target)))
}

/// Returns the old data that a piece refers to.
fn prefix(old: &Old, piece: &Piece) -> Result<Vec<u8>> {
    let bytes = read(&old.path, piece.from, piece.reads)?;
    let Some(inside) = &piece.inside else { return Ok(bytes) };
    unpack(&bytes, &[], inside.reads)
}

fn read(path: &Path, at: u64, size: u64) -> Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(size)?];
    let done = File::open(path).and_then(|file| file.read_exact_at(&mut bytes, at));
    done.with_context(|| format!("cannot read {}", path.display()))?;
    Ok(bytes)
}

/// Applies a piece, and returns the hash of the result.
fn undo(frame: &[u8], old: &Old, piece: &Piece, mut made: Made<'_>) -> Result<Sha256> {
    let size = piece.inside.as_ref().map_or(piece.makes, |it| it.makes);
    // The old data is freed before the encoder starts: all three together would fill the unit's `MemoryMax=`.
    let content = unpack(frame, &prefix(old, piece)?, size)?;
    if piece.inside.is_some() {
        let mut packed = frames::encoder(&mut made).context("cannot compress a piece")?;
        packed.write_all(&content).with_context(writing)?;
        packed.finish().with_context(writing)?;
    } else {
        made.write_all(&content).with_context(writing)?;
    }
    made.finish()
}

fn writing() -> String {
    "cannot write the result of a piece".to_owned()
}

/// Decompresses exactly `size` bytes. In one step, zstd needs no window besides the result.
fn unpack(frame: &[u8], prefix: &[u8], size: u64) -> Result<Vec<u8>> {
    let broken = |code| Bad(format!("a piece cannot be decompressed: {}", get_error_name(code)));
    let (mut decoder, mut content) = (DCtx::create(), Vec::with_capacity(usize::try_from(size)?));
    decoder.ref_prefix(prefix).map_err(broken)?;
    if decoder.decompress(&mut content, frame).map_err(broken)? as u64 != size {
        return Err(Bad("the result of a piece has the wrong size".into()).into());
    }
    Ok(content)
}

/// Writes the result of a piece to its place.
struct Made<'a> {
    to: &'a Place,
    at: u64,
    /// The expected size in bytes.
    size: u64,
    /// The actual size in bytes. Bytes beyond the expected size are counted, but not written.
    done: u64,
    context: Context,
}

impl<'a> Made<'a> {
    fn new(to: &'a Place, at: u64, size: u64) -> Self {
        Self { to, at, size, done: 0, context: Context::new(&SHA256) }
    }

    fn finish(self) -> Result<Sha256> {
        if self.done != self.size {
            return Err(Bad("the result of a piece has the wrong size".into()).into());
        }
        sha256(self.context)
    }
}

impl Write for Made<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let at = self.at + self.done;
        self.done += bytes.len() as u64;
        if self.done <= self.size {
            self.to.file.write_all_at(bytes, at)?;
            self.context.update(bytes);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Checks a delta against the sizes of the part and the older release, and against the memory limit that holds for
/// every node.
fn sound(delta: &Delta, part: &Part, old: &Old) -> Result<(), Bad> {
    let fits = |it: &Piece| {
        let behind = it.from.checked_add(it.reads);
        let bounded = match &it.inside {
            None => it.makes <= PIECE,
            Some(Inside { reads, makes }) => reads.saturating_add(*makes) <= PIECE + REFERENCE,
        };
        bounded
            && it.reads <= REFERENCE
            && it.size <= 2 * PIECE
            && behind.is_some_and(|behind| behind <= old.size)
    };
    let whole = sum(&delta.pieces, |it| it.makes) == part.size
        && sum(&delta.pieces, |it| it.size) == delta.download.size;
    if whole && delta.pieces.iter().all(fits) {
        return Ok(());
    }
    Err(Bad(format!(
        "the delta {} does not fit the part or the memory limit",
        delta.download.target
    )))
}

fn sum(pieces: &[Piece], of: impl Fn(&Piece) -> u64) -> u64 {
    pieces.iter().map(of).fold(0, u64::saturating_add)
}
