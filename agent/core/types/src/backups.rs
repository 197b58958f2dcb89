//! The targets and schedules of backups, as the cluster file has them. Times are in seconds since 1970-01-01 UTC.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use super::names::{
    BackupName, Certificates, ClusterName, DiskPath, HttpUrl, LabelKey, LabelValue, NfsShare,
    NodeId, SecretName, UtcTime,
};
use crate::utc;

/// A day in seconds.
pub const DAY: u64 = 86_400;
/// The region of an S3 store that has none.
pub const REGION: &str = "us-east-1";

/// The section `backups`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backups {
    /// The targets, by name.
    pub targets: BTreeMap<BackupName, Target>,
    /// The schedules, by name.
    pub schedules: BTreeMap<BackupName, Schedule>,
}

/// A place that stores backups.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    /// How the coordinators reach it.
    pub location: Location,
    /// The most bytes per second that a backup sends, or that a verification reads.
    pub rate: Option<u64>,
    /// Seconds between two verifications; `None`: only people start them.
    pub verify: Option<u64>,
    /// The other cluster whose backups these are, with the secret that has its key. They are only read.
    pub from: Option<(ClusterName, SecretName)>,
    /// The only authorities to trust for an S3 store; `None`: those of the image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authority: Option<Certificates>,
    /// The time whose versions of the files in an S3 store are read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub as_of: Option<UtcTime>,
}

/// The address of a target.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Location {
    /// A share of an NFS server.
    Nfs(NfsShare),
    /// An ext4 file system on a disk of this coordinator.
    Disk(NodeId, DiskPath),
    /// A bucket of an S3 store.
    S3 {
        /// The store, the bucket, and optionally a folder in it.
        url: HttpUrl,
        /// The region.
        region: String,
        /// The secret with `ACCESS_KEY:SECRET_KEY`.
        secret: SecretName,
    },
}

/// Backups at regular times.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// The target.
    pub to: BackupName,
    /// The labels that a VM must have.
    pub labels: BTreeMap<LabelKey, LabelValue>,
    /// Seconds between two backups.
    pub every: u64,
    /// The time of one of them, in seconds after midnight UTC.
    pub at: u64,
    /// The backups that stay.
    pub keep: Keep,
    /// Whether after each run, one of its VMs in turn is restored without network, booted and removed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub prove: bool,
}

/// The retention of a schedule. A backup stays if any of the numbers keeps it. Periods without a backup do not count.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keep {
    /// The number of the newest backups. The newest one always stays.
    pub last: u16,
    /// The number of days whose last backup stays.
    pub daily: u16,
    /// The same for weeks, which begin on Monday.
    pub weekly: u16,
    /// The same for months.
    pub monthly: u16,
}

impl Backups {
    /// The secrets that the targets name.
    pub fn secrets(&self) -> impl Iterator<Item = &SecretName> {
        let keys = self.targets.values().filter_map(|it| Some(&it.from.as_ref()?.1));
        keys.chain(self.targets.values().filter_map(|it| it.location.secret()))
    }
}

impl Target {
    /// Whether it is only read: it has the backups of another cluster, or those of an earlier time.
    pub fn is_read_only(&self) -> bool {
        self.from.is_some() || self.as_of.is_some()
    }
}

impl Location {
    /// The only node that reaches it; `None`: all coordinators do.
    pub fn node(&self) -> Option<NodeId> {
        if let Self::Disk(node, _) = self { Some(*node) } else { None }
    }

    /// The secret for the access to it.
    pub fn secret(&self) -> Option<&SecretName> {
        if let Self::S3 { secret, .. } = self { Some(secret) } else { None }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Nfs(share) => share.fmt(f),
            Self::Disk(node, path) => write!(f, "{path} of node {node}"),
            Self::S3 { url, .. } => url.fmt(f),
        }
    }
}

impl Schedule {
    /// The last time at which a backup was due. Periods count from a Sunday, so weekly backups are on Sundays.
    pub fn due(&self, now: u64) -> u64 {
        now - now.saturating_sub(3 * DAY + self.at) % self.every.max(1)
    }

    /// Whether it includes a VM with these labels.
    pub fn includes(&self, labels: &BTreeMap<LabelKey, LabelValue>) -> bool {
        self.labels.iter().all(|(key, value)| labels.get(key) == Some(value))
    }
}

impl Keep {
    /// The retention of a schedule that names none.
    pub const DEFAULT: Self = Self { last: 3, daily: 7, weekly: 4, monthly: 6 };

    /// The numbers that are in effect, each with its key in the cluster file.
    pub fn numbers(self) -> [(&'static str, u16); 4] {
        let Self { last, daily, weekly, monthly } = self;
        [("last", last.max(1)), ("daily", daily), ("weekly", weekly), ("monthly", monthly)]
    }

    /// Whether each backup stays. `times` are in the order in which the backups were made.
    pub fn keeps(self, times: &[u64]) -> Vec<bool> {
        let older = times.len().saturating_sub(self.last.max(1).into());
        let mut kept: Vec<bool> = (0..times.len()).map(|at| at >= older).collect();
        let mut keep = |count: u16, period: fn(u64) -> String| {
            let mut seen = BTreeSet::new();
            let last =
                times.iter().zip(&mut kept).rev().filter(|(it, _)| seen.insert(period(**it)));
            last.take(count.into()).for_each(|(_, is_kept)| *is_kept = true);
        };
        keep(self.daily, |time| (time / DAY).to_string());
        keep(self.weekly, |time| ((time / DAY + 3) / 7).to_string());
        keep(self.monthly, |time| utc::format(time).chars().take(7).collect());
        kept
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Sunday, 2026-12-27.
    const SUNDAY: u64 = 20_814 * DAY;

    fn kept(keep: Keep, times: &[u64]) -> Vec<u64> {
        times.iter().zip(keep.keeps(times)).filter(|it| it.1).map(|it| *it.0).collect()
    }

    #[test]
    fn the_last_backup_of_each_day_week_and_month_stays() {
        let times: Vec<u64> = (0..400).rev().map(|ago| SUNDAY - ago * DAY).collect();
        let ago: Vec<u64> =
            kept(Keep::DEFAULT, &times).iter().rev().map(|it| (SUNDAY - it) / DAY).collect();
        assert_eq!(ago, [0, 1, 2, 3, 4, 5, 6, 7, 14, 21, 27, 57, 88, 118, 149]);
    }

    #[test]
    fn a_weekly_schedule_is_due_on_sundays_at_its_time() {
        let (to, labels) = ("nas".to_owned().try_into().unwrap(), BTreeMap::new());
        let schedule =
            Schedule { to, labels, every: 7 * DAY, at: 7200, keep: Keep::DEFAULT, prove: false };
        let due = SUNDAY + 7200;
        assert_eq!([due - 1, due, due + DAY].map(|it| schedule.due(it)), [due - 7 * DAY, due, due]);
    }

    proptest! {
        #[test]
        fn pruning_after_each_backup_keeps_the_same_as_pruning_once(
            times in prop::collection::btree_set(0..200 * DAY, 1..60),
            [last, daily, weekly, monthly] in prop::array::uniform4(0..5_u16),
        ) {
            let (keep, times) = (Keep { last, daily, weekly, monthly }, Vec::from_iter(times));
            let left = times.iter().fold(Vec::new(), |left, it| kept(keep, &[left, vec![*it]].concat()));
            prop_assert_eq!(left.last(), times.last());
            prop_assert_eq!(left, kept(keep, &times));
        }
    }
}
