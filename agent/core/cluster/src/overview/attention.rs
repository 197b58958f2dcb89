//! The problems that need a person, each with the command or the action that helps.

use std::collections::{BTreeMap, BTreeSet};

use trilith_config::secrets::certificate;
use trilith_node::ceph::Ceph;
use trilith_node::ceph::keys::Keys;
use trilith_node::ceph::osds::Osds;
use trilith_node::ceph::pools::Pools;
use trilith_node::frr::Frr;
use trilith_node::network::Network;
use trilith_node::patroni::Patroni;
use trilith_node::zookeeper::ZooKeeper;
use trilith_types::names::{NodeId, NodeName};
use trilith_types::problem::{Problem, Urgency};
use trilith_types::status::NodeStatus;
use trilith_types::subject::Subject as _;

use super::progress::RolloutState;
use super::services::{DataState, Quorum, QuorumState, Storage};
use super::{
    Answers, Asked, Observations, Overview, Reported, Service, availability, differences, faults,
    forecasts, workload,
};
use crate::problems::{Attention, Cause, list};

/// Lists all problems, the most urgent first. The overview has everything else already.
pub(super) fn all(answers: &Answers, overview: &Overview) -> Vec<Attention> {
    let mut all = lost(answers, overview);
    let lost_osds = super::ceph_checks::lost_osds(answers);
    let named = lost_osds.len() as u64;
    all.extend(overview.storage.as_ref().and_then(|it| data(answers, it, named)));
    all.extend(lost_osds);
    all.extend(super::ceph_checks::problems(answers, overview));
    all.extend(rollout(answers, overview));
    all.extend(on_nodes(answers));
    all.extend(unmonitored(answers));
    all.extend(availability::problems(answers));
    all.extend(workload::problems(answers));
    for (texts, id, cause, command) in [
        (&answers.backups, "backups", Cause::Backups, "backup jobs"),
        (&answers.replicas, "replicas", Cause::Replicas, "replica list"),
    ] {
        all.extend(texts.iter().map(|text| {
            Attention::new(id, Urgency::Risk, cause, text.clone(), answers.command(command))
                .about(answers.observed.findings.get(id).into_iter().flatten())
        }));
    }
    all.extend(answers.observed.undelivered.iter().map(|(name, why)| {
        let text = format!("alerts cannot be sent to {name}: {why}");
        Attention::new(
            &format!("receiver {name}"),
            Urgency::Risk,
            Cause::Receiver,
            text,
            answers.command("alert test"),
        )
    }));
    all.extend(super::protection::problems(answers));
    all.extend(certificates(answers));
    all.extend(super::recovery::problem(answers));
    all.extend(super::survivors::problem(answers));
    all.extend(super::clocks::problems(answers));
    all.extend(forecasts::problems(answers));
    all.extend(super::updates::problems(answers, overview));
    differences::add(answers, &mut all);
    availability::expect_stopped_vms(answers, &mut all);
    let mut all = faults::fold(answers, faults::problems(answers, overview), all);
    for problem in &mut all {
        problem.since = answers.observed.since.get(&problem.id).copied();
    }
    all.sort_by_key(|it| (it.urgency, it.cause));
    all
}

/// Services that do not work.
fn lost(answers: &Answers, overview: &Overview) -> Vec<Attention> {
    let lost = overview.quorums.iter().filter(|quorum| quorum.state == QuorumState::Lost);
    let attention = |quorum: &Quorum| {
        let (service, members) = (quorum.service.title(), quorum.members.len());
        let text = format!("{service} stopped: {} of {members} members serve", quorum.serving());
        let first = quorum.missing().next().or(quorum.members.keys().next());
        let help = answers.node_command(first.map_or("", NodeName::as_str), "status");
        let problem =
            Attention::new("quorum", Urgency::Outage, Cause::Quorum, text, help).about([service]);
        match quorum.service {
            Service::Zookeeper => problem,
            Service::CephMonitors => problem.so("the disks of VMs hang"),
            Service::Postgres => {
                problem.so("the history and other databases are unavailable; VMs run on")
            }
        }
    };
    lost.map(attention).collect()
}

