//! The messages of a round. Each is two lengths of four bytes, a header in JSON, and data. A response has the number of its request.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Cursor, Read};

use anyhow::{Context as _, Result, ensure};
use blake3::Hash;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use trilith_repository::BLOCK;

use super::extents::Extent;

/// The most bytes of data in a message, also after decompression.
const LARGEST: usize = 2 * BLOCK;
/// The longest header in bytes.
const LONGEST: usize = 16 << 10;
/// The number in the last checkpoint of a part.
pub(super) const END: u64 = u64::MAX;
/// The number of the first request of a source that can read [`Response::Extended`]. Older releases count from 0, and accept
/// any number.
pub(super) const EXTENDED: u64 = 1 << 32;

/// A message of the source. Parts are counted in the order of their names.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// Asks for the state of a part.
    Open(usize),
    /// The part, the number and the hash of a block. The data is empty, or a piece with some of its sectors.
    Block(usize, u64, String),
    /// The part, a number, and the [`digest`] of the blocks before that number since the last checkpoint. The data of the last
    /// one may be a note ([`super::extents`]).
    Checkpoint(usize, u64, String),
    /// Like [`Self::Block`], for a shorter block that consists of these extents.
    Extents(usize, u64, String, Vec<Extent>),
    /// Asks for the note of a part's newest seal, as the data of [`Response::Done`].
    Note(usize),
    /// All parts are complete.
    Seal,
}

/// A message of the standby.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Response {
    /// The name of the part's newest seal, and the number in the last checkpoint. The data is a [`bitmap`].
    Opened(Option<String>, u64),
    /// The same from a standby that accepts [`Request::Extents`] and [`Request::Note`].
    Extended(Option<String>, u64),
    /// The block had this hash already.
    Equal,
    /// The block would have another hash. The data has the [`sector`] hash of each of its sectors.
    Differs,
    /// The request is carried out.
    Done,
    /// The round has failed for this reason.
    Failed(String),
}

/// A message.
pub(super) struct Message<T> {
    pub(super) number: u64,
    pub(super) header: T,
    /// The length of the whole message in bytes.
    pub(super) length: u64,
    packed: Vec<u8>,
}

/// The bytes of a message.
pub(super) fn encode(number: u64, header: &impl Serialize, data: &[u8]) -> Result<Vec<u8>> {
    let header = serde_json::to_vec(&(number, header))?;
    let mut message = [&u32::try_from(header.len())?.to_be_bytes()[..], &[0; 4], &header].concat();
    if data.is_empty() {
        return Ok(message);
    }
    message.reserve(zstd::zstd_safe::compress_bound(data.len()));
    let mut rest = Cursor::new(message);
    rest.set_position(8 + header.len() as u64);
    // Higher levels are slower than most links.
    let length = zstd::bulk::Compressor::new(1)?.compress_to_buffer(data, &mut rest)?;
    let mut message = rest.into_inner();
    message[4..8].copy_from_slice(&u32::try_from(length)?.to_be_bytes());
    Ok(message)
}

impl<T: DeserializeOwned> Message<T> {
    pub(super) fn read(input: &mut impl Read) -> Result<Self> {
        let mut fill = |data: &mut [u8]| {
            input.read_exact(data).ok().context("the connection to the peer has ended")
        };
        let mut lengths = [[0; 4]; 2];
        fill(lengths.as_flattened_mut())?;
        let [header, data] = lengths.map(|it| u32::from_be_bytes(it) as usize);
        ensure!(header <= LONGEST && data <= LARGEST, "a message of the peer is too long");
        let (length, mut header, mut packed) =
            ((8 + header + data) as u64, vec![0; header], vec![0; data]);
        fill(&mut header).and_then(|()| fill(&mut packed))?;
        let (number, header) =
            serde_json::from_slice(&header).context("cannot parse a message of the peer")?;
        Ok(Self { number, header, length, packed })
    }

    pub(super) fn data(&self) -> Result<Vec<u8>> {
        zstd::bulk::decompress(&self.packed, LARGEST)
            .context("cannot decompress a message of the peer")
    }
}

/// Two bits for each block: whether it may have data, and whether it was written since the newest seal.
pub(super) fn bitmap(sets: &[BTreeSet<u64>; 2]) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    for bit in (0..).zip(sets).flat_map(|(at, set)| set.iter().map(move |block| 2 * block + at)) {
        let byte = usize::try_from(bit / 8)?;
        bytes.resize(bytes.len().max(byte + 1), 0);
        bytes[byte] |= 1 << (bit % 8);
    }
    Ok(bytes)
}

/// Reads the first blocks of a [`bitmap`].
pub(super) fn sets(bitmap: &[u8], blocks: u64) -> [BTreeSet<u64>; 2] {
    let has = |bit: u64| {
        usize::try_from(bit / 8)
            .ok()
            .and_then(|at| bitmap.get(at))
            .is_some_and(|it| it & 1 << (bit % 8) != 0)
    };
    [0, 1].map(|at| (0..blocks).filter(|block| has(2 * block + at)).collect())
}

/// A short hash of a sector. It depends on the hash of the whole new block, so a VM cannot prepare two sectors with the same one.
pub(super) fn sector(block: &Hash, sector: &[u8]) -> [u8; 8] {
    blake3::keyed_hash(block.as_bytes(), sector)
        .as_bytes()
        .first_chunk()
        .copied()
        .unwrap_or_default()
}

/// Removes the blocks before a number from a list, and returns the hash of their numbers and hashes.
pub(super) fn digest(blocks: &mut BTreeMap<u64, Hash>, before: u64) -> String {
    let mut all = blake3::Hasher::new();
    for (number, hash) in blocks.extract_if(..before, |_, _| true) {
        all.update(&number.to_be_bytes()).update(hash.as_bytes());
    }
    all.finalize().to_string()
}
