//! The problems that need a person, each with the command or the action that helps.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::progress::RolloutState;
use super::services::{DataState, Quorum, QuorumState, Storage};
use super::{Answers, Asked, Overview, Reported};
use crate::config::secrets::certificate;
use crate::node::ceph::Ceph;
use crate::node::ceph::osds::Osds;
use crate::node::ceph::pools::Pools;
use crate::node::frr::Frr;
use crate::node::network::Network;
use crate::node::patroni::Patroni;
use crate::node::zookeeper::ZooKeeper;
use crate::types::names::{NodeId, NodeName};
use crate::types::problem::Problem;
use crate::types::status::NodeStatus;
use crate::types::subject::Subject as _;

/// A problem that needs a person.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attention {
    /// Its urgency.
    pub urgency: Urgency,
    /// Its kind.
    pub cause: Cause,
    /// The nodes that have it; empty: the cluster as a whole.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<NodeName>,
    /// The problem, for people.
    pub text: String,
    /// The command or the action that helps, for people.
    pub help: String,
}

/// The urgency of a problem, the highest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Urgency {
    /// Something does not work.
    Outage,
    /// Everything that the cluster needs works, and a further failure may be an outage.
    Risk,
    /// It becomes a problem later, or concerns only this computer.
    Later,
}

/// The kind of a problem, in the order in which problems of the same urgency are listed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Cause {
    /// Nodes do not answer.
    Silent,
    /// A service has no leader or no majority.
    Quorum,
    /// Data in Ceph is unavailable, or OSDs are down.
    Data,
    /// A rollout has stopped or cannot continue by itself.
    Rollout,
    /// Nodes refuse a release.
    Release,
    /// Node bundles have problems.
    Bundle,
    /// Subjects of nodes report problems.
    Subject,
    /// The VMs of a node that fails would not start elsewhere.
    Availability,
    /// Backups have failed, or are damaged.
    Backups,
    /// A replica is too old, or needs a decision.
    Replicas,
    /// Certificates expire soon.
    Certificate,
}

/// Lists all problems, the most urgent first. The overview has everything else already.
pub(super) fn all(answers: &Answers, overview: &Overview) -> Vec<Attention> {
    let mut all = silent(answers, overview);
    all.extend(lost(answers, overview));
    all.extend(overview.storage.as_ref().and_then(|it| data(answers, it)));
    all.extend(rollout(answers, overview));
    all.extend(on_nodes(answers));
    all.extend(super::availability::problems(answers));
    for (texts, cause, command) in [
        (&answers.backups, Cause::Backups, "backup jobs"),
        (&answers.replicas, Cause::Replicas, "replica list"),
    ] {
        all.extend(texts.iter().map(|text| Attention {
            urgency: Urgency::Risk,
            cause,
            nodes: Vec::new(),
            text: text.clone(),
            help: format!("trilith {command}{}", answers.options),
        }));
    }
    all.extend(certificates(answers));
    all.sort_by_key(|it| (it.urgency, it.cause));
    all
}

/// Nodes that do not answer: coordinators apart from others, and nodes that the other nodes reach
/// apart from the rest.
fn silent(answers: &Answers, overview: &Overview) -> Vec<Attention> {
    let mut groups: BTreeMap<(bool, Option<bool>), Vec<&NodeName>> = BTreeMap::new();
    for (id, asked) in &answers.nodes {
        if asked.status().is_none() && !answers.restarts(*id) {
            let group = (asked.coordinator, answers.is_reached(*id));
            groups.entry(group).or_default().push(&asked.name);
        }
    }
    let attention = |((coordinators, reached), nodes): ((bool, Option<bool>), Vec<&NodeName>)| {
        let (urgency, consequence) = match (coordinators, reached) {
            (_, Some(true)) => (Urgency::Later, String::new()),
            (true, _) => consequence(overview),
            (false, _) => (Urgency::Risk, String::new()),
        };
        let names: Vec<&str> = nodes.iter().map(|name| name.as_str()).collect();
        let first = names.first().copied().unwrap_or_default();
        let why = overview.nodes.iter().find(|node| node.name.as_str() == first);
        let why = why.and_then(|node| node.silent.as_deref()).unwrap_or_default();
        let help = match reached {
            _ if overview.nodes.iter().all(|node| node.silent.is_some()) => format!(
                "check the network here, or make a new certificate: trilith cluster operator{}",
                answers.options
            ),
            Some(true) => format!("check the upstream network between this computer and {first}"),
            Some(false) | None => {
                format!("check power and network of {first}, and read its console")
            }
        };
        let text =
            format!("{} {}{consequence}: {why}", list(&names), silence(reached, names.len()));
        let nodes = nodes.into_iter().cloned().collect();
        Attention { urgency, cause: Cause::Silent, nodes, text, help }
    };
    groups.into_iter().map(attention).collect()
}

