//! Applies each fault of the campaign once, and prints its alerts as a table. `ci/test alerts-faults` runs this.

use std::fs;
use std::sync::atomic::AtomicBool;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::Value;
use trilith_cluster::alerts::messages::Event;
use trilith_tests::api::{COUNTER, trilith};
use trilith_tests::lab::Lab;
use trilith_tests::quorums::{PATIENCE, nodes, within};
use trilith_tests::receivers::Receivers;

use super::faults::{self, Fault, KINDS, Kind, Round};
use super::power::{self, Power};
use super::{Finish, cluster, setting};
use crate::monitoring::{alerts, overview};
use crate::vms::power::give_uuid;

/// The `alerts.wait` of the cluster.
const WAIT: Duration = Duration::from_secs(20);

#[test]
fn each_fault_is_one_alert_with_its_cause_and_its_end() -> Result<()> {
    let lab = &cluster()?;
    let receivers = &Receivers::start(lab, &format!("{}s", WAIT.as_secs()))?;
    let (power, done) = (&Power::add(lab)?, &AtomicBool::new(false));
    trilith(lab, &format!("vm create w{{1..4}} {COUNTER} --spread"))?;
    rest(lab)?;
    println!("| fault | alert | delay | ended | as expected |\n|---|---|---|---|---|");
    thread::scope(|scope| {
        let _finish = Finish(done);
        scope.spawn(|| power.follow(lab, done));
        let mut wrong = Vec::new();
        for number in setting("TRILITH_ROUND")?..=KINDS.len().try_into()? {
            let is_right = run(lab, receivers, power, &Round::choose(0, number))?;
            wrong.extend((!is_right).then_some(number));
        }
        ensure!(wrong.is_empty(), "the alerts of the rounds {wrong:?} are wrong");
        Ok(())
    })
}

/// The words of which the alert of a fault must have one; none: it is normal work.
fn causes(kind: Kind) -> Vec<String> {
    let words: &[&str] = match kind {
        Kind::Handover | Kind::Move => &[],
        // The alert is the same whether the node is fenced or, without VMs, only silent.
        Kind::KeeperDeaf => &["lost the lease"],
        Kind::Stopped(unit) | Kind::Killed(unit) => &[unit.trim_end_matches('*')],
        Kind::LosesUpstream => &["lost the upstream network"],
        Kind::PowerCut | Kind::Isolated | Kind::ReachedOnlyByClients | Kind::Hangs(_) => {
            &["does not answer"]
        }
        Kind::SwitchRestarts => &["not answer"],
        Kind::CoordinatorsLosePower | Kind::SiteLosesPower => &["after a power cut"],
    };
    words.iter().map(ToString::to_string).collect()
}

/// Prints the row of a fault, and returns whether it is as expected.
fn run(lab: &Lab, receivers: &Receivers, power: &Power, round: &Round) -> Result<bool> {
    let fault @ Fault { kind, node, .. } = round.faults[0];
    let (before, begin, causes) = (receivers.notices()?.len(), Instant::now(), causes(kind));
    let has = |wanted: Option<Event>| {
        ensure!(
            receivers.notices()?[before..]
                .iter()
                .any(|it| wanted.is_none_or(|event| it.event == event)),
            "no alert"
        );
        Ok(())
    };
    fault.begin(lab, power)?;
    // While no coordinator can send, only the dead man's switch tells people.
    let length = match kind {
        Kind::SwitchRestarts => Some(5 * WAIT),
        Kind::CoordinatorsLosePower | Kind::SiteLosesPower | Kind::Handover | Kind::Move => {
            Some(WAIT * 3 / 2)
        }
        _ => None,
    };
    let mut delay = within(length.unwrap_or(PATIENCE), || has(None)).ok().map(|()| begin.elapsed());
    faults::end(lab, round, power)?;
    if delay.is_none() && !causes.is_empty() {
        delay = within(PATIENCE, || switch_on(lab).and_then(|()| has(None)))
            .ok()
            .map(|()| begin.elapsed());
    }
    rest(lab)?;
    let has_ended = delay.is_some() && within(2 * WAIT, || has(Some(Event::Ended))).is_ok();
    within(PATIENCE, || is_stored(lab))?;
    let notices = receivers.notices()?.split_off(before);
    let count = |event| notices.iter().filter(|it| it.event == event).count();
    let is_local = length.is_none();
    let is_right = notices.first().map_or(causes.is_empty(), |first| {
        let text = &first.problem.text;
        causes.iter().any(|it| text.contains(it))
            && (!is_local || text.contains(node))
            && (count(Event::New) == 1 || (kind == Kind::SwitchRestarts && notices.len() == 1))
            && count(Event::Ended) == 1
    });
    let texts: Vec<String> = notices
        .iter()
        .filter(|it| it.event != Event::Ended || count(Event::New) == 0)
        .map(ToString::to_string)
        .collect();
    let delay = delay.map_or_default(|it| format!("{} s", it.as_secs()));
    println!("| {kind:?} at {node} | {} | {delay} | {has_ended} | {is_right} |", texts.join("; "));
    Ok(is_right)
}

/// Checks that all coordinators have stored the last message. After a power cut before that, it would come twice.
fn is_stored(lab: &Lab) -> Result<()> {
    for node in nodes(lab)? {
        let stored: Value =
            serde_json::from_slice(&fs::read(node.var().join("lib/trilith-monitor/ledger.json"))?)?;
        let mut all = stored["ledger"]["alerts"].as_array().into_iter().flatten();
        ensure!(
            all.all(|it| it["ended"].is_u64() && it["sent"]["hook"][1] == it["ended"]),
            "{stored}"
        );
    }
    Ok(())
}

/// A container that restarts stays off.
fn switch_on(lab: &Lab) -> Result<()> {
    lab.nodes().filter(|it| !it.is_on()).try_for_each(|it| lab.start(it.name()))
}

fn rest(lab: &Lab) -> Result<()> {
    lab.node("n4")?.until("all is well", 3 * PATIENCE, || {
        switch_on(lab)?;
        give_uuid(&lab.node(power::NODE)?)?;
        let overview = overview(lab, "n4")?;
        ensure!(overview.attention.is_empty() && overview.resilience.safe, "{overview:?}");
        ensure!(alerts(lab)?.alerts.is_empty(), "an alert is open");
        Ok(())
    })
}
