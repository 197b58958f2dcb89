//! Creates deltas between releases. A delta is a list of pieces; each piece is a zstd frame that is compressed with a
//! range of the old part as its prefix. Parts of a release are the UKI, the root and the hash tree.
//!
//! zstd's own `--patch-from` creates one frame, and decompressing it needs all of the old and the new part in memory,
//! more than 2 GiB for a root. Here, each piece refers only to the range of the old part that has most of its blocks.
//! Little content is outside of that range, because files are in the same order in both parts. Compressed frames in the
//! initrd of a UKI are compared by their decompressed content.

use std::collections::HashMap;
use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use anyhow::{Context as _, Result, anyhow, ensure};
use aws_lc_rs::digest::{SHA256, digest};
use trilith_lifecycle::release::{Inside, PIECE, Piece, REFERENCE, WINDOW};
use trilith_types::names::{self, hex};
use zstd::stream::raw::CParameter;
use zstd::stream::read::Decoder;
use zstd::stream::write::Encoder;

mod kernel; // finds the kernel of a UKI in the root
mod stretches; // divides the new part into the ranges of the pieces
#[cfg(test)]
mod tests;

pub(super) use kernel::Kernel;
use stretches::Stretch;

/// Size of a block. In a root (erofs), files begin at multiples of it.
const BLOCK: usize = 4096;

/// Possible ranges of the old part begin at multiples of this size, in bytes.
const STRETCH: u64 = 1 << 20;

/// The kind of the part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A UKI, with compressed frames in its initrd.
    System(Option<Kernel>),
    /// A root or a hash tree.
    Other,
}

/// Writes the delta that turns `old` into `new`. Returns the descriptions of its pieces.
pub(super) fn make(
    kind: Kind,
    (old, new): (&Path, &Path),
    output: &Path,
    level: i32,
) -> Result<Vec<Piece>> {
    let (old, new) = (Old::read(old)?, Part::open(new)?);
    let (mut stretches, kernel) = match kind {
        Kind::System(kernel) => (stretches::system(&old.part, &new)?, kernel),
        Kind::Other => (stretches::plain(0..new.size).collect(), None),
    };
    if let Some(kernel) = kernel {
        stretches = stretches.into_iter().flat_map(|it| kernel.divide(it)).collect();
    }
    let (next, done) = (AtomicUsize::new(0), Mutex::new(HashMap::new()));
    let work = || -> Result<()> {
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            let Some(stretch) = stretches.get(number) else { return Ok(()) };
            let pieces = pieces_within(PIECE + REFERENCE, (&old, &new), stretch, level)?;
            let mut done = done.lock().map_err(|_| anyhow!("a compression thread has failed"))?;
            done.insert(number, pieces);
        }
    };
    let threads = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| {
        let threads: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        let joined = threads
            .into_iter()
            .map(|it| it.join().map_err(|_| anyhow!("a compression thread has panicked"))?);
        joined.collect::<Result<()>>()
    })?;
    let mut done = done.into_inner().map_err(|_| anyhow!("a compression thread has failed"))?;
    let mut file = File::create(output)?;
    let (mut pieces, mut at) = (Vec::new(), 0);
    for number in 0..stretches.len() {
        for (piece, frame) in done.remove(&number).context("a part of a delta is missing")? {
            file.write_all(&frame)?;
            let in_root = kernel.and_then(|it| it.offset(at, piece.makes));
            at += piece.makes;
            pieces.push(Piece { in_root, ..piece });
        }
    }
    Ok(pieces)
}

/// Creates the pieces of a range. For a frame, a node holds both contents and the piece, and also needs memory to compress. If
/// these three exceed `memory` bytes, as with the modules of a new kernel, the frame is compared in its compressed form.
fn pieces_within(
    memory: u64,
    (old, new): (&Old, &Part),
    stretch: &Stretch,
    level: i32,
) -> Result<Vec<(Piece, Vec<u8>)>> {
    let (one, frame) = piece(old, new, stretch, level)?;
    if one.inside.as_ref().is_none_or(|it| it.reads + it.makes + one.size <= memory) {
        return Ok(vec![(one, frame)]);
    }
    stretches::plain(stretch.lies.clone()).map(|it| piece(old, new, &it, level)).collect()
}