/// Nodes whose agent answers and whose monitor does not, although their release has one.
fn unmonitored(answers: &Answers) -> Option<Attention> {
    let Observations { vitals, unreachable, .. } = &answers.observed;
    let release = |id: &NodeId| Some(&answers.nodes.get(id)?.status()?.version);
    let releases: BTreeSet<&String> = vitals.keys().filter_map(release).collect();
    let lacks = |id| {
        !vitals.contains_key(id)
            && !unreachable.contains(id)
            && release(id).is_some_and(|it| releases.contains(it))
    };
    let nodes: Vec<&NodeName> =
        answers.nodes.iter().filter(|(id, _)| lacks(*id)).map(|(_, it)| &it.name).collect();
    let names: Vec<&str> = nodes.iter().map(|it| it.as_str()).collect();
    let help = answers.node_command(names.first()?, "logs --unit trilith-monitor");
    let problem = Attention::new(
        "monitor",
        Urgency::Risk,
        Cause::Subject,
        format!("the monitor of {} does not answer", list(&names)),
        help,
    );
    Some(problem.on(nodes).so("metrics and some alerts are missing"))
}

/// Data that is unavailable, and OSDs that are down for no reason that another problem names. Ceph
/// restores missing copies by itself. `named`: the number of OSDs that have a problem of their own.
fn data(answers: &Answers, storage: &Storage, named: u64) -> Option<Attention> {
    let Storage { reporter, data, groups, outdated: _, osds, space: _ } = storage;
    let (urgency, text) = match data {
        DataState::Unavailable => {
            let text = format!("Ceph cannot read or write some data: {groups} placement groups");
            (Urgency::Outage, text)
        }
        DataState::LacksCopies
            if osds.of + named < osds.all && !answers.has_known_storage_fault() =>
        {
            let down = osds.all - osds.of - named;
            let text = format!("{down} of {} OSDs are down, and no node says why", osds.all);
            (Urgency::Risk, text)
        }
        DataState::LacksCopies | DataState::Whole => return None,
    };
    let help = answers.node_command(reporter.as_str(), "status");
    let problem = Attention::new("data", urgency, Cause::Data, text, help);
    Some(if urgency == Urgency::Outage { problem.so("the disks of VMs hang") } else { problem })
}

