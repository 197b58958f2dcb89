//! The health check of a release on trial, with its files. [`evaluate`] decides from the status of the agent.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use axum::body::Body;
use axum::http::Request;
use serde::de::DeserializeOwned;
use tokio::time::sleep;
use trilith_host::{clock, fs, net};
use trilith_lifecycle::health_check::{
    BEFORE, Before, FAILED, FOLDER, Now, Parts, RUN, STATE, WHY, evaluate,
};
use trilith_types::backoff::Backoff;
use trilith_types::names::NodeId;
use trilith_types::status::NodeStatus;
use trilith_types::status::trial::{
    Failed, FailedList, NO_REASON, Spent, TrialFailure, TrialReport, TrialState, Verdict,
};
use trilith_types::version::Version;
use trilith_types::yaml;

use super::{agent, disk, system};
use crate::world::world;

/// The time limit for the agent's answer.
const PATIENCE: Duration = Duration::from_secs(10);

fn kept(name: &str) -> PathBuf {
    Path::new(FOLDER).join(name)
}

fn read<T: DeserializeOwned>(path: PathBuf) -> Result<Option<T>> {
    Ok(fs::read(path).ok().map(|text| yaml::from_slice(&text)).transpose()?)
}

/// The releases that have failed on the node of this process.
pub(super) fn failed() -> Result<FailedList> {
    Ok(read(kept(FAILED))?.unwrap_or_default())
}

fn stand() -> Option<TrialState> {
    Some(read::<TrialReport>(Path::new(RUN).join(STATE)).ok()??.stand)
}

/// Whether this boot has passed the health check, or needs none.
pub(super) fn is_proven() -> bool {
    !fs::exists(system::COUNTED) || stand() == Some(TrialState::Proven)
}

async fn status() -> Result<NodeStatus> {
    let request = Request::get("/status").header("host", "trilith").body(Body::empty())?;
    let stream = net::connect_unix(agent::SOCKET).await?;
    Ok(serde_json::from_slice(&trilith_http::ask(stream, request, PATIENCE).await?)?)
}

/// Records the parts that work on the node, before it activates a release. `limit` is in seconds.
pub(super) async fn remember(version: Version, limit: u64) -> Result<()> {
    let status = status().await?;
    let parts = Parts::of(&status, &BTreeMap::new());
    let before = Before { version, root: None, from: status.version, limit, parts };
    fs::remove(kept(WHY))?;
    Ok(fs::replace_durably(kept(BEFORE), before.text()?)?)
}

/// The main function.
pub(super) async fn run() -> Result<()> {
    let node = system::begin().id;
    let running = super::release(node);
    let before: Option<Before> = read(kept(BEFORE))?;
    if let Some(before) = before.as_ref().filter(|it| it.version != running) {
        look_back(node, &before.version)?;
    }
    if !fs::exists(system::COUNTED) {
        say(&running, TrialState::Old)?;
    } else if !is_proven() {
        let before = before.filter(|it| it.version == running);
        trial(node, &before.unwrap_or_else(|| Before::unknown(running))).await?;
    }
    std::future::pending().await
}

/// Records the failure of a release, if the boot loader has given it up.
fn look_back(node: NodeId, version: &Version) -> Result<()> {
    if disk::with(node, |disk| disk.tries(version)).is_none_or(|tries| tries.left > 0) {
        return Ok(());
    }
    let why = read::<TrialFailure>(kept(WHY))?.map_or_else(|| NO_REASON.into(), |it| it.sentence());
    world().note(format_args!("release {version} has failed on node {node}: {why}"));
    let mut list = failed()?;
    list.add(Failed { version: version.clone(), root: None, why, at: clock::system().as_secs() });
    close(&list)
}

/// Stores the failed releases, and removes the files of a trial that is over.
fn close(failed: &FailedList) -> Result<()> {
    fs::replace_durably(kept(FAILED), failed.text()?)?;
    fs::remove(kept(WHY))?;
    Ok(fs::remove(kept(BEFORE))?)
}

fn say(version: &Version, stand: TrialState) -> Result<()> {
    let report = TrialReport { version: version.to_string(), stand, failed: failed()? };
    Ok(fs::replace(Path::new(RUN).join(STATE), report.text()?)?)
}

/// Checks the boot until the release has passed, or until the time is over and the node reboots.
async fn trial(node: NodeId, before: &Before) -> Result<()> {
    let Before { version, limit, .. } = before;
    let number = disk::with(node, |disk| disk.tries(version)).map_or(0, |it| it.done);
    let mut spent = match stand() {
        Some(TrialState::Trial { spent, .. }) => spent,
        _ => Spent::new(),
    };
    let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(5));
    let mut told = None;
    loop {
        let status = status().await.ok();
        let now = Now { status, silent: None, links: BTreeMap::new(), booted: true };
        let verdict = evaluate(before, &now);
        spent.hear(clock::uptime(), &verdict);
        if verdict == Verdict::Proven {
            return keep(node, version);
        }
        let over = !matches!(verdict, Verdict::Inconclusive { .. })
            && spent.left(Duration::from_secs(*limit), clock::uptime()).is_zero();
        if over || told.as_ref() != Some(&verdict) {
            let why = verdict.to_string();
            let failure = TrialFailure { version: version.clone(), root: None, why, over };
            fs::replace_durably(kept(WHY), failure.text()?)?;
            told = Some(verdict.clone());
            say(
                version,
                TrialState::Trial { number, limit: *limit, spent: spent.clone(), verdict },
            )?;
            backoff.reset();
        }
        if over {
            super::reboot(node);
            return Ok(());
        }
        sleep(backoff.next_pause()).await;
    }
}

fn keep(node: NodeId, version: &Version) -> Result<()> {
    world().note(format_args!("release {version} has passed its health check on node {node}"));
    disk::with(node, disk::Disk::bless);
    let mut list = failed()?;
    list.forget(version);
    close(&list)?;
    say(version, TrialState::Proven)
}
