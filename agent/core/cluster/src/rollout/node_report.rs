//! The report of a node about itself. It is stored in ZooKeeper, so that the other nodes can read it while the node is
//! away.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};
use trilith_lifecycle::versions;
use trilith_types::names::{NodeName, RootHash};
use trilith_types::version::Version;

use super::Request;
use super::parts::Parts;

/// A node as another node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Its short name, which is also the name of its host in Ceph and of its member in Patroni.
    pub name: NodeName,
    /// Whether it is one of the coordinators.
    #[serde(default)]
    pub coordinator: bool,
    /// Whether it is a witness.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub witness: bool,
    /// Its last report; `None`: there is none yet.
    #[serde(rename = "word", default)]
    pub report: Option<NodeReport>,
    /// Set while the node does not answer.
    #[serde(default)]
    pub silent: Option<Silence>,
}

/// A node that does not answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Silence {
    /// How the silence was noticed.
    pub why: String,
    /// How long the node has not answered, in seconds of the observing node's monotonic clock. The clocks of two nodes
    /// are never compared.
    pub seconds: u64,
}

/// The report of a node about itself. Nodes with other releases read it: unknown keys are ignored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    /// Its short name, for nodes whose cluster file does not have this node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<NodeName>,
    /// The running release.
    pub running: Version,
    /// The root hash of that release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub root_hash: Option<RootHash>,
    /// Whether the running release is proven, and the boot loader would start it again.
    pub proven: bool,
    /// Why the health check has not passed the running release yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trial: Option<String>,
    /// The kernel's ID of this boot.
    pub boot: String,
    /// The staged release, which can be activated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub staged: Option<Version>,
    /// The progress of the updater for the rollout's release.
    #[serde(default)]
    pub work: Work,
    /// Whether the updater has been asked to activate, or has not confirmed yet that this request was withdrawn;
    /// `None`: an older release does not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub activates: Option<bool>,
    /// The number of the rollout that made the present request to the updater; `None`: there is no request, or it did
    /// not come from a rollout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub told_for: Option<u64>,
    /// The progress of the drain.
    #[serde(default, skip_serializing_if = "Work::is_idle")]
    pub moving: Work,
    /// Whether a VM moves to another node because a person has requested it, or may begin to.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub moves: bool,
    /// Releases that failed here.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed: Vec<Failed>,
    /// How the node's upgrade ended, if it was abandoned.
    #[serde(rename = "vain", default, skip_serializing_if = "Option::is_none")]
    pub abandoned: Option<AbandonedUpgrade>,
    /// Why the last step of the rollout program failed; `None`: it did not fail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trouble: Option<String>,
    /// The services that the node leads.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub leads: BTreeSet<Leads>,
    /// Its parts of the cluster's services.
    #[serde(default)]
    pub parts: Parts,
    /// Its major versions of Ceph and Postgres; `None`: an older release does not report them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub versions: Option<versions::State>,
}

/// The progress of another program: the updater, or the one that drains the node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Work {
    /// It has nothing to do.
    #[default]
    Idle,
    /// It works, with the current action.
    Busy(String),
    /// It refuses or cannot do it, with the reason.
    Refused(String),
}

/// A release that failed on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failed {
    /// The release.
    pub version: Version,
    /// The reason.
    pub why: String,
}

/// A node's upgrade attempt that was abandoned.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AbandonedUpgrade {
    /// The number of the rollout.
    #[serde(rename = "wish")]
    pub request: u64,
    /// The reason.
    pub why: String,
}

/// A service with one leader at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Leads {
    /// The ZooKeeper ensemble.
    Zookeeper,
    /// Ceph's monitors.
    Monitors,
    /// Ceph's managers.
    Managers,
    /// Postgres, by Patroni.
    Patroni,
    /// The floating addresses.
    Primary,
}

impl Member {
    /// Whether it runs Postgres and a manager of Ceph.
    pub fn is_full_coordinator(&self) -> bool {
        self.coordinator && !self.witness
    }

    /// Whether it runs this release or a newer one, and that release is proven.
    pub fn has(&self, version: &Version) -> bool {
        self.report.as_ref().is_some_and(|report| report.proven && report.running >= *version)
    }

    /// Whether it answers and runs a proven release of any version.
    pub fn is_sound(&self) -> bool {
        self.silent.is_none() && self.report.as_ref().is_some_and(|report| report.proven)
    }

    /// Its silence, if that has lasted for at least this many seconds.
    pub(super) fn silent_for(&self, seconds: u64) -> Option<&Silence> {
        self.silent.as_ref().filter(|silence| silence.seconds >= seconds)
    }

    /// Why the requested release has failed on it.
    pub(super) fn failure(&self, request: &Request) -> Option<String> {
        let report = self.report.as_ref()?;
        let abandoned =
            report.abandoned.as_ref().filter(|abandoned| abandoned.request == request.number);
        let failed = report.failed.iter().find(|failed| failed.version == request.version);
        // A node that runs the release now has overcome the failure.
        let failed = failed.filter(|_| !request.again && report.running != request.version);
        let before = |failed: &Failed| format!("{} failed here: {}", failed.version, failed.why);
        abandoned.map(|abandoned| abandoned.why.clone()).or_else(|| failed.map(before))
    }
}

impl Work {
    /// Whether there is nothing to report.
    fn is_idle(&self) -> bool {
        *self == Self::Idle
    }
}

impl NodeReport {
    /// Describes the running release and why the health check has not passed it yet.
    pub(super) fn on_trial(&self) -> String {
        let why = self.trial.as_ref().map(|why| format!(": {why}"));
        format!("runs {} on trial{}", self.running, why.unwrap_or_default())
    }

    /// The record of this release's failure on this node, if there is one.
    pub(super) fn failed_with(&self, version: &Version) -> Option<&Failed> {
        self.failed.iter().find(|failed| failed.version == *version)
    }
}

impl fmt::Display for Leads {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Zookeeper => "ZooKeeper",
            Self::Monitors => "Ceph's monitors",
            Self::Managers => "Ceph's managers",
            Self::Patroni => "Patroni",
            Self::Primary => "the floating addresses",
        })
    }
}
