//! Collects the state of all nodes and of the rollout, on the leader.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use reqwest::Method;
use serde::{Deserialize, Serialize};
use trilith_cluster::overview::{
    Answer, Answers, Asked, Observations, Recorded, RolloutState, Vitals, differences,
};
use trilith_config::edition::Edition;
use trilith_node::ports::PEERS;
use trilith_node::render::rollout::settings::PATH;
use trilith_types::names::NodeId;
use trilith_types::status::NodeStatus;

use crate::client::{SLOW, json};
use crate::lead::ROUND;
use crate::monitor::{Leaving, Monitor, every, now};

/// The time that a node has for a planned restart. Some servers test their memory for ten minutes.
const RESTART: Duration = Duration::from_mins(15);

/// The answer of a monitor to the leader.
#[derive(Serialize, Deserialize)]
pub(crate) struct Report {
    status: Result<NodeStatus, String>,
    vitals: Option<Vitals>,
}

/// The report of this node.
pub(crate) async fn report(monitor: &Monitor) -> Report {
    let status = monitor.status().await.map_err(|error| format!("{error:#}"));
    let state = monitor.state();
    let crashed = state.crashes.iter().filter(|(_, at)| now().abs_diff(**at) < monitor.aftermath());
    let crashed = crashed.map(|(unit, _)| unit.clone()).collect();
    let clock = trilith_clock::published().and_then(|it| it.fault);
    Report { status, vitals: Some(Vitals { crashed, clock, ..state.vitals.clone() }) }
}

/// Asks a node. If its monitor is down, the agent answers.
async fn ask(monitor: &Monitor, id: NodeId) -> Report {
    if id == monitor.settings.node {
        return report(monitor).await;
    }
    if let Ok(report) = json(monitor.get(id, "/report")).await {
        return report;
    }
    let status = json(monitor.request(Method::GET, (id, PEERS), "/v1/status")).await;
    Report { status: status.map_err(|error| format!("{error:#}")), vitals: None }
}

/// Asks all nodes. Also returns the summary of each coordinator that has one.
pub(crate) async fn answers(monitor: &Monitor) -> (Answers, BTreeMap<NodeId, Recorded>) {
    let all = &monitor.settings.nodes;
    let reports = join_all(all.keys().map(|id| ask(monitor, *id))).await;
    let (mut nodes, mut observed) = (BTreeMap::new(), Observations::default());
    for ((id, node), Report { status, vitals }) in all.iter().zip(reports) {
        observed.unreachable.extend((status.is_err() && vitals.is_none()).then_some(id));
        observed.vitals.extend(vitals.map(|it| (*id, it)));
        let answer = status.map_or_else(Answer::Silent, |status| Answer::Status {
            edition: status.bundle.edition.as_deref().and_then(Edition::parse),
            status: Box::new(status),
        });
        let (name, coordinator, witness) = (node.name.clone(), node.coordinator, node.witness);
        nodes.insert(*id, Asked { name, coordinator, witness, answer });
    }
    let present = monitor.coordinators().into_iter().filter(|id| observed.vitals.contains_key(id));
    let summary = |id| async move { Some((id, json(monitor.get(id, "/recorded")).await.ok()?)) };
    let summaries: BTreeMap<_, _> =
        join_all(present.map(summary)).await.into_iter().flatten().collect();
    let mut state = monitor.state();
    forget_returned(&mut state.leaving, &observed);
    for (id, it) in &state.leaving {
        observed.leaving.extend((it.since.elapsed() < RESTART).then_some(id));
        observed.fenced.extend(it.is_fenced.then_some(id));
        observed.off.extend(it.is_off.then_some(id));
    }
    observed.undelivered =
        state.missed.clone().into_iter().chain(state.undelivered.clone()).collect();
    let mut answers = Answers {
        cluster: monitor.settings.cluster.clone(),
        now: now(),
        nodes,
        view: state.view.clone(),
        availability: None,
        backups: Vec::new(),
        replicas: Vec::new(),
        observed,
        is_inside: true,
        options: String::new(),
    };
    if let Some(newest) = differences::newest(&summaries) {
        answers.include(newest.clone());
    }
    (answers, summaries)
}

/// Forgets the shutdowns of nodes that are back, and the restarts that are overdue. An observation may be some rounds older
/// than the shutdown.
pub(crate) fn forget_returned(leaving: &mut BTreeMap<NodeId, Leaving>, observed: &Observations) {
    leaving.retain(|id, Leaving { since, is_off, .. }| {
        if observed.vitals.contains_key(id) {
            since.elapsed() < SLOW
        } else {
            *is_off || since.elapsed() < RESTART
        }
    });
}

/// Follows the rollout. For each answer the controller asks Ceph, so a cluster at rest is asked only twice a minute.
pub(crate) async fn rollout(monitor: &Monitor) {
    let mut timer = every(2 * ROUND);
    for turn in (0..3).cycle() {
        timer.tick().await;
        let is_calm = monitor.overview().is_ok_and(|it| it.rollout.state == RolloutState::Idle);
        if !monitor.standing().leads {
            monitor.state().view = None;
        } else if turn == 0 || !is_calm {
            let view = json(monitor.agent(&format!("{PATH}?brief=true")).timeout(SLOW)).await;
            monitor.state().view = view.ok();
        }
    }
}
