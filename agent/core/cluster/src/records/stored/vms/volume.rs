//! The stored types of volumes.

use serde::{Deserialize, Serialize};
use trilith_types::names::{LabelValue, VolumeId, VolumeName};

/// The record of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    /// The format of the record.
    pub format: u16,
    /// Its ID.
    pub id: VolumeId,
    /// Its name, which it also keeps in the trash.
    pub name: VolumeName,
    /// Its size in bytes.
    pub size: u64,
    /// The pool of its data.
    pub pool: String,
    /// Whether its creation is complete.
    pub complete: bool,
    /// When it was created, in seconds since 1970-01-01 UTC.
    pub created: u64,
    /// The name of the operator or token that created it.
    pub creator: String,
    /// The time until which it stays in the trash, in seconds since 1970-01-01 UTC. [`PURGED`]: its removal may have begun.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept_until: Option<u64>,
    /// Why it could not be removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// The name of the file for `trilith vm apply` that manages it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<LabelValue>,
}
