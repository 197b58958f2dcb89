//! The coordinator's ZooKeeper server: decides when its data directory may be initialized and when the server may
//! start.
//!
//! The subject `services` starts the server; this subject writes the permit that the unit requires. The permit is gone
//! after each boot. ZooKeeper runs with `db.autocreate=false`: a server with an empty directory neither votes nor
//! counts until it has received the data from a quorum, unless it finds the file `initialize` (ZooKeeper
//! Administrator's Guide, "initialize"; `FastLeaderElection` ignores votes with zxid -1). Measured with 3.9.3: three
//! empty servers without the file never form a quorum; an erased server joins a quorum of two; two erased servers and
//! one with data never form a quorum.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};
use trilith_types::names::{NodeId, NodeName};
use trilith_types::problem::{Problem, problem};
use trilith_types::status::values::Data;
use trilith_types::status::{Details, Lag, MemberState, ServiceRole, Values};
use trilith_types::subject::{Plan, Subject};

use crate::quorum::restart_lock::{self, Coordinators, Seen};
use crate::quorum::{self, Decision, Others, rejoin};

pub mod answer; // answer of a server to `srvr`
#[cfg(test)]
mod tests;

/// The data directory (`dataDir` in zoo.cfg).
pub const DIRECTORY: &str = "/var/lib/zookeeper";

/// Permit to start the server, which `zookeeper.service` requires. It exists until the next boot.
pub const PERMIT: &str = "/run/trilith/permits/zookeeper";

/// Port for clients, TLS only (`secureClientPort`).
pub const CLIENT_PORT: u16 = 2281;

/// ZooKeeper on a coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ZooKeeper;

/// The ensemble of the coordinators.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Desired {
    /// This node. Its ID is the number of its server.
    pub node: NodeId,
    /// All coordinators. Any other node has nothing to do.
    pub members: BTreeMap<NodeId, NodeName>,
    /// The cluster's identity, a UUID (its fsid), with which the data directory is marked.
    pub cluster: String,
    /// The nodes whose servers are being replaced. A restart does not wait for them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub lost: BTreeSet<NodeId>,
}

/// Observed state of the node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Observed {
    /// The data directory.
    pub directory: Directory,
    /// Whether the permit exists.
    pub permit: bool,
    /// Whether the node's Ceph monitor has no store yet. It gets none while OSDs show that the cluster has formed before.
    #[serde(default)]
    pub lacks_monitor: bool,
    /// The server on this node.
    pub server: Server,
    /// The ensemble in zoo.cfg; empty while the server must restart for a changed file.
    #[serde(default)]
    pub ensemble: BTreeSet<NodeId>,
    /// State of this node's restart lock for ZooKeeper.
    #[serde(default)]
    pub restart_lock: Seen,
    /// The other coordinators.
    #[serde(default)]
    pub others: Others,
    /// Whether the agent has followed them for less than [`rejoin::GRACE`].
    #[serde(default)]
    pub is_early: bool,
}

/// Content of the data directory. A missing directory counts as empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Directory {
    /// The cluster's identity from the file `cluster`, which this subject writes.
    pub cluster: Option<String>,
    /// The server's number in the file `myid`.
    pub myid: Option<String>,
    /// Whether the file `initialize` exists, which permits a server with an empty database to vote. The server removes
    /// it.
    pub initialize: bool,
    /// Whether the node was no coordinator since it wrote the database: the file `former`, which this subject writes.
    pub former: bool,
    /// The last epoch that the server accepted (`version-2/currentEpoch`): -1 before it had data, 0 before its first
    /// quorum.
    pub epoch: Option<i64>,
    /// Snapshots and logs in `version-2`, by name.
    pub files: BTreeSet<String>,
}

