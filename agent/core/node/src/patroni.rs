//! The coordinator's Patroni and its Postgres: their state, the configuration that all members share, and restarts of
//! Postgres, one member after the other.
//!
//! Patroni elects the leader, and the subject `services` starts Patroni. This subject does the rest. The leader's agent
//! corrects the shared configuration, which Patroni keeps in ZooKeeper and reads from its file only once. It updates
//! the passwords of Postgres' accounts after they were replaced. And it restarts Postgres for changes that need a
//! restart.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use trilith_config::secrets::Secret;
use trilith_types::names::{NodeId, NodeName};
use trilith_types::problem::{Problem, problem};
use trilith_types::status::values::Postgres;
use trilith_types::status::{Details, Lag, MemberState, ServiceRole, Values};
use trilith_types::subject::{Plan, Subject};

use crate::quorum::restart_lock::{self, Coordinators, Seen};
use crate::quorum::{self, Others, PeerReport};

pub mod answer; // answer of Patroni's REST API
pub mod copies; // replicas that need a new copy of the database
pub mod scram; // password verifiers of Postgres
#[cfg(test)]
mod tests;

pub use answer::Answer;
pub use copies::Absent;

/// The port of Patroni's REST API, mutual TLS, on the cluster network.
pub const PORT: u16 = 8008;

/// Permit to start Patroni. Without ZooKeeper, Patroni would end and be restarted again and again.
pub const PERMIT: &str = "/run/trilith/permits/patroni";

/// Patroni on a coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Patroni;

/// The database cluster.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Desired {
    /// This node.
    pub node: NodeId,
    /// The coordinators without the witness. Any other node has nothing to do.
    pub members: BTreeMap<NodeId, NodeName>,
    /// Whether a commit waits for a replica.
    pub synchronous: bool,
    /// Desired values in the shared configuration. Other values in it are not changed.
    pub shared: Value,
    /// Postgres' TCP port, which also names its Unix socket.
    pub port: u16,
    /// Desired passwords of Postgres' accounts.
    #[serde(default)]
    pub accounts: BTreeMap<Account, Secret>,
}

/// An account of Postgres.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Account {
    /// The superuser.
    Postgres,
    /// The account for streaming replication.
    Replicator,
    /// The account for rewinding a former leader (`pg_rewind`).
    Rewinder,
    /// The account for the history. The agent creates it, with a schema of the same name.
    History,
}

impl Account {
    /// All accounts.
    pub const ALL: [Self; 4] = [Self::Postgres, Self::Replicator, Self::Rewinder, Self::History];

    /// Its name in Postgres.
    pub fn name(self) -> &'static str {
        match self {
            Self::Postgres => "postgres",
            Self::Replicator => "replicator",
            Self::Rewinder => "rewinder",
            Self::History => "trilith_history",
        }
    }
}

/// Observed state of the node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Observed {
    /// Patroni on this node.
    pub server: Server,
    /// On a leader: the accounts whose password in the database is not the desired one.
    #[serde(default)]
    pub stale: BTreeSet<Account>,
    /// Why the database could not be queried for these accounts.
    #[serde(default)]
    pub unasked: Option<String>,
    /// On a leader: the members that do not stream from it.
    #[serde(default)]
    pub absent: BTreeMap<NodeId, Absent>,
    /// On a leader with such members: the start of the oldest write-ahead log that it still has.
    #[serde(default)]
    pub oldest: Option<u64>,
    /// The size in bytes of the file system that the database is on.
    #[serde(default)]
    pub disk: Option<u64>,
    /// Whether the ZooKeeper server of any coordinator is in a quorum, as far as this node knows.
    pub keeper: bool,
    /// Whether the permit exists.
    #[serde(default)]
    pub permit: bool,
    /// Whether Postgres stays stopped while its major version changes.
    #[serde(default)]
    pub held: bool,
    /// State of this node's restart lock for Postgres. Whether a restart is due follows from Patroni's answer.
    #[serde(default)]
    pub restart_lock: Seen,
    /// The other coordinators.
    #[serde(default)]
    pub others: Others,
}

/// Patroni on this node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Server {
    /// It does not answer, with the reason.
    Away(String),
    /// It answers.
    Up(Box<Answer>),
}

/// One change.
#[derive(Debug, Clone, PartialEq)]
pub enum Step {
    /// Permit Patroni to start. The permit stays when ZooKeeper fails later: a running Patroni tolerates that for a
    /// while, and systemd restarts it.
    Permit,
    /// Change the shared configuration by a merge patch (RFC 7396).
    Configure(Value),
    /// Set an account's password in the database.
    Password(Account),
    /// Change the state of the restart lock.
    RestartLock(restart_lock::Step),
    /// Restart this node's Postgres, through Patroni.
    Restart,
    /// Make a member copy the whole database from the leader again.
    Reinitialize(NodeId),
}

