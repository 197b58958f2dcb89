//! Seals, indexes and pieces, and the paths of their files.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde::{Deserialize, Serialize};
use trilith_cluster::backups::{BackupId, Header};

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

/// An index or a piece, as its path describes it.
pub(crate) struct File {
    pub(crate) link: Link,
    pub(crate) part: String,
    pub(crate) page: u64,
    /// The block and the depth of a piece; `None`: it is an index.
    pub(crate) piece: Option<(u64, usize)>,
}

impl File {
    /// `None`: the path is that of another file.
    pub(crate) fn at(path: &str) -> Option<Self> {
        let ["data", series, number, origin, part, page, name] =
            path.split('/').collect::<Vec<_>>()[..]
        else {
            return None;
        };
        let ((created, job), (kind, hash)) = (origin.split_once('-')?, name.rsplit_once('-')?);
        let from = format!("{series}.{number}.{created}.{job}").try_into().ok()?;
        let piece = match kind.split_once('-') {
            Some((block, depth)) => Some((block.parse().ok()?, depth.parse().ok()?)),
            None => (kind == "index").then_some(None)?,
        };
        let link = Link { from, hash: hash.into() };
        Some(Self { link, part: part.into(), page: page.parse().ok()?, piece })
    }
}

/// The folders that have a file for each backup, or for some.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Kind {
    Seal,
    /// The result of the last verification.
    Check,
    /// The blocks that are damaged.
    Losses,
    /// The state of the VM's file systems.
    Freeze,
    /// The data of a deleted backup that is not removed yet.
    Deletion,
}

impl Kind {
    pub(crate) fn folder(self) -> &'static str {
        match self {
            Self::Seal => "seals",
            Self::Check => "checks",
            Self::Losses => "losses",
            Self::Freeze => "freezes",
            Self::Deletion => "deletions",
        }
    }

    pub(crate) fn path(self, id: &BackupId) -> String {
        format!("{}/{}/{id}", self.folder(), id.series)
    }

    /// The backup whose file has this path.
    pub(crate) fn id(self, path: &str) -> Option<BackupId> {
        BackupId::try_from(path.rsplit('/').next()?.to_owned())
            .ok()
            .filter(|id| self.path(id) == path)
    }
}

impl Part {
    /// The numbers of the blocks in a page.
    pub(crate) fn blocks(&self, page: u64) -> Range<u64> {
        let range = page * PAGE..(page + 1) * PAGE;
        range.start..range.end.min(self.size.div_ceil(BLOCK as u64)).max(range.start)
    }
}

/// The folder of the data that a backup has added.
pub(crate) fn folder(BackupId { series, number, created, job }: &BackupId) -> String {
    format!("data/{series}/{number}/{created}-{job}")
}

/// A short form of a path, for sets of millions of files that must stay. Two files with the same one would only waste space.
pub(crate) fn fingerprint(path: &str) -> u64 {
    u64::from_le_bytes(
        blake3::hash(path.as_bytes()).as_bytes().first_chunk().copied().unwrap_or_default(),
    )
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

/// Calls `write` with the first piece of a block as slices, which saves the copy that [`difference`] makes.
pub(crate) fn first_piece<T>(block: &[u8], write: impl FnOnce(&[&[u8]]) -> T) -> T {
    let (mut bitmap, mut slices) = ([0_u8; BITMAP], Vec::<&[u8]>::new());
    for (at, sector) in block.chunks(SECTOR).enumerate().filter(|(_, it)| !is_empty(it)) {
        bitmap[at / 8] |= 1 << (at % 8);
        slices.push(sector);
    }
    slices.insert(0, &bitmap);
    write(&slices)
}

/// A block while its pieces are applied. It has the layout of a piece with all sectors, so such a piece is not copied.
pub(crate) struct Patched(Vec<u8>);

impl Patched {
    pub(crate) fn zeros() -> Self {
        Self(vec![0; BITMAP + BLOCK])
    }

    /// Applies a piece to a block, or to zeros; `None`: the piece is too short.
    pub(crate) fn apply(old: Option<Self>, piece: Vec<u8>) -> Option<Self> {
        if sectors(&piece)? == BLOCK / SECTOR {
            return Some(Self(piece));
        }
        let mut block = old.unwrap_or_else(Self::zeros);
        patch(&mut block.0[BITMAP..], &piece)?;
        Some(block)
    }

    pub(crate) fn data(&self) -> &[u8] {
        &self.0[BITMAP..][..BLOCK]
    }
}

/// The sectors in a piece, without its bitmap.
pub(crate) fn content(piece: &[u8]) -> &[u8] {
    &piece[BITMAP..]
}

/// The number of sectors that take space. Discarded ones take next to none after the compression.
pub(crate) fn weight(sectors: &[u8]) -> usize {
    sectors.chunks(SECTOR).filter(|sector| !is_empty(sector)).count()
}

/// Whether a piece contains a sector.
pub(crate) fn has_sector(piece: &[u8], at: usize) -> bool {
    piece.get(at / 8).is_some_and(|byte| byte & 1 << (at % 8) != 0)
}

/// The number of sectors in a piece; `None`: it lacks the data of some.
pub(crate) fn sectors(piece: &[u8]) -> Option<usize> {
    let count = piece.get(..BITMAP)?.iter().map(|byte| byte.count_ones() as usize).sum();
    (piece.len() >= BITMAP + count * SECTOR).then_some(count)
}

/// Applies a piece to a block; `None`: the piece is too short.
pub fn patch(block: &mut [u8], piece: &[u8]) -> Option<()> {
    let (bitmap, sectors) = piece.split_at_checked(BITMAP)?;
    let mut sectors = sectors.as_chunks::<SECTOR>().0.iter();
    for (_, sector) in
        block.chunks_mut(SECTOR).enumerate().filter(|(at, _)| has_sector(bitmap, *at))
    {
        sector.copy_from_slice(sectors.next()?);
    }
    Some(())
}

/// Fills the last block of a part with zeros.
pub fn padded(data: Vec<u8>) -> Vec<u8> {
    if data.len() >= BLOCK {
        return data;
    }
    let mut block = vec![0; BLOCK];
    block[..data.len()].copy_from_slice(&data);
    block
}