/// State of this node's server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Server {
    /// The server does not answer, or its answer is invalid, with the reason.
    Away(String),
    /// The server runs, but is not in a quorum.
    Alone,
    /// The server is in a quorum and serves clients.
    Serving {
        /// Its role (`Mode`).
        role: ServiceRole,
        /// The last transaction that it has applied.
        zxid: u64,
        /// The leader's last transaction at the same time, if another node is the leader.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        leader: Option<u64>,
    },
}

/// One change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Remove the permit.
    Forbid,
    /// Remove the files that a server without data left in `version-2`: with them and the file `initialize` it would
    /// not start.
    Clear,
    /// Mark the database as that of a former coordinator.
    Retire,
    /// Remove such a database, so that the server copies the one of the quorum.
    Discard,
    /// Remove that mark.
    Reinstate,
    /// Remove an obsolete file `initialize`.
    Uninitialize,
    /// Mark the directory with the cluster's identity.
    Mark(String),
    /// Permit the server to vote with its empty database.
    Initialize,
    /// Write the server's number.
    Number(NodeId),
    /// Write the permit to start.
    Permit,
    /// Change the state of the restart lock.
    RestartLock(restart_lock::Step),
}

impl Subject for ZooKeeper {
    const NAME: &'static str = "zookeeper";
    type Desired = Desired;
    type Observed = Observed;
    type Step = Step;

    fn plan(desired: &Desired, observed: &Observed) -> Plan<Step> {
        let mut plan = Plan::default();
        let data = data(desired, &observed.directory);
        if !desired.members.contains_key(&desired.node) {
            let retires = matches!(data, Data::Present { .. }) && !observed.directory.former;
            plan.steps.extend(observed.permit.then_some(Step::Forbid));
            plan.steps.extend(retires.then_some(Step::Retire));
            return plan;
        }
        match data {
            Data::Foreign { reason } => {
                plan.steps.extend(observed.permit.then_some(Step::Forbid));
                plan.problems.push(problem(
                    DIRECTORY,
                    format!("{reason}; the directory is not changed, and ZooKeeper is not started"),
                ));
            }
            _ if observed.directory.former => former(desired, observed, &mut plan),
            Data::Empty => empty(desired, observed, &mut plan),
            Data::Founding | Data::Present { .. } => keep(desired, observed, &mut plan),
        }
        let (members, others) = (&mut desired.members.clone(), &mut observed.others.clone());
        members.retain(|id, _| !desired.lost.contains(id));
        others.retain(|id, _| !desired.lost.contains(id));
        let table =
            Coordinators { members, me: desired.node, role: observed.server.role(), others };
        let lock = restart_lock::plan(table, &observed.restart_lock);
        plan.steps.extend(lock.steps.into_iter().map(Step::RestartLock));
        plan.problems.extend(lock.problems);
        plan
    }

    fn details(desired: &Desired, observed: &Observed) -> Details {
        if !desired.members.contains_key(&desired.node) {
            return Details::default();
        }
        let zxid = match observed.server {
            Server::Serving { zxid, .. } => Some(zxid),
            Server::Away(_) | Server::Alone => None,
        };
        let state = |(id, name): (&NodeId, &NodeName)| {
            let state = match observed.others.get(id) {
                _ if *id == desired.node => MemberState::of(observed.server.role()),
                Some(witness) => witness.state(),
                None => MemberState::NoAnswer,
            };
            (name.to_string(), state)
        };
        let members = desired.members.iter().map(state).collect();
        let ensemble = observed.ensemble.clone();
        let values = Values { members, zxid, ensemble, ..Values::default() };
        Details {
            data: Some(data(desired, &observed.directory)),
            role: observed.server.role().cloned(),
            leader: values.leader(),
            lag: observed.server.lag(),
            restart_lock: Some(observed.restart_lock.stand),
            ..Details::of(values)
        }
    }
}

impl Server {
    fn role(&self) -> Option<&ServiceRole> {
        match self {
            Self::Serving { role, .. } => Some(role),
            Self::Away(_) | Self::Alone => None,
        }
    }

