//! Nodes and services whose state is unknown, or does not settle.

use std::collections::{BTreeMap, BTreeSet};

use trilith_node::vms::orders::Vms;
use trilith_types::names::NodeId;
use trilith_types::problem::Urgency;
use trilith_types::subject::Subject as _;

use crate::overview::services::lacks_manager;
use crate::overview::{
    Answers, Asked, DataState, Overview, QuorumState, Recorded, RolloutState, overview,
};
use crate::problems::{Attention, Cause, Difference};
use crate::rollout::node_report::Work;
use crate::rollout::{Hours, Member};

/// The seconds for which one step of an agent may take, such as the creation of an OSD.
const STEP: u64 = 600;
/// The seconds in which Ceph must restore the copies of at least one placement group.
const RECOVERY: u64 = 3600;
/// The seconds in which a service restarts, or its state is read again.
const RESTART: u64 = 60;
/// The seconds in which a rollout must make progress. A restart with a firmware update takes half of them.
const ROLLOUT: u64 = 3600;

pub(super) fn compare(
    answers: &Answers,
    summaries: &BTreeMap<NodeId, Recorded>,
) -> Vec<Difference> {
    let mut all: Vec<Difference> =
        answers.nodes.iter().flat_map(|(id, asked)| errors(answers, *id, asked)).collect();
    let known = overview(answers);
    all.extend(stalled_rollout(answers, &known));
    all.extend(without_manager(answers));
    // The rest are symptoms of almost any problem, so they count only if no cause is known.
    let may_explain = |it: &Attention| it.cause <= Cause::Data || it.cause == Cause::Subject;
    if known.attention.iter().any(may_explain) || !answers.nodes.keys().all(|id| answers.is_up(*id))
    {
        return all;
    }
    for (id, asked) in &answers.nodes {
        all.extend(unsettled(asked));
        all.extend(unreached(asked));
        if asked.coordinator
            && answers.observed.vitals.contains_key(id)
            && !summaries.contains_key(id)
        {
            let text = "its API does not read the records";
            all.push(of_node(asked, "api", text, "logs --unit trilith-api").lasting("", 0));
        }
    }
    all.extend(services(&known));
    all.extend(without_primary(answers));
    all
}

/// The problem of a cluster whose records were not compared with anything. The first release had no records.
pub(super) fn uncompared(answers: &Answers) -> Option<Attention> {
    let has_records =
        |it: &&Asked| it.status().is_some_and(|it| it.subjects.contains_key(Vms::NAME));
    let node = answers.nodes.values().filter(|it| it.coordinator).find(has_records)?;
    let text = "the state of the VMs is unknown: no coordinator reports their records".into();
    let help = answers.command(&format!("node {} logs --unit trilith-api", node.name));
    let problem = Attention::new("summary", Urgency::Risk, Cause::Quorum, text, help);
    let problem = problem.so("problems of VMs, networks and backups go unnoticed");
    answers.observed.workload.is_none().then_some(problem)
}

fn of_node(Asked { name, .. }: &Asked, id: &str, text: &str, view: &str) -> Difference {
    let (text, command) = (format!("{name}: {text}"), format!("node {name} {view}"));
    Difference::new(id, Cause::Subject, &text, &command).on([name])
}

/// The errors of a node that no subject reports.
fn errors(answers: &Answers, id: NodeId, asked: &Asked) -> Vec<Difference> {
    let report = answers.view.as_ref().and_then(|it| it.nodes.get(&id)?.report.as_ref());
    let all = [
        (
            "update",
            "its update fails",
            asked.status().and_then(|it| it.update.as_ref()?.failed.as_ref()),
        ),
        ("update", "its rollout fails", report.and_then(|it| it.trouble.as_ref())),
        (
            "update",
            "its change of versions fails",
            report.and_then(|it| it.versions.as_ref()?.failed.as_ref()),
        ),
        (
            "primary",
            "it cannot be the primary",
            answers.availability.as_ref().and_then(|it| it.ill.get(&asked.name)),
        ),
    ];
    let difference = |(name, what, why): (&str, &str, Option<&String>)| {
        Some(
            of_node(asked, name, &format!("{what}: {}", why?), "status")
                .about([what])
                .lasting(what, 0),
        )
    };
    let stopped = answers.observed.vitals.get(&id).into_iter().flat_map(|it| &it.stopped);
    let stopped = stopped.map(|unit| {
        let (text, view) = (format!("{unit} does not run"), format!("logs --unit {unit}"));
        of_node(asked, "stopped", &text, &view).about([unit]).lasting(unit, 0)
    });
    all.into_iter().filter_map(difference).chain(stopped).collect()
}

/// The subjects that wait or work. Each step is progress.
fn unsettled(asked: &Asked) -> impl Iterator<Item = Difference> {
    let subjects = asked.status().into_iter().flat_map(|it| &it.subjects);
    subjects.filter(|(_, it)| !it.state.is_settled()).map(move |(name, it)| {
        let text = format!("{name} makes no progress");
        let difference =
            of_node(asked, "unsettled", &text, "status").about([name]).lasting(name, STEP);
        Difference { left: u64::from(u32::MAX).saturating_sub(it.steps_applied), ..difference }
    })
}