/// A rollout that has stopped, or that waits for a person.
fn rollout(answers: &Answers, overview: &Overview) -> Option<Attention> {
    let rollout = &overview.rollout;
    let version = rollout.version.as_ref()?;
    let options = &answers.options;
    let (what, help) = match rollout.state {
        RolloutState::Halted if rollout.resumable => (
            "has stopped",
            format!("check these VMs, then continue with: trilith upgrade --resume{options}"),
        ),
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
    Some(Attention::new("rollout", Urgency::Risk, Cause::Rollout, text, help))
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
    /// The words of its ID.
    name: String,
    subject: Option<String>,
    /// The object with the problem; empty if there is none.
    object: String,
}

fn on_nodes(answers: &Answers) -> Vec<Attention> {
    let mut all: BTreeMap<Shared, Vec<&NodeName>> = BTreeMap::new();
    for asked in answers.nodes.values() {
        for problem in asked.status().into_iter().flat_map(|status| on_node(answers, status)) {
            all.entry(problem).or_default().push(&asked.name);
        }
    }
    let attention = |(it, nodes): (Shared, Vec<&NodeName>)| {
        let names: Vec<&str> = nodes.iter().map(|name| name.as_str()).collect();
        let help = answers.node_command(names.first().copied().unwrap_or_default(), it.view);
        let text = format!("{}: {}", list(&names), it.text);
        let problem = Attention {
            subject: it.subject,
            ..Attention::new(&it.name, it.urgency, it.cause, text, help).on(nodes)
        };
        let problem = problem.about(Some(it.object).filter(|object| !object.is_empty()));
        match SUBJECTS.get(it.rank).filter(|_| it.cause == Cause::Subject) {
            Some((.., consequence)) => problem.so(*consequence),
            None => problem,
        }
    };
    all.into_iter().map(attention).collect()
}

fn on_node(answers: &Answers, status: &NodeStatus) -> Vec<Shared> {
    let shared = |urgency, cause, text, problem: &Problem| {
        let name = if cause == Cause::Bundle { "bundle" } else { "release" }.to_owned();
        let object = problem.object.clone();
        Shared { urgency, cause, rank: 0, text, view: "status", name, subject: None, object }
    };
    let bundle = status.bundle.problems.iter();
    let bundle =
        bundle.map(|it| shared(Urgency::Risk, Cause::Bundle, format!("node bundle: {it}"), it));
    // The certificates of all nodes share one entry.
    let warnings = status.bundle.warnings.iter().filter(|it| it.object != certificate::OBJECT);
    let warnings = warnings.map(|it| shared(Urgency::Later, Cause::Bundle, it.to_string(), it));
    let refused = status.update.iter().flat_map(|update| &update.refused);
    let refused = refused
        .map(|it| shared(Urgency::Risk, Cause::Release, format!("refuses the release {it}"), it));
    let subjects = answers.reported(status).into_iter().map(subject);
    bundle.chain(warnings).chain(refused).chain(subjects).collect()
}

/// Subjects with their name for people, the part of `trilith node` that shows more, and the consequence of their problems.
/// Each one depends on those before it, so their problems come first.
const SUBJECTS: [(&str, &str, &str, &str); 8] = [
    (Network::NAME, "network", "net", "a network of the node is down or has no spare link"),
    (ZooKeeper::NAME, "ZooKeeper", "status", "ZooKeeper tolerates fewer failures"),
    (Ceph::NAME, "Ceph monitor", "status", "Ceph tolerates fewer failures"),
    (Osds::NAME, "disks for Ceph", "disks", "Ceph has less space, and may lack copies"),
    (Pools::NAME, "Ceph", "status", "writes may stop, or data may be lost"),
    (Keys::NAME, "keys of Ceph", "status", "old keys may still be valid"),
    (Patroni::NAME, "Postgres", "status", "Postgres tolerates fewer failures"),
    (Frr::NAME, "routing", "net", "networks of VMs may be unreachable"),
];

fn subject(Reported { subject, object, reason }: Reported<'_>) -> Shared {
    let rank = SUBJECTS.iter().position(|(name, ..)| *name == subject).unwrap_or(SUBJECTS.len());
    let (title, view) = SUBJECTS.get(rank).map_or((subject, "status"), |it| (it.1, it.2));
    let text = match object {
        "" => format!("{title}: {reason}"),
        object => format!("{title}: {object}: {reason}"),
    };
    // A failed question about pools or keys is a problem of the monitors.
    let source = if [Pools::NAME, Keys::NAME].contains(&subject) && object.is_empty() {
        Ceph::NAME
    } else {
        subject
    };
    Shared {
        urgency: Urgency::Risk,
        cause: Cause::Subject,
        rank,
        text,
        view,
        name: subject.into(),
        subject: Some(source.into()),
        object: object.into(),
    }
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
    Some(Attention::new("certificates", Urgency::Later, Cause::Certificate, text, help).on(&nodes))
}

impl Answers {
    /// Whether a node is away, or reports a problem of its disks for Ceph.
    pub(super) fn has_known_storage_fault(&self) -> bool {
        let statuses = self.nodes.values().filter_map(Asked::status);
        let mut reported = statuses.flat_map(|status| self.reported(status));
        !self.away().is_empty() || reported.any(|it| it.subject == Osds::NAME)
    }

    /// The command that shows more about a node.
    fn node_command(&self, node: &str, view: &str) -> String {
        self.command(&format!("node {node} {view}"))
    }

    /// A command of `trilith`, with the options of this run.
    pub(super) fn command(&self, words: &str) -> String {
        format!("trilith {words}{}", self.options)
    }
}
