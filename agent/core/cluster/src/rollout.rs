//! The rollout: upgrades the whole cluster to a release, one node at a time, and keeps the quorum of every service.
//!
//! The operators' [`Request`] is stored in ZooKeeper. Every node *stages* the release, which does not change what
//! boots. When all nodes have staged it, they *activate* it one after the other: first the nodes that are no
//! coordinators, then the coordinators, and last those that lead a service. [`next`] decides what one node does now,
//! from a [`View`] of the cluster alone. So a node that crashed, or another node in its place, continues where it
//! stopped.
//!
//! Two records in ZooKeeper make sure that only one node acts. The **upgrade record** lasts and names the only node
//! that may activate. It stays through the restart of that node, until the new release is proven and everything that
//! was set for the restart is taken back. The **lock** ends with the session of its holder, which alone may change the
//! upgrade record, Ceph's flags and Patroni's leader. If a node dies during its upgrade, the record stays and no other
//! node begins; the others take back what was set and report why the rollout has stopped.
//!
//! The boot loader sees only an activated release, and a node activates only if the upgrade record names it and all
//! other nodes report a proven release. So at most one node has a release that is not proven, and after a power cut of
//! the whole site all other nodes start a proven one.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};
use trilith_protocol::drain::Move;
use trilith_types::names::{NodeId, NodeName};
use trilith_types::problem::{Problem, problem};
use trilith_types::version::Version;

use crate::vms::placement::rollout::Records;

pub mod command; // commands of operators, and the request that follows from them
mod completion; // ends a node's upgrade that is over or abandoned
mod decision; // the next step of one node
pub mod health; // state of the cluster's quorums, data and VMs
pub mod local; // makes a node's report from its own state
mod maintenance_window; // the hours in which nodes may restart
pub mod majors; // upgrades of Ceph and Postgres to another major version
pub mod monitors; // questions to Ceph's monitors, and their answers
pub mod node_report; // what a node reports about itself
pub mod oldest; // the oldest release that can be upgraded
mod order; // the order in which nodes restart
pub mod outage; // reasons against a shutdown that an operator requests
pub mod part; // the entries that a hypervisor of a large cluster follows
pub mod parts; // a node's part in each service, and the cluster's health from all parts
mod placement; // the nodes that can get VMs
pub mod readiness; // the VMs that must be ready again on the new release
mod safety; // reasons against the restart of a node
#[cfg(test)]
mod tests;

pub use decision::{blind, needs_ceph, needs_vms, next};
pub use health::Health;
pub use maintenance_window::{Hours, hours};
pub use node_report::{Member, Silence};
pub use order::{Place, order};

/// Seconds without an answer after which a node is given up that is upgrading and has not activated. Its agent reports
/// every few seconds; after 10 minutes Ceph would start to copy the data of its OSDs (`mon_osd_down_out_interval`).
pub const LOST: u64 = 300;
/// Seconds without an answer after which a node is given up that has activated: three tries of 15 minutes for the
/// health check, and three starts of a slow server.
pub const GONE: u64 = 4500;

/// The operators' request for a rollout, stored in ZooKeeper until the next request replaces it. Unknown keys are an
/// error: a node whose release does not know all of them does nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Request {
    /// The number of the rollout. A release that failed is tried again under a new number.
    pub number: u64,
    /// The release to roll out.
    pub version: Version,
    /// Whether the rollout continues.
    pub state: RequestState,
    /// Whether nodes on which the release has failed try it once more.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub again: bool,
    /// Nodes that the rollout skips and does not wait for, such as broken ones.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub without: BTreeSet<NodeId>,
    /// The subject of the certificate of the operator who changed the request last.
    pub who: String,
    /// The time of the last change, in seconds since 1970-01-01 UTC, by the clock of the node that received the
    /// command. Only displayed.
    pub at: u64,
}

/// Whether a rollout continues.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RequestState {
    /// The rollout continues.
    Running,
    /// No node begins; a node that has activated finishes its upgrade.
    Paused,
    /// As [`Self::Paused`], and the rollout cannot be resumed.
    Aborted,
}

/// The upgrade record: the only node that may activate now. It is stored until the node's upgrade ends, and read as
/// strictly as the request: unknown keys are an error.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeUpgrade {
    /// The node that may activate.
    pub node: NodeId,
    /// The number of the rollout for which the upgrade was begun.
    #[serde(rename = "wish")]
    pub request: u64,
    /// The release that the node activates.
    pub version: Version,
    /// Whether the node activates the release although it has failed there before.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub again: bool,
    /// Whether the rollout sets `noout` for the node's host and takes it back. `false` if the flag was set before: then
    /// it belongs to an operator.
    pub noout: bool,
    /// The progress of the upgrade.
    pub phase: Phase,
}

