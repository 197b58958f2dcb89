//! Lists backups.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use trilith_cluster::backups::{Backup, BackupId, FILES, STATE};
use trilith_types::names::VmId;

use crate::catalog::Entry;
use crate::format::Kind;
use crate::{Fault, Repository, intact, parallel};

impl Repository {
    /// The names of all series that have backups.
    pub fn series(&self) -> Result<Vec<String>> {
        self.series_with(Kind::Seal)
    }

    pub(crate) fn series_with(&self, kind: Kind) -> Result<Vec<String>> {
        let folder = kind.folder();
        let mut all =
            self.store.folders(folder).with_context(|| format!("cannot list {folder}"))?;
        all.sort();
        Ok(all)
    }

    /// The sealed backups of a series, the oldest first.
    pub fn ids(&self, series: &str) -> Result<Vec<BackupId>> {
        Ok(self.listed(Kind::Seal, series)?.into_keys().collect())
    }

    /// The backups of a series that have a file of this kind, with its size.
    pub(crate) fn listed(&self, kind: Kind, series: &str) -> Result<BTreeMap<BackupId, u64>> {
        let folder = format!("{}/{series}", kind.folder());
        let all =
            self.walk(&folder).map(|file| file.map(|(path, size)| Some((kind.id(&path)?, size))));
        all.filter_map(Result::transpose).collect()
    }

    /// All backups of the series that have one of these IDs, or whose newest backup has one of these names. Without any, the
    /// newest backup of each series.
    pub fn list(&self, wanted: &[String]) -> Result<Vec<Backup>> {
        let is_series = |it: &String| {
            [STATE, FILES].contains(&it.as_str()) || VmId::try_from(it.clone()).is_ok()
        };
        let all = match wanted {
            [] => return Ok(self.survey()?.0),
            [only] if is_series(only) => wanted.to_vec(),
            _ => self.series()?,
        };
        let matches = parallel(&all, |series| {
            Ok(wanted.contains(series) || self.name(series)?.is_some_and(|it| wanted.contains(&it)))
        })?;
        let mut backups = Vec::new();
        for (series, _) in all.iter().zip(matches).filter(|(_, matches)| *matches) {
            let (ids, catalog) = (self.ids(series)?, self.catalog(series)?);
            // The seal of the newest one is always read, which shows its damage.
            let entry = |id: &BackupId| catalog.get(id).filter(|_| Some(id) != ids.last());
            backups
                .extend(parallel(&ids, |id| self.describe(id, entry(id)))?.into_iter().flatten());
        }
        Ok(backups)
    }

    /// The newest backup of each series, and the number of all backups. [`FILES`] changes without jobs, and does not count.
    pub fn survey(&self) -> Result<(Vec<Backup>, usize)> {
        let all = parallel(&self.series()?, |series| {
            let ids = self.ids(series)?;
            Ok((self.newest(&ids)?, if series == FILES { 0 } else { ids.len() }))
        })?;
        let count = all.iter().map(|(_, count)| count).sum();
        Ok((all.into_iter().filter_map(|(newest, _)| newest).collect(), count))
    }

    /// The name in the newest backup of a series.
    fn name(&self, series: &str) -> Result<Option<String>> {
        Ok(match self.catalog(series)?.pop_last() {
            Some((_, entry)) => Some(entry.name),
            None => self.newest(&self.ids(series)?)?.map(|it| it.name),
        })
    }

    /// The newest backup of a series. If its seal is damaged, it gets the name from an older one.
    fn newest(&self, ids: &[BackupId]) -> Result<Option<Backup>> {
        let mut all = ids.iter().rev().filter_map(|id| self.describe(id, None).transpose());
        let Some(mut newest) = all.next().transpose()? else { return Ok(None) };
        if newest.problem.is_some() && newest.name == newest.id.series {
            newest.name =
                all.flatten().find(|it| it.name != it.id.series).map_or(newest.name, |it| it.name);
        }
        Ok(Some(newest))
    }

    /// A backup for a list, from its entry in the catalog or else from its seal; `None`: it was deleted meanwhile.
    pub(crate) fn describe(&self, id: &BackupId, entry: Option<&Entry>) -> Result<Option<Backup>> {
        let (verified, problem) = match self.check(id)? {
            Some(check) => (Some(check.time).filter(|time| *time > 0), check.problem),
            None => (None, None),
        };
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
        Ok(match intact(entry.cloned().map_or_else(|| self.entry(id), Ok))? {
            Ok(Entry { name, schedule, freeze, size, added, in_line: _ }) => {
                Some(Backup { name, schedule, freeze, size, added, ..bare })
            }
            Err(Fault::Unsealed) => None,
            Err(fault) => Some(Backup { problem: Some(fault.to_string()), ..bare }),
        })
    }
}
