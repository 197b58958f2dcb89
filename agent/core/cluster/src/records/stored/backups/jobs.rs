//! The stored types of the jobs of backups.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use trilith_types::names::{BackupName, NodeId, VmId, VmName};
use trilith_types::vms::is_default;
use utoipa::ToSchema;

use super::{BackupId, Copies, Progress, Restore, Swap};
use crate::records::stored::vms::Image;
use crate::records::stored::vms::tasks::TaskState;

/// The record of a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// The part that people see.
    pub view: JobView,
    /// The work.
    pub work: Work,
    /// The node that has begun it last.
    pub node: Option<NodeId>,
    /// The last VM that a release before format 11 has finished, in the order of their IDs.
    pub after: Option<VmId>,
    /// Whether a person has cancelled it. Its node then cleans up, and ends it.
    pub is_cancelled: bool,
    /// The progress of a backup that has begun.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copies: Option<Copies>,
    /// The use of restored data.
    #[serde(default, skip_serializing_if = "is_default")]
    pub purpose: Purpose,
    /// Whether a restore leaves out damaged blocks.
    #[serde(default, skip_serializing_if = "is_default")]
    pub salvages: bool,
    /// Whether a proof has its result, and only cleans up.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_proved: bool,
}

/// The use of restored data. All but the first need format 11 on all nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Purpose {
    /// It becomes a new VM or a new volume.
    #[default]
    Plain,
    /// It becomes this image.
    Image(Image),
    /// It [replaces](crate::backups::changes::replace) the disks of its VM.
    Replacement(Option<Swap>),
    /// It is the [`proof`] of this schedule.
    Proof(BackupName),
}

/// A backup, a restore, a verification or a deletion.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = BackupJob)]
pub struct JobView {
    /// Its ID.
    pub id: String,
    /// The target.
    #[schema(value_type = String)]
    pub target: BackupName,
    /// The work, for people.
    pub action: String,
    /// Its state. A job that waits for another one is `running` as well.
    pub state: TaskState,
    /// The present step, for people.
    pub detail: String,
    /// The progress of that step.
    pub progress: Progress,
    /// The bytes that it has added to the target.
    pub added: u64,
    /// The number of steps that have failed.
    pub failures: usize,
    /// The reasons of the first 20 failures.
    pub problems: Vec<String>,
    /// When it was requested, in seconds since 1970-01-01 UTC.
    pub created: u64,
    /// When it has ended.
    pub finished: Option<u64>,
    /// The name of the operator or token that has requested it.
    pub creator: String,
    /// The VM that starts when the job is done.
    #[schema(value_type = Option<String>)]
    pub starts: Option<VmName>,
}

/// The work of a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Work {
    /// Copies the VMs of a schedule and the state of the cluster, and applies the retention.
    Schedule(BackupName),
    /// Copies these VMs; without any, all VMs and the state of the cluster.
    Backup(BTreeSet<VmId>),
    /// Deletes a backup.
    Delete(BackupId),
    /// Restores a VM or a disk from this backup.
    Restore(BackupId, Box<Restore>),
    /// Reads all backups.
    Verify,
}