/// The coordinators that a node cannot reach, although the leading monitor reaches both.
fn unreached(asked: &Asked) -> impl Iterator<Item = Difference> {
    let peers = asked.status().into_iter().flat_map(|it| &it.peers);
    peers.filter_map(move |(name, it)| {
        let text = format!("it cannot reach {name}: {}", it.silent.as_ref()?);
        Some(of_node(asked, "unreached", &text, "net").about([name]).lasting(name, 0))
    })
}

/// Ceph without an active manager. One coordinator that is up is enough for it, so other problems do not explain this one.
fn without_manager(answers: &Answers) -> Option<Difference> {
    let has_manager =
        |(id, it): &(&NodeId, &Asked)| it.coordinator && !it.witness && answers.is_up(**id);
    let (_, node) = answers.nodes.iter().find(has_manager).filter(|_| lacks_manager(answers))?;
    let text = "the state of the data in Ceph is unknown: no manager is active";
    let it = Difference::new("manager", Cause::Data, text, &format!("node {} status", node.name));
    Some(it.so(Urgency::Risk, "its problems go unnoticed").lasting("", RESTART))
}

/// A cluster without a primary. The first release has no keepers, so all nodes must run the same one.
fn without_primary(answers: &Answers) -> Option<Difference> {
    let releases: BTreeSet<&String> =
        answers.nodes.values().filter_map(Asked::status).map(|it| &it.version).collect();
    answers.availability.as_ref().filter(|it| it.primary.is_none() && releases.len() == 1)?;
    let text = "no single coordinator is the primary";
    let it = Difference::new("no primary", Cause::Quorum, text, "cluster availability");
    Some(it.so(Urgency::Risk, "the floating addresses may not answer").lasting("", 0))
}

/// A rollout that may continue. Its progress is a download, a move, the recovery of Ceph, or the next node.
fn stalled_rollout(answers: &Answers, overview: &Overview) -> Option<Difference> {
    let (view, rollout) = (answers.view.as_ref()?, &overview.rollout);
    let may_continue = view.hours == Hours::Open || view.upgrading.is_some();
    if rollout.state != RolloutState::Running || !may_continue {
        return None;
    }
    let why = match (&rollout.upgrading, rollout.reasons.first()) {
        (Some(node), _) => format!(" on {node}"),
        (None, Some(reason)) => format!(": {reason}"),
        (None, None) => String::new(),
    };
    let text = format!("the upgrade to {} makes no progress{why}", rollout.version.as_ref()?);
    let downloads: Vec<&str> = view.nodes.values().filter_map(download).collect();
    let kind = format!("{} {:?} {downloads:?}", rollout.done.of, rollout.upgrading);
    let it = Difference::new("rollout", Cause::Rollout, &text, "upgrade").lasting(&kind, ROLLOUT);
    let left = overview.storage.as_ref().map_or(0, |it| it.groups);
    Some(Difference { left, drains: view.upgrading.iter().map(|it| it.node).collect(), ..it })
}

/// The progress of a node's download. Texts without a percentage also change with each failed attempt.
fn download(member: &Member) -> Option<&str> {
    let Work::Busy(text) = &member.report.as_ref()?.work else { return None };
    text.ends_with('%').then_some(text.as_str())
}

/// The lines of the overview below its nodes that do not have their best state.
fn services(overview: &Overview) -> Vec<Difference> {
    let Some(node) = overview.nodes.iter().find(|it| it.coordinator) else { return Vec::new() };
    let command = format!("node {} status", node.name);
    let new = |id, text: &str, seconds| {
        Difference::new(id, Cause::Data, text, &command).lasting("", seconds)
    };
    let unknown = |id, text: &str, seconds| {
        new(id, text, seconds).so(Urgency::Risk, "its problems go unnoticed")
    };
    let mut all = Vec::new();
    for quorum in overview.quorums.iter().filter(|it| it.state != QuorumState::Whole) {
        all.extend(quorum.missing().map(|name| {
            let (title, command) = (quorum.service.title(), format!("node {name} status"));
            let text = format!("{name}: {title} does not serve");
            Difference::new("members", Cause::Subject, &text, &command)
                .on([name])
                .about([title])
                .lasting(title, RESTART)
        }));
    }
    match &overview.storage {
        None => all.push(unknown("storage", "no node reports the state of Ceph", 0)),
        // Outdated numbers show no progress, and the missing manager is a problem of its own.
        Some(it) if it.data == DataState::Whole || it.outdated => {}
        Some(it) => {
            let text =
                format!("Ceph does not restore the copies of {} placement groups", it.groups);
            all.push(Difference { left: it.groups, ..new("copies", &text, RECOVERY) });
        }
    }
    if overview.rollout.state == RolloutState::Unknown {
        all.push(unknown("rollout state", "no coordinator reports the rollout", RESTART));
    }
    all
}
