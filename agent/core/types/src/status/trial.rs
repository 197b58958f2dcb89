//! The report of the health check. The agent includes it in the node's status, and so people and the other nodes can
//! read it.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::yaml;

mod failed; // releases that have failed on a node
mod spent; // time that a boot on trial has used

pub use failed::{Failed, FailedList, NO_REASON, TrialFailure};
pub use spent::Spent;

/// The report of the health check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrialReport {
    /// The release that runs.
    pub version: String,
    /// The state of this boot.
    #[serde(flatten)]
    pub stand: TrialState,
    /// The releases that have failed on this node.
    #[serde(default, skip_serializing_if = "FailedList::is_empty")]
    pub failed: FailedList,
}

/// The state of a boot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "stand", rename_all = "kebab-case")]
pub enum TrialState {
    /// The release was proven before this boot.
    Old,
    /// The release is on trial.
    Trial {
        /// The number of this try.
        #[serde(rename = "try")]
        number: u32,
        /// The time limit for the trial, in seconds.
        limit: u64,
        /// The part of the limit that was used when the verdict was reached.
        spent: Spent,
        /// The last verdict.
        #[serde(flatten)]
        verdict: Verdict,
    },
    /// The release was on trial and has passed the health check.
    Proven,
}

impl TrialReport {
    /// Writes the report as the text of [`trilith_lifecycle::health_check::STATE`].
    ///
    /// # Errors
    /// None in practice: every report can be written.
    pub fn text(&self) -> Result<String, yaml::Error> {
        yaml::to_string(self)
    }

    /// Reads the report from that text.
    ///
    /// # Errors
    /// The text is not a report.
    pub fn parse(text: &str) -> Result<Self, yaml::Error> {
        yaml::from_str(text)
    }

    /// The report as lines of text, empty if there is nothing to report. Indented lines belong to the line before them.
    pub fn lines(&self) -> Vec<String> {
        let version = &self.version;
        let mut lines = match &self.stand {
            TrialState::Old => Vec::new(),
            TrialState::Proven => {
                vec![format!("trial: {version} has passed the health check in this boot")]
            }
            TrialState::Trial { number, limit, verdict, .. } => {
                trial(version, *number, *limit, verdict)
            }
        };
        lines.extend(self.failed.lines());
        lines
    }
}

fn trial(version: &str, number: u32, limit: u64, verdict: &Verdict) -> Vec<String> {
    let which = format!("trial: {version}, try {number}");
    match verdict {
        Verdict::Proven => vec![format!("{which}: healthy, not marked as proven yet")],
        Verdict::Waiting { reasons } => {
            let minutes = limit.div_ceil(60);
            let first = format!("{which}: not proven yet; after {minutes} min it reboots");
            let reasons = reasons.iter().map(|reason| format!("  {reason}"));
            std::iter::once(first).chain(reasons).collect()
        }
        Verdict::Inconclusive { reason } => vec![
            format!("{which}: no result is possible now, and the time limit is paused"),
            format!("  {reason}"),
        ],
    }
}

/// The verdict about a boot on trial.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "verdict", rename_all = "kebab-case")]
pub enum Verdict {
    /// The node is part of everything that it was part of before.
    Proven,
    /// Something is still missing.
    Waiting {
        /// The missing parts, in sentences.
        reasons: Vec<String>,
    },
    /// The other nodes are away as well, so that the fault may be outside of this node. The result says nothing for or
    /// against the release.
    Inconclusive {
        /// Why the result is inconclusive.
        reason: String,
    },
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Proven => f.write_str("proven"),
            Self::Waiting { reasons } => f.write_str(&reasons.join("; ")),
            Self::Inconclusive { reason } => f.write_str(reason),
        }
    }
}
