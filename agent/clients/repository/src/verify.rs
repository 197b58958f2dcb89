//! Reads all data of backups, and compares it with its hashes.

use anyhow::Result;
use serde::{Deserialize, Serialize};
use trilith_core::cluster::backups::{Backup, BackupId};

use crate::format::{self, Index, Seal};
use crate::{Fault, Repository, intact, parallel};

/// The result of a verification.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Check {
    /// In seconds since 1970-01-01 UTC.
    pub(crate) time: u64,
    pub(crate) problem: Option<String>,
}

impl Repository {
    /// Verifies all backups, and returns the damaged ones. With a `time`, each result is stored, and a verification with the
    /// same time continues after it. The next backup shares no data with a damaged one.
    pub fn verify(&self, time: Option<u64>) -> Result<Vec<Backup>> {
        let (mut damaged, mut good) = (Vec::new(), None);
        let mut ids = self.ids(None)?;
        ids.reverse();
        while let Some(id) = ids.pop() {
            let problem = self.verify_one(&id, time, &mut good)?;
            if problem.is_none() {
                continue;
            }
            damaged.extend(self.describe(&id)?.map(|backup| Backup { problem, ..backup }));
            // A backup that was made meanwhile can share the damaged data.
            if ids.last().is_none_or(|next| next.series != id.series) {
                ids.extend(
                    self.ids(Some(&id.series))?.into_iter().rev().filter(|newer| *newer > id),
                );
            }
        }
        Ok(damaged)
    }

    /// Returns the problem of a backup. `good` is the last intact one, whose blocks are not read again.
    fn verify_one(
        &self,
        id: &BackupId,
        time: Option<u64>,
        good: &mut Option<Seal>,
    ) -> Result<Option<String>> {
        if let Some(check) = self.check(id)?.filter(|check| Some(check.time) == time) {
            return Ok(check.problem);
        }
        let problem =
            intact(self.read_all(id, good.as_ref()))?.map(|seal| *good = Some(seal)).err();
        // The retention may have deleted the backup meanwhile.
        if matches!(intact(self.seal(id))?, Err(Fault::Unsealed)) {
            return Ok(None);
        }
        let problem = problem.map(|fault| fault.to_string());
        if let Some(time) = time {
            self.save(&format::check_path(id), &Check { time, problem: problem.clone() })?;
        }
        Ok(problem)
    }

    fn read_all(&self, id: &BackupId, good: Option<&Seal>) -> Result<Seal> {
        let seal = self.seal(id)?;
        for (name, (page, link)) in
            seal.parts.iter().flat_map(|(name, it)| it.pages.iter().map(move |it| (name, it)))
        {
            let known = match good.and_then(|good| good.parts.get(name)?.pages.get(page)) {
                Some(known) if known == link => continue,
                Some(known) => self.index(name, *page, known).unwrap_or_default(),
                None => Index::new(),
            };
            let mut blocks = Vec::from_iter(self.index(name, *page, link)?);
            blocks.retain(|(block, links)| known.get(block) != Some(links));
            parallel(&blocks, |(block, links)| {
                self.block(name, *block, links).map(|_| self.meter.advance(1))
            })?;
        }
        Ok(seal)
    }

    /// The result of the last verification of a backup.
    pub(crate) fn check(&self, id: &BackupId) -> Result<Option<Check>> {
        Ok(intact(self.load(&format::check_path(id)))?.ok())
    }
}