/// The progress of a node's upgrade.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// The node prepares its restart. It would still boot the old release.
    Prepares,
    /// The node may have activated the release: from here on only that node can end its upgrade.
    Activated {
        /// The kernel's ID of the boot in which the node activated.
        boot: String,
    },
}

/// The cluster as one node sees it. During a rollout, the nodes and the operator's tool have different releases:
/// unknown keys are ignored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct View {
    /// The operators' request.
    #[serde(rename = "wish", default)]
    pub request: Option<Request>,
    /// Whether nodes may restart at this time.
    #[serde(default)]
    pub hours: Hours,
    /// The node that holds the lock.
    #[serde(default)]
    pub lock: Option<NodeId>,
    /// The node that is being upgraded.
    #[serde(rename = "turn", default)]
    pub upgrading: Option<NodeUpgrade>,
    /// The node that is being upgraded, if the cluster file does not have that node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stranger: Option<Stranger>,
    /// Every node of the cluster file.
    pub nodes: BTreeMap<NodeId, Member>,
    /// The state of the services, the data and the VMs.
    #[serde(default)]
    pub health: Health,
    /// The upgrades of services to other major versions.
    #[serde(default)]
    pub majors: majors::Majors,
}

/// The node that is being upgraded, as seen by a node whose cluster file does not have it. This happens while a node is
/// added or removed and the nodes have bundles of different ages.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Stranger {
    /// The short name that the node reports; `None`: its older release does not report one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<NodeName>,
    /// Set while the node does not answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub silent: Option<Silence>,
}

/// The next action of a node in a rollout.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Next {
    /// Make this change, then decide again.
    Do(Step),
    /// Wait until these problems are gone.
    Wait(Vec<Problem>),
    /// Do nothing: the rollout has stopped for these reasons, and only an operator can start it again.
    Halted(Vec<Problem>),
    /// Do nothing: this node runs the requested release, or there is no request.
    Rest,
}

/// One change. Every change may be repeated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Ask the updater to put the release into the free slot. The next boot still starts the old release.
    Stage {
        /// The release to stage.
        version: Version,
        /// Whether to stage the release although it has failed here.
        again: bool,
    },
    /// Take the lock if it is free.
    Lock,
    /// Release the lock.
    Unlock,
    /// Create the upgrade record if there is none.
    Begin(NodeUpgrade),
    /// Switch Patroni's leader over to another member.
    Switch {
        /// The leader now.
        from: NodeName,
        /// The next leader.
        to: NodeName,
    },
    /// Live-migrate the VMs to other nodes.
    Move(Vec<Move>),
    /// Set `noout` for this host.
    SetNoout(NodeName),
    /// Take `noout` back for this host.
    TakeBackNoout(NodeName),
    /// Record that this node activates, unless the upgrade record or the request have changed.
    Commit {
        /// The kernel's ID of this boot.
        boot: String,
    },
    /// Ask the updater to activate the release and restart. Only after [`Step::Commit`].
    Activate {
        /// The release to activate.
        version: Version,
        /// Whether to activate the release although it has failed here.
        again: bool,
    },
    /// Withdraw the request for this release from the updater, unless it has activated. A staged release stays.
    Withdraw(Version),
    /// Record in this node's report that its upgrade was abandoned.
    Fail {
        /// The number of the rollout.
        request: u64,
        /// The reason.
        why: String,
    },
    /// Remove the upgrade record, unless it has changed.
    End,
}

impl View {
    /// This view with the VMs of these nodes, and their targets. Each VM takes a look at all nodes.
    #[must_use]
    pub fn with_vms(mut self, nodes: impl IntoIterator<Item = NodeId>, records: &Records) -> Self {
        self.health.vms = placement::vms(&self, nodes, records);
        self
    }

    /// This view with the VMs of all nodes.
    #[must_use]
    pub fn with_all_vms(self, records: &Records) -> Self {
        let all: Vec<NodeId> = self.nodes.keys().copied().collect();
        self.with_vms(all, records)
    }

    /// Whether the cluster is a single server. Its VMs cannot move, so they shut down when it restarts, and then need no storage.
    pub fn is_alone(&self) -> bool {
        self.nodes.len() == 1
    }

    /// The entry of a node, if the cluster file has that node.
    fn member(&self, id: NodeId) -> Option<&Member> {
        self.nodes.get(&id)
    }

    /// How long a node has not answered, be it a node of the cluster file or the one that is being upgraded; `None`:
    /// the node answers, or nothing is known of it.
    fn silence(&self, id: NodeId) -> Option<&Silence> {
        match (self.member(id), &self.stranger) {
            (Some(member), _) => member.silent.as_ref(),
            (None, stranger) => stranger.as_ref()?.silent.as_ref(),
        }
    }

    /// The name of a node's host in Ceph, be it a node of the cluster file or the one that is being upgraded.
    fn host(&self, id: NodeId) -> Option<&NodeName> {
        match (self.member(id), &self.stranger) {
            (Some(member), _) => Some(&member.name),
            (None, stranger) => stranger.as_ref()?.name.as_ref(),
        }
    }

