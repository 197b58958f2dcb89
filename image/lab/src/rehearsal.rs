//! Rehearses an upgrade of an operator's cluster in the lab: a rollout from one release to the next, while clients
//! write and watch.
//!
//! Every node runs the programs of its current release. Agents, rollout, health check, ZooKeeper, Ceph and Patroni are
//! the real ones. The root slots, the boot loader and the updater are replaced by stand-ins (see [`crate::lab`]).

pub mod images; // unpacked root file systems of releases
pub mod remap; // adapts the cluster file to containers
pub mod report; // the result
mod rollout; // runs the rollout
pub mod room; // checks that the nodes fit into this host's memory
pub mod screen; // output for people and programs
pub mod timeline; // the clients' observations in each second

use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow};
use serde_json::json;
use trilith_config::cluster_file::Config;

use crate::clients::watchers::Watchers;
use crate::clients::writers::{Report, Writers};
use crate::firmware::upgrade;
use crate::lab::{Lab, Plan, Release, Spec};
use crate::quorums::{self, PATIENCE, all_formed, within};
use remap::Remapped;
use report::{Summary, Written};
use rollout::Rollout;
use screen::Screen;
use timeline::{LEGEND, Timeline};

/// The parameters of a rehearsal.
#[derive(Debug)]
pub struct Order {
    /// The operator's cluster file.
    pub file: PathBuf,
    /// The current release of the nodes.
    pub from: Release,
    /// The release to upgrade to.
    pub to: Release,
    /// A file for a JSON record of the rehearsal.
    pub json: Option<PathBuf>,
    /// The time limit for the rollout.
    pub limit: Option<Duration>,
}

/// Runs the rehearsal. Returns an error if it could not be completed; problems of the upgrade itself are in the
/// summary.
pub fn rehearse(order: &Order, out: &mut dyn Write) -> Result<Summary> {
    let text = fs::read_to_string(&order.file)
        .with_context(|| format!("cannot read {}", order.file.display()))?;
    let Remapped { file, changes } = remap::remap(&text)?;
    let mut screen = Screen::new(out, order.json.as_deref())?;
    screen.say(&format!("rehearsing {} with these changes:", order.file.display()))?;
    for change in &changes {
        screen.line(&format!("  {change}"))?;
        screen.record(&json!({ "change": change }))?;
    }
    let lab = make(order, &file)?;
    form(&lab, order, &mut screen)?;
    let summary = upgrade_all(&lab, order, &mut screen)?;
    screen.line(summary.text().trim_end())?;
    screen.record(&json!({ "end": &summary, "good": summary.troubles().is_empty() }))?;
    lab.down()?;
    Ok(summary)
}

/// Runs the rollout, from the plan to the final check.
fn upgrade_all(lab: &Lab, order: &Order, screen: &mut Screen<'_>) -> Result<Summary> {
    let config = lab.cluster().config();
    screen.say("starting the writers")?;
    let (writers, watchers) = (Writers::start(lab)?, Watchers::start(lab)?);
    show_plan(lab, order, screen)?;
    let (begin, before) = (Instant::now(), room::waited());
    LEGEND.iter().try_for_each(|line| screen.line(line))?;
    let mut rollout = Rollout::begin(lab, order, (&writers, &watchers))?;
    let stopped = rollout.follow(screen, order.limit.unwrap_or_else(|| limit(config)))?;
    let waited = room::waited().zip(before);
    let waited = waited.map(|(now, before)| per_cent(now.saturating_sub(before), begin.elapsed()));
    let stopped =
        stopped.or_else(|| within(PATIENCE, || all_formed(lab)).err().map(|it| broken(&it)));
    screen.say("reading back all writes")?;
    let (end, timeline, restarts) = rollout.end();
    let (reports, unread) = match writers.end() {
        Ok(reports) => (reports, None),
        Err(error) => (Vec::new(), Some(format!("cannot read the writes back: {error:#}"))),
    };
    Ok(Summary {
        cluster: config.name.to_string(),
        from: order.from.version.to_string(),
        to: order.to.version.to_string(),
        nodes: config.nodes.len(),
        seconds: timeline.at(end).0,
        stopped: stopped.or(unread),
        restarts,
        lost: timeline.lost(end),
        writers: written(reports, &timeline, end),
        waited,
    })
}

fn per_cent(part: Duration, whole: Duration) -> u64 {
    (part.as_millis() * 100 / whole.as_millis().max(1)).try_into().unwrap_or(100)
}

fn broken(error: &anyhow::Error) -> String {
    format!("the cluster did not recover after the rollout: {error:#}")
}

/// The default time limit of a rollout. On a host with one processor per node, each node takes a minute or two.
fn limit(config: &Config) -> Duration {
    Duration::from_mins(10 + 8 * config.nodes.len() as u64)
}

/// Creates the lab, with all nodes off, if the nodes fit into this host's memory.
fn make(order: &Order, file: &str) -> Result<Lab> {
    let folder = tempfile::tempdir()?;
    let path = folder.path().join("cluster.yaml");
    fs::write(&path, file)?;
    let config = trilith_config::cluster_file::load(file)
        .map_err(|problems| anyhow!("the generated cluster file has errors: {problems:#?}"))?;
    Plan::wires(&config)?;
    room::check(&config, room::available()?)?;
    let releases = [&order.from, &order.to].map(images::unpacked);
    let releases = releases.into_iter().collect::<Result<_>>()?;
    // Each release must run its own agent, so settings for other labs on this host are ignored.
    // The old release may not know the keys for protection and emulation. A rehearsal reads no problems and runs no VMs.
    let own =
        Spec { agent: None, overlay: None, declines: false, emulation: false, ..Spec::sample()? };
    Lab::tied(&Spec { cluster: path, slots: true, releases, ..own })
}

/// Starts every node with the first release, and waits until the cluster has formed.
fn form(lab: &Lab, order: &Order, screen: &mut Screen<'_>) -> Result<()> {
    let (from, names) = (&order.from.version, lab.names());
    screen.say(&format!("starting {} nodes with {from}: {}", names.len(), names.join(", ")))?;
    for name in names {
        lab.install(name, from)?;
        lab.boot_newest(name)?;
    }
    quorums::form(lab, |stage| screen.say(stage))?;
    lab.cluster().make_operator(&["--admin"])
}

/// Shows the plan of the rollout. The rollout may still have reasons to wait.
fn show_plan(lab: &Lab, order: &Order, screen: &mut Screen<'_>) -> Result<()> {
    let asked = lab.node(lab.names().first().context("no nodes")?)?;
    let plan = asked.until("every node reports its state", PATIENCE, || {
        upgrade(lab, &[order.to.version.as_str(), "--plan"])
    })?;
    screen.say(&format!("the current plan of the rollout to {}:", order.to.version))?;
    screen.line(plan.trim_end())
}

fn written(reports: Vec<Report>, timeline: &Timeline, end: u64) -> Vec<Written> {
    let silent = timeline.without_a_write(end);
    reports.into_iter().zip(silent).map(|(report, silent)| Written { report, silent }).collect()
}
