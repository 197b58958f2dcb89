//! The request to upgrade a node.

use serde::{Deserialize, Serialize};
use trilith_types::names::{Sha256, Source};
use trilith_types::version::Version;

/// Default time limit of the health check, in seconds.
pub const TRIAL: u64 = 15 * 60;

/// A request: the release, and what to do with it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Request {
    /// Version of the release.
    pub version: Version,
    /// Source of the release.
    pub source: Source,
    /// SHA-256 of the source's first root metadata (TUF), which names the keys that sign releases.
    pub trust: Sha256,
    /// Whether the release is booted as well, not only staged.
    #[serde(default)]
    pub activate: bool,
    /// Whether the release is tried although it failed on this node.
    #[serde(default)]
    pub again: bool,
    /// Whether the release may be older than the running one.
    #[serde(default)]
    pub back: bool,
    /// Time limit of the health check, in seconds.
    #[serde(default = "trial")]
    pub trial: u64,
    /// Number of the rollout that requests the release; `None`: an operator requests it for this node alone.
    #[serde(rename = "wave", default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<u64>,
}

impl Request {
    /// Whether both requests are for the same release from the same source, whatever is to be done with it.
    pub fn means_the_same_as(&self, other: &Self) -> bool {
        (&self.version, &self.source, &self.trust) == (&other.version, &other.source, &other.trust)
    }
}

fn trial() -> u64 {
    TRIAL
}
