//! The formats of a node's disks that earlier releases cannot open. A return to such a release is refused.
//!
//! The manifests of releases with and without these abilities list the same formats, and a published manifest never changes. So
//! the date of the sources in a release's signed SBOM decides.

use serde::{Deserialize, Serialize};

/// A format that a node uses for its disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DiskFormat {
    /// `/var` in LUKS2.
    EncryptedVar,
    /// `/var` on two disks.
    MirroredVar,
    /// Encrypted OSDs that need the key of the node.
    OsdKeys,
}

impl DiskFormat {
    /// Why a release whose sources have this date cannot run on the node; `None`: it knows the format. The date is in
    /// seconds since 1970-01-01 UTC.
    pub(super) fn objection(self, sources_date: u64) -> Option<String> {
        // The dates of the commits in the table of stored formats.
        let (known_since, what, first_release) = match self {
            Self::EncryptedVar => (1_798_426_409, "the encrypted /var", "0.2"),
            Self::MirroredVar => (1_798_455_490, "the mirrored /var", "0.2"),
            Self::OsdKeys => (1_798_699_744, "the encrypted OSDs", "0.3"),
        };
        (sources_date < known_since).then(|| {
            format!("it cannot open {what} of this node: choose a release of Trilith {first_release} or later")
        })
    }
}
