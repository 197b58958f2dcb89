//! Normal work, restarts and rollouts cause no alert. Meanwhile the size of the history of metrics is measured.
//! `ci/test alerts-quiet` runs this for `TRILITH_MINUTES`; it always completes a round.

use std::env;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use trilith_tests::api::{COUNTER, prepare, trilith};
use trilith_tests::firmware::{Firmware, upgrade};
use trilith_tests::lab::Lab;
use trilith_tests::quorums::{PATIENCE, within};
use trilith_tests::receivers::Receivers;

use super::rolling::follow;
use super::with_slots;
use crate::monitoring::overview;
use crate::vms::power::apply;

#[test]
fn normal_work_causes_no_alert() -> Result<()> {
    let length = Duration::from_mins(env::var("TRILITH_MINUTES").map_or(Ok(0), |it| it.parse())?);
    let lab = &with_slots("10m")?;
    prepare(lab)?;
    let (receivers, begin) = (Receivers::start(lab, "1m")?, Instant::now());
    apply(lab)?;
    trilith(lab, &format!("vm create stays{{1..4}} {COUNTER} --spread"))?;
    for round in (1..).take_while(|round| *round == 1 || begin.elapsed() < length) {
        work(lab)?;
        restart(lab, &format!("n{}", (round - 1) % 4 + 1), &receivers)?;
        let release = format!("2999.2.1-{round}");
        upgrade(lab, &[&release, "--detach"])?;
        follow(&mut Firmware::new(lab), "the rollout is complete", |_, shown| {
            shown.contains(&format!("all nodes run {release}"))
        })?;
        is_well(lab)?;
        is_quiet(&receivers)?;
        println!("round {round}: no alert in {} min", begin.elapsed().as_secs() / 60);
    }
    let node = lab.node("n1")?;
    std::fs::write(node.root()?.join("run/size.py"), include_str!("quiet/size.py"))?;
    println!("{}", node.shell("python3 /run/size.py")?);
    ensure!(receivers.lines("heartbeat").len() > 10, "the receiver was not reachable");
    println!("the end after {} min", begin.elapsed().as_secs() / 60);
    is_quiet(&receivers)
}

fn is_quiet(receivers: &Receivers) -> Result<()> {
    let notices = receivers.notices()?;
    ensure!(notices.is_empty(), "{notices:#?}");
    Ok(())
}

fn is_well(lab: &Lab) -> Result<()> {
    within(2 * PATIENCE, || {
        let overview = overview(lab, "n4")?;
        ensure!(overview.attention.is_empty() && overview.resilience.safe, "{overview:?}");
        Ok(())
    })
}

fn work(lab: &Lab) -> Result<()> {
    let create = format!("vm create new {COUNTER}");
    let lines = [
        &create,
        "vm move new",
        "vm reset new",
        "vm stop new --now",
        "vm start new",
        "vm stop new --now",
        "vm delete new --yes",
        "cluster primary n2",
    ];
    lines.into_iter().try_for_each(|line| trilith(lab, line).map(drop))
}

/// Drains a node, and switches it off for longer than `alerts.wait`.
fn restart(lab: &Lab, name: &str, receivers: &Receivers) -> Result<()> {
    trilith(lab, &format!("node {name} drain"))?;
    lab.stop(name)?;
    let beats = receivers.lines("heartbeat").len();
    within(PATIENCE, || {
        ensure!(receivers.lines("heartbeat").len() >= beats + 8, "the heartbeat has stopped");
        Ok(())
    })?;
    lab.boot_newest(name)?;
    is_well(lab)?;
    trilith(lab, &format!("node {name} undrain")).map(drop)
}
