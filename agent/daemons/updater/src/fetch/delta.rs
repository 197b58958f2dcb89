//! Downloads the difference between a part and that of an older release. It consists of pieces, which are verified
//! before use, and the progress is saved after each. For zstd frames, the difference between their contents is
//! downloaded, and the result is compressed again.

use std::fs::File;
use std::io::{self, Read as _, Write};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use anyhow::{Context as _, Result};
use ring::digest::{Context, SHA256};
use trilith_core::lifecycle::release::{Delta, Inside, PIECE, Part, Piece, REFERENCE, WINDOW};
use trilith_core::types::names::{Sha256, sha256_hex};
use zstd::stream::read::Decoder;

use super::{Fetch, Old, Place, sha256};
use crate::memory::Begun;
use crate::source::Bad;

/// The number of bytes to decompress at a time.
const STEP: usize = 256 << 10;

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
                undo(&frame, &prefix(old, piece)?, piece, result)?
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
    content(&bytes, inside.reads)
}

fn read(path: &Path, at: u64, size: u64) -> Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(size)?];
    let done = File::open(path).and_then(|file| file.read_exact_at(&mut bytes, at));
    done.with_context(|| format!("cannot read {}", path.display()))?;
    Ok(bytes)
}

/// Returns the content of a zstd frame.
fn content(frame: &[u8], size: u64) -> Result<Vec<u8>> {
    let mut content = Vec::with_capacity(usize::try_from(size)?);
    unpack(Decoder::with_buffer(frame), size, &mut content)?;
    Ok(content)
}

/// Applies a piece, and returns the hash of the result.
fn undo(frame: &[u8], prefix: &[u8], piece: &Piece, mut made: Made<'_>) -> Result<Sha256> {
    let decoder = Decoder::with_ref_prefix(frame, prefix);
    if let Some(inside) = &piece.inside {
        let mut packed = trilith_core::lifecycle::release::frames::encoder(&mut made)
            .context("cannot compress a piece")?;
        unpack(decoder, inside.makes, &mut packed)?;
        packed.finish().with_context(writing)?;
    } else {
        unpack(decoder, piece.makes, &mut made)?;
    }
    made.finish()
}

fn writing() -> String {
    "cannot write the result of a piece".to_owned()
}

/// Decompresses exactly `size` bytes into `to`.
fn unpack(decoder: io::Result<Decoder<'_, &[u8]>>, size: u64, to: &mut impl Write) -> Result<()> {
    let broken = |error: io::Error| Bad(format!("a piece cannot be decompressed: {error}"));
    let mut decoder = decoder.map_err(broken)?;
    decoder.window_log_max(WINDOW).map_err(broken)?;
    let (mut step, mut done) = (vec![0; STEP], 0);
    loop {
        let length = decoder.read(&mut step).map_err(broken)?;
        done += length as u64;
        if done > size || length == 0 && done < size {
            return Err(Bad("the result of a piece has the wrong size".into()).into());
        }
        if length == 0 {
            return Ok(());
        }
        to.write_all(&step[..length]).with_context(writing)?;
    }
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