impl Subject for Patroni {
    const NAME: &'static str = "patroni";
    type Desired = Desired;
    type Observed = Observed;
    type Step = Step;

    fn plan(desired: &Desired, observed: &Observed) -> Plan<Step> {
        let mut plan = Plan::default();
        if !desired.members.contains_key(&desired.node) {
            return plan;
        }
        if observed.held {
            let reason = "is stopped while its major version changes: see `trilith upgrade`";
            plan.problems.push(problem("postgres", reason.into()));
            return plan;
        }
        plan.problems = reasons(desired, observed);
        plan.steps.extend((observed.keeper && !observed.permit).then_some(Step::Permit));
        plan.steps.extend(configure(desired, observed).map(Step::Configure));
        plan.steps.extend(observed.stale.iter().copied().map(Step::Password));
        let role = role(&observed.server);
        let Desired { node: me, members, .. } = desired;
        let table =
            Coordinators { members, me: *me, role: role.as_ref(), others: &observed.others };
        let due = is_due(observed);
        let lock = restart_lock::plan(table, &Seen { due, ..observed.restart_lock });
        plan.steps.extend(lock.steps.into_iter().map(Step::RestartLock));
        plan.problems.extend(lock.problems);
        plan.steps.extend((due && observed.restart_lock.stand.holds).then_some(Step::Restart));
        plan.steps.extend(copies::outdated(desired, observed).map(Step::Reinitialize));
        plan
    }

    fn details(desired: &Desired, observed: &Observed) -> Details {
        if !desired.members.contains_key(&desired.node) {
            return Details::default();
        }
        let state = |(id, name): (&NodeId, &NodeName)| {
            let state = match observed.others.get(id) {
                _ if *id == desired.node => state(&observed.server),
                Some(PeerReport::Says(about)) => MemberState::of(about.role.as_ref()),
                Some(PeerReport::Silent(_)) | None => MemberState::NoAnswer,
            };
            (name.to_string(), state)
        };
        let members = desired.members.iter().map(state).collect();
        let (behind, postgres) = match &observed.server {
            Server::Up(answer) => (answer.behind(), Some(postgres(answer))),
            Server::Away(_) => (None, None),
        };
        let values = Values { members, postgres, ..Values::default() };
        Details {
            role: role(&observed.server),
            leader: values.leader(),
            lag: behind.map(|behind| Lag { behind, unit: "bytes".into() }),
            restart_lock: Some(observed.restart_lock.stand),
            ..Details::of(values)
        }
    }
}

/// Role of this member, if it serves. A replica that does not stream has no role.
fn role(server: &Server) -> Option<ServiceRole> {
    let Server::Up(answer) = server else { return None };
    match answer.state == "running" {
        true if answer.leads() => Some(ServiceRole::Leader),
        true if answer.replication.as_deref() != Some("streaming") => None,
        true if answer.synchronous => Some(ServiceRole::SyncStandby),
        true => Some(ServiceRole::Replica),
        false => None,
    }
}

/// State of this member.
fn state(server: &Server) -> MemberState {
    match (server, role(server)) {
        (_, Some(role)) => MemberState::Serves(role),
        (Server::Away(_), None) => MemberState::NotServing,
        (Server::Up(answer), None) if answer.state == "running" => MemberState::NotStreaming,
        (Server::Up(answer), None) => answer.state.as_str().into(),
    }
}

/// The state of Postgres that only Patroni reports, for the status.
fn postgres(answer: &Answer) -> Postgres {
    let standbys = answer.replicas.iter().filter(|(_, sync)| is_synchronous(sync));
    Postgres {
        paused: answer.paused,
        timeline: answer.timeline,
        since: answer.since.clone(),
        synchronous: standbys.map(|(name, _)| name.clone()).collect(),
    }
}

/// `sync_state` of `pg_stat_replication`.
fn is_synchronous(sync: &str) -> bool {
    matches!(sync, "sync" | "quorum")
}

