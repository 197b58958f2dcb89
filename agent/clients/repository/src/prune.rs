//! Deletes backups, and the data that no other one needs.
//!
//! A backup refers only to its own files and to those that its parent needs, and the retention keeps the newest backup. So it
//! needs no lock against a backup that begins later.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};
use trilith_core::cluster::backups::BackupId;
use trilith_core::types::backups::Keep;
use trilith_core::types::names::BackupName;

use crate::{Repository, format, parallel};

impl Repository {
    /// Applies a retention to the backups that a schedule has made of a series. Damaged ones do not count, so they never
    /// replace an intact one; they are deleted as if all counted.
    pub fn prune(&self, series: &str, schedule: Option<&BackupName>, keep: Keep) -> Result<()> {
        let all = parallel(&self.ids(Some(series))?, |id| self.describe(id))?;
        let all: Vec<_> =
            all.iter().flatten().filter(|it| it.schedule.as_ref() == schedule).collect();
        let mut expired: BTreeSet<&BackupId> = all.iter().map(|it| &it.id).collect();
        for backups in [all.iter().copied().filter(|it| it.problem.is_none()).collect(), all] {
            let kept = keep.keeps(&backups.iter().map(|it| it.id.created).collect::<Vec<_>>());
            for (backup, _) in backups.iter().zip(kept).filter(|(_, is_kept)| *is_kept) {
                expired.remove(&backup.id);
            }
        }
        self.delete(&Vec::from_iter(expired))
    }

    /// Deletes backups of one series. It is no error if they are gone.
    pub fn delete(&self, ids: &[&BackupId]) -> Result<()> {
        let Some(BackupId { series, number, .. }) = ids.iter().max() else { return Ok(()) };
        for path in [format::seal_path, format::check_path, format::freeze_path] {
            self.remove(ids.iter().map(|id| path(id)))?;
        }
        let (mut unused, left) = (self.files(&format!("data/{series}"))?, self.ids(Some(series))?);
        // A higher number is that of a backup without a seal yet.
        let highest = left.last().map_or(0, |id| id.number).max(*number);
        unused.retain(|path, _| {
            path.split('/')
                .nth(2)
                .and_then(|it| it.parse().ok())
                .is_some_and(|it: u32| it <= highest)
        });
        let mut seen = BTreeSet::new();
        for id in &left {
            let needed = self.needs(id, &mut seen, |path| {
                unused.remove(&path);
            });
            needed.with_context(|| {
                format!("no space is freed until the backup {id} can be read or is deleted")
            })?;
        }
        self.remove(unused.into_keys())
    }

    /// Calls a function for each file that a backup needs, except for those of the indexes in `seen`.
    fn needs(
        &self,
        id: &BackupId,
        seen: &mut BTreeSet<String>,
        mut each: impl FnMut(String),
    ) -> Result<()> {
        for (name, part) in self.seal(id)?.parts {
            let pages: Vec<_> = part
                .pages
                .iter()
                .filter(|(page, link)| seen.insert(link.index(&name, **page)))
                .collect();
            pages.iter().map(|(page, link)| link.index(&name, **page)).for_each(&mut each);
            for pages in pages.chunks(crate::pace::THREADS) {
                let indexes = parallel(pages, |(page, link)| self.index(&name, **page, link))?;
                indexes.iter().flat_map(|index| format::pieces(&name, index)).for_each(&mut each);
            }
        }
        Ok(())
    }
}
