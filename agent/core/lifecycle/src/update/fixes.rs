//! The result of the last `trilith release check`, which the coordinators keep for the status.

use serde::{Deserialize, Serialize};
use trilith_types::version::Version;

/// The API path to which an operator posts [`Fixes`], and from which the monitor reads them.
pub const PATH: &str = "/v1/fixes";

/// The updates that Debian has for a release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fixes {
    /// The release.
    pub release: Version,
    /// The time of the check, in seconds since 1970-01-01 UTC.
    pub checked: u64,
    /// The number of source packages with a newer version.
    pub updates: usize,
    /// The names of those with security fixes.
    pub security: Vec<String>,
}