/// Creates one piece, and verifies that it restores its input.
fn piece(old: &Old, new: &Part, stretch: &Stretch, level: i32) -> Result<(Piece, Vec<u8>)> {
    let (at, makes) = (stretch.lies.start, stretch.lies.end - stretch.lies.start);
    let mut content = new.read(at, makes)?;
    let reads = stretch.frame.clone().unwrap_or_else(|| {
        let from = old.best(&content, at);
        from..(from + REFERENCE).min(old.part.size)
    });
    let (from, reads) = (reads.start, reads.end - reads.start);
    let mut prefix = old.part.read(from, reads)?;
    let mut inside = None;
    if stretch.frame.is_some() {
        prefix = zstd::decode_all(prefix.as_slice()).context("cannot decompress an old frame")?;
        content = zstd::decode_all(content.as_slice()).context("cannot decompress a frame")?;
        inside = Some(Inside { reads: prefix.len() as u64, makes: content.len() as u64 });
    }
    let frame = compress(&content, &prefix, level).context("cannot compress a part of a delta")?;
    let mut again = Vec::with_capacity(content.len());
    let mut decoder = Decoder::with_ref_prefix(frame.as_slice(), &prefix)?;
    decoder.window_log_max(WINDOW)?;
    decoder.read_to_end(&mut again)?;
    ensure!(
        again == content,
        "a part of a delta does not restore its input: this is a bug, publish without deltas (--previous 0)"
    );
    let sha256 = names::Sha256::try_from(hex(digest(&SHA256, &frame).as_ref()))?;
    let size = frame.len() as u64;
    Ok((Piece { makes, from, reads, size, sha256, inside, in_root: None }, frame))
}

fn compress(content: &[u8], prefix: &[u8], level: i32) -> std::io::Result<Vec<u8>> {
    let mut encoder = Encoder::with_ref_prefix(Vec::new(), level, prefix)?;
    encoder.set_parameter(CParameter::WindowLog(WINDOW))?;
    encoder.set_parameter(CParameter::EnableLongDistanceMatching(true))?;
    encoder.set_pledged_src_size(Some(content.len() as u64))?;
    encoder.write_all(content)?;
    encoder.finish()
}

/// A part of a release, as a file.
struct Part {
    file: File,
    size: u64,
}

impl Part {
    fn open(path: &Path) -> Result<Self> {
        let file = File::open(path).with_context(|| format!("cannot open {}", path.display()))?;
        let size = file.metadata()?.len();
        Ok(Self { file, size })
    }

    fn read(&self, at: u64, size: u64) -> Result<Vec<u8>> {
        let mut bytes = vec![0; usize::try_from(size)?];
        self.file.read_exact_at(&mut bytes, at).context("cannot read an input of a delta")?;
        Ok(bytes)
    }
}

/// The old part, with an index of its blocks.
struct Old {
    part: Part,
    /// The first position of each block, by the hash of its content.
    blocks: HashMap<u64, u64>,
}

impl Old {
    fn read(path: &Path) -> Result<Self> {
        let part = Part::open(path)?;
        let mut blocks = HashMap::new();
        let mut at = 0;
        // A small part is always referred to as a whole and needs no index.
        while part.size > REFERENCE && at < part.size {
            let bytes = part.read(at, PIECE.min(part.size - at))?;
            for (number, block) in (0..).zip(bytes.chunks(BLOCK)) {
                blocks.entry(known_by(block)).or_insert(at + number * BLOCK as u64);
            }
            at += PIECE;
        }
        Ok(Self { part, blocks })
    }

    /// Returns the start of the range in the old part that has most of these blocks. In the new part they are at `at`.
    fn best(&self, content: &[u8], at: u64) -> u64 {
        let last = self.part.size.saturating_sub(REFERENCE);
        let mut hits = vec![0_u64; usize::try_from(self.part.size / STRETCH + 1).unwrap_or(1)];
        for block in content.chunks(BLOCK) {
            let place = self.blocks.get(&known_by(block)).map(|place| place / STRETCH);
            let hit = place.and_then(|place| hits.get_mut(usize::try_from(place).ok()?));
            if let Some(hit) = hit {
                *hit += 1;
            }
        }
        let length = usize::try_from(REFERENCE / STRETCH).unwrap_or(1);
        let sums = hits.windows(length).map(|stretch| stretch.iter().sum::<u64>());
        let middle = |start: u64| (start + REFERENCE / 2).abs_diff(at + PIECE / 2);
        let starts = (0..).map(|number| number * STRETCH).zip(sums);
        let starts = starts.filter(|(start, _)| *start <= last);
        // Of several equally good ranges, choose the one whose middle is closest to that of the piece.
        let best = starts.max_by_key(|(start, sum)| (*sum, std::cmp::Reverse(middle(*start))));
        best.map_or(0, |(start, _)| start)
    }
}

/// The hash of a block. The standard library's hasher would take minutes for a root in a build without optimisation.
fn known_by(block: &[u8]) -> u64 {
    digest(&SHA256, block).as_ref().first_chunk().map_or(0, |first| u64::from_le_bytes(*first))
}
