//! Seals, indexes and pieces, and the paths of their files.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use trilith_core::cluster::backups::{BackupId, Header};

/// The bytes that have one hash: an object of Ceph. The last block of a part is filled with zeros.
pub const BLOCK: usize = 4 << 20;
/// The smallest change that is stored, in bytes.
pub const SECTOR: usize = 4096;
/// The number of blocks in an index.
pub(crate) const PAGE: u64 = 256;
/// The length of the bitmap in a piece, in bytes.
const BITMAP: usize = BLOCK / SECTOR / 8;

/// The file that makes a backup valid.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seal {
    /// The records.
    pub header: Header,
    /// The disks or files, by name.
    pub parts: BTreeMap<String, Part>,
    /// The bytes that the backup has added to the store, without the seal.
    pub added: u64,
}

/// A disk or a file in a backup.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// Its size in bytes.
    pub size: u64,
    /// The index of each page that has data.
    pub(crate) pages: BTreeMap<u64, Link>,
    /// See [`Source::unsettled`](crate::Source::unsettled).
    pub(crate) unsettled: BTreeSet<u64>,
}

/// The pieces of each block of a page that has data, the oldest first.
pub(crate) type Index = BTreeMap<u64, Vec<Link>>;

/// A reference to an index or a piece.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Link {
    /// The backup that has written the file.
    pub(crate) from: BackupId,
    /// The hash of the index, or of the whole block after this piece.
    pub(crate) hash: String,
}

impl Link {
    pub(crate) fn index(&self, part: &str, page: u64) -> String {
        format!("{}/{part}/{page}/index-{}", folder(&self.from), self.hash)
    }

    /// `depth` is the number of pieces before this one.
    pub(crate) fn piece(&self, part: &str, block: u64, depth: usize) -> String {
        format!("{}/{part}/{}/{block}-{depth}-{}", folder(&self.from), block / PAGE, self.hash)
    }
}

/// The folder of the data that a backup has added.
pub(crate) fn folder(BackupId { series, number, created, job }: &BackupId) -> String {
    format!("data/{series}/{number}/{created}-{job}")
}

pub(crate) fn seal_path(id: &BackupId) -> String {
    format!("seals/{}/{id}", id.series)
}

/// The file with the result of the last verification.
pub(crate) fn check_path(id: &BackupId) -> String {
    format!("checks/{}/{id}", id.series)
}

pub(crate) fn freeze_path(id: &BackupId) -> String {
    format!("freezes/{}/{id}", id.series)
}

/// The paths of all pieces in an index.
pub(crate) fn pieces<'a>(part: &'a str, index: &'a Index) -> impl Iterator<Item = String> + 'a {
    index.iter().flat_map(move |(block, links)| {
        links.iter().enumerate().map(move |(depth, it)| it.piece(part, *block, depth))
    })
}

/// Whether data has only zeros.
pub fn is_empty(data: &[u8]) -> bool {
    data.chunks(SECTOR).all(|sector| sector == &[0; SECTOR][..sector.len()])
}

/// The piece that changes a block: a bitmap of the sectors that differ, and their new content. `None` is a block of zeros.
pub fn difference(old: Option<&[u8]>, new: &[u8]) -> Vec<u8> {
    piece(new, |at, sector| {
        sector != old.map_or(&[0; SECTOR][..], |old| &old[at * SECTOR..][..SECTOR])
    })
}

/// The piece with those sectors of a block that match, by their number and their content.
pub fn piece(new: &[u8], matches: impl Fn(usize, &[u8]) -> bool) -> Vec<u8> {
    let mut piece = Vec::with_capacity(BITMAP + BLOCK);
    piece.resize(BITMAP, 0);
    for (at, sector) in new.chunks(SECTOR).enumerate() {
        if matches(at, sector) {
            piece[at / 8] |= 1 << (at % 8);
            piece.extend_from_slice(sector);
        }
    }
    piece
}

/// The number of sectors in a piece that take space. Discarded ones take next to none after the compression.
pub(crate) fn weight(piece: &[u8]) -> usize {
    piece[BITMAP..].chunks(SECTOR).filter(|sector| !is_empty(sector)).count()
}

/// Applies a piece to a block; `None`: the piece is too short.
pub fn patch(block: &mut [u8], piece: &[u8]) -> Option<()> {
    let (bitmap, sectors) = piece.split_at_checked(BITMAP)?;
    let mut sectors = sectors.chunks_exact(SECTOR);
    for (_, sector) in
        block.chunks_mut(SECTOR).enumerate().filter(|(at, _)| bitmap[at / 8] & 1 << (at % 8) != 0)
    {
        sector.copy_from_slice(sectors.next()?);
    }
    Some(())
}

/// Fills the last block of a part with zeros.
pub fn padded(mut data: Vec<u8>) -> Vec<u8> {
    data.append(&mut vec![0; BLOCK - data.len()]);
    data
}
