//! The package list and the SBOM of a build. Each root contains its own, so an upgrade needs no file that was kept elsewhere.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use trilith_types::utc;

/// The package list in a root.
pub const PACKAGES: &str = "/usr/lib/trilith/packages.txt";
/// The SBOM in a root.
pub const SBOM: &str = "/usr/lib/trilith/spdx.json";
/// The path at which an agent serves the [`Description`] of its running release to operators.
pub const PATH: &str = "/v1/description";

/// The files that describe a build.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    /// Its version.
    pub version: String,
    /// The text of its package list: lines of name, version, architecture.
    pub packages: String,
    /// The text of its SBOM (SPDX 2.3, JSON).
    pub sbom: String,
}

/// The date of Trilith's sources in an SBOM, in seconds since 1970-01-01 UTC.
pub fn date_of_sources(sbom: &Value) -> Option<u64> {
    Some(utc::parse(sbom["creationInfo"]["created"].as_str()?)?.as_secs())
}
