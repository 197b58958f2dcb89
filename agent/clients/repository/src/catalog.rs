//! The catalog of a series: a summary of each backup, so that lists and the retention need not read all seals.
//!
//! It is only a cache. Earlier releases do not update it, and a backup without an entry is described by its seal.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use anyhow::Result;
use serde::{Deserialize, Serialize};
use trilith_cluster::backups::BackupId;
use trilith_protocol::volumes::snapshots::Freeze;
use trilith_types::names::BackupName;

use crate::format::{Kind, Seal};
use crate::{Repository, intact, parallel};

/// The summaries of the backups of a series.
pub(crate) type Catalog = BTreeMap<BackupId, Entry>;

/// The summary of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) name: String,
    pub(crate) schedule: Option<BackupName>,
    pub(crate) freeze: Option<Freeze>,
    pub(crate) size: u64,
    pub(crate) added: u64,
    /// Whether it is in the *line*, whose backups share data only through the one before them. If two of them need a file,
    /// all between them do. Other backups can be of another history, as when a person has copied old files back.
    pub(crate) in_line: bool,
}

impl Entry {
    pub(crate) fn of(Seal { header, parts, added }: &Seal, freeze: Option<Freeze>) -> Self {
        Self {
            name: header.name(),
            schedule: header.schedule.clone(),
            freeze,
            size: parts.values().map(|it| it.size).sum(),
            added: *added,
            in_line: false,
        }
    }
}

/// The backups of a series that stay, the oldest first.
pub(crate) struct Kept<'a> {
    pub(crate) ids: &'a [BackupId],
    pub(crate) catalog: &'a Catalog,
}

impl<'a> Kept<'a> {
    pub(crate) fn in_line(&self, id: &BackupId) -> bool {
        self.catalog.get(id).is_some_and(|it| it.in_line)
    }

    /// The backup before a deleted one in the line. It needs all files of that one up to its own number.
    pub(crate) fn before(&self, deleted: &BackupId) -> Option<&'a BackupId> {
        self.ids
            .iter()
            .rfind(|id| id.number < deleted.number && self.in_line(id) && self.in_line(deleted))
    }

    /// Backups that together need all needed files with these numbers. A backup needs no file with a higher number than its own.
    pub(crate) fn sharers(&self, numbers: &RangeInclusive<u32>) -> Vec<&'a BackupId> {
        let next = self.ids.iter().find(|id| id.number > *numbers.end() && self.in_line(id));
        let others = self.ids.iter().filter(|id| {
            numbers.contains(&id.number) || (id.number > *numbers.end() && !self.in_line(id))
        });
        next.into_iter().chain(others).collect()
    }
}

pub(crate) fn path(series: &str) -> String {
    format!("catalogs/{series}")
}

impl Repository {
    /// The stored catalog, which can have entries without a backup. A damaged one is empty.
    pub(crate) fn catalog(&self, series: &str) -> Result<Catalog> {
        Ok(intact(self.load(&path(series)))?.unwrap_or_default())
    }

    /// The catalog, with an entry for each of these backups that has one or whose seal is intact.
    pub(crate) fn complete_catalog(&self, series: &str, ids: &[BackupId]) -> Result<Catalog> {
        let mut catalog = self.catalog(series)?;
        let missing = ids.iter().filter(|id| !catalog.contains_key(id)).collect::<Vec<_>>();
        let read = |id: &&BackupId| Ok(intact(self.entry(id))?.ok().map(|it| ((*id).clone(), it)));
        catalog.extend(parallel(&missing, read)?.into_iter().flatten());
        Ok(catalog)
    }

    /// Reads the summary of a backup from its seal.
    pub(crate) fn entry(&self, id: &BackupId) -> Result<Entry> {
        Ok(Entry::of(&self.seal(id)?, intact(self.load(&Kind::Freeze.path(id)))?.ok()))
    }

    /// Adds a backup that shares data with `parent`. `ids` are all others of its series.
    pub(crate) fn enter(
        &self,
        (id, entry): (&BackupId, Entry),
        parent: Option<&BackupId>,
        ids: &[BackupId],
    ) -> Result<()> {
        let mut catalog = self.complete_catalog(&id.series, ids)?;
        let deleted = self.listed(Kind::Deletion, &id.series)?;
        let known: BTreeSet<_> = ids.iter().chain(deleted.keys()).collect();
        catalog.retain(|id, _| known.contains(id));
        let last = ids.iter().rfind(|id| catalog.get(id).is_some_and(|it| it.in_line));
        for (other, it) in &mut catalog {
            // A deleted backup after the parent could be copied back.
            it.in_line &= parent.is_none_or(|parent| Some(parent) == last && other <= parent);
        }
        catalog.insert(id.clone(), Entry { in_line: true, ..entry });
        self.save(&path(&id.series), &catalog).map(drop)
    }
}
