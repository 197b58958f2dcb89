//! Makes backups.
//!
//! The names of the files contain their hashes. So a backup that begins again finds all finished work in the list of its
//! folder, and reads none of it again.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};

use anyhow::{Context as _, Result, bail};
use trilith_core::cluster::backups::{BackupId, Header};
use trilith_core::cluster::vms::snapshots::freezes::Freeze;

use crate::format::{
    self, BLOCK, Index, Link, PAGE, Part, Seal, difference, is_empty, padded, weight,
};
use crate::store::Files;
use crate::{Fault, Repository, intact, parallel};

/// The most pieces of a block, each of which a restore must read.
const DEEPEST: usize = 32;
/// Each backup whose number is a multiple of this reads all blocks, in case the source has missed a change.
const COMPARE: u32 = 30;

/// A disk that does not change. Its *base* is its content at about the time of the [parent](Round::parent).
pub trait Source: Sync {
    /// The size in bytes.
    fn size(&self) -> u64;
    /// The blocks that may have other data than zeros.
    fn allocated(&self) -> io::Result<BTreeSet<u64>>;
    /// The blocks that may differ from the base; `None`: there is no base.
    fn changed(&self) -> io::Result<Option<BTreeSet<u64>>>;
    /// The blocks that may differ from the base that the next backup will have.
    fn unsettled(&self) -> io::Result<BTreeSet<u64>>;
    /// Reads a block. The last one may be shorter.
    fn read(&self, block: u64) -> io::Result<Vec<u8>>;
    /// Reads a block of the base, if possible. It is used only if it has the hash that the parent names.
    fn read_base(&self, block: u64) -> Option<Vec<u8>>;
}

/// A backup without its seal.
pub struct Round<'a> {
    repository: &'a Repository,
    id: BackupId,
    seal: Seal,
    parent: Option<(BackupId, Seal)>,
    /// The files of earlier tries.
    found: Files,
    /// The files in the folder of this backup that it needs.
    needed: BTreeSet<String>,
}

impl Repository {
    /// The backup of a series that a job has sealed already.
    pub fn sealed(&self, series: &str, job: &str) -> Result<Option<Seal>> {
        self.ids(Some(series))?.iter().find(|id| id.job == job).map(|id| self.seal(id)).transpose()
    }

    /// Begins a backup. With the time and the job of an interrupted one, it continues that, and must get the same data.
    /// Other unfinished backups of the series are removed.
    pub fn begin(&self, header: Header) -> Result<Round<'_>> {
        let Header { series, created, job, .. } = header.clone();
        let newest = self.ids(Some(&series))?.pop();
        let number = newest.as_ref().map_or(1, |id| id.number + 1);
        let all = self.files(&format!("data/{series}/{number}"))?;
        let id = BackupId { series, number, created, job };
        let parent = newest.map(|id| self.usable(id)).transpose()?.flatten();
        // Pieces fit only the parent for which they were made, and a verification may have found it damaged since.
        let note = format!("{}/parent-{}", format::folder(&id), parent.is_some());
        let is_own =
            |path: &str| all.contains_key(&note) && path.starts_with(&(format::folder(&id) + "/"));
        let (found, stale): (Files, Files) =
            all.clone().into_iter().partition(|(path, _)| is_own(path));
        self.remove(stale.into_keys())?;
        self.prepare()?;
        self.put(&note, &[])?;
        let seal = Seal { header, parts: BTreeMap::new(), added: 0 };
        Ok(Round { repository: self, id, seal, parent, found, needed: BTreeSet::new() })
    }

    /// A backup with its seal, unless it is known to be damaged.
    fn usable(&self, id: BackupId) -> Result<Option<(BackupId, Seal)>> {
        let is_good = self.check(&id)?.is_none_or(|check| check.problem.is_none());
        Ok(intact(self.seal(&id))?.ok().filter(|_| is_good).map(|seal| (id, seal)))
    }
}

