//! The stored types of backups.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};
use trilith_protocol::volumes::Command;
use trilith_protocol::volumes::groups::GroupCommand;
use trilith_types::names::{BackupName, BadValue, NodeId, VmId};
use trilith_types::networks::Port;
use trilith_types::vms::volumes;
use utoipa::ToSchema;

use super::vms::Vm;
use super::vms::volume::Volume;

pub(crate) mod inventory; // the inventory of a target
pub(crate) mod jobs; // the jobs of backups

/// The ID of a backup, as text `SERIES.NUMBER.TIME.JOB`. The backups of a series are ordered by their numbers.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct BackupId {
    /// The ID of the VM, the [series](items::Object::series) of a volume or an image, [`STATE`] or [`FILES`].
    pub series: String,
    /// One more than that of the newest backup before it.
    pub number: u32,
    /// The moment that it shows.
    pub created: u64,
    /// The ID of the job that has made it.
    pub job: String,
}

/// The records of a VM in a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedVm {
    /// Its record.
    pub record: Vm,
    /// Its ports.
    pub ports: Vec<Port>,
    /// The volumes that were attached to it.
    pub volumes: Vec<Volume>,
}

impl TryFrom<String> for BackupId {
    type Error = BadValue;

    fn try_from(text: String) -> Result<Self, BadValue> {
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_.".contains(it);
        let parse = || {
            let words: Vec<&str> =
                text.split('.').filter(|it| (1..=36).contains(&it.len())).collect();
            let [series, number, created, job] = words[..] else { return None };
            Some(Self {
                series: series.into(),
                number: number.parse().ok()?,
                created: created.parse().ok()?,
                job: job.into(),
            })
        };
        let id = parse().filter(|id| text.chars().all(is_plain) && id.to_string() == text);
        id.ok_or_else(|| {
            BadValue("this is no ID of a backup: take it from the list of backups".into())
        })
    }
}

impl fmt::Display for BackupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}.{}", self.series, self.number, self.created, self.job)
    }
}

/// The volumes that get other names, each as the old and the new name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Swap {
    /// The ID of the record in the trash.
    pub(crate) former: VmId,
    pub(crate) leaving: Vec<(String, String)>,
    pub(crate) arriving: Vec<(String, String)>,
}

impl Swap {
    /// Two lists of commands, which must run in this order. Both can be repeated at any time, because no command replaces a
    /// volume. The snapshots stay with the former disks.
    pub fn commands(&self, vm: &VmId) -> [Vec<Command>; 2] {
        let rename = |(from, volume): (String, String)| Command::Rename { from, volume };
        let command = GroupCommand::Rename { to: volumes::group(&self.former) };
        let group = Command::Group { name: volumes::group(vm), command };
        let leaving = self.leaving.iter().cloned().map(rename).chain([group]);
        [leaving.collect(), self.arriving.iter().cloned().map(rename).collect()]
    }
}

/// A node, and the number of one of its lanes.
pub type Lane = (NodeId, usize);

/// The progress of a job through its items, which are claimed in the order of their series.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Copies {
    /// The last series that was claimed; `None`: all were.
    pub(crate) cursor: Option<String>,
    /// The items that are under way or postponed.
    pub(crate) open: BTreeMap<String, Claim>,
    /// The items that have failed.
    pub(crate) failed: BTreeSet<String>,
    /// The [`terms`] with which the job has begun.
    pub(crate) terms: String,
    /// Whether this job or an earlier try has stored the state of the cluster. One for each failed try would displace older days.
    pub has_state: bool,
}

/// An item that is not finished.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Claim {
    pub(crate) lane: Option<Lane>,
    pub(crate) is_postponed: bool,
    pub(crate) progress: Progress,
    /// A count that the lane raises regularly. A node can be online without its API.
    pub(crate) beats: u64,
}

impl Claim {
    pub(crate) fn postponed() -> Self {
        Self { is_postponed: true, ..Self::default() }
    }
}

/// The volume that gets a part of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Destination {
    /// The name of the part, such as `disk0`.
    pub part: String,
    /// The name of the volume in Ceph.
    pub volume: String,
    /// The pool of its data; `None`: that of the volume itself.
    pub pool: Option<String>,
}

/// The progress of one step.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = BackupProgress)]
pub struct Progress {
    /// The bytes that are done.
    pub done: u64,
    /// The bytes of the whole step; 0: unknown.
    pub total: u64,
}

/// The record `/trilith/vms/installation`. No backup contains it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Installation {
    /// A random ID. A target stores that of its owner.
    pub id: String,
    /// The targets that had another owner at the last look.
    pub foreign: BTreeSet<BackupName>,
}

/// The plan of a restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restore {
    /// The VM. It gets its node and its record when all data is there.
    pub vm: Option<Vm>,
    /// The new volumes. Their records exist from the beginning, as incomplete ones.
    pub volumes: Vec<Volume>,
    /// The data to write.
    pub parts: Vec<Destination>,
}
