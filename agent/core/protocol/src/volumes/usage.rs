//! The space that a volume and its snapshots take.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The space that one volume in Ceph takes, in bytes. Each object of 4 MiB counts whole.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Measure {
    /// Its present data, without what it shares with an image.
    pub used: u64,
    /// Its snapshots, by their names in Ceph.
    pub snapshots: BTreeMap<String, SnapshotUse>,
    /// Whether a client has it open for writing.
    pub is_open: bool,
}

/// A snapshot of one volume.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotUse {
    /// The bytes that were overwritten or discarded between it and the next snapshot, or now.
    pub used: u64,
    /// Its time, in seconds since 1970-01-01 UTC.
    pub created: u64,
}

impl Measure {
    /// The bytes of the volume and of all its snapshots.
    pub fn total(&self) -> u64 {
        self.used + self.snapshots.values().map(|it| it.used).sum::<u64>()
    }
}