impl Round<'_> {
    /// The backup whose unchanged data this one shares.
    pub fn parent(&self) -> Option<&BackupId> {
        self.parent.as_ref().map(|(id, _)| id)
    }

    /// Adds a disk. Only its changed sectors are written.
    pub fn copy(&mut self, name: &str, source: &dyn Source) -> Result<()> {
        let old = self.parent.as_ref().and_then(|(_, seal)| seal.parts.get(name)).cloned();
        let trusts = old.as_ref().is_some_and(|old| old.size <= source.size())
            && !self.id.number.is_multiple_of(COMPARE);
        let (old, changed) =
            (old.unwrap_or_default(), if trusts { source.changed()? } else { None });
        let is_whole = changed.is_none();
        let (blocks, mut pages) = match changed {
            Some(changed) => (&changed | &old.unsettled, old.pages.clone()),
            None => (source.allocated()?, BTreeMap::new()),
        };
        let blocks = Vec::from_iter(blocks);
        self.repository.meter.expect(blocks.len());
        for blocks in blocks.chunk_by(|one, other| one / PAGE == other / PAGE) {
            let page = blocks[0] / PAGE;
            let link = self.page((name, source), blocks, old.pages.get(&page), is_whole)?;
            pages.remove(&page);
            pages.extend(link.map(|link| (page, link)));
        }
        self.seal.parts.insert(
            name.into(),
            Part { size: source.size(), pages, unsettled: source.unsettled()? },
        );
        Ok(())
    }

    /// Adds a file as a whole.
    pub fn add(&mut self, name: &str, mut file: impl Read) -> Result<()> {
        let (mut part, mut pages) = (Part::default(), BTreeMap::<u64, Index>::new());
        for block in 0.. {
            let mut data = Vec::new();
            match file.by_ref().take(BLOCK as u64).read_to_end(&mut data)? {
                0 => break,
                length => part.size += length as u64,
            }
            let data = padded(data);
            let link = self.link(self.repository.cipher.hash(&data));
            self.repository.put(&link.piece(name, block, 0), &difference(None, &data))?;
            self.repository.meter.advance(1);
            pages.entry(block / PAGE).or_default().insert(block, vec![link]);
        }
        for (page, index) in pages {
            part.pages.insert(page, self.put_index(name, page, &index)?);
        }
        self.seal.parts.insert(name.into(), part);
        Ok(())
    }

    /// Stores the state of the VM's file systems, for lists.
    pub fn note(&self, freeze: Freeze) -> Result<()> {
        self.repository.save(&format::freeze_path(&self.id), &freeze).map(drop)
    }

    /// Checks that the store has all new files and the parent, and makes the backup valid.
    pub fn seal(mut self) -> Result<Seal> {
        let files = self.repository.files(&format::folder(&self.id))?;
        if let Some(path) = self.needed.iter().find(|path| !files.contains_key(*path)) {
            bail!(Fault::Missing(path.clone()));
        }
        if let Some(parent) = self.parent() {
            self.repository.seal(parent).context("cannot read the backup before this one")?;
        }
        self.seal.added = files.values().sum();
        self.repository.save(&format::seal_path(&self.id), &self.seal)?;
        // The next deletion removes them if this fails.
        let _ = self.repository.remove(files.into_keys().filter(|it| !self.needed.contains(it)));
        Ok(self.seal)
    }

    /// Copies blocks of one page, and returns its index unless it is empty. `is_whole`: all other blocks are empty.
    fn page(
        &mut self,
        (name, source): (&str, &dyn Source),
        blocks: &[u64],
        old: Option<&Link>,
        is_whole: bool,
    ) -> Result<Option<Link>> {
        let (page, repository) = (blocks[0] / PAGE, self.repository);
        if let Some(link) = self.finished(|link| link.index(name, page)) {
            self.need(name, page, &link, &repository.index(name, page, &link)?);
            repository.meter.advance(blocks.len());
            return Ok(Some(link));
        }
        let before = old.map(|link| repository.index(name, page, link)).transpose();
        let before = before.context("cannot read the backup before this one; after `trilith backup verify`, a damaged one is not used")?.unwrap_or_default();
        let mut index = if is_whole { Index::new() } else { before.clone() };
        index.extend(parallel(blocks, |block| {
            let links =
                self.block((name, source), *block, before.get(block).map_or(&[], Vec::as_slice))?;
            repository.meter.advance(1);
            Ok((*block, links))
        })?);
        index.retain(|_, links| !links.is_empty());
        if index == before {
            return Ok(old.cloned());
        }
        (!index.is_empty()).then(|| self.put_index(name, page, &index)).transpose()
    }

    /// Copies a block that has these pieces in the parent, and returns its pieces.
    fn block(
        &self,
        (name, source): (&str, &dyn Source),
        block: u64,
        old: &[Link],
    ) -> Result<Vec<Link>> {
        let finished = |depth| {
            Some([&old[..depth], &[self.finished(|it| it.piece(name, block, depth))?]].concat())
        };
        if let Some(links) = (0..=old.len()).find_map(finished) {
            return Ok(links);
        }
        let data = padded(source.read(block).with_context(|| format!("cannot read {name}"))?);
        if is_empty(&data) {
            return Ok(Vec::new());
        }
        let Repository { cipher, .. } = self.repository;
        let link = self.link(cipher.hash(&data));
        if old.last().is_some_and(|last| last.hash == link.hash) {
            return Ok(old.to_vec());
        }
        // One piece replaces a long row of small ones.
        let kept = if old.len() < DEEPEST { old } else { &old[..1] };
        let base = kept.last().and_then(|last| {
            let local =
                source.read_base(block).map(padded).filter(|it| cipher.hash(it) == last.hash);
            local.or_else(|| self.repository.block(name, block, kept).ok())
        });
        // A whole block frees the older pieces, so it may be a little larger.
        let whole = difference(None, &data);
        let change = base
            .map(|base| difference(Some(&base), &data))
            .filter(|it| weight(it) * 17 < weight(&whole) * 16);
        let (kept, piece) = change.map_or((&[][..], whole), |change| (kept, change));
        self.repository.put(&link.piece(name, block, kept.len()), &piece)?;
        Ok([kept, &[link]].concat())
    }

    fn put_index(&mut self, name: &str, page: u64, index: &Index) -> Result<Link> {
        let text = serde_json::to_vec(index)?;
        let link = self.link(self.repository.cipher.hash(&text));
        self.repository.put(&link.index(name, page), &text)?;
        self.need(name, page, &link, index);
        Ok(link)
    }

    fn need(&mut self, name: &str, page: u64, link: &Link, index: &Index) {
        let (all, folder) =
            (format::pieces(name, index).chain([link.index(name, page)]), format::folder(&self.id));
        self.needed.extend(all.filter(|path| path.starts_with(&folder)));
    }

    fn link(&self, hash: String) -> Link {
        Link { from: self.id.clone(), hash }
    }

    /// The file of an earlier try that has this path, with any hash.
    fn finished(&self, path: impl Fn(&Link) -> String) -> Option<Link> {
        let begin = path(&self.link(String::new()));
        let (found, _) = self.found.range(begin.clone()..).next()?;
        Some(self.link(found.strip_prefix(&begin)?.to_owned()))
    }
}