/// The problems of this member.
fn reasons(desired: &Desired, observed: &Observed) -> Vec<Problem> {
    let answer = match &observed.server {
        // Patroni opens its port only after it has reached ZooKeeper.
        Server::Away(_) if !observed.keeper => {
            return vec![problem(
                "patroni.service",
                "waits for ZooKeeper, which has no quorum".into(),
            )];
        }
        Server::Away(reason) => return vec![problem("patroni.service", reason.clone())],
        Server::Up(answer) => answer,
    };
    let mut problems = Vec::new();
    if answer.state != "running" {
        problems.push(problem("postgres", format!("is {}", answer.state)));
    } else if let Some(reason) = unfollowed(answer) {
        problems.push(problem("replication", reason));
    }
    if answer.unlocked {
        problems.push(problem("leader", no_leader(desired, observed)));
    }
    if !answer.restart.is_empty() && !is_due(observed) {
        let names: Vec<&str> = answer.restart.keys().map(String::as_str).collect();
        let who = if answer.leads() { "the replicas restart" } else { "the leader restarts" };
        let reason = format!("must be restarted to apply {}; {who} first", names.join(", "));
        problems.push(problem("postgres", reason));
    }
    problems.extend(observed.unasked.clone().map(|reason| problem("accounts", reason)));
    let alone = answer.leads() && !answer.replicas.values().any(|sync| is_synchronous(sync));
    if alone && desired.synchronous && desired.members.len() > 1 {
        let reason =
            "no other member has every commit: if this node fails now, the last commits are lost";
        problems.push(problem("replication", reason.into()));
    }
    problems
}

/// Why a running replica gets no data.
fn unfollowed(answer: &Answer) -> Option<String> {
    let state = answer.replication.as_deref().unwrap_or("not started");
    (!answer.leads() && state != "streaming").then(|| format!("does not stream: {state}"))
}

/// Why no member has the leader's lock in ZooKeeper.
fn no_leader(desired: &Desired, observed: &Observed) -> String {
    if !observed.keeper {
        return "none, because ZooKeeper has no quorum".into();
    }
    let others = desired.members.iter().filter(|(id, _)| **id != desired.node);
    let others = others.map(|(id, name)| match observed.others.get(id) {
        Some(PeerReport::Says(about)) => {
            format!("{name} is {}", MemberState::of(about.role.as_ref()))
        }
        Some(PeerReport::Silent(reason)) => format!("{name} does not answer: {reason}"),
        None => format!("{name} has not been queried yet"),
    });
    let all: Vec<String> = others.collect();
    if all.is_empty() { "none yet".into() } else { format!("none yet: {}", all.join(", ")) }
}

/// The change of the shared configuration, if one is needed. Only the leader makes it, so that members do not compete.
fn configure(desired: &Desired, observed: &Observed) -> Option<Value> {
    let Server::Up(answer) = &observed.server else { return None };
    if !answer.leads() {
        return None;
    }
    difference(&copies::bounded(&desired.shared, observed.disk), answer.shared.as_ref()?)
}

/// The merge patch that changes `is` to contain `wanted`.
fn difference(wanted: &Value, is: &Value) -> Option<Value> {
    let (Value::Object(wanted), Value::Object(is)) = (wanted, is) else {
        return (wanted != is).then(|| wanted.clone());
    };
    let differing = wanted.iter().filter_map(|(key, wanted)| {
        Some((key.clone(), difference(wanted, is.get(key).unwrap_or(&Value::Null))?))
    });
    let differing: Map<String, Value> = differing.collect();
    (!differing.is_empty()).then_some(Value::Object(differing))
}

/// Whether this node's Postgres needs a restart, and the order of leader and replicas permits it.
///
/// A replica must never have a lower value of some parameters than its leader (PostgreSQL, "Hot Standby", 26.4.3).
/// Where they grow, the leader restarts last. Where they shrink, it restarts first; a replica that restarts before it
/// would keep the old value.
fn is_due(observed: &Observed) -> bool {
    let Server::Up(answer) = &observed.server else { return false };
    let shrinks = answer.restart.values().all(|change| *change == Change::Shrinks);
    match answer.restart.is_empty() {
        true => false,
        false if answer.leads() => shrinks || answer.behind_configuration.is_empty(),
        false => !shrinks || !leader_asks(&observed.others),
    }
}

fn leader_asks(others: &Others) -> bool {
    let witness = quorum::leader(others).and_then(|leader| others.get(&leader));
    match witness {
        Some(PeerReport::Says(details)) => {
            details.restart_lock.is_some_and(|lock| lock.asks.is_some())
        }
        Some(PeerReport::Silent(_)) | None => false,
    }
}

/// How a restart changes one parameter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Change {
    /// The value shrinks, and the parameter is one that must not be lower on a replica than on its leader.
    Shrinks,
    /// Any other change.
    Other,
}

/// Members that must still load the new configuration or restart before the leader restarts.
pub type Behind = BTreeSet<NodeId>;

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Permit => f.write_str("permit Patroni to start"),
            Self::Configure(patch) => write!(f, "change the shared configuration: {patch}"),
            Self::Password(account) => {
                write!(f, "set the password of the account {}", account.name())
            }
            Self::RestartLock(step) => step.fmt(f),
            Self::Restart => f.write_str("restart Postgres"),
            Self::Reinitialize(node) => write!(
                f,
                "copy the database to node {node} again: the leader has removed WAL that it needs"
            ),
        }
    }
}
