//! Tests power cuts of the whole site during a rollout: at most one node boots a release that has not passed its health
//! check, and the rollout continues by itself. A node that comes back alone waits, and that time does not count for its
//! health check.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use trilith_lifecycle::health_check::{RUN, STATE};
use trilith_tests::firmware::{Firmware, upgrade};
use trilith_tests::lab::{Container, Lab};
use trilith_tests::quorums::{PATIENCE, all_formed};
use trilith_types::status::trial::{TrialReport, TrialState, Verdict};

use super::rolling::{FIRST, SECOND, follow, holder, noout};
use super::with_slots;

/// The time limit of the health check. It is longer than the cluster needs to form again here.
const TRIAL: Duration = Duration::from_mins(3);

#[test]
fn a_rollout_survives_power_cuts_of_the_site() -> Result<()> {
    let lab = with_slots("3m")?;
    upgrade(&lab, &[SECOND, "--detach"])?;
    let begin = Instant::now();
    let mut firmware = Firmware::new(&lab);
    follow(&mut firmware, "the first one is on trial", |it, _| it.restarted.len() == 1)?;
    ensure!(cut_the_power(&lab)? == ["n4"]);
    // The coordinators boot their old release.
    ensure!(start_all(&lab)? == [FIRST, FIRST, FIRST, SECOND]);
    all_formed(&lab)?;

    let node = lab.node("n1")?;
    let upgrading = |it: &Firmware<'_>, shown: &str| {
        shown.contains(&format!("n4: runs {SECOND}, rests"))
            && (it.restarted.len() > 1 || noout(&node).is_ok_and(|set| !set.is_empty()))
    };
    follow(&mut firmware, "a coordinator is being upgraded", upgrading)?;
    println!("cut during an upgrade: {:?} would boot an unproven release", cut_the_power(&lab)?);
    start_all(&lab)?;
    all_formed(&lab)?;

    let on_trial = |_: &Firmware<'_>, _: &str| lab.nodes().any(|it| on_trial(&it).is_some());
    follow(&mut firmware, "a coordinator is on trial", on_trial)?;
    let unproven = cut_the_power(&lab)?;
    println!("cut during a health check: {unproven:?} would boot an unproven release");
    let alone = unproven.first().context("no node was on trial")?;
    a_night_without_the_others(&lab, alone)?;
    firmware.restarted.clear();
    start_all(&lab)?;
    follow(&mut firmware, "the rollout is complete", |_, shown| {
        shown.contains(&format!("rollout: all nodes run {SECOND}"))
    })?;
    ensure!(
        !firmware.restarted.contains(alone),
        "{alone} needed another try: {:?}",
        firmware.restarted
    );
    ensure!(noout(&node)?.is_empty() && holder(&node)? == "none");
    crate::say("a rollout with three power cuts of the site", begin);
    all_formed(&lab)?;
    lab.down()
}

/// Cuts the power of all nodes at the same moment. Returns the nodes that would now boot a release that has not passed
/// its health check: at most one.
pub(super) fn cut_the_power(lab: &Lab) -> Result<Vec<String>> {
    let on: Vec<&str> = lab.nodes().filter(Container::is_on).map(|node| node.name()).collect();
    thread::scope(|scope| {
        let cuts: Vec<_> = on.iter().map(|name| scope.spawn(|| lab.kill(name))).collect();
        cuts.into_iter().try_for_each(|cut| cut.join().map_err(|_| anyhow!("a panic"))?)
    })?;
    let mut unproven = Vec::new();
    for name in lab.names() {
        if lab.next_boot(name)?.tries.is_some() {
            unproven.push(name.to_owned());
        }
    }
    ensure!(unproven.len() <= 1, "{unproven:?} would boot an unproven release");
    Ok(unproven)
}

/// Starts all nodes that are off. Returns the release of each, in order of the nodes' names.
pub(super) fn start_all(lab: &Lab) -> Result<Vec<String>> {
    let off: Vec<&str> =
        lab.names().into_iter().filter(|name| lab.node(name).is_ok_and(|it| !it.is_on())).collect();
    let start = |name| lab.boot_newest(name).map(|version| version.to_string());
    off.into_iter().map(start).collect()
}

/// The node comes back alone, and waits for longer than the time limit of a health check. This must not use up another
/// boot try.
fn a_night_without_the_others(lab: &Lab, name: &str) -> Result<()> {
    lab.boot_newest(name)?;
    let (node, tries) = (lab.node(name)?, lab.next_boot(name)?.tries);
    let verdict = node.until("its health check is inconclusive", PATIENCE, || unknown(&node))?;
    println!("{name} alone: {verdict:?}");
    node.until("it is up for longer than the limit of a health check", TRIAL * 2, || {
        let up = node.shell("cat /proc/uptime")?;
        let up: f64 = up.split(' ').next().context("no time")?.parse()?;
        ensure!(up > TRIAL.as_secs_f64() + 20.0, "it is up for {up} s");
        unknown(&node)
    })?;
    ensure!(lab.next_boot(name)?.tries == tries, "it has used up a try");
    Ok(())
}

fn unknown(node: &Container<'_>) -> Result<Verdict> {
    let verdict = on_trial(node).context("it is not on trial")?;
    ensure!(matches!(verdict, Verdict::Inconclusive { .. }), "{verdict:?}");
    Ok(verdict)
}

/// The current result of a node's health check; `None` if the node is not on trial.
fn on_trial(node: &Container<'_>) -> Option<Verdict> {
    let text = node.shell(&format!("cat {RUN}/{STATE}")).ok()?;
    match TrialReport::parse(&text).ok()?.stand {
        TrialState::Trial { verdict, .. } => Some(verdict),
        TrialState::Old | TrialState::Proven => None,
    }
}
