//! Tests a node whose clock is ten minutes wrong, and then steps by hours. The Ceph daemons on that node keep the host's clock, because they
//! crash with libfaketime.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use trilith_tests::api::{COUNTER, prepare, trilith};
use trilith_tests::failover::{is_ready, ready};
use trilith_tests::lab::{Lab, Spec};
use trilith_tests::quorums::{PATIENCE, leader, sql, start, subject};
use trilith_types::status::State;

use crate::vms::{process, vms};

/// How long to watch for false alarms: several times the longest timeout after which any service declares another one
/// dead.
const LOOK: Duration = Duration::from_mins(1);
/// The interval between two checks.
const PERIOD: Duration = Duration::from_secs(2);

#[test]
fn a_wrong_clock_does_no_harm() -> Result<()> {
    let clocks = vec![("n2".to_owned(), "+600s".to_owned())];
    let lab = Lab::tied(&Spec { clocks, ..Spec::sample()? })?;
    start(&lab, &lab.names())?;
    prepare(&lab)?;
    is_ahead(&lab, 600)?;
    quorums_stay(&lab)?;
    the_clock_of_the_host_is_out_of_reach(&lab)?;
    leases_outlast_steps(&lab)?;
    the_trash_outlasts_a_decider_that_is_ahead(&lab)
}

/// n2 is outvoted, but it tries no step, and has no right to one.
fn the_clock_of_the_host_is_out_of_reach(lab: &Lab) -> Result<()> {
    let node = lab.node("n2")?;
    let pid = node.main_pid("trilith-clock.service")?;
    node.shell(&format!("grep -x 'CapBnd:.0*' /proc/{pid}/status"))?;
    node.shell("! journalctl --unit trilith-clock --grep 'was stepped|cannot step'").map(drop)
}

/// n2 has booted ten minutes ahead, and the lab does not let it correct its clock.
fn the_trash_outlasts_a_decider_that_is_ahead(lab: &Lab) -> Result<()> {
    let node = lab.node("n1")?;
    node.until("the overview names the clock", PATIENCE, || {
        node.shell("grep 'confirm the clock of n2' /run/trilith-monitor/overview.json")
    })?;
    trilith(lab, &format!("vm create brief {COUNTER} --on n2"))?;
    trilith(lab, "vm delete --yes --keep 9m one")?;
    for other in ["n1", "n3"] {
        // The agent would start a stopped unit again.
        lab.node(other)?.shell("systemctl kill --signal STOP trilith-controller")?;
    }
    trilith(lab, "vm delete --yes --keep 1s brief")?;
    node.until("n2 has purged the VM whose time is over", PATIENCE, || {
        let trash = trilith(lab, "vm trash")?;
        ensure!(!trash.contains("brief"), "{trash}");
        Ok(())
    })?;
    trilith(lab, "vm undelete one").map(drop)
}

/// Checks that the clock of n2 is about this number of seconds ahead.
fn is_ahead(lab: &Lab, expected: i64) -> Result<()> {
    let clock = |name: &str| -> Result<i64> {
        // `systemd-run` shows the clock of the node's services.
        let now = lab.node(name)?.shell("systemd-run --quiet --wait --pipe date +%s")?;
        Ok(now.trim().parse()?)
    };
    let ahead = clock("n2")? - clock("n1")?;
    ensure!((ahead - expected).abs() < 20, "n2 is {ahead} s ahead: the lab does not set its clock");
    Ok(())
}

/// n2 is the primary, and runs a VM.
fn leases_outlast_steps(lab: &Lab) -> Result<()> {
    ready(lab)?;
    trilith(lab, &format!("vm create one {COUNTER} --on n2"))?;
    trilith(lab, "cluster primary n2")?;
    let vm = vms(lab)?.pop().context("there is no VM")?;
    let before = process(lab, &vm)?;
    for offset in [4200, 600] {
        lab.node("n2")?.set_clock(&format!("{offset:+}s"))?;
        is_ahead(lab, offset)?;
        let begin = Instant::now();
        while begin.elapsed() < LOOK / 3 {
            ensure!(is_ready(lab)?.name() == "n2", "the primary has changed");
            // A fixed time, because the absence of events cannot be waited for.
            thread::sleep(PERIOD);
        }
    }
    lab.node("n2")?.shell("! journalctl --unit trilith-keeper --grep 'stand still'")?;
    ensure!(process(lab, &vm)? == before, "the VM has started again");
    Ok(())
}

fn quorums_stay(lab: &Lab) -> Result<()> {
    let timeline = "select timeline_id from pg_control_checkpoint()";
    let before = (leader(lab)?, sql(lab, "n1", timeline)?);
    let begin = Instant::now();
    while begin.elapsed() < LOOK {
        for node in lab.nodes() {
            let status = node.status()?;
            let zookeeper = subject(&status, "zookeeper")?;
            ensure!(zookeeper.state == State::Converged, "{}: {}", node.name(), zookeeper.state);
            for (peer, answers) in &status.peers {
                ensure!(answers.silent.is_none(), "{}: {peer}: {answers:?}", node.name());
            }
        }
        // A fixed time, because the absence of events cannot be waited for.
        thread::sleep(PERIOD);
    }
    let after = (leader(lab)?, sql(lab, "n1", timeline)?);
    ensure!(before == after, "leader of ZooKeeper and timeline: {before:?}, then {after:?}");
    Ok(())
}
