//! The stored types of the work on a single disk.

use serde::{Deserialize, Serialize};
use trilith_types::names::TaskId;
use trilith_types::vms::Disk;

use super::Vm;
use super::tasks::TaskState;
use super::volume::Volume;

/// An operation with one disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Work {
    /// Its task.
    pub task: TaskId,
    /// The number of the disk, from 0.
    pub number: usize,
    /// The volume that the disk had at the beginning.
    pub from: String,
    /// The disk after a move. Each operation has a higher [`Disk::copy`] than the one before.
    pub to: Disk,
    /// The number of the VM's last start at the beginning.
    pub start: u64,
    /// The present step.
    pub stage: Stage,
    /// The copied part, in per cent.
    pub percent: u8,
    /// Why the operation was given up.
    pub failed: Option<String>,
    /// Why the present step is being repeated.
    pub problem: Option<String>,
}

/// A step of a [`Work`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Stage {
    /// The disk, which the description no longer has, becomes this volume. That gets its record last.
    Release(Box<Volume>),
    /// The controller creates and fills the new volume. The VM cannot start.
    Copy,
    /// The controller creates the new volume for QEMU.
    Prepare,
    /// QEMU fills it.
    Mirror,
    /// QEMU may change to it.
    Switch,
    /// The controller removes the one of both volumes that the description does not name.
    Clear,
    /// Nothing is left to do.
    Over,
}

impl Work {
    /// Whether it can still be given up without asking the node.
    pub fn is_revocable(&self) -> bool {
        matches!(self.stage, Stage::Copy | Stage::Prepare | Stage::Mirror)
    }

    pub(crate) fn needs_qemu(&self) -> bool {
        matches!(self.stage, Stage::Prepare | Stage::Mirror | Stage::Switch)
    }

    pub(crate) fn target(&self, vm: &Vm) -> String {
        self.to.volume(&vm.id, self.number)
    }

    /// The state of its task, with the present step or the reason of the failure.
    pub fn progress(&self) -> (TaskState, String) {
        let (disk, pool) = (self.number + 1, self.to.pool());
        let step = match (&self.stage, &self.failed) {
            (Stage::Over, Some(reason)) => return (TaskState::Failed, reason.clone()),
            (Stage::Over, None) => return (TaskState::Done, String::new()),
            (Stage::Release(it), _) => format!("disk {disk} becomes the volume {}", it.name),
            (Stage::Clear, _) => format!("the unused copy of disk {disk} is being removed"),
            _ => format!("disk {disk} moves to {pool}: {} %", self.percent),
        };
        let problem = self.problem.as_ref().map_or_default(|it| format!(": {it}"));
        (TaskState::Running, step + &problem)
    }
}
