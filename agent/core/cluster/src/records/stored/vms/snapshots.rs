//! The stored types of requests for snapshots.

use serde::{Deserialize, Serialize};
use trilith_protocol::volumes::snapshots::{Freeze, Snapshot};
use trilith_types::names::SnapshotName;
use trilith_types::vms::is_default;
use utoipa::ToSchema;

/// An operation with a snapshot of a VM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Operation {
    /// What happens.
    pub action: Action,
    /// The snapshot.
    pub snapshot: Snapshot,
    /// Whether a rollback includes the attached volumes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub with_volumes: bool,
    /// Why it has failed. The record keeps it for the person who waits, until the next operation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// What happens with a snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    /// It is taken.
    Take,
    /// It is deleted.
    Delete,
    /// The VM gets back the content that its disks had.
    Rollback,
}

/// The name, time and result of the snapshots of a VM, the oldest first. The time tells a snapshot from another one that an
/// older release has taken under the same name.
pub type Results = Vec<(SnapshotName, u64, Freeze)>;

/// A snapshot that the cluster deletes after its use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Temporary {
    /// The snapshot.
    pub snapshot: Snapshot,
    /// The time until which it stays at least, in seconds since 1970-01-01 UTC.
    pub until: u64,
}
