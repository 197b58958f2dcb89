//! The state of a node's updates, as the updater reports it.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::names::RootHash;
use crate::problem::Problem;
use crate::version::Version;
use crate::yaml;

/// The state of a node's updates.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    /// The running release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub running: Option<Version>,
    /// The release that is on trial: it runs, or the next boot tries it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trial: Option<Trial>,
    /// The release that is completely staged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub staged: Option<Version>,
    /// The requested release.
    #[serde(rename = "wished", skip_serializing_if = "Option::is_none")]
    pub requested: Option<Version>,
    /// The present action.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub doing: Option<String>,
    /// The progress of the present action.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress: Option<Progress>,
    /// The root hash of the release that is being downloaded into the slot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fetching: Option<RootHash>,
    /// The number of bytes downloaded from the source for this request.
    pub fetched: u64,
    /// The number of bytes downloaded from other nodes for this request.
    pub from_peers: u64,
    /// Why the request is refused.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub refused: Vec<Problem>,
    /// What failed, and when the next try follows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed: Option<String>,
    /// Further information for people.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// A release on trial.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trial {
    /// The release.
    pub version: Version,
    /// The number of tries that are left.
    pub left: u32,
    /// The number of tries that were made.
    pub done: u32,
}

/// The progress of an action, in bytes of its result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The finished part.
    pub done: u64,
    /// The total.
    pub of: u64,
}

/// A download, as the other nodes see it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fetching {
    /// The root hash of the release that is downloaded.
    pub root: RootHash,
    /// The progress as text. While it changes, the other nodes know that the download continues.
    pub how_far: String,
}

impl Progress {
    /// The progress in per cent.
    pub fn percent(self) -> u64 {
        self.done.saturating_mul(100) / self.of.max(1)
    }
}

impl State {
    /// Reads the state that the updater has written.
    ///
    /// # Errors
    /// The text has another form.
    pub fn parse(text: &str) -> Result<Self, yaml::Error> {
        yaml::from_str(text)
    }

    /// Records a failed pass of the updater. Without a request, a failure counts only while the updater has begun the withdrawn
    /// request and cannot read the disk to confirm its end.
    pub fn fail(&mut self, reason: String, has_request: bool) {
        self.failed = (has_request || self.requested.is_some()).then_some(reason);
        self.doing = None;
        self.fetching = None;
    }

    /// The state as text without the progress, so that only real changes appear as news.
    pub fn news(&self) -> Vec<String> {
        Self { progress: None, ..self.clone() }.lines()
    }

    /// The download that is reported to the other nodes; `None`: there is none, or it does not advance.
    pub fn told(&self) -> Option<Fetching> {
        let (doing, percent) = (self.doing.as_ref()?, self.progress.map_or(0, Progress::percent));
        Some(Fetching { root: self.fetching.clone()?, how_far: format!("{doing}: {percent} %") })
    }

    /// The state as lines of text.
    pub fn lines(&self) -> Vec<String> {
        let mut lines: Vec<String> = self.trial.iter().map(Trial::to_string).collect();
        if let Some(doing) = &self.doing {
            let percent = self.progress.map(|it| format!(": {} %", it.percent()));
            lines.push(format!("{doing}{}", percent.unwrap_or_default()));
        } else if let Some(staged) = &self.staged {
            lines.push(format!("{staged} is staged"));
        }
        lines.extend(self.refused.iter().map(|problem| format!("refused: {problem}")));
        lines.extend(self.failed.clone());
        lines.extend(self.notes.iter().cloned());
        lines
    }
}

impl fmt::Display for Trial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { version, left, done } = self;
        write!(f, "{version} is on trial: {done} tries made, {left} left")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_ends_with_a_request_that_was_never_begun() {
        let mut state = State::default();
        state.fail("no disk".into(), true);
        assert_eq!(state.lines(), ["no disk"]);
        state.fail("no disk".into(), false);
        assert_eq!(state, State::default());
        state.requested = Some("1.0-2".parse().unwrap());
        state.fail("no disk".into(), false);
        assert_eq!(state.lines(), ["no disk"]);
    }

    #[test]
    fn lines_have_the_trial_the_action_and_its_progress() {
        let version: Version = "1.0-2".parse().unwrap();
        let mut state = State {
            staged: Some(version.clone()),
            trial: Some(Trial { version, left: 2, done: 1 }),
            ..State::default()
        };
        assert_eq!(state.lines(), ["1.0-2 is on trial: 1 tries made, 2 left", "1.0-2 is staged"]);
        state.doing = Some("fetching the root".into());
        state.progress = Some(Progress { done: 3, of: 8 });
        assert_eq!(state.lines()[1], "fetching the root: 37 %");
    }
}