    /// Number of transactions that the server is behind the leader. It is known only within one epoch, the upper half
    /// of a zxid.
    fn lag(&self) -> Option<Lag> {
        let Self::Serving { zxid, leader: Some(leader), .. } = self else { return None };
        let same_epoch = zxid >> 32 == leader >> 32;
        let behind = leader.saturating_sub(*zxid);
        same_epoch.then(|| Lag { behind, unit: "transactions".into() })
    }
}

/// State of the data directory, as reported to the other nodes.
pub fn data(desired: &Desired, directory: &Directory) -> Data {
    let own = desired.node.to_string();
    let foreign = |reason: String| Data::Foreign { reason };
    match (&directory.cluster, &directory.myid) {
        (Some(cluster), _) if *cluster != desired.cluster => foreign(format!(
            "the directory belongs to the cluster {cluster}, not to {}",
            desired.cluster
        )),
        (_, Some(myid)) if *myid != own => {
            foreign(format!("the directory belongs to server {myid}, not to server {own}"))
        }
        (None, _) if directory.has_database() => foreign(
            "there is a database without the file `cluster`, so its cluster is unknown".into(),
        ),
        _ if directory.had_quorum() => Data::Present { cluster: desired.cluster.clone() },
        _ if directory.has_database() || directory.initialize => Data::Founding,
        _ => Data::Empty,
    }
}

impl Directory {
    fn has_database(&self) -> bool {
        !self.files.is_empty()
    }

    /// Whether the directory was initialized, and no server has started in it without data (epoch -1).
    fn is_begun(&self) -> bool {
        self.cluster.is_some() && self.myid.is_some() && self.epoch.is_none()
    }

    /// Whether the database was ever part of a quorum. Until then it has only the initial empty snapshot and epoch 0.
    fn had_quorum(&self) -> bool {
        let more = self.files.iter().any(|file| file != "snapshot.0");
        self.has_database() && (more || self.epoch.is_some_and(|epoch| epoch > 0))
    }
}

/// Plans the steps for an empty directory: form a quorum, join one, or wait.
fn empty(desired: &Desired, observed: &Observed, plan: &mut Plan<Step>) {
    let number = Step::Number(desired.node);
    let mark = Step::Mark(desired.cluster.clone());
    match quorum::decide(&desired.members, desired.node, &observed.others) {
        Decision::Wait(reasons) => plan.problems.extend(reasons),
        // The server has just removed `initialize`, and has not written its database yet.
        Decision::Form if observed.permit && observed.directory.is_begun() => {
            plan.problems.extend(serving(desired, observed));
        }
        // The server may already run although its data were removed, and would not notice a new file `initialize`. If
        // the others form a quorum without this server, it joins them.
        Decision::Form if observed.permit => plan.problems.push(problem(
            "quorum",
            "every coordinator has lost its data since this one was allowed to join; restart this node to form a new quorum"
                .into(),
        )),
        Decision::Form if observed.lacks_monitor => plan.problems.push(problem(
            "quorum",
            "it forms once Ceph's monitor has a store: see the subject ceph".into(),
        )),
        Decision::Form => {
            let clear = observed.directory.epoch.is_some().then_some(Step::Clear);
            plan.steps.extend(clear);
            plan.steps.extend([mark, Step::Initialize, number, Step::Permit]);
        }
        Decision::Join => {
            let directory = &observed.directory;
            plan.steps.extend(directory.cluster.is_none().then_some(mark));
            plan.steps.extend(directory.myid.is_none().then_some(number));
            plan.steps.extend((!observed.permit).then_some(Step::Permit));
            plan.problems.extend(serving(desired, observed));
        }
    }
}

