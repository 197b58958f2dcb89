//! Commands for groups of volumes. A snapshot of a group has all of its volumes at the same moment.

use serde::{Deserialize, Serialize};

/// A change of a group, or a question about it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum GroupCommand {
    /// Make a snapshot. Clients that write to the volumes wait meanwhile. It is no error if the snapshot exists.
    Take {
        /// Its name.
        snapshot: String,
        /// Its volumes.
        members: Vec<String>,
    },
    /// Give all volumes the content and the size that they had at a snapshot.
    Rollback {
        /// Its name.
        snapshot: String,
        /// Its volumes.
        members: Vec<String>,
    },
    /// Like [`GroupCommand::Rollback`], for only some volumes of the snapshot. Ceph cannot do that,
    /// so this copies their data.
    Restore {
        /// Its name.
        snapshot: String,
        /// The volumes that change.
        members: Vec<String>,
    },
    /// Remove a snapshot. It is no error if it does not exist.
    Drop {
        /// Its name.
        snapshot: String,
    },
    /// Give the group another name. It is no error if it does not exist, or if a group has that name.
    Rename {
        /// The new name.
        to: String,
    },
    /// Take a volume out of the group, and remove its bases of backups and replicas. Both may be missing.
    Leave {
        /// Its name.
        volume: String,
    },
    /// List the names of all snapshots.
    List,
    /// Remove the group with all snapshots. Its volumes stay. It is no error if it does not exist.
    Remove,
}
