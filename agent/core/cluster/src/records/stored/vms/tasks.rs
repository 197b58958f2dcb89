//! The stored types of tasks.

use std::fmt;

use serde::{Deserialize, Serialize};
use trilith_types::names::{NodeId, TaskId, VmId, VmName};
use trilith_types::vms::Power;
use utoipa::ToSchema;

/// A requested change of one or more VMs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Task {
    /// The format of the record.
    pub format: u16,
    /// Its ID, a UUID.
    #[schema(value_type = String)]
    pub id: TaskId,
    /// The change in a few words, such as `create` or `drain hv1`.
    pub action: String,
    /// The name of the operator or token that requested it.
    pub creator: String,
    /// When it was requested, in seconds since 1970-01-01 UTC.
    pub created: u64,
    /// Its state: `running` while any item runs, then the worst result of an item.
    pub state: TaskState,
    /// One item for each VM.
    pub items: Vec<Item>,
}

/// The part of a task for one VM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Item {
    /// The ID of the VM.
    #[schema(value_type = String)]
    pub vm: VmId,
    /// Its name.
    #[schema(value_type = String)]
    pub name: VmName,
    /// The state that it should reach.
    pub goal: Goal,
    /// The ID of the node on which it should be.
    #[schema(value_type = u16)]
    pub node: NodeId,
    /// The state of this item.
    pub state: TaskState,
    /// The present step, or the reason of the failure, for people.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub detail: String,
}

/// The state that a VM should reach.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Goal {
    /// It runs.
    Running,
    /// It is off.
    Off,
    /// It has the hardware of its description.
    Changed,
    /// It was reset, suspended or resumed.
    Controlled,
    /// The operation with its snapshot is complete.
    Snapshot,
    /// It is on its new node.
    Moved,
    /// It is in the trash.
    Trashed,
    /// It and its disks are removed.
    Removed,
}

impl Goal {
    /// The goal of a VM whose power is switched.
    pub fn of(power: Power) -> Self {
        if power == Power::On { Self::Running } else { Self::Off }
    }
}

/// The state of a task or of one of its items.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum TaskState {
    /// The goal was reached.
    Done,
    /// A person has cancelled it, or has requested something else.
    Cancelled,
    /// It has failed. The cluster may still try again.
    Failed,
    /// It is under way.
    Running,
}

impl fmt::Display for TaskState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Done => "done",
            Self::Cancelled => "cancelled",
            Self::Failed => "failed",
            Self::Running => "running",
        })
    }
}
