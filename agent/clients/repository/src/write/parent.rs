//! The backup whose unchanged data a new one shares.

use anyhow::{Context as _, Result, bail, ensure};
use trilith_cluster::backups::BackupId;

use super::{is_due, tries};
use crate::cipher::SMALLEST;
use crate::damage::Damage;
use crate::format::{File, Index, Link, Seal};
use crate::{Fault, Repository, intact, parallel};

/// The newest backup of a series.
pub(super) struct Parent {
    pub(super) id: BackupId,
    pub(super) seal: Seal,
    /// The blocks that must not be shared.
    pub(super) damage: Damage,
}

impl Parent {
    /// Opens a backup for the `new` one; `None`: none of its data can be trusted.
    ///
    /// It looks for the files of the blocks that are [due](is_due), and for all files if one is missing or empty. So a loss is
    /// repaired even on a target that is never verified.
    pub(super) fn open(
        repository: &Repository,
        id: BackupId,
        new: &BackupId,
    ) -> Result<Option<Self>> {
        let damage = repository.damage(&id)?;
        let seal = intact(repository.seal(&id))?.ok().filter(|_| !damage.is_total());
        let Some(seal) = seal else { return Ok(None) };
        let mut it = Self { id, seal, damage };
        let has_crashed = it.has_emptied_files(repository)?;
        if it.finds_loss(repository, |block| has_crashed || is_due(block, new))? {
            it.finds_loss(repository, |_| true)?;
            // A verification may have found more meanwhile.
            let stored = repository.damage(&it.id)?;
            if stored.is_total() {
                return Ok(None);
            }
            for (part, blocks) in stored.losses {
                it.damage.add(&part, blocks, "");
            }
            repository.record(&it.id, new.created, &it.damage)?;
        }
        Ok(Some(it))
    }

    /// Whether a crash of the store just after the seal has emptied files that this backup has added.
    fn has_emptied_files(&self, repository: &Repository) -> Result<bool> {
        if !repository.store.can_lose_content() {
            return Ok(false);
        }
        for file in repository.walk(&tries::folder(&self.id)) {
            let (path, size) = file?;
            if size < SMALLEST && File::at(&path).is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Reads all indexes, and looks for the files of the wanted blocks. Returns whether it has added to the damage.
    fn finds_loss(
        &mut self,
        repository: &Repository,
        is_wanted: impl Fn(u64) -> bool + Sync,
    ) -> Result<bool> {
        let mut finds = false;
        for (name, part) in &self.seal.parts {
            let mut pages = Vec::from_iter(&part.pages);
            pages.retain(|(page, _)| !self.damage.has_page(name, part, **page));
            // This takes minutes for a large disk, and only work with progress is repeated through a long outage.
            repository.meter.expect(pages.len());
            let look = |(page, link): &(&u64, &Link)| {
                let known = self.damage.blocks(name, part.blocks(**page));
                let is_new = |block: &u64| !known.contains(block);
                let index = intact(repository.index(name, **page, link))?;
                repository.meter.advance(1);
                let blocks = part.blocks(**page).filter(is_new);
                let all = |fault: Fault| Ok((blocks.collect(), fault.to_string()));
                let is_open = |block: u64| is_new(&block) && is_wanted(block);
                index.map_or_else(all, |index| missing(repository, name, &index, is_open))
            };
            for (blocks, problem) in parallel(&pages, look)? {
                finds |= !blocks.is_empty();
                self.damage.add(name, blocks, &problem);
            }
        }
        Ok(finds)
    }

    /// Fails if a verification has found more damage since the child began. Another try of the child repairs it.
    pub(super) fn check(&self, repository: &Repository) -> Result<()> {
        repository.seal(&self.id).context("cannot read the backup before this one")?;
        let is_known = self.damage.covers(&repository.damage(&self.id)?);
        ensure!(is_known, "a verification has found damage in the backup before this one");
        Ok(())
    }

    /// Marks a sealed child as damaged, and fails, if a verification has found more damage since [`Self::check`]. A
    /// verification that stores its result later than this finds the child itself.
    pub(super) fn confirm(&self, repository: &Repository, child: &BackupId) -> Result<()> {
        let damage = repository.damage(&self.id)?;
        if self.damage.covers(&damage) {
            return Ok(());
        }
        repository.record(child, child.created, &damage)?;
        bail!(Fault::Shared(damage.problem.unwrap_or_default()))
    }
}

/// The wanted blocks of an index that lack a piece, and the fault of one of them.
fn missing(
    repository: &Repository,
    name: &str,
    index: &Index,
    is_wanted: impl Fn(u64) -> bool,
) -> Result<(Vec<u64>, String)> {
    let (mut blocks, mut problem) = (Vec::new(), String::new());
    for (&block, links) in index.iter().filter(|(block, _)| is_wanted(**block)) {
        for path in links.iter().enumerate().map(|(depth, it)| it.piece(name, block, depth)) {
            if let Some(fault) = repository.look(&path)? {
                blocks.push(block);
                problem = fault.to_string();
            }
        }
    }
    Ok((blocks, problem))
}
