//! The known damage of backups. The next backup of a series sends the damaged blocks again, and shares all others.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anyhow::Result;
use serde::{Deserialize, Serialize};
use trilith_cluster::backups::BackupId;

use crate::format::{Kind, Part};
use crate::{Fault, Repository, intact, parallel};

/// The size of the file of a [`Check`] without a problem, in bytes: 34 of JSON, 9 of zstd, and 40 of the encryption. A problem
/// names a path, so its file is larger.
const WITHOUT_PROBLEM: u64 = 83;

/// The result of a verification.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Check {
    /// In seconds since 1970-01-01 UTC; 0: it is not known.
    pub(crate) time: u64,
    pub(crate) problem: Option<String>,
}

/// The damaged blocks of each part.
pub(crate) type Losses = BTreeMap<String, BTreeSet<u64>>;

/// The damage of a backup. The default is none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Damage {
    /// The first fault, for people.
    pub(crate) problem: Option<String>,
    /// If this is empty in spite of a problem, any block may be damaged.
    pub(crate) losses: Losses,
}

impl Damage {
    /// Damage of an unknown extent.
    pub(crate) fn total(fault: &Fault) -> Self {
        Self { problem: Some(fault.to_string()), losses: Losses::new() }
    }

    pub(crate) fn is_total(&self) -> bool {
        self.problem.is_some() && self.losses.is_empty()
    }

    pub(crate) fn add(&mut self, part: &str, blocks: impl IntoIterator<Item = u64>, problem: &str) {
        for block in blocks {
            self.problem.get_or_insert_with(|| problem.into());
            self.losses.entry(part.into()).or_default().insert(block);
        }
    }

    /// The damaged blocks of a part in this range.
    pub(crate) fn blocks(&self, part: &str, range: Range<u64>) -> BTreeSet<u64> {
        self.losses.get(part).map_or_default(|it| it.range(range).copied().collect())
    }

    /// Whether it includes a whole page, whose index may then be damaged.
    pub(crate) fn has_page(&self, name: &str, part: &Part, page: u64) -> bool {
        self.losses
            .get(name)
            .is_some_and(|lost| part.blocks(page).all(|block| lost.contains(&block)))
    }

    /// Whether it includes all of another damage.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        let has = |(part, blocks): (&String, &BTreeSet<u64>)| {
            self.losses.get(part).is_some_and(|own| own.is_superset(blocks))
        };
        !other.is_total() && other.losses.iter().all(has)
    }
}

impl Repository {
    /// The result of the last verification of a backup. One that cannot be read may have named a problem, so it is one.
    pub(crate) fn check(&self, id: &BackupId) -> Result<Option<Check>> {
        Ok(match intact(self.load(&Kind::Check.path(id)))? {
            Ok(check) => Some(check),
            Err(Fault::Missing(_)) => None,
            Err(fault) => Some(Check { time: 0, problem: Some(fault.to_string()) }),
        })
    }

    /// The backups of a series that are known to be damaged.
    pub(crate) fn damaged(&self, series: &str) -> Result<BTreeSet<BackupId>> {
        let mut all = self.listed(Kind::Check, series)?;
        all.retain(|_, size| *size > WITHOUT_PROBLEM);
        let damaged = parallel(&all.into_keys().collect::<Vec<_>>(), |id| {
            Ok(self.check(id)?.and_then(|it| it.problem).map(|_| id.clone()))
        })?;
        Ok(damaged.into_iter().flatten().collect())
    }

    /// The stored damage of a backup. The verifications of earlier releases have not stored its extent.
    pub(crate) fn damage(&self, id: &BackupId) -> Result<Damage> {
        let Some(Check { time, problem: problem @ Some(_) }) = self.check(id)? else {
            return Ok(Damage::default());
        };
        let stored = intact(self.load::<(u64, Losses)>(&Kind::Losses.path(id)))?.ok();
        let losses = stored.filter(|(of, _)| *of == time).map(|(_, losses)| losses);
        Ok(Damage { problem, losses: losses.unwrap_or_default() })
    }

    /// Stores the result of a verification.
    pub(crate) fn record(&self, id: &BackupId, time: u64, damage: &Damage) -> Result<()> {
        if damage.problem.is_some() {
            self.save(&Kind::Losses.path(id), &(time, &damage.losses))?;
        }
        self.save(&Kind::Check.path(id), &Check { time, problem: damage.problem.clone() }).map(drop)
    }
}
