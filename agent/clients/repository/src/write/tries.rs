//! The files of earlier tries of a backup. All tries have the same number, also those of other jobs and other snapshots, and
//! the name of each file has its hash. So no finished upload is repeated.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;

use anyhow::{Context as _, Result, ensure};
use trilith_cluster::backups::{BackupId, FILES};

use super::OVERTAKEN;
use crate::Repository;
use crate::cipher::Key;
use crate::format::{self, File, Link};

/// The tries that have left files, by part and page.
pub(super) struct Tries(BTreeMap<(String, u64), BTreeSet<String>>);

/// The files of all tries for one page.
#[derive(Default)]
pub(super) struct Found {
    pub(super) indexes: Vec<Link>,
    /// The pieces of each block, with their depths.
    pub(super) pieces: BTreeMap<u64, Vec<(usize, Link)>>,
}

/// The folder with all tries of a backup. Those of [`FILES`] can run at the same time, so each has its own.
pub(super) fn folder(id: &BackupId) -> String {
    if id.series == FILES {
        format::folder(id)
    } else {
        format!("data/{}/{}", id.series, id.number)
    }
}

/// Whether a file marks its folder as that of an unfinished backup. Earlier releases have used the second name.
fn is_note(path: &str) -> bool {
    path.rsplit('/')
        .next()
        .is_some_and(|name| name.starts_with("base-") || name.starts_with("parent-"))
}

/// Whether the folder of a backup has the files of one that was sealed. Its seal may return, as while a person copies files
/// back, or it was deleted because these files are damaged.
pub(super) fn is_taken(repository: &Repository, id: &BackupId) -> Result<bool> {
    let (folder, mut has_files) = (folder(id), false);
    for file in repository.walk(&folder) {
        if is_note(&file?.0) {
            return Ok(false);
        }
        has_files = true;
    }
    Ok(has_files)
}

/// Removes files of the tries of a backup, unless another program has sealed one of them meanwhile.
pub(super) fn remove(
    repository: &Repository,
    id: &BackupId,
    matches: impl FnMut(&str) -> bool,
) -> Result<()> {
    let is_rival = |other: &BackupId| other.number >= id.number && other != id;
    ensure!(!repository.ids(&id.series)?.iter().any(is_rival), OVERTAKEN);
    repository.remove_below(&folder(id), matches)
}

/// Removes the other tries of a backup if this error shows that the store is still full. They could block it for ever. Returns
/// whether it has done that.
pub(super) fn make_room(repository: &Repository, id: &BackupId, error: &anyhow::Error) -> bool {
    let own = format::folder(id) + "/";
    matches!(crate::kind(error), Some(ErrorKind::StorageFull | ErrorKind::QuotaExceeded))
        && remove(repository, id, |path| !path.starts_with(&own) && !is_note(path)).is_ok()
}

impl Tries {
    /// Finds the earlier tries. `base` identifies the usable data of the parent. Indexes and pieces with changes fit only the
    /// base for which they were made, so they are removed if it has changed.
    pub(super) fn find(repository: &Repository, id: &BackupId, base: &[u8]) -> Result<Self> {
        let note_of = |key: &Key| format!("{}/base-{}", folder(id), key.hash(base));
        let note = note_of(&repository.cipher.present);
        let mut fits = repository.look(&note)?.is_none();
        for key in &repository.cipher.former {
            fits = fits || repository.look(&note_of(key))?.is_none();
        }
        let (mut all, mut outdated) = (BTreeMap::<_, BTreeSet<_>>::new(), Vec::new());
        remove(repository, id, |path| {
            outdated.extend((is_note(path) && path != note).then(|| path.to_owned()));
            let file = File::at(path).filter(|it| fits || matches!(it.piece, Some((_, 0))));
            let Some(File { link, part, page, piece: _ }) = file else { return !is_note(path) };
            all.entry((part, page)).or_default().insert(format::folder(&link.from));
            false
        })?;
        repository.put(&note, &[])?;
        repository.remove(outdated)?;
        Ok(Self(all))
    }

    pub(super) fn page(&self, repository: &Repository, part: &str, page: u64) -> Result<Found> {
        let mut found = Found::default();
        for folder in self.0.get(&(part.into(), page)).into_iter().flatten() {
            let folder = format!("{folder}/{part}/{page}");
            // The try may have ended before its index.
            repository.store.settle(&folder).with_context(|| format!("cannot sync {folder}"))?;
            for file in repository.walk(&folder) {
                found.add(&file?.0);
            }
        }
        Ok(found)
    }
}

impl Found {
    fn add(&mut self, path: &str) {
        let Some(File { link, piece, .. }) = File::at(path) else { return };
        match piece {
            Some((block, depth)) => self.pieces.entry(block).or_default().push((depth, link)),
            None => self.indexes.push(link),
        }
    }
}
