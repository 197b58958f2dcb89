//! The status of a node. The status text, metrics, journal lines and `--json` are all made from these values.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::problem::Problem;

mod faults; // the faults of a subject, in any state
pub mod hosting; // running VMs, and free memory for others
pub mod restart_lock; // which coordinator may restart a service next
#[cfg(test)]
pub(crate) mod tests;
pub mod text; // the status as text
pub mod trial; // a release on trial, and releases that have failed
pub mod update; // progress of the node's updates
pub mod values; // typed values, from which programs decide
pub mod words; // texts made from typed values

pub use faults::{FaultNames, Faults};
pub use values::{MemberState, ServiceRole, Values};

use hosting::Hosting;
use trial::TrialReport;
use values::Data;

/// The state of a subject.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "kebab-case")]
pub enum State {
    /// The subject waits for something else, such as another subject or the node bundle.
    Waiting {
        /// The awaited subject or event.
        on: String,
    },
    /// Steps are being applied.
    Running,
    /// The last pass observed the desired state.
    Converged,
    /// All possible steps are applied, and the desired state is not reached.
    Degraded {
        /// The reasons.
        problems: Vec<Problem>,
    },
    /// Observing the state or applying a step has failed; another pass follows.
    Retry {
        /// The error with its causes.
        error: String,
        /// The time of the next pass if no event triggers it earlier, in seconds since 1970-01-01 UTC.
        at: u64,
    },
}

/// The state of a subject, with its history and details.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubjectStatus {
    /// The present state.
    #[serde(flatten)]
    pub state: State,
    /// While the subject is running: the faults from before. During a retry: those of the last plan. See [`Self::faults`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_faults: Option<Faults>,
    /// The time at which this state began, in seconds since 1970-01-01 UTC.
    pub since: u64,
    /// Whether the subject has converged at any time since the agent started. Most subjects that depend on this one
    /// wait for it.
    pub has_converged: bool,
    /// Whether the subject has been converged or degraded at any time since the agent started. The services wait for
    /// this and not for convergence, so that one missing NIC does not keep operators from logging in.
    pub has_settled: bool,
    /// The number of steps applied since the agent started.
    pub steps_applied: u64,
    /// The number of passes (observe, plan, apply) since the agent started.
    pub passes: u64,
    /// The duration of the last pass, in microseconds.
    pub last_pass_us: u64,
    /// The number of requests to the service since the agent started.
    #[serde(default)]
    pub requests: u64,
    /// What the last pass observed beyond the state.
    #[serde(default, skip_serializing_if = "Details::is_empty")]
    pub details: Details,
}

/// Details of a service, in the same form for every service, so that people, metrics and the other nodes can read all
/// of them alike. Parts that do not apply to a subject are left out.
///
/// `members` and `more` are texts for people, made from `values` by [`Details::of`]. Programs decide from `values`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Details {
    /// The content of the data directory on this node. The other coordinators need it to found or join the service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data: Option<Data>,
    /// Whether this coordinator has OSDs of the cluster, and no store of a monitor.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_only_osds: bool,
    /// The present role of this node in the service; `None`: it has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<ServiceRole>,
    /// The name of the service's leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// Every member by name, with its role, or the reason why it has none.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub members: BTreeMap<String, String>,
    /// The names of the members, which other agents get instead of `members`. Release 0.3 sends none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub member_names: Vec<String>,
    /// How far this node is behind the leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag: Option<Lag>,
    /// This node's state in the restart lock; `None`: the service has no restart lock, or the state was not read yet.
    #[serde(rename = "turn", skip_serializing_if = "Option::is_none")]
    pub restart_lock: Option<restart_lock::LockState>,
    /// The running VMs, and the free memory for others.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hosting: Option<Hosting>,
    /// Further details of this kind of service, such as its version.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub more: BTreeMap<String, String>,
    /// The state of the service in typed values; `None`: the subject has none, or they were not read yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub values: Option<Values>,
}