/// The words for the silence of one or more nodes. `reached`: whether the other nodes reach them.
fn silence(reached: Option<bool>, nodes: usize) -> &'static str {
    match (reached, nodes) {
        (Some(true), 1) => "answers the other nodes, but not this computer",
        (Some(true), _) => "answer the other nodes, but not this computer",
        (Some(false), 1) => "answers neither this computer nor the other nodes",
        (Some(false), _) => "answer neither this computer nor the other nodes",
        (None, 1) => "does not answer",
        (None, _) => "do not answer",
    }
}

/// The consequence of coordinators that are away.
fn consequence(overview: &Overview) -> (Urgency, String) {
    let lost = overview.quorums.iter().filter(|quorum| quorum.state == QuorumState::Lost);
    let lost: Vec<&str> = lost.map(|quorum| quorum.service.title()).collect();
    if !lost.is_empty() {
        return (Urgency::Outage, format!("; {} stopped", list(&lost)));
    }
    let is_critical = overview.quorums.iter().any(Quorum::is_last_majority);
    let text = if is_critical { "; if one more coordinator fails, the cluster stops" } else { "" };
    (Urgency::Risk, text.to_owned())
}

/// Services that do not work although no coordinator is away. Otherwise, [`silent`] names the
/// cause.
fn lost(answers: &Answers, overview: &Overview) -> Vec<Attention> {
    let is_cause = |(id, asked): (&NodeId, &Asked)| {
        let silent = asked.coordinator && asked.status().is_none() && !answers.restarts(*id);
        silent && answers.is_reached(*id) != Some(true)
    };
    if answers.nodes.iter().any(is_cause) {
        return Vec::new();
    }
    let lost = overview.quorums.iter().filter(|quorum| quorum.state == QuorumState::Lost);
    let attention = |quorum: &Quorum| {
        let (service, members) = (quorum.service.title(), quorum.members.len());
        let text = format!("{service} stopped: {} of {members} members serve", quorum.serving());
        let first = quorum.missing().next().or(quorum.members.keys().next());
        let help = answers.node_command(first.map_or("", NodeName::as_str), "status");
        Attention { urgency: Urgency::Outage, cause: Cause::Quorum, nodes: Vec::new(), text, help }
    };
    lost.map(attention).collect()
}

/// Data that is unavailable, and OSDs that are down for no reason that another problem names. Ceph
/// restores missing copies by itself.
fn data(answers: &Answers, storage: &Storage) -> Option<Attention> {
    let Storage { reporter, data, groups, osds, space: _ } = storage;
    let explained = || {
        let statuses = answers.nodes.values().filter_map(Asked::status);
        let mut reported = statuses.flat_map(|status| answers.reported(status));
        !answers.away().is_empty() || reported.any(|it| it.subject == Osds::NAME)
    };
    let (urgency, text) = match data {
        DataState::Unavailable => {
            let text = format!("Ceph cannot read or write some data: {groups} placement groups");
            (Urgency::Outage, text)
        }
        DataState::LacksCopies if osds.of < osds.all && !explained() => {
            let down = osds.all - osds.of;
            let text = format!("{down} of {} OSDs are down, and no node says why", osds.all);
            (Urgency::Risk, text)
        }
        DataState::LacksCopies | DataState::Whole => return None,
    };
    let help = answers.node_command(reporter.as_str(), "status");
    Some(Attention { urgency, cause: Cause::Data, nodes: Vec::new(), text, help })
}

/// A rollout that has stopped, or that waits for a person.
fn rollout(answers: &Answers, overview: &Overview) -> Option<Attention> {
    let rollout = &overview.rollout;
    let version = rollout.version.as_ref()?;
    let options = &answers.options;
    let (what, help) = match rollout.state {
        RolloutState::Halted => (
            "has stopped",
            format!("remove the cause, then: trilith upgrade {version} --again{options}"),
        ),
        RolloutState::Blocked => {
            ("waits for you", "move these VMs or shut them down; the upgrade then continues".into())
        }
        RolloutState::Unknown
        | RolloutState::Idle
        | RolloutState::Running
        | RolloutState::Paused
        | RolloutState::Aborted => return None,
    };
    let reasons: Vec<String> = rollout.reasons.iter().map(Problem::to_string).collect();
    let text = format!("the upgrade to {version} {what}: {}", reasons.join("; "));
    let (urgency, cause) = (Urgency::Risk, Cause::Rollout);
    Some(Attention { urgency, cause, nodes: Vec::new(), text, help })
}

/// A problem that a node reports. Nodes with the same problem share one entry.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Shared {
    urgency: Urgency,
    cause: Cause,
    /// The place of its subject in [`SUBJECTS`].
    rank: usize,
    text: String,
    /// The part of `trilith node` that shows more.
    view: &'static str,
}

