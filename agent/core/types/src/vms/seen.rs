//! The state of a VM as its node reports it.

use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::is_default;
use super::live::Live;

/// A VM as its node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Seen {
    /// The number of the start that this is about.
    pub start: u64,
    /// Its state.
    #[serde(flatten)]
    pub state: RunState,
    /// Details while it runs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub live: Live,
}

impl Seen {
    /// The state of a start, without details.
    pub fn new(start: u64, state: RunState) -> Self {
        Self { start, state, live: Live::default() }
    }
}

/// State of a VM on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "state", rename_all = "lowercase")]
pub enum RunState {
    /// QEMU runs, and so does the VM unless a person has suspended it.
    Running,
    /// QEMU runs, and the VM is paused: it arrives from another node, or waits after an error.
    Paused,
    /// QEMU has ended.
    Ended {
        /// The reason.
        why: Ended,
    },
    /// QEMU could not start.
    Failed {
        /// The error.
        error: String,
    },
}

impl RunState {
    /// Whether there is a QEMU.
    pub fn has_qemu(&self) -> bool {
        matches!(self, Self::Running | Self::Paused)
    }
}

/// Why QEMU has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Ended {
    /// The OS in the VM has shut it down.
    Shutdown,
    /// The node has ended it, as requested.
    Stopped,
    /// QEMU or the VM has crashed.
    Crashed,
    /// The VM has moved to another node.
    Moved,
    /// A reason that this release does not know.
    #[serde(other)]
    Unknown,
}

impl fmt::Display for Ended {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Shutdown => "its OS has shut down",
            Self::Stopped => "it was stopped",
            Self::Crashed => "it has crashed",
            Self::Moved => "it has moved to another node",
            Self::Unknown => "it has ended",
        })
    }
}
