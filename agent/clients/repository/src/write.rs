//! Makes backups.

mod chain; // the number of pieces of a block
mod disk; // copies the changed blocks of a disk
mod parent; // the backup whose data a new one shares
mod tries; // the files of interrupted backups

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io::{self, Read};
use std::sync::{Mutex, PoisonError};

use anyhow::{Result, ensure};
use trilith_cluster::backups::{BackupId, Header};
use trilith_protocol::volumes::snapshots::Freeze;

use self::parent::Parent;
use self::tries::Tries;
use crate::catalog::Entry;
use crate::cipher::SMALLEST;
use crate::format::{
    self, BLOCK, Index, Kind, Link, PAGE, Part, Seal, fingerprint, first_piece, padded,
};
use crate::{Fault, Repository, intact};

/// Each block is [due](is_due) in one of so many backups.
const COMPARE: u64 = 30;
/// The error of a backup that has met another writer.
const OVERTAKEN: &str = "another program has changed the backups meanwhile";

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
    freeze: Option<Freeze>,
    /// The newest backup when this one began.
    newest: Option<BackupId>,
    parent: Option<Parent>,
    tries: Tries,
    /// The [fingerprints](fingerprint) of the files that it needs and its parent lacks.
    needed: Vec<u64>,
    /// The sizes of the files that this try has written, by their fingerprints.
    sizes: Mutex<HashMap<u64, u64>>,
}

/// Whether a backup reads a block in any case, because the source may have missed a change.
fn is_due(block: u64, id: &BackupId) -> bool {
    (block + u64::from(id.number)).is_multiple_of(COMPARE)
}

impl Repository {
    /// The backup of a series that a job has sealed already.
    pub fn sealed(&self, series: &str, job: &str) -> Result<Option<Seal>> {
        self.ids(series)?.iter().find(|id| id.job == job).map(|id| self.seal(id)).transpose()
    }

    /// Begins a backup. With the time and the job of an interrupted one, it continues that, and must get the same data. Of
    /// other unfinished backups, it takes the blocks that have not changed since.
    pub fn begin(&self, header: Header) -> Result<Round<'_>> {
        let Header { series, created, job, .. } = header.clone();
        let newest = self.ids(&series)?.pop();
        // The files of a deleted backup may still be there, and must not look like those of a try.
        let deleted = self.listed(Kind::Deletion, &series)?;
        let number = deleted.keys().chain(&newest).map(|id| id.number).max().unwrap_or(0) + 1;
        let mut id = BackupId { series, number, created, job };
        while tries::is_taken(self, &id)? {
            id.number += 1;
        }
        let start = || -> Result<(Option<Parent>, Tries)> {
            self.prepare()?;
            let parent =
                newest.clone().map(|it| Parent::open(self, it, &id)).transpose()?.flatten();
            let base = serde_json::to_vec(&parent.as_ref().map(|it| (&it.id, &it.damage.losses)))?;
            Ok((parent, Tries::find(self, &id, &base)?))
        };
        let (parent, tries) = start().or_else(|error| {
            if tries::make_room(self, &id, &error) { start() } else { Err(error) }
        })?;
        let seal = Seal { header, parts: BTreeMap::new(), added: 0 };
        Ok(Round {
            repository: self,
            id,
            seal,
            freeze: None,
            newest,
            parent,
            tries,
            needed: Vec::new(),
            sizes: Mutex::default(),
        })
    }
}

