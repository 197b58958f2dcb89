//! Runs a plan under all checks.

use std::time::Duration;

use anyhow::Result;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::cluster::{self, Shape};
use crate::operator::act;
use crate::plan::{Action, Event, Plan, Step, Wait};
use crate::truth::records;
use crate::world::{simulate, world};
use crate::{checks, faults, node, settle, zookeeper};

mod cues; // the moments for which a plan waits
#[cfg(test)]
mod growth;
#[cfg(test)]
mod tests;

/// The time for the first VMs of a new cluster.
const SETUP: Duration = Duration::from_mins(10);
/// The longest time for which faults without a duration outlast the other steps. `vm-stuck` allows less.
const PATIENCE: Duration = Duration::from_mins(15);

/// The result of a run. Its times count from the beginning of the run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Outcome {
    /// The first violation, which has ended the run.
    pub violation: Option<String>,
    /// The events since the first VMs run, or else those of the start.
    pub story: Vec<(Duration, String)>,
    /// The number of faults that have had an effect.
    pub faults: u64,
    /// The virtual time.
    pub time: Duration,
}

impl Outcome {
    /// The name of the rule that is violated.
    pub fn rule(&self) -> Option<&str> {
        self.violation.as_ref()?.split(':').next()
    }
}

/// Runs a plan.
///
/// # Errors
/// Its cluster is not valid.
pub fn run(plan: &Plan) -> Result<Outcome> {
    checked(&plan.cluster, plan.seed, async || {
        set_up(plan.vms).await?;
        play(&plan.steps).await;
        for server in world().servers.values() {
            server.boot_time.with(|time| *time = Duration::from_secs(10));
        }
        world().note("the faults are over");
        tokio::select! {
            result = settle::wait(settle::LIMIT) => result,
            () = settle::repair() => Ok(()),
        }
    })
}

/// Runs `work` in a new world until it ends or a rule is violated. Its error is a violation.
pub(crate) fn checked(
    shape: &Shape,
    seed: u64,
    work: impl AsyncFnOnce() -> Result<(), String> + Send,
) -> Result<Outcome> {
    let main = async move || {
        let world = world();
        zookeeper::set_large(shape.is_large);
        tokio::select! {
            () = checks::watch(shape) => {}
            result = work() => result.map_or_else(|it| world.violate(it), |()| checks::check_lasting()),
        }
        Outcome {
            violation: world.violations.with(|all| all.first().map(|(_, text)| text.clone())),
            story: world.story.with(std::mem::take),
            faults: faults::count(),
            time: world.elapsed(),
        }
    };
    let panicked =
        |error| Outcome { violation: Some(format!("panic: {error}")), ..Outcome::default() };
    Ok(simulate(shape.config()?, seed, main).unwrap_or_else(panicked))
}

/// Starts the cluster, and waits until its first VMs run.
pub(crate) async fn set_up(vms: u16) -> Result<(), String> {
    cluster::start().await.map_err(|error| format!("setup: {error:#}"))?;
    let end = Instant::now() + SETUP;
    for vm in 1..=vms {
        // Ceph and the API may still be starting.
        while let Err(reason) = act(Action::Create { vm }).await {
            if Instant::now() > end {
                return Err(format!("setup: cannot create vm{vm}: {reason}"));
            }
            sleep(Duration::from_secs(2)).await;
            if records().vm(vm).is_some() {
                break;
            }
        }
    }
    while node::qemus().iter().filter(|qemu| qemu.executes).count() < usize::from(vms) {
        if Instant::now() > end {
            return Err(format!(
                "setup: expected {vms} running VMs, but found {:?}",
                settle::remaining()
            ));
        }
        sleep(Duration::from_secs(1)).await;
    }
    // The checks must not take the first fault for a part of the start.
    sleep(Duration::from_secs(12)).await;
    world().story.with(Vec::clear);
    world().note("the first VMs run, and the plan begins");
    Ok(())
}

/// Waits until the clock of the plan shows `millis`. `origin` is the time at which it showed 0; `None`: it stands still.
async fn reach(mut origin: watch::Receiver<Option<Instant>>, millis: u64) {
    loop {
        let seen = *origin.borrow_and_update();
        if let Some(begin) = seen {
            sleep_until(begin + Duration::from_millis(millis)).await;
            if *origin.borrow() == seen {
                return;
            }
        } else if origin.changed().await.is_err() {
            return;
        }
    }
}

/// Carries out the steps, and returns when all faults have ended and all requests have an answer.
async fn play(steps: &[Step]) {
    let (origin, over) = (watch::Sender::new(Some(Instant::now())), watch::Sender::new(false));
    let (mut timed, mut lasting) = (JoinSet::new(), JoinSet::new());
    for Step { at, lasts, event } in steps.iter().cloned() {
        reach(origin.subscribe(), at).await;
        match (event, lasts) {
            (Event::Wait(Wait { until, most }), _) => {
                let (old, since) = (origin.send_replace(None), Instant::now());
                _ = timeout(Duration::from_millis(most), cues::wait(until)).await;
                origin.send_replace(old.map(|begin| begin + since.elapsed()));
                continue;
            }
            (Event::Action(action), _) => timed.spawn_local(async move { drop(act(action).await) }),
            (Event::Fault(fault), Some(lasts)) => {
                timed.spawn_local(faults::inject(fault, reach(origin.subscribe(), at + lasts)))
            }
            (Event::Fault(fault), None) => {
                let mut over = over.subscribe();
                lasting.spawn_local(faults::inject(fault, async move {
                    drop(over.wait_for(|it| *it).await);
                }))
            }
        };
    }
    while timed.join_next().await.is_some() {}
    // The checks need a moment to see the last change, and the VMs of a silent node run on for seconds.
    sleep(Duration::from_secs(10)).await;
    let end = Instant::now() + PATIENCE;
    while over.receiver_count() > 0 && checks::is_waiting() && Instant::now() < end {
        sleep(Duration::from_secs(1)).await;
    }
    over.send_replace(true);
    while lasting.join_next().await.is_some() {}
}
