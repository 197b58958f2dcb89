//! Selects the smallest download for a part of a release.

use std::fmt;

use trilith_types::names::RootHash;

use super::{Chunks, Delta, Download, Part};

/// A way to download a part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Way<'a> {
    /// The delta from a release that the node has.
    Delta(&'a Delta),
    /// The missing chunks, with their size in bytes, if known.
    Chunks(&'a Chunks, Option<u64>),
    /// The whole part.
    Whole(&'a Download),
}

/// The downloads for a part, the smallest first, for a node that has these releases complete and unchanged. If one
/// fails, the node tries the next; the last one needs no older release. `lacks`: how many bytes of the part are not in
/// place yet, if known.
pub fn cheapest<'a>(part: &'a Part, have: &[RootHash], lacks: Option<u64>) -> Vec<Way<'a>> {
    let deltas = part.deltas.iter().filter(|delta| have.contains(&delta.base.root_hash));
    let mut ways: Vec<Way<'a>> = deltas.map(Way::Delta).collect();
    ways.extend(part.chunks.as_ref().filter(|_| !have.is_empty()).map(|chunks| {
        let seeds = chunks.seeds.iter().filter(|seed| have.contains(&seed.base.root_hash));
        // Only chunk downloads reuse whatever is in the slot.
        Way::Chunks(chunks, seeds.map(|seed| seed.fetch).chain(lacks).min())
    }));
    ways.push(Way::Whole(&part.whole));
    // Any older release saves something: chunks of unknown size still come before the whole part.
    ways.sort_by_key(|way| (way.fetch().is_none() || matches!(way, Way::Whole(_)), way.fetch()));
    ways
}

impl Way<'_> {
    /// Size of the download in bytes, if known.
    pub fn fetch(&self) -> Option<u64> {
        match self {
            Self::Delta(delta) => Some(delta.download.size),
            Self::Chunks(_, fetch) => *fetch,
            Self::Whole(whole) => Some(whole.size),
        }
    }
}

impl fmt::Display for Way<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Delta(delta) => {
                write!(f, "delta of {} bytes from {}", delta.download.size, delta.base.version)
            }
            Self::Chunks(_, Some(fetch)) => write!(f, "missing chunks, {fetch} bytes"),
            Self::Chunks(_, None) => f.write_str("missing chunks"),
            Self::Whole(whole) => write!(f, "whole part, {} bytes", whole.size),
        }
    }
}