/// Plans the steps for the database of a node that is a coordinator again.
///
/// After `trilith cluster survive` it may have another history with a higher epoch. Its server would then win the next
/// election, and the others would lose their changes. So it is used only if most coordinators answer and have no quorum: they may
/// need it for one.
fn former(desired: &Desired, observed: &Observed, plan: &mut Plan<Step>) {
    let Observed { directory, others, .. } = observed;
    let is_in_use = observed.permit || !matches!(observed.server, Server::Away(_));
    let answering = 1 + others.values().filter(|other| other.data().is_some()).count();
    let others_serve = quorum::serve(others);
    let is_needed = !others_serve && answering * 2 > desired.members.len();
    if is_in_use || is_needed || !directory.has_database() {
        return plan.steps.push(Step::Reinstate);
    }
    match quorum::decide(&desired.members, desired.node, others) {
        Decision::Join if others_serve => plan.steps.extend([Step::Discard, Step::Reinstate]),
        Decision::Wait(reasons) => plan.problems.extend(reasons),
        // Then most coordinators have answered, so the database is needed.
        Decision::Join | Decision::Form => plan.steps.push(Step::Reinstate),
    }
}

/// Plans the steps for a directory that belongs to this server.
fn keep(desired: &Desired, observed: &Observed, plan: &mut Plan<Step>) {
    let directory = &observed.directory;
    // The initialization was interrupted before the server's number was written. The other coordinators may have formed
    // a quorum since, so this one must decide again.
    if directory.myid.is_none() && !directory.has_database() {
        plan.steps.push(Step::Uninitialize);
        return;
    }
    if directory.had_quorum() && !observed.permit {
        let Observed { others, is_early, .. } = observed;
        let objections = rejoin::objections(&desired.members, desired.node, others, *is_early);
        if !objections.is_empty() {
            return plan.problems.extend(objections);
        }
    }
    plan.steps.extend(directory.cluster.is_none().then(|| Step::Mark(desired.cluster.clone())));
    plan.steps.extend(directory.myid.is_none().then_some(Step::Number(desired.node)));
    plan.steps.extend((!observed.permit).then_some(Step::Permit));
    plan.problems.extend(serving(desired, observed));
}

/// Reports why the server does not serve clients.
fn serving(desired: &Desired, observed: &Observed) -> Vec<Problem> {
    let own = match &observed.server {
        Server::Serving { .. } => return Vec::new(),
        Server::Away(reason) => return vec![problem("zookeeper.service", reason.clone())],
        Server::Alone => problem("quorum", "the server runs, but is not in a quorum".into()),
    };
    let missing = desired.members.iter().filter(|(id, _)| **id != desired.node);
    let missing = missing.filter_map(|(id, name)| {
        let witness = observed.others.get(id)?;
        let reason = match witness {
            quorum::PeerReport::Silent(reason) => format!("no answer from its agent: {reason}"),
            quorum::PeerReport::Says(details) if details.role.is_some() => return None,
            quorum::PeerReport::Says(_) => format!("its server is {}", witness.state()),
        };
        Some(problem(name.as_str(), reason))
    });
    std::iter::once(own).chain(missing).collect()
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Forbid => write!(f, "remove the permit to start the server"),
            Self::Clear => write!(f, "remove {DIRECTORY}/version-2, which has no data"),
            Self::Retire => write!(f, "mark {DIRECTORY} as data of a former coordinator"),
            Self::Discard => {
                write!(f, "remove {DIRECTORY}/version-2, to copy the data of the quorum")
            }
            Self::Reinstate => write!(f, "remove {DIRECTORY}/former"),
            Self::Uninitialize => write!(f, "remove {DIRECTORY}/initialize"),
            Self::Mark(cluster) => write!(f, "mark {DIRECTORY} as data of the cluster {cluster}"),
            Self::Initialize => write!(f, "write {DIRECTORY}/initialize, to form a quorum"),
            Self::Number(id) => write!(f, "write {DIRECTORY}/myid: {id}"),
            Self::Permit => write!(f, "permit the server to start"),
            Self::RestartLock(step) => step.fmt(f),
        }
    }
}
