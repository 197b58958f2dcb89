//! Decides which blocks and sectors of a part a round compares.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use trilith_cluster::replicas::orders::Check;
use trilith_repository::{BLOCK, difference, is_empty, piece};

use super::extents::{self, Extent, Note, WHOLE};
use super::{Frozen, wire};

/// A part at the moment of a round.
pub(crate) struct Original<'a, D> {
    pub(crate) disk: D,
    /// Its size in bytes.
    pub(crate) size: u64,
    /// Opens its snapshot for an earlier seal.
    pub(crate) base: &'a (dyn Fn(&str) -> Result<Option<D>> + Sync),
    /// The name of its snapshot for this seal, which is the base of the next round.
    pub(crate) next: &'a str,
    pub(crate) check: Check,
}

/// The state of a part in both clusters.
pub(super) struct Plan<'a, D> {
    pub(super) original: &'a Original<'a, D>,
    /// The snapshot for the standby's newest seal, with its name.
    base: Option<(&'a str, D)>,
    note: Option<Note>,
    /// The blocks that may have data here.
    own: BTreeSet<u64>,
    /// The blocks that have changed here since the base.
    changed: BTreeSet<u64>,
    /// The blocks that may have data in the standby.
    theirs: BTreeSet<u64>,
    /// The blocks that have changed in the standby since its seal.
    written: BTreeSet<u64>,
}

impl<'a, D: Frozen> Plan<'a, D> {
    /// Lists the changes. The name of the newest seal, the bitmap and the note are from the standby.
    pub(super) fn new(
        original: &'a Original<'a, D>,
        seal: Option<&'a str>,
        bitmap: &[u8],
        note: Option<Note>,
    ) -> Result<Self> {
        let [theirs, written] = wire::sets(bitmap, original.size.div_ceil(BLOCK as u64));
        let base = seal.zip(seal.map(original.base).transpose()?.flatten());
        let changed = if base.is_some() { original.disk.changes(seal)? } else { BTreeSet::new() };
        let own = original.disk.changes(None)?;
        Ok(Self { original, base, note, own, changed, theirs, written })
    }

    /// The blocks to compare, from this number on.
    pub(super) fn blocks(&self, from: u64) -> Vec<u64> {
        let is_due = |it: &u64| *it >= from && (self.suspects(*it) || self.checks(*it));
        self.own.union(&self.theirs).copied().filter(is_due).collect()
    }

    /// Whether a block is expected to differ.
    pub(super) fn suspects(&self, block: u64) -> bool {
        self.base.is_none()
            || self.changed.contains(&block)
            || self.written.contains(&block)
            || self.note.as_ref().is_some_and(|it| it.contains_key(&block))
            // The seal is a moment newer than its snapshot here, so it can have a block that has come and gone since.
            || !self.own.contains(&block)
    }

    /// Whether the unchanged data of a block is compared too.
    pub(super) fn checks(&self, block: u64) -> bool {
        self.original.check.includes(block, self.original.size.div_ceil(BLOCK as u64))
    }

    /// The base, if only the source has changed this block since then.
    fn base_of(&self, block: u64) -> Option<&(&'a str, D)> {
        self.base
            .as_ref()
            .filter(|_| self.changed.contains(&block) && !self.written.contains(&block))
    }

    /// The sectors of a block that may differ.
    pub(super) fn extents(&self, block: u64) -> Result<Vec<Extent>> {
        let is_common = self.own.contains(&block) && self.theirs.contains(&block);
        match (self.base_of(block), &self.note) {
            (Some((name, _)), Some(note)) if is_common => {
                let more = note.get(&block).map_or_default(Vec::as_slice);
                extents::changed(&self.original.disk, name, block, more)
            }
            _ => Ok(WHOLE.to_vec()),
        }
    }

    /// The piece with the sectors that probably differ. `data`: the content of the extents.
    pub(super) fn guess(&self, block: u64, extents: &[Extent], data: &[u8]) -> Result<Vec<u8>> {
        Ok(match self.base_of(block) {
            _ if !self.theirs.contains(&block) => difference(None, data),
            _ if is_empty(data) => piece(data, |_, _| true),
            Some((_, base)) => difference(Some(&extents::read(base, block, extents)?.0), data),
            None => Vec::new(),
        })
    }

    /// Fails if extents may have been incomplete, because a rollback has removed the base.
    pub(super) fn confirm(&self) -> Result<()> {
        if let (Some((name, _)), Some(_)) = (&self.base, &self.note) {
            let exists = self.changed.is_empty() || (self.original.base)(name)?.is_some();
            ensure!(exists, "the snapshot of the last round was deleted");
        }
        Ok(())
    }
}
