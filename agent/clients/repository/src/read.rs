//! Lists and reads backups. Each block is compared with its hash before it is returned.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use trilith_core::cluster::backups::{Backup, BackupId, FILES, STATE};
use trilith_core::types::names::VmId;

use crate::format::{self, BLOCK, Index, Link, PAGE, Part, Seal};
use crate::{Fault, Repository, intact, parallel};

/// A disk or a file in a sealed backup.
pub struct Reader<'a> {
    repository: &'a Repository,
    name: &'a str,
    part: &'a Part,
}

impl Repository {
    /// The sealed backups of one series or of all, the oldest of each series first.
    pub fn ids(&self, series: Option<&str>) -> Result<Vec<BackupId>> {
        let files =
            self.files(&series.map_or_else(|| "seals".into(), |it| format!("seals/{it}")))?;
        let id = |path: &String| {
            BackupId::try_from(path.rsplit('/').next()?.to_owned())
                .ok()
                .filter(|id| format::seal_path(id) == *path)
        };
        let mut ids: Vec<BackupId> = files.keys().filter_map(id).collect();
        ids.sort();
        Ok(ids)
    }

    /// The seal of a backup.
    ///
    /// # Errors
    /// [`Fault::Unsealed`] if there is none.
    pub fn seal(&self, id: &BackupId) -> Result<Seal> {
        match intact(self.load(&format::seal_path(id)))? {
            Err(Fault::Missing(_)) => Err(Fault::Unsealed.into()),
            seal => Ok(seal?),
        }
    }

    /// All backups of the series that have one of these IDs, or whose newest backup has one of these names. Without any, the
    /// newest backup of each series.
    pub fn list(&self, wanted: &[String]) -> Result<Vec<Backup>> {
        // Only a name needs the seals of all other series.
        let is_series = |it: &&String| {
            wanted.len() == 1
                && ([STATE, FILES].contains(&it.as_str()) || VmId::try_from((*it).clone()).is_ok())
        };
        let mut ids = self.ids(wanted.first().filter(is_series).map(String::as_str))?;
        let mut newest = self.newest_of_each(&ids)?;
        if wanted.is_empty() {
            return Ok(newest);
        }
        newest.retain(|it| wanted.contains(&it.name) || wanted.contains(&it.id.series));
        ids.retain(|id| newest.iter().any(|it| it.id.series == id.series));
        Ok(parallel(&ids, |id| self.describe(id))?.into_iter().flatten().collect())
    }

    /// The newest backup of each series, and the number of all backups. [`FILES`] changes without jobs, and does not count.
    pub fn survey(&self) -> Result<(Vec<Backup>, usize)> {
        let ids = self.ids(None)?;
        Ok((self.newest_of_each(&ids)?, ids.iter().filter(|id| id.series != FILES).count()))
    }

    fn newest_of_each(&self, ids: &[BackupId]) -> Result<Vec<Backup>> {
        let series: Vec<&[BackupId]> =
            ids.chunk_by(|one, other| one.series == other.series).collect();
        Ok(parallel(&series, |ids| self.newest(ids))?.into_iter().flatten().collect())
    }

    /// The newest backup of a series. If its seal is damaged, it gets the name from an older one.
    fn newest(&self, ids: &[BackupId]) -> Result<Option<Backup>> {
        let mut all = ids.iter().rev().filter_map(|id| self.describe(id).transpose());
        let Some(mut newest) = all.next().transpose()? else { return Ok(None) };
        if newest.problem.is_some() && newest.name == newest.id.series {
            newest.name =
                all.flatten().find(|it| it.name != it.id.series).map_or(newest.name, |it| it.name);
        }
        Ok(Some(newest))
    }

    /// A backup for a list; `None`: it was deleted meanwhile.
    pub(crate) fn describe(&self, id: &BackupId) -> Result<Option<Backup>> {
        let (verified, problem) =
            self.check(id)?.map(|it| (Some(it.time), it.problem)).unwrap_or_default();
        let bare = Backup {
            id: id.clone(),
            name: id.series.clone(),
            schedule: None,
            freeze: None,
            size: 0,
            added: 0,
            verified,
            problem,
        };
        Ok(match intact(self.seal(id))? {
            Ok(Seal { header, parts, added }) => {
                let (name, size) = (header.name().into(), parts.values().map(|it| it.size).sum());
                let freeze = intact(self.load(&format::freeze_path(id)))?.ok();
                Some(Backup { name, schedule: header.schedule, freeze, size, added, ..bare })
            }
            Err(Fault::Unsealed) => None,
            Err(fault) => Some(Backup { problem: Some(fault.to_string()), ..bare }),
        })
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
        ensure!(self.cipher.hash(&text) == link.hash, Fault::Damaged(path));
        Ok(serde_json::from_slice(&text)?)
    }

    pub(crate) fn block(&self, name: &str, block: u64, links: &[Link]) -> Result<Vec<u8>> {
        let mut data = vec![0; BLOCK];
        for (depth, link) in links.iter().enumerate() {
            let path = link.piece(name, block, depth);
            let fits = format::patch(&mut data, &self.get(&path)?).is_some();
            ensure!(
                fits && (depth + 1 < links.len() || self.cipher.hash(&data) == link.hash),
                Fault::Damaged(path)
            );
        }
        Ok(data)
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
        repository.block(
            self.name,
            block,
            &index.and_then(|mut it| it.remove(&block)).unwrap_or_default(),
        )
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
        write: impl Fn(u64, &[u8]) -> std::io::Result<()> + Sync,
    ) -> Result<()> {
        let repository = self.repository;
        repository.meter.expect(self.blocks()?.len());
        let copy = |(block, links): &(u64, Vec<Link>)| {
            let hash = present(*block).map(|data| repository.cipher.hash(&format::padded(data)));
            if hash.as_ref() != links.last().map(|it| &it.hash) {
                let (at, mut data) =
                    (block * BLOCK as u64, repository.block(self.name, *block, links)?);
                data.truncate(self.size().saturating_sub(at).try_into()?);
                write(at, &data).with_context(|| format!("cannot write {}", self.name))?;
            }
            repository.meter.advance(1);
            Ok(())
        };
        for (page, link) in &self.part.pages {
            parallel(&Vec::from_iter(repository.index(self.name, *page, link)?), copy)?;
        }
        Ok(())
    }

    /// Reads everything into memory.
    pub fn content(&self) -> Result<Vec<u8>> {
        let blocks = (0..self.size().div_ceil(BLOCK as u64)).map(|block| self.block(block));
        let mut all = blocks.collect::<Result<Vec<_>>>()?.concat();
        all.truncate(self.size().try_into()?);
        Ok(all)
    }
}
