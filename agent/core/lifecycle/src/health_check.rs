//! The health check after an upgrade: whether a boot on trial has restored everything that worked on the node before.
//!
//! Before the reboot the node records its links, services, quorums and peers ([`Before`]). The new release is healthy
//! once all of them are back ([`evaluate`]); only then is it kept. What did not work before is not required, so that an
//! old fault is not blamed on a new release. While the whole site is unreachable, the release cannot be evaluated, and
//! that time does not count ([`Spent`](trilith_types::status::trial::Spent)).

use serde::{Deserialize, Serialize};
use trilith_types::names::RootHash;
use trilith_types::version::Version;
use trilith_types::yaml;

mod evaluation; // compares the state before the upgrade with the present one
mod parts; // links, services, quorums and peers of a node
#[cfg(test)]
mod tests;

pub use evaluation::evaluate;
pub use parts::{Link, Now, Parts};

/// Folder for records that must survive a reboot. Only root can read it.
pub const FOLDER: &str = "/var/lib/trilith-gate";
/// File in [`FOLDER`]: the [`Before`], in YAML. It exists from the activation of a release until that has passed or
/// failed the health check.
pub const BEFORE: &str = "before.yaml";
/// File in [`FOLDER`]: why the boot on trial is not healthy yet, in YAML. It explains boots that end before the health
/// check does.
pub const WHY: &str = "why.yaml";
/// File in [`FOLDER`]: the releases that have failed on this node, in YAML.
pub const FAILED: &str = "failed.yaml";

/// Folder for the state of the present boot.
pub const RUN: &str = "/run/trilith-health-check";
/// File in [`RUN`]: the report of the health check, in YAML.
pub const STATE: &str = "state.yaml";
/// File in [`RUN`] that exists once all units of this boot have started.
pub const BOOTED: &str = "booted";

/// Default time limit of the health check, in seconds.
pub const LIMIT: u64 = 15 * 60;

/// The state of a node before it rebooted into a release on trial. Older and newer releases read it as well, so unknown
/// fields are ignored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Before {
    /// The release on trial.
    pub version: Version,
    /// Root hash of that release, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub root: Option<RootHash>,
    /// The release that ran when this record was written.
    pub from: String,
    /// Time limit of the health check, in seconds.
    pub limit: u64,
    /// Links, services, quorums and peers that worked.
    #[serde(default)]
    pub parts: Parts,
}

impl Before {
    /// The record for a boot on trial that has none: only agent and network are checked.
    pub fn unknown(version: Version) -> Self {
        let (root, from, parts) = (None, String::new(), Parts::default());
        Self { version, root, from, limit: LIMIT, parts }
    }

    /// Formats the record for [`BEFORE`].
    ///
    /// # Errors
    /// Never in practice: all fields can be serialized.
    pub fn text(&self) -> Result<String, yaml::Error> {
        yaml::to_string(self)
    }

    /// Parses the record.
    ///
    /// # Errors
    /// The text is not such a record.
    pub fn parse(text: &str) -> Result<Self, yaml::Error> {
        yaml::from_str(text)
    }
}
