//! Observed state of units and files.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use super::desired::{File, Folder, OnChange, Owner};
use super::limits::{Capacity, Limits};
use super::names::{Template, UnitName};

/// Observed state of the agent's units and files, and of the desired ones.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Observed {
    /// The units by name, or why systemd does not answer.
    pub units: Manager,
    /// The instances of the desired templates, one for each existing folder.
    pub instances: BTreeMap<Template, BTreeSet<String>>,
    /// The agent's files and the desired ones, as far as they exist.
    pub files: BTreeMap<String, Found>,
    /// The existing folders of secrets.
    pub folders: BTreeMap<String, Folder>,
    /// All files in the agent's folders.
    pub strays: BTreeSet<String>,
    /// The marks: units that run with an outdated configuration, with the action that applies the new one.
    pub pending: BTreeMap<UnitName, OnChange>,
    /// The existing paths among `needs`, `permits` and `stays_down`.
    pub exists: BTreeSet<String>,
    /// CPUs and memory of the host.
    pub capacity: Capacity,
}

/// An existing file.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Found {
    /// The whole content.
    pub content: String,
    /// The permission bits.
    pub mode: u32,
    /// User and group that own the file.
    #[serde(default)]
    pub owner: Owner,
}

/// State of the units, if systemd answers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Manager {
    /// The system bus is not available, such as early in the boot, with the reason.
    Away(String),
    /// The state of every unit of the agent and every desired unit.
    Units(BTreeMap<UnitName, Unit>),
}

/// A unit as systemd reports it (org.freedesktop.systemd1(5)).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Unit {
    /// Whether systemd has loaded its file: `loaded`, `not-found`, `masked`, `bad-setting`, …
    pub load: String,
    /// Whether it runs (`ActiveState`).
    pub active: Active,
    /// Whether systemd has a job queued for it. Its state is then about to change, and no step is planned.
    pub job: bool,
    /// How its last run ended: `success`, `exit-code`, `oom-kill`, … Empty for units other than services.
    pub result: String,
    /// Seconds for which it has been active without interruption; 0 if it is not active.
    #[serde(default)]
    pub runs_for: u64,
    /// Number of automatic restarts since its last start or the last reset of the counter (`NRestarts`).
    #[serde(default)]
    pub restarts: u32,
    /// Time of the first of these restarts in seconds since 1970-01-01 UTC, if the unit is in trouble or was restarted
    /// often.
    #[serde(default)]
    pub since: Option<u64>,
    /// Mean time between these restarts in seconds, if the unit was [restarted often](Self::is_restarted_often).
    #[serde(default)]
    pub apart: u64,
    /// Its last lines in the journal, if it is [in trouble](Self::is_troubled).
    #[serde(default)]
    pub lines: Vec<String>,
    /// Its resource limits, as far as the desired unit sets them.
    #[serde(default)]
    pub limits: Limits,
}

/// The states of `ActiveState`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Active {
    /// It runs.
    Active,
    /// It runs and reloads its configuration.
    Reloading,
    /// It does not run.
    Inactive,
    /// It has failed, and systemd does not restart it.
    Failed,
    /// It is starting, or waits for its automatic restart.
    Activating,
    /// It is stopping.
    Deactivating,
    /// A state that the agent does not handle, such as `maintenance` or `refreshing`.
    Other,
}

/// Number of consecutive restarts from which on a unit counts as flapping. Fewer may be a process that was killed once
/// or twice.
const FLAPS: u32 = 3;

/// Minimum run time in seconds after which the restart counter of a flapping unit is reset. systemd never resets it,
/// and waits longer before each restart.
const CALM: u64 = 60;

/// Maximum run time in seconds after which the restart counter of any unit is reset. It also applies to units that do
/// not flap, since a service that crashes every few minutes has a problem, too.
const FORGOTTEN: u64 = 30 * 60;

impl Unit {
    /// Whether a person should read its journal: it has failed, or it flaps.
    pub fn is_troubled(&self) -> bool {
        match self.active {
            Active::Failed => true,
            Active::Activating => self.has_failed(),
            Active::Active | Active::Reloading => self.flaps(),
            Active::Inactive | Active::Deactivating | Active::Other => false,
        }
    }

    /// Whether its last run failed.
    pub(super) fn has_failed(&self) -> bool {
        !matches!(self.result.as_str(), "" | "success")
    }

    /// Whether systemd has restarted it so often that it counts as flapping until it has run for long enough.
    pub fn is_restarted_often(&self) -> bool {
        self.restarts >= FLAPS
    }

    /// Whether it runs, but was restarted often and has not run for long enough since.
    pub(super) fn flaps(&self) -> bool {
        self.is_restarted_often() && self.runs_for < self.calm()
    }

    /// Whether it was restarted and has run for long enough since, so that its restart counter can be reset.
    pub(super) fn is_calm_again(&self) -> bool {
        self.restarts > 0 && self.runs_for >= self.calm()
    }

    /// Run time in seconds after which its restart counter is reset. For a flapping unit it is twice the mean time
    /// between the restarts.
    fn calm(&self) -> u64 {
        if self.is_restarted_often() {
            self.apart.saturating_mul(2).clamp(CALM, FORGOTTEN)
        } else {
            FORGOTTEN
        }
    }
}

impl Found {
    /// Whether the file has the desired content, mode and owner.
    pub(super) fn is(&self, file: &File) -> bool {
        // The checker ran before the file was written.
        let File { content, mode, owner, checker: _, initial: _ } = file;
        self.content == *content && self.mode == *mode && self.owner == *owner
    }
}

impl Default for Manager {
    fn default() -> Self {
        Self::Units(BTreeMap::new())
    }
}

/// Shows only the size of the content, since files contain secrets.
impl fmt::Debug for Found {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { content, mode, owner } = self;
        write!(f, "Found {{ {} bytes, mode {mode:04o}, {owner} }}", content.len())
    }
}