    /// The nodes that the rollout does not skip.
    pub(super) fn meant<'a>(
        &'a self,
        request: &'a Request,
    ) -> impl Iterator<Item = (NodeId, &'a Member)> {
        let meant = |(id, _): &(&NodeId, &Member)| !request.without.contains(id);
        self.nodes.iter().filter(meant).map(|(id, member)| (*id, member))
    }

    /// Whether the rollout is complete: every node that it does not skip runs this release or a newer one, that
    /// release is proven, and the VMs of the last node are ready.
    pub fn is_over(&self, request: &Request) -> bool {
        self.upgrading.is_none()
            && self.health.watch.as_ref().is_none_or(|watch| !watch.holds(request))
            && self.meant(request).all(|(_, member)| member.has(&request.version))
    }

    /// Whether a rollout or an upgrade of a major version is under way, also a paused one.
    pub fn is_under_way(&self) -> bool {
        let is_open = |it: &Request| it.state != RequestState::Aborted && !self.is_over(it);
        self.upgrading.is_some()
            || self.majors.under_way().is_some()
            || self.request.as_ref().is_some_and(is_open)
    }

    /// The number of the rollout, if it is complete and may move VMs back now.
    pub fn completed(&self) -> Option<u64> {
        let request = self.request.as_ref().filter(|it| it.state == RequestState::Running)?;
        (self.hours == Hours::Open && self.is_over(request)).then_some(request.number)
    }

    /// Why the rollout has stopped: the nodes on which the release has failed and the VMs that are not ready on it, with
    /// the reasons.
    pub fn failures(&self, request: &Request) -> Vec<Problem> {
        let mut failures: Vec<Problem> = Vec::new();
        for (_, member) in self.meant(request) {
            if let Some(why) = member.failure(request) {
                failures.push(problem(member.name.as_str(), why));
            }
        }
        failures.extend(self.gone());
        failures.extend_from_slice(self.unready_vms(request));
        failures
    }

    /// The problem of a node that has activated and not answered for [`GONE`] seconds.
    fn gone(&self) -> Option<Problem> {
        let upgrading = self.upgrading.as_ref().filter(|upgrading| upgrading.activated())?;
        let member = self.member(upgrading.node)?;
        let silent = member.silent_for(GONE)?;
        let reason = format!(
            "it activated {} and has not answered since: {}",
            upgrading.version, silent.why
        );
        Some(problem(member.name.as_str(), reason))
    }
}

impl NodeUpgrade {
    /// Whether the node may have activated.
    pub fn activated(&self) -> bool {
        matches!(self.phase, Phase::Activated { .. })
    }
}

/// The largest number of reasons in the text of a node that waits. It may wait for every other node.
const NAMED: usize = 12;

impl fmt::Display for Next {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = |problems: &[Problem]| {
            problems.iter().map(Problem::to_string).collect::<Vec<_>>().join("; ")
        };
        match self {
            Self::Do(step) => step.fmt(f),
            Self::Wait(reasons) if reasons.len() > NAMED => {
                write!(f, "waits: {}; and {} more", all(&reasons[..NAMED]), reasons.len() - NAMED)
            }
            Self::Wait(reasons) => write!(f, "waits: {}", all(reasons)),
            Self::Halted(reasons) => write!(f, "halted: {}", all(reasons)),
            Self::Rest => f.write_str("rests"),
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let once_more = |again: &bool| if *again { " though it has failed here" } else { "" };
        match self {
            Self::Stage { version, again } => write!(f, "stage {version}{}", once_more(again)),
            Self::Lock => f.write_str("take the rollout lock"),
            Self::Unlock => f.write_str("release the rollout lock"),
            Self::Begin(upgrading) => {
                let noout = if upgrading.noout { ", with noout" } else { "" };
                write!(
                    f,
                    "begin the upgrade of node {} to {}{noout}",
                    upgrading.node, upgrading.version
                )
            }
            Self::Switch { from, to } => write!(f, "switch Patroni over from {from} to {to}"),
            Self::Move(moves) => {
                let each = moves.iter().map(|it| format!("{} to {}", it.name, it.to));
                write!(f, "move VMs: {}", each.collect::<Vec<_>>().join(", "))
            }
            Self::SetNoout(host) => write!(f, "set noout for {host}"),
            Self::TakeBackNoout(host) => write!(f, "take back noout of {host}"),
            Self::Commit { boot } => write!(f, "commit to activate, in boot {boot}"),
            Self::Activate { version, again } => {
                write!(f, "activate {version}{}", once_more(again))
            }
            Self::Withdraw(version) => {
                write!(f, "withdraw the request for {version} from the updater")
            }
            Self::Fail { request, why } => {
                write!(f, "report that rollout {request} failed here: {why}")
            }
            Self::End => f.write_str("end the upgrade"),
        }
    }
}
