//! The changed sectors of a block.
//!
//! Ceph lists the differences from the base snapshot, but the standby has the seal, which is a moment newer. A sector that was
//! written in that moment and discarded later is in no such list. So each round leaves a *note* with the differences between
//! its base and its seal at the standby, and the next round adds them to its own. Without a note, it compares whole blocks.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use trilith_repository::{BLOCK, SECTOR, parallel};

use super::{Disk, Frozen};

/// Adjacent sectors of a block: the number of the first one, and of the one after the last.
pub(super) type Extent = (usize, usize);
/// The extents in which a seal may differ from its base snapshot, by block.
pub(super) type Note = BTreeMap<u64, Vec<Extent>>;

/// The number of sectors in a block.
const SECTORS: usize = BLOCK / SECTOR;
/// All sectors of a block.
pub(super) const WHOLE: &[Extent] = &[(0, SECTORS)];
/// The most bytes in a note. It is in the header of a volume.
pub(super) const LONGEST_NOTE: usize = 512 << 10;

/// The number of bytes in extents.
pub(super) fn length(extents: &[Extent]) -> usize {
    extents.iter().map(|(first, end)| (end - first) * SECTOR).sum()
}

/// Whether extents are in ascending order and inside a block, and do not overlap.
pub(super) fn are_valid(extents: &[Extent]) -> bool {
    extents.iter().all(|(first, end)| first < end && *end <= SECTORS)
        && extents.is_sorted_by(|one, next| one.1 <= next.0)
}

/// The extents of a block that have changed since a snapshot, together with `more`. The result is the whole block if they
/// exceed a quarter of it, because one request is then faster, or if Ceph lists none for a block that has changed.
pub(super) fn changed(
    disk: &impl Frozen,
    since: &str,
    block: u64,
    more: &[Extent],
) -> Result<Vec<Extent>> {
    let inside = |at: u64| usize::try_from(at.saturating_sub(block * BLOCK as u64));
    let mut all = more.to_vec();
    for it in disk.extents(since, block)? {
        all.push((inside(it.start)? / SECTOR, inside(it.end)?.div_ceil(SECTOR)));
    }
    all.sort_unstable();
    all.dedup_by(|next, kept| {
        let touches = next.0 <= kept.1;
        if touches {
            kept.1 = kept.1.max(next.1);
        }
        touches
    });
    let is_small = are_valid(&all) && (1..=BLOCK / 4).contains(&length(&all));
    Ok(if is_small { all } else { WHOLE.to_vec() })
}

/// Reads extents into one buffer, with zeros after the end of the disk. Also returns the number of bytes before those zeros.
pub(super) fn read(disk: &impl Disk, block: u64, extents: &[Extent]) -> Result<(Vec<u8>, usize)> {
    let start = block.checked_mul(BLOCK as u64).context("a block has an invalid number")?;
    let one = |it: &Extent| disk.read(start + (it.0 * SECTOR) as u64, (it.1 - it.0) * SECTOR);
    let mut data = if let [only] = extents { one(only)? } else { parallel(extents, one)?.concat() };
    let inside = data.len();
    data.append(&mut vec![0; length(extents) - inside]);
    Ok((data, inside))
}

/// The note for a seal with this base snapshot: a hash, and JSON. `None`: it is too long, or the base was removed.
pub(super) fn note(disk: &impl Frozen, base: &str) -> Option<String> {
    let blocks = Vec::from_iter(disk.changes(Some(base)).ok()?);
    // Few entries are shorter than this.
    if blocks.len() > LONGEST_NOTE / 16 {
        return None;
    }
    let all = parallel(&blocks, |it| Ok((*it, changed(disk, base, *it, &[])?))).ok()?;
    let text = serde_json::to_string(&Note::from_iter(all)).ok()?;
    let note = format!("{} {text}", blake3::hash(text.as_bytes()));
    (note.len() <= LONGEST_NOTE).then_some(note)
}

/// Reads a [`note`]; `None`: it is missing or damaged.
pub(super) fn parse(note: &[u8]) -> Option<Note> {
    let (hash, text) = str::from_utf8(note).ok()?.split_once(' ')?;
    if blake3::hash(text.as_bytes()).to_hex().as_str() != hash {
        return None;
    }
    serde_json::from_str(text).ok()
}
