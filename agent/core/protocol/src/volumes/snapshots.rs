//! A snapshot of the volumes of a VM, and its name in Ceph.

use std::fmt;

use serde::{Deserialize, Serialize};
use trilith_types::names::{SnapshotName, VolumeId};
use trilith_types::vms::volumes;
use utoipa::ToSchema;

/// The state of the file systems in a snapshot or a backup. Unless it is `frozen` or `stopped`, they may be as after a power
/// failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Freeze {
    /// The OS had written all its data, and held back further writes.
    Frozen,
    /// The VM was off.
    Stopped,
    /// The VM has `freeze: false`.
    Disabled,
    /// No guest agent was running, or the VM was suspended.
    NoAgent,
    /// The freeze has failed, has come too late, or has ended too early.
    Failed,
    /// They were frozen, and the node has not reported the thaw yet.
    Pending,
    /// A result that this release does not know.
    #[serde(other)]
    Unknown,
}

impl fmt::Display for Freeze {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Frozen => "frozen",
            Self::Stopped => "VM was off",
            Self::Disabled => "freeze off",
            Self::NoAgent => "no agent",
            Self::Failed => "FREEZE FAILED",
            Self::Pending | Self::Unknown => "unknown",
        })
    }
}

/// A snapshot of a VM. Its name in Ceph contains all fields but `freeze`, so nothing else has to store them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Snapshot {
    /// Its name.
    #[schema(value_type = String)]
    pub name: SnapshotName,
    /// When it was taken, in seconds since 1970-01-01 UTC.
    pub created: u64,
    /// The volumes in it: `disk0` is the first disk, `uefi` has the variables of the firmware, `tpm` is the TPM, and
    /// `volume-ID` an attached volume.
    pub volumes: Vec<String>,
    /// The state of its file systems, in answers of the API; missing: it is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub freeze: Option<Freeze>,
}

impl Snapshot {
    /// Whether it has this volume.
    pub fn has_volume(&self, id: &VolumeId) -> bool {
        self.volumes.contains(&volumes::separate(id))
    }

    /// Whether it has any volume that is no part of the VM.
    pub fn has_volumes(&self) -> bool {
        self.volumes.iter().any(|it| it.starts_with(volumes::SEPARATE))
    }

    /// Its result among those of its VM.
    pub fn freeze_in(&self, results: &[(SnapshotName, u64, Freeze)]) -> Option<Freeze> {
        let own =
            results.iter().find(|(name, time, _)| (name, *time) == (&self.name, self.created));
        own.map(|(.., result)| *result)
    }

    /// The same snapshot with these attached volumes.
    #[must_use]
    pub fn with_volumes<'a>(mut self, ids: impl IntoIterator<Item = &'a VolumeId>) -> Self {
        self.volumes.extend(ids.into_iter().map(volumes::separate));
        self
    }

    /// Its name in Ceph.
    pub fn label(&self) -> String {
        format!("{}:{}:{}", self.name, self.created, self.volumes.join(","))
    }

    /// Parses a name in Ceph. Returns `None` for a snapshot that this program has not taken.
    pub fn parse(label: &str) -> Option<Self> {
        let (name, rest) = label.split_once(':')?;
        let (created, volumes) = rest.split_once(':')?;
        let name = SnapshotName::try_from(name.to_owned()).ok()?;
        let volumes = volumes.split(',').map(str::to_owned).collect();
        Some(Self { name, created: created.parse().ok()?, volumes, freeze: None })
    }
}

/// The number of hexadecimal digits in the ID of a job, and at the end of the name of a snapshot.
pub const DIGITS: usize = 16;

/// The beginning of the names of the snapshots for replication, and their [`target`]. No other
/// target can have this name.
pub const REPLICA: &str = "replica.";

/// The target in the name of a snapshot; `None`: it is no snapshot of a backup or a replica.
pub fn target(name: &str) -> Option<&str> {
    let of_replica = name.strip_prefix(REPLICA).map(|round| (REPLICA, round));
    let (target, job) = of_replica.or_else(|| name.strip_prefix("backup.")?.split_once('.'))?;
    (job.len() == DIGITS && job.bytes().all(|it| it.is_ascii_hexdigit())).then_some(target)
}