impl Round<'_> {
    /// The backup whose unchanged data this one shares.
    pub fn parent(&self) -> Option<&BackupId> {
        self.parent.as_ref().map(|it| &it.id)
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
            let link = self.link(&data);
            first_piece(&data, |it| self.put_piece(&link.piece(name, block, 0), it))?;
            self.repository.meter.advance(1);
            pages.entry(block / PAGE).or_default().insert(block, vec![link]);
        }
        for (page, index) in pages {
            let link = self.put_index(name, page, &index)?;
            self.needed.extend(self.own_files((name, page), &link, &index));
            part.pages.insert(page, link);
        }
        self.seal.parts.insert(name.into(), part);
        Ok(())
    }

    /// Stores the state of the VM's file systems, for lists.
    pub fn note(&mut self, freeze: Freeze) -> Result<()> {
        self.freeze = Some(freeze);
        self.repository.save(&Kind::Freeze.path(&self.id), &freeze).map(drop)
    }

    /// Checks that the store has the parent, and all new files with their sizes, and makes the backup valid.
    pub fn seal(mut self) -> Result<Seal> {
        let (repository, folder) = (self.repository, tries::folder(&self.id));
        self.needed.sort_unstable();
        self.needed.dedup();
        let place = |path: &str| self.needed.binary_search(&fingerprint(path)).ok();
        let mut is_there = vec![false; self.needed.len()];
        let sizes = self.sizes.get_mut().unwrap_or_else(PoisonError::into_inner);
        for file in repository.walk(&folder) {
            let (path, size) = file?;
            if let Some(at) = place(&path) {
                // A server that has crashed meanwhile answers again, and may have lost content.
                let written = sizes.get(&fingerprint(&path)).copied();
                ensure!(size >= written.unwrap_or(SMALLEST), Fault::Damaged(path));
                is_there[at] = true;
                self.seal.added += size;
            }
        }
        ensure!(!is_there.contains(&false), Fault::Missing(format!("{folder}/…")));
        self.parent.as_ref().map(|it| it.check(repository)).transpose()?;
        let ids = repository.ids(&self.id.series)?;
        ensure!(ids.last() == self.newest.as_ref(), OVERTAKEN);
        repository.enter((&self.id, Entry::of(&self.seal, self.freeze)), self.parent(), &ids)?;
        repository.save(&Kind::Seal.path(&self.id), &self.seal)?;
        self.parent.as_ref().map(|it| it.confirm(repository, &self.id)).transpose()?;
        // If this fails, the unused files of earlier tries stay until a sweep.
        let _ = tries::remove(repository, &self.id, |path| place(path).is_none());
        Ok(self.seal)
    }

    /// The index of the page follows in the same folder, and makes the piece durable.
    fn put_piece(&self, path: &str, piece: &[&[u8]]) -> Result<()> {
        self.repository.send(path, piece, false).map(|size| self.note_size(path, size))
    }

    fn note_size(&self, path: &str, size: u64) {
        self.sizes.lock().unwrap_or_else(PoisonError::into_inner).insert(fingerprint(path), size);
    }

    /// Whether a piece of an earlier try has its content. A crash of the store may have ended that try.
    fn can_reuse(&self, path: &str) -> Result<bool> {
        let repository = self.repository;
        Ok(!repository.store.can_lose_content() || intact(repository.get(path))?.is_ok())
    }

    fn put_index(&self, name: &str, page: u64, index: &Index) -> Result<Link> {
        // A backup can take days, and must not continue with a key that was replaced meanwhile.
        self.repository.check_key()?;
        let text = serde_json::to_vec(index)?;
        let link = self.link(&text);
        let path = link.index(name, page);
        self.note_size(&path, self.repository.put(&path, &text)?);
        Ok(link)
    }

    /// The fingerprints of those files of a page that a try of this backup has written.
    fn own_files(&self, (name, page): (&str, u64), link: &Link, index: &Index) -> Vec<u64> {
        let folder = tries::folder(&self.id) + "/";
        let all = format::pieces(name, index).chain([link.index(name, page)]);
        all.filter(|path| path.starts_with(&folder)).map(|path| fingerprint(&path)).collect()
    }

    /// The link to a new index or block with this content.
    fn link(&self, content: &[u8]) -> Link {
        Link { from: self.id.clone(), hash: self.repository.cipher.hash(content) }
    }
}
