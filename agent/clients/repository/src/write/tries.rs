//! The files of earlier tries of a backup. All tries have the same number, also those of other jobs and other snapshots, and
//! the name of each file has its hash. So no finished upload is repeated.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;

use anyhow::Result;
use trilith_core::cluster::backups::BackupId;

use crate::Repository;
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

/// The folder with all tries of a backup.
pub(super) fn folder(id: &BackupId) -> String {
    format!("data/{}/{}", id.series, id.number)
}

/// Removes the other tries of a backup if this error shows that the store is still full. They could block it for ever. Returns
/// whether it has done that.
pub(super) fn make_room(repository: &Repository, id: &BackupId, error: &anyhow::Error) -> bool {
    let own = format::folder(id) + "/";
    let is_other = |path: &str| !path.starts_with(&own) && File::at(path).is_some();
    matches!(crate::kind(error), Some(ErrorKind::StorageFull | ErrorKind::QuotaExceeded))
        && repository.remove_below(&folder(id), is_other).is_ok()
}

impl Tries {
    /// Finds the earlier tries. `base` identifies the usable data of the parent. Indexes and pieces with changes fit only the
    /// base for which they were made, so they are removed if it has changed.
    pub(super) fn find(repository: &Repository, id: &BackupId, base: &str) -> Result<Self> {
        let (folder, mut all) = (folder(id), BTreeMap::<_, BTreeSet<_>>::new());
        let note = format!("{folder}/base-{base}");
        let fits = repository.has(&note)?;
        repository.remove_below(&folder, |path| {
            let file = File::at(path).filter(|it| fits || matches!(it.piece, Some((_, 0))));
            let Some(File { link, part, page, piece: _ }) = file else { return path != note };
            all.entry((part, page)).or_default().insert(format::folder(&link.from));
            false
        })?;
        repository.put(&note, &[])?;
        Ok(Self(all))
    }

    pub(super) fn page(&self, repository: &Repository, part: &str, page: u64) -> Result<Found> {
        let mut found = Found::default();
        for folder in self.0.get(&(part.into(), page)).into_iter().flatten() {
            for file in repository.walk(&format!("{folder}/{part}/{page}")) {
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