fn on_nodes(answers: &Answers) -> Vec<Attention> {
    let mut all: BTreeMap<Shared, Vec<&NodeName>> = BTreeMap::new();
    for asked in answers.nodes.values() {
        for problem in asked.status().into_iter().flat_map(|status| on_node(answers, status)) {
            all.entry(problem).or_default().push(&asked.name);
        }
    }
    let attention =
        |(Shared { urgency, cause, text, view, rank: _ }, nodes): (Shared, Vec<&NodeName>)| {
            let names: Vec<&str> = nodes.iter().map(|name| name.as_str()).collect();
            let help = answers.node_command(names.first().copied().unwrap_or_default(), view);
            let text = format!("{}: {text}", list(&names));
            Attention { urgency, cause, nodes: nodes.into_iter().cloned().collect(), text, help }
        };
    all.into_iter().map(attention).collect()
}

fn on_node(answers: &Answers, status: &NodeStatus) -> Vec<Shared> {
    let shared = |urgency, cause, text| Shared { urgency, cause, rank: 0, text, view: "status" };
    let bundle = status.bundle.problems.iter();
    let bundle =
        bundle.map(|it| shared(Urgency::Risk, Cause::Bundle, format!("node bundle: {it}")));
    // The certificates of all nodes share one entry.
    let warnings = status.bundle.warnings.iter().filter(|it| it.object != certificate::OBJECT);
    let warnings = warnings.map(|it| shared(Urgency::Later, Cause::Bundle, it.to_string()));
    let refused = status.update.iter().flat_map(|update| &update.refused);
    let refused = refused
        .map(|it| shared(Urgency::Risk, Cause::Release, format!("refuses the release {it}")));
    let subjects = answers.reported(status).into_iter().map(subject);
    bundle.chain(warnings).chain(refused).chain(subjects).collect()
}

/// Subjects with their name for people and the part of `trilith node` that shows more. Each one
/// depends on those before it, so their problems come first.
const SUBJECTS: [(&str, &str, &str); 7] = [
    (Network::NAME, "network", "net"),
    (ZooKeeper::NAME, "ZooKeeper", "status"),
    (Ceph::NAME, "Ceph monitor", "status"),
    (Osds::NAME, "disks for Ceph", "disks"),
    (Pools::NAME, "Ceph", "status"),
    (Patroni::NAME, "Postgres", "status"),
    (Frr::NAME, "routing", "net"),
];

fn subject(Reported { subject, object, reason }: Reported<'_>) -> Shared {
    let rank = SUBJECTS.iter().position(|(name, ..)| *name == subject).unwrap_or(SUBJECTS.len());
    let (_, title, view) = SUBJECTS.get(rank).copied().unwrap_or((subject, subject, "status"));
    let text = match object {
        "" => format!("{title}: {reason}"),
        object => format!("{title}: {object}: {reason}"),
    };
    Shared { urgency: Urgency::Risk, cause: Cause::Subject, rank, text, view }
}

/// Certificates that expire soon, in one entry.
fn certificates(answers: &Answers) -> Option<Attention> {
    let end =
        |(id, asked): (&NodeId, &Asked)| Some((asked.status()?.bundle.certificate_ends?, *id));
    let ends = answers.nodes.iter().filter_map(end);
    let mut soon: Vec<(u64, NodeId)> =
        ends.filter(|(ends, _)| certificate::warning(*ends, answers.now).is_some()).collect();
    soon.sort_unstable();
    let (ends, _) = *soon.first()?;
    let problem = certificate::warning(ends, answers.now)?;
    let nodes = soon.iter().filter_map(|(_, id)| answers.nodes.get(id));
    let nodes: Vec<NodeName> = nodes.map(|asked| asked.name.clone()).collect();
    let names: Vec<&str> = nodes.iter().map(NodeName::as_str).collect();
    let text = format!("{}: {problem}", list(&names));
    let help = format!("trilith apply{}", answers.options);
    let (urgency, cause) = (Urgency::Later, Cause::Certificate);
    Some(Attention { urgency, cause, nodes, text, help })
}

/// Joins names. Of more than four, only the first three are named.
pub(super) fn list(names: &[&str]) -> String {
    match names {
        [] => String::new(),
        [one] => (*one).to_owned(),
        [start @ .., last] if names.len() <= 4 => format!("{} and {last}", start.join(", ")),
        many => format!("{} and {} others", many[..3].join(", "), many.len() - 3),
    }
}

impl Answers {
    /// The command that shows more about a node.
    fn node_command(&self, node: &str, view: &str) -> String {
        format!("trilith node {node} {view}{}", self.options)
    }
}