/// How far a member is behind the leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lag {
    /// The number of units.
    pub behind: u64,
    /// The unit: `transactions` or `bytes`.
    pub unit: String,
}

impl Details {
    /// Makes details from typed values, with the texts for people.
    pub fn of(values: Values) -> Self {
        let (members, more) = (words::members(&values), words::more(&values));
        Self { members, more, values: Some(values), ..Self::default() }
    }

    /// Whether this node leads the service.
    pub fn leads(&self) -> bool {
        self.role == Some(ServiceRole::Leader)
    }

    /// Whether there are no details.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The details as text, one line for each part.
    pub fn lines(&self) -> Vec<String> {
        let Self {
            data,
            has_only_osds: _,
            role,
            leader,
            members,
            member_names: _,
            lag,
            restart_lock,
            hosting,
            more,
            values: _,
        } = self;
        let members: Vec<_> = members.iter().map(|(name, word)| format!("{name} {word}")).collect();
        let members = (!members.is_empty()).then(|| members.join(", "));
        let parts = [
            ("data", data.as_ref().map(Data::to_string)),
            ("role", role.as_ref().map(ServiceRole::to_string)),
            ("leader", leader.clone()),
            ("members", members),
            ("lag", lag.as_ref().map(|lag| format!("{} {}", lag.behind, lag.unit))),
            ("restart lock", restart_lock.and_then(restart_lock::LockState::word)),
            ("room", hosting.as_ref().map(Hosting::to_string)),
        ];
        let parts =
            parts.into_iter().filter_map(|(name, value)| Some(format!("{name}: {}", value?)));
        parts.chain(more.iter().map(|(name, value)| format!("{name}: {value}"))).collect()
    }
}

/// The status of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// The running release; outside of an image, the version of the agent.
    pub version: String,
    /// The identity of the node; `None`: it has no bundle yet.
    pub node: Option<NodeIdentity>,
    /// The origin and the problems of the node bundle.
    pub bundle: BundleStatus,
    /// The status of every subject, by its name.
    pub subjects: BTreeMap<String, SubjectStatus>,
    /// The agents of the other nodes that this agent watches, by node name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub peers: BTreeMap<String, PeerStatus>,
    /// The node's desired addresses on the upstream and cluster networks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<String>,
    /// A report of the machine's hardware in the form of the cluster file, while the machine has no bundle.
    #[serde(rename = "sighting", default, skip_serializing_if = "Option::is_none")]
    pub hardware: Option<String>,
    /// The progress of the node's installation on its disk, as lines of text; `None`: no installation runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub installation: Option<String>,
    /// The report of the health check: a release on trial, and releases that have failed here; `None`: there is nothing
    /// to report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trial: Option<TrialReport>,
    /// The progress of the node's updates; `None`: no release has been requested in this boot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub update: Option<update::State>,
}

/// Whether the agent of another node answers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerStatus {
    /// Why it does not answer; `None`: it answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub silent: Option<String>,
    /// The time since which this has been so, in seconds since 1970-01-01 UTC, by this node's clock.
    pub since: u64,
}

/// The identity of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeIdentity {
    /// The cluster's name.
    pub cluster: String,
    /// The node's ID.
    pub id: u16,
    /// The node's name.
    pub name: String,
}

/// The origin and the problems of the node bundle. Without a `source`, the node waits for a bundle and changes nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BundleStatus {
    /// The file from which the running configuration was read.
    pub source: Option<String>,
    /// Problems of the last bundle that was found. The last valid bundle stays in force.
    pub problems: Vec<Problem>,
    /// Problems that the bundle in force will have if nobody acts, such as a certificate that expires soon.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Problem>,
    /// The time at which the node's certificate expires, in seconds since 1970-01-01 UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_ends: Option<u64>,
    /// The edition of the bundle in force ([`trilith_config::edition::Edition`]).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub edition: Option<String>,
    /// The [fingerprint](trilith_config::edition::fingerprint) of its cluster file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_file: Option<String>,
    /// Whether the node tries this bundle, and returns to the one before unless it is kept.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub on_trial: bool,
    /// The state of the recovery code in this bundle; `None` from older releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<Recovery>,
}

