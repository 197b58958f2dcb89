//! The controller's notes about the failures and the shutdown of a VM.

use serde::{Deserialize, Serialize};
use trilith_types::vms::SHUTDOWN_TIMEOUT;
use utoipa::ToSchema;

/// Seconds after which a VM is switched off whose OS does not react to the request to shut down.
pub const PATIENCE: u64 = SHUTDOWN_TIMEOUT;

/// Notes of the controller about a VM.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct History {
    /// The last request to shut down, as long as the VM may still react to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stop: Option<Stop>,
    /// Number of failures in a row: crashes, failed starts, and volumes that could not be created or removed.
    pub failures: u32,
    /// Time of the last failure, in seconds since 1970-01-01 UTC.
    pub failed: u64,
    /// The last failure as text for people; `None`: a person need not act yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

impl History {
    /// Whether there is nothing to note.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The history with only the request to shut down.
    pub(crate) fn without_failures(&self) -> Self {
        Self { stop: self.stop.clone(), ..Self::default() }
    }
}

/// A request to shut down.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Stop {
    /// Time at which the request has reached the VM, in seconds since 1970-01-01 UTC; `None`: not yet.
    pub since: Option<u64>,
    /// Seconds until the VM is switched off if its OS does not react; `None`: it is never switched off.
    pub limit: Option<u64>,
    /// Whether the VM starts again afterwards.
    pub restart: bool,
}

impl Default for Stop {
    fn default() -> Self {
        Self { since: None, limit: Some(PATIENCE), restart: false }
    }
}
