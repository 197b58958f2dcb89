//! The backups on the target: their numbers, their lists and their retention.

use std::collections::{BTreeMap, BTreeSet};

use trilith_cluster::backups::{Backup, BackupId, FILES, Header};
use trilith_protocol::volumes::snapshots::Snapshot;
use trilith_types::backups::Keep;
use trilith_types::names::{BackupName, NodeId};

use super::{Part, Stored};

/// The volumes of a backup.
pub(super) type Parts = BTreeMap<String, Part>;

#[derive(Default)]
pub(super) struct Target {
    pub(super) is_cut: bool,
    pub(super) owner: Option<String>,
    pub(super) senders: BTreeSet<NodeId>,
    pub(super) sealed: BTreeMap<BackupId, Stored>,
    /// The unfinished backup of each series.
    begun: BTreeMap<String, (BackupId, Parts)>,
}

impl Target {
    /// The backups of a series, the oldest first.
    pub(super) fn series(&self, series: &str) -> Vec<&Backup> {
        self.sealed.values().map(|it| &it.backup).filter(|it| it.id.series == series).collect()
    }

    /// The newest backup of each series, and the number of those that jobs have made.
    pub(super) fn survey(&self) -> (Vec<&Backup>, usize) {
        let newest: BTreeMap<&String, &Backup> =
            self.sealed.iter().map(|(id, it)| (&id.series, &it.backup)).collect();
        let count = self.sealed.keys().filter(|id| id.series != FILES).count();
        (newest.into_values().collect(), count)
    }

    /// All backups of the series with these IDs or names; without any, the newest one of each series.
    pub(super) fn list(&self, wanted: &[String]) -> Vec<&Backup> {
        let (mut newest, _) = self.survey();
        if wanted.is_empty() {
            return newest;
        }
        newest.retain(|it| wanted.contains(&it.name) || wanted.contains(&it.id.series));
        newest.into_iter().flat_map(|it| self.series(&it.id.series)).collect()
    }

    /// Begins a backup of these volumes. With the time and the job of an interrupted one, it keeps the data of that.
    pub(super) fn begin(&mut self, header: &Header, parts: Parts) -> (BackupId, Parts) {
        let Header { series, created, job, .. } = header.clone();
        let number = self.series(&series).last().map_or(1, |it| it.id.number + 1);
        let id = BackupId { series, number, created, job };
        let earlier = self.begun.remove(&id.series).filter(|(earlier, _)| *earlier == id);
        let round = earlier.unwrap_or((id, parts));
        self.begun.insert(header.series.clone(), round.clone());
        round
    }

    /// Finishes a backup, and returns the added bytes.
    pub(super) fn seal(
        &mut self,
        (id, parts): (BackupId, Parts),
        header: Header,
        snapshot: Option<Snapshot>,
        files: BTreeMap<String, String>,
    ) -> u64 {
        let sizes = parts.values().map(|it| it.size);
        let size = sizes.chain(files.values().map(|it| it.len() as u64)).sum();
        let backup = Backup {
            id: id.clone(),
            name: header.name(),
            schedule: header.schedule.clone(),
            freeze: snapshot.as_ref().and_then(|it| it.freeze),
            size,
            added: size,
            verified: None,
            problem: None,
        };
        self.begun.remove(&id.series);
        self.sealed.insert(id, Stored { backup, snapshot, parts, header, files });
        size
    }

    /// Applies the retention of a schedule to a series.
    pub(super) fn prune(&mut self, series: &str, schedule: Option<&BackupName>, keep: Keep) {
        let own = self.series(series).into_iter().filter(|it| it.schedule.as_ref() == schedule);
        let ids: Vec<BackupId> = own.map(|it| it.id.clone()).collect();
        let times: Vec<u64> = ids.iter().map(|id| id.created).collect();
        for (id, _) in ids.iter().zip(keep.keeps(&times)).filter(|(_, is_kept)| !is_kept) {
            self.sealed.remove(id);
        }
    }

    /// Notes that all backups were found intact.
    pub(super) fn verify(&mut self, time: u64) {
        for stored in self.sealed.values_mut() {
            stored.backup.verified = Some(time);
        }
    }
}
