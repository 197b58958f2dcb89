//! Reads backups. Each block is compared with its hash before it is returned.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;

use anyhow::{Context as _, Result, ensure};
use trilith_cluster::backups::BackupId;

use crate::format::{self, BLOCK, Index, Kind, Link, PAGE, Part, Patched, Seal};
use crate::{Fault, Repository, intact, parallel};

/// A disk or a file in a sealed backup.
pub struct Reader<'a> {
    repository: &'a Repository,
    name: &'a str,
    part: &'a Part,
}

impl Repository {
    /// The seal of a backup.
    ///
    /// # Errors
    /// [`Fault::Unsealed`] if there is none.
    pub fn seal(&self, id: &BackupId) -> Result<Seal> {
        match intact(self.load(&Kind::Seal.path(id)))? {
            Err(Fault::Missing(_)) => Err(Fault::Unsealed.into()),
            seal => Ok(seal?),
        }
    }

    /// Opens a part of a backup.
    pub fn reader<'a>(&'a self, seal: &'a Seal, name: &'a str) -> Result<Reader<'a>> {
        let part =
            seal.parts.get(name).with_context(|| format!("the backup has no part {name}"))?;
        Ok(Reader { repository: self, name, part })
    }

    pub(crate) fn index(&self, name: &str, page: u64, link: &Link) -> Result<Index> {
        let path = link.index(name, page);
        let text = self.get(&path)?;
        ensure!(self.cipher.matches(&text, &link.hash), Fault::Damaged(path));
        Ok(serde_json::from_slice(&text)?)
    }

    pub(crate) fn block(&self, name: &str, block: u64, links: &[Link]) -> Result<Patched> {
        let mut patched = None;
        for (depth, link) in links.iter().enumerate() {
            let path = link.piece(name, block, depth);
            patched = Patched::apply(patched, self.get(&path)?)
                .filter(|it| depth + 1 < links.len() || self.cipher.matches(it.data(), &link.hash));
            ensure!(patched.is_some(), Fault::Damaged(path));
        }
        Ok(patched.unwrap_or_else(Patched::zeros))
    }
}

impl Reader<'_> {
    /// The size in bytes.
    pub fn size(&self) -> u64 {
        self.part.size
    }

    /// Reads a block. Beyond the size, it has zeros.
    pub fn block(&self, block: u64) -> Result<Vec<u8>> {
        let (repository, page) = (self.repository, block / PAGE);
        let index = self
            .part
            .pages
            .get(&page)
            .map(|link| repository.index(self.name, page, link))
            .transpose()?;
        let links = index.and_then(|mut it| it.remove(&block)).unwrap_or_default();
        Ok(repository.block(self.name, block, &links)?.data().to_vec())
    }

    /// The blocks that are not empty.
    pub fn blocks(&self) -> Result<BTreeSet<u64>> {
        let pages = Vec::from_iter(&self.part.pages);
        let all = parallel(&pages, |(page, link)| {
            Ok(self.repository.index(self.name, **page, link)?.into_keys().collect::<Vec<_>>())
        })?;
        Ok(all.into_iter().flatten().collect())
    }

    /// Calls `write` with the position and the data of each block that is not empty, from several threads. A block is left out
    /// if `present` returns the right data for it, as after an interruption.
    pub fn copy(
        &self,
        present: impl Fn(u64) -> Option<Vec<u8>> + Sync,
        write: impl Fn(u64, &[u8]) -> io::Result<()> + Sync,
    ) -> Result<()> {
        let Repository { meter, cipher, .. } = self.repository;
        meter.expect(self.blocks()?.len());
        let copy = |(block, links): &(u64, Vec<Link>)| {
            let old = present(*block).map(format::padded).zip(links.last());
            if !old.is_some_and(|(data, link)| cipher.matches(&data, &link.hash)) {
                self.pass(*block, links, &write)?;
            }
            meter.advance(1);
            Ok(())
        };
        for (page, link) in &self.part.pages {
            parallel(&Vec::from_iter(self.repository.index(self.name, *page, link)?), copy)?;
        }
        Ok(())
    }

    /// Like [`Self::copy`], but leaves out the damaged blocks. Returns their ranges in bytes.
    pub fn salvage(
        &self,
        write: impl Fn(u64, &[u8]) -> io::Result<()> + Sync,
    ) -> Result<Vec<Range<u64>>> {
        let counts = parallel(&Vec::from_iter(&self.part.pages), |(page, link)| {
            Ok(intact(self.repository.index(self.name, **page, link))?.map_or(0, |it| it.len()))
        })?;
        self.repository.meter.expect(counts.into_iter().sum());
        let mut lost = Vec::new();
        for (page, link) in &self.part.pages {
            let Ok(index) = intact(self.repository.index(self.name, *page, link))? else {
                lost.extend(self.part.blocks(*page));
                continue;
            };
            let failed = parallel(&Vec::from_iter(index), |(block, links)| {
                let passed = intact(self.pass(*block, links, &write))?;
                self.repository.meter.advance(1);
                Ok(passed.is_err().then_some(*block))
            })?;
            lost.extend(failed.into_iter().flatten());
        }
        let at = |block: u64| self.size().min(block * BLOCK as u64);
        let rows = lost.chunk_by(|one, next| one + 1 == *next);
        Ok(rows.map(|row| at(row[0])..at(row[0] + row.len() as u64)).collect())
    }

    /// Reads a block, and gives it to `write`.
    fn pass(
        &self,
        block: u64,
        links: &[Link],
        write: impl Fn(u64, &[u8]) -> io::Result<()>,
    ) -> Result<()> {
        let (at, patched) = (block * BLOCK as u64, self.repository.block(self.name, block, links)?);
        let length = usize::try_from(self.size().saturating_sub(at))?.min(BLOCK);
        write(at, &patched.data()[..length]).with_context(|| format!("cannot write {}", self.name))
    }

    /// Reads everything into memory.
    pub fn content(&self) -> Result<Vec<u8>> {
        let blocks = (0..self.size().div_ceil(BLOCK as u64)).map(|block| self.block(block));
        let mut all = blocks.collect::<Result<Vec<_>>>()?.concat();
        all.truncate(self.size().try_into()?);
        Ok(all)
    }
}
