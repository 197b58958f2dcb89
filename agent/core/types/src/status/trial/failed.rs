//! Releases that have failed on a node. The node does not try them again unless an operator asks for it.

use serde::{Deserialize, Serialize};

use crate::names::RootHash;
use crate::utc;
use crate::version::Version;
use crate::yaml;

/// The reason of a release that never got far enough in any boot to report one.
pub const NO_REASON: &str = "its tries are used up, and no boot reported a reason";

/// The reasons why a boot on trial has not passed the health check. The boot writes them to disk, so that they can be
/// read after it has ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrialFailure {
    /// The release.
    pub version: Version,
    /// The root hash of the release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub root: Option<RootHash>,
    /// The reasons.
    pub why: String,
    /// Whether the time limit was over; otherwise the boot ended earlier by itself.
    pub over: bool,
}

impl TrialFailure {
    /// Writes the value as the text of [`trilith_lifecycle::health_check::WHY`].
    ///
    /// # Errors
    /// None in practice: every value can be written.
    pub fn text(&self) -> Result<String, yaml::Error> {
        yaml::to_string(self)
    }

    /// Reads the value from that text.
    ///
    /// # Errors
    /// The text has another form.
    pub fn parse(text: &str) -> Result<Self, yaml::Error> {
        yaml::from_str(text)
    }

    /// The reasons as a sentence.
    pub fn sentence(&self) -> String {
        let Self { version: _, root: _, why, over } = self;
        if *over {
            return format!("it did not pass the health check in time: {why}");
        }
        format!("a boot ended before the time limit; last reported reason: {why}")
    }
}

/// A release that has failed on this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failed {
    /// The release.
    pub version: Version,
    /// The root hash of the release; `None`: it is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub root: Option<RootHash>,
    /// The reason, as a sentence.
    pub why: String,
    /// The time at which the failure was noticed, in seconds since 1970-01-01 UTC by this node's clock. Only displayed.
    pub at: u64,
}

/// The releases that have failed, the latest one last.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FailedList(Vec<Failed>);

impl FailedList {
    /// Reads the list from the text of [`trilith_lifecycle::health_check::FAILED`].
    ///
    /// # Errors
    /// The text has another form.
    pub fn parse(text: &str) -> Result<Self, yaml::Error> {
        if text.trim().is_empty() { Ok(Self::default()) } else { yaml::from_str(text) }
    }

    /// Writes the list as that text.
    ///
    /// # Errors
    /// None in practice: every list can be written.
    pub fn text(&self) -> Result<String, yaml::Error> {
        yaml::to_string(self)
    }

    /// The entry of a release. Releases with the same version and different root hashes are different. If one of the
    /// two root hashes is unknown, the version decides.
    pub fn has(&self, version: &Version, root: Option<&RootHash>) -> Option<&Failed> {
        let same = |it: &&Failed| {
            let other = it.root.as_ref().zip(root).is_some_and(|(one, other)| one != other);
            it.version == *version && !other
        };
        self.0.iter().rev().find(same)
    }

    /// All entries.
    #[must_use]
    pub fn all(&self) -> &[Failed] {
        &self.0
    }

    /// Adds a release and removes its older entry.
    pub fn add(&mut self, failed: Failed) {
        self.forget(&failed.version);
        self.0.push(failed);
    }

    /// Removes a release, because it has passed the health check.
    pub fn forget(&mut self, version: &Version) {
        self.0.retain(|it| it.version != *version);
    }

    /// Whether no release has failed.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The entries as text, one line for each.
    pub fn lines(&self) -> Vec<String> {
        let line = |it: &Failed| {
            let at = utc::format(it.at);
            format!("{} has failed on this node ({at}): {}", it.version, it.why)
        };
        self.0.iter().map(line).collect()
    }
}
