//! The election among the coordinators, the work of the leader, and the copies of its results.

use std::collections::BTreeMap;
use std::fs;
use std::time::{Duration, Instant};

use anyhow::Result;
use futures_util::future::join_all;
use tracing::{debug, info};
use trilith_cluster::alerts::election::{Choice, Standing, choose};
use trilith_cluster::overview::{Observations, differences, overview};
use trilith_node::render::monitor::OVERVIEW;
use trilith_types::names::NodeId;

use crate::client::json;
use crate::monitor::{Copied, Monitor, every, now};
use crate::{files, gather, history, notify};

/// The seconds between two rounds.
pub(crate) const ROUND: u64 = 5;

/// Runs until the program ends.
pub(crate) async fn run(monitor: &Monitor) {
    if monitor.own.coordinator {
        tokio::join!(
            rounds(monitor),
            store(monitor),
            gather::rollout(monitor),
            crate::releases::follow_published(monitor),
            notify::run(monitor),
            history::keep(monitor),
            Box::pin(crate::snmp::publish(monitor)),
        );
    } else {
        rounds(monitor).await;
    }
}

async fn rounds(monitor: &Monitor) {
    let (mut timer, mut is_patient) = (every(ROUND), monitor.coordinators().len() > 1);
    loop {
        timer.tick().await;
        let result = if monitor.own.coordinator {
            elect(monitor, &mut is_patient).await
        } else {
            monitor
                .any(|id| monitor.get(id, "/v1/overview"))
                .await
                .map(|it| monitor.state().overview.set(it))
        };
        if let Err(error) = result {
            debug!("cannot read the state of the cluster: {error:#}");
        }
        match monitor.overview() {
            Ok(overview) => files::store(OVERVIEW, &overview).await,
            // The file may be gone already.
            Err(_) => drop(fs::remove_file(OVERVIEW)),
        }
    }
}

/// One round of a coordinator. `is_patient`: whether it waits for another round before it replaces a silent leader.
async fn elect(monitor: &Monitor, is_patient: &mut bool) -> Result<()> {
    let (own, all) = (monitor.settings.node, monitor.coordinators());
    let ask = async |id: &NodeId| {
        Some((*id, json::<Standing>(monitor.get(*id, "/standing")).await.ok()?))
    };
    let answers = join_all(all.iter().filter(|id| **id != own).map(ask)).await;
    let standings: BTreeMap<_, _> =
        answers.into_iter().flatten().chain([(own, monitor.standing())]).collect();
    monitor.state().has_majority = standings.len() * 2 > all.len();
    match choose(own, &standings) {
        Choice::Follow(leader) => {
            *is_patient = true;
            follow(monitor, leader).await?;
        }
        Choice::Lead(source) if !std::mem::take(is_patient) => {
            if source != own {
                let copied = json(monitor.get(source, "/copy")).await?;
                monitor.state().copied = copied;
            }
            if monitor.state().leader.replace(own) != Some(own) {
                info!("this node sends the alerts");
            }
            judge(monitor).await;
        }
        Choice::Lead(_) | Choice::Wait => monitor.state().leader = None,
    }
    Ok(())
}

async fn follow(monitor: &Monitor, leader: NodeId) -> Result<()> {
    if monitor.standing().leads {
        let request = monitor.post(leader, "/ledger", &monitor.state().copied.ledger);
        json::<()>(request).await?;
    }
    if monitor.state().leader.replace(leader) != Some(leader) {
        info!("node {leader} sends the alerts");
    }
    let copied: Copied = json(monitor.get(leader, "/copy")).await?;
    gather::forget_returned(&mut monitor.state().leaving, &copied.observed);
    monitor.state().copied = copied;
    let overview = json(monitor.get(leader, "/v1/overview")).await?;
    monitor.state().overview.set(overview);
    Ok(())
}

/// Sends the ledger to the other coordinators at once, so that a successor repeats no message and loses no command.
pub(crate) async fn share(monitor: &Monitor) {
    let ledger = monitor.state().copied.ledger.clone();
    let others = monitor
        .coordinators()
        .into_iter()
        .filter(|id| *id != monitor.settings.node && !monitor.is_away(*id));
    let requests: Vec<_> = others
        .map(|id| monitor.post(id, "/copy", &ledger).timeout(Duration::from_secs(1)).send())
        .collect();
    join_all(requests).await;
}

/// Makes the overview, and updates the alerts.
async fn judge(monitor: &Monitor) {
    let (mut answers, summaries) = gather::answers(monitor).await;
    let state = &mut *monitor.state();
    answers.observed.newest_release.clone_from(&state.copied.observed.newest_release);
    let ledger = &mut state.copied.ledger;
    answers.observed.storage_full =
        answers.observed.space().and_then(|it| ledger.growth.forecast(it, now()));
    answers.observed.signatures_end = ledger.signatures_end;
    let passed = state.timed.replace(Instant::now()).map_or_default(|it| it.elapsed());
    // After a longer gap, nothing shows that a difference has lasted.
    let millis = u64::try_from(passed.as_millis()).unwrap_or(u64::MAX).min(2 * ROUND * 1000);
    let found = differences::find(&answers, &summaries);
    answers.observed.differences =
        state.copied.timers.advance(found, (millis, monitor.wait()), &ledger.raised());
    let mut overview = overview(&answers);
    ledger.update(&overview, now(), monitor.wait(), state.has_majority);
    let since = ledger.since(&overview.attention);
    for problem in &mut overview.attention {
        problem.since = since.get(&problem.id).copied();
    }
    state.copied.observed = Observations { since, ..answers.observed };
    state.copied.version += u64::from(state.has_majority);
    state.overview.set(Some(overview));
}

/// Stores the ledger after each change. This is a task of its own, so that a disk that hangs delays no alert.
async fn store(monitor: &Monitor) {
    let (mut timer, mut stored) = (every(1), monitor.state().copied.ledger.clone());
    loop {
        timer.tick().await;
        if monitor.state().copied.ledger != stored {
            let Copied { version, ledger, .. } = monitor.state().copied.clone();
            let copied = Copied { version, ledger, ..Copied::default() };
            files::store(files::LEDGER, &copied).await;
            stored = copied.ledger;
        }
    }
}
