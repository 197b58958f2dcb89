//! Deletes backups. A deletion is recorded before the seal is removed, so its data is freed even after an interruption.
//!
//! A backup refers only to its own files and to those that its parent needs, and the retention keeps the newest backup. So it
//! needs no lock against a backup that begins later.

use std::collections::BTreeSet;

use anyhow::Result;
use trilith_cluster::backups::BackupId;
use trilith_types::backups::Keep;
use trilith_types::names::BackupName;

use crate::format::{Kind, Part, Seal};
use crate::free::Remains;
use crate::store::may_pass;
use crate::{Fault, Repository, intact, kind};

impl Repository {
    /// Applies a retention to the backups that a schedule has made of a series. Damaged ones do not count, so they never
    /// replace an intact one; they are deleted as if all counted.
    pub fn prune(&self, series: &str, schedule: Option<&BackupName>, keep: Keep) -> Result<()> {
        let (ids, damaged) = (self.ids(series)?, self.damaged(series)?);
        let catalog = self.complete_catalog(series, &ids)?;
        let is_own =
            |id: &&BackupId| catalog.get(id).and_then(|it| it.schedule.as_ref()) == schedule;
        let all = ids.iter().filter(is_own).collect::<Vec<_>>();
        let is_good = |id: &&BackupId| catalog.contains_key(id) && !damaged.contains(id);
        let mut expired = all.iter().copied().collect::<BTreeSet<_>>();
        for backups in [all.iter().copied().filter(is_good).collect(), all] {
            let kept = keep.keeps(&backups.iter().map(|id| id.created).collect::<Vec<_>>());
            for (id, _) in backups.iter().zip(kept).filter(|(_, is_kept)| *is_kept) {
                expired.remove(id);
            }
        }
        self.delete_all(series, expired)
    }

    /// Deletes a backup. It is no error if it is gone.
    pub fn delete(&self, id: &BackupId) -> Result<()> {
        self.delete_all(&id.series, [id].into())
    }

    /// Completes the interrupted deletions of all series, also of those that get no more backups. No backup of a VM may run.
    pub fn complete_deletions(&self) -> Result<()> {
        let all = self.series_with(Kind::Deletion)?;
        all.iter().map(|series| self.free(series, Vec::new())).fold(Ok(()), Result::and)
    }

    fn delete_all(&self, series: &str, ids: BTreeSet<&BackupId>) -> Result<()> {
        let mut unrecorded = Vec::new();
        for id in ids {
            let remains = match intact(self.seal(id))? {
                Err(Fault::Unsealed) if self.has(&Kind::Deletion.path(id))? => continue,
                Ok(seal) => self.remains(id, seal)?,
                // Without a seal, an earlier try may have left its data.
                Err(_) => None,
            };
            let record = || self.save(&Kind::Deletion.path(id), &remains);
            // Deletions must work on a full store, which can answer with any error.
            let failure = match record() {
                Err(error) if kind(&error).is_some_and(may_pass) => return Err(error),
                recorded => recorded.err(),
            };
            self.remove([Kind::Seal.path(id)])?;
            if failure.is_some() && record().is_err() {
                unrecorded.push(id.clone());
            }
        }
        self.free(series, unrecorded)
    }

    /// A lost index would look like one whose pieces are freed already, so it needs a sweep.
    fn remains(&self, id: &BackupId, Seal { parts, .. }: Seal) -> Result<Remains> {
        let damage = self.damage(id)?;
        let lacks_index = |(name, part): (&String, &Part)| {
            part.pages.keys().any(|page| damage.has_page(name, part, *page))
        };
        Ok((!damage.is_total() && !parts.iter().any(lacks_index)).then_some(parts))
    }
}