/// The state of the recovery code in a bundle.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Recovery {
    /// The bundle has no recovery kit.
    Missing,
    /// The owner has not typed the code back yet.
    Unconfirmed,
    /// The owner has shown that a copy of the code exists.
    Confirmed,
}

impl NodeStatus {
    /// The status of a node that runs this release and has nothing else to report yet.
    #[must_use]
    pub fn new(version: String) -> Self {
        Self {
            version,
            node: None,
            bundle: BundleStatus::default(),
            subjects: BTreeMap::new(),
            peers: BTreeMap::new(),
            addresses: Vec::new(),
            hardware: None,
            installation: None,
            trial: None,
            update: None,
        }
    }

    /// The typed values of a subject; `None`: there is no such subject, it has none, or they were not read yet.
    pub fn values(&self, subject: &str) -> Option<&Values> {
        self.subjects.get(subject)?.details.values.as_ref()
    }

    /// The status without counters and without the time of the next try, so that two statuses differ only in what
    /// matters to people.
    #[must_use]
    pub fn without_counts(&self) -> Self {
        let mut status = self.clone();
        for subject in status.subjects.values_mut() {
            (subject.passes, subject.last_pass_us, subject.requests) = (0, 0, 0);
            subject.steps_applied = 0;
            if let State::Retry { at, .. } = &mut subject.state {
                *at = 0;
            }
        }
        status
    }

    /// Whether the node has a bundle without problems and every subject has converged.
    pub fn is_converged(&self) -> bool {
        self.bundle.source.is_some()
            && self.bundle.problems.is_empty()
            && self.subjects.values().all(|subject| subject.state == State::Converged)
    }
}

impl SubjectStatus {
    /// The last known faults, in any state. `None`: the subject has no result yet, or cannot be observed.
    pub fn faults(&self) -> Option<Faults> {
        match &self.state {
            State::Waiting { .. } => None,
            State::Converged => Some(Faults::default()),
            State::Degraded { problems } => {
                Some(Faults { problems: problems.clone(), ..Faults::default() })
            }
            State::Running | State::Retry { .. } => self.last_faults.clone(),
        }
    }

    /// The status of a subject that has not been observed yet.
    pub fn waiting(on: &str, since: u64) -> Self {
        Self {
            state: State::Waiting { on: on.into() },
            last_faults: None,
            since,
            has_converged: false,
            has_settled: false,
            steps_applied: 0,
            passes: 0,
            last_pass_us: 0,
            requests: 0,
            details: Details::default(),
        }
    }
}

impl State {
    /// The name of the state in JSON and in the metrics.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Waiting { .. } => "waiting",
            Self::Running => "running",
            Self::Converged => "converged",
            Self::Degraded { .. } => "degraded",
            Self::Retry { .. } => "retry",
        }
    }

    /// All names that [`State::name`] returns.
    pub const NAMES: [&'static str; 5] = ["waiting", "running", "converged", "degraded", "retry"];

    /// Whether no step is left to apply now: the subject is converged or degraded.
    pub fn is_settled(&self) -> bool {
        matches!(self, Self::Converged | Self::Degraded { .. })
    }

    /// Whether two states are the same for people. The time of the next pass does not count.
    pub fn same_news(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Retry { error: a, at: _ }, Self::Retry { error: b, at: _ }) => a == b,
            (a, b) => a == b,
        }
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())?;
        match self {
            Self::Running | Self::Converged => Ok(()),
            Self::Waiting { on } => write!(f, " for {on}"),
            Self::Retry { error, at: _ } => write!(f, ": {error}"),
            Self::Degraded { problems } => {
                let all: Vec<_> = problems.iter().map(Problem::to_string).collect();
                write!(f, ": {}", all.join("; "))
            }
        }
    }
}
