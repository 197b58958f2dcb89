//! Tests how the agent supervises units, on a real systemd: killed, stopped by hand, failing, and crashing repeatedly.

#![expect(clippy::print_stdout, reason = "tests print what they measured")]

use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use trilith_tests::lab::{Container, Lab, Spec, now, text};
use trilith_types::status::{NodeStatus, State};

/// The longest time from power-on until a node's services run.
const BOOT: Duration = Duration::from_mins(2);
/// The longest wait for short operations, with a margin for a busy host.
const SOON: Duration = Duration::from_secs(20);
/// The longest time until a unit is tried again, its restart counter is reset, and the agent has checked it after that.
const CALM: Duration = Duration::from_mins(3);

fn services(status: &NodeStatus) -> String {
    status.subjects.get("services").map_or_default(|subject| subject.state.to_string())
}

/// A unit that runs on every node.
const UNIT: &str = "ssh.service";

fn says_nothing_of_it(status: &NodeStatus) -> bool {
    let state = status.subjects.get("services").map(|subject| &subject.state);
    match state {
        Some(State::Converged) => true,
        Some(State::Degraded { problems }) => problems.iter().all(|it| it.object != UNIT),
        _ => false,
    }
}

fn up() -> Result<Lab> {
    let lab = Lab::tied(&Spec { nodes: Some(1), ..Spec::sample()? })?;
    start(&lab)?;
    Ok(lab)
}

fn start(lab: &Lab) -> Result<()> {
    lab.start("n1")?;
    let node = lab.node("n1")?;
    node.wait_status("the SSH server runs", BOOT, |status| {
        says_nothing_of_it(status) && node.shell("systemctl is-active ssh.service").is_ok()
    })?;
    Ok(())
}

fn since(moment: Duration) -> Result<Duration> {
    Ok(now()?.saturating_sub(moment))
}

/// Waits until a new process runs and the agent reports no problem.
fn runs_again(node: &Container<'_>, old: u32) -> Result<()> {
    node.wait_status("it runs again", SOON, |status| {
        says_nothing_of_it(status) && node.main_pid(UNIT).is_ok_and(|pid| pid != old)
    })?;
    Ok(())
}

#[test]
fn a_killed_unit_and_one_stopped_by_hand_are_restarted() -> Result<()> {
    let lab = up()?;
    let node = lab.node("n1")?;
    // After the usual pause of 100 ms, the unit may run again before an agent on a busy host has looked at it.
    node.shell(&format!(
        "mkdir -p /run/systemd/system/{UNIT}.d && printf '[Service]\\nRestartSec=2s\\n' \
         >/run/systemd/system/{UNIT}.d/wait.conf && systemctl daemon-reload"
    ))?;
    let mut noticed = Vec::new();
    for _ in 0..2 {
        let pid = node.main_pid(UNIT)?;
        let killed = now()?;
        node.shell(&format!("kill -9 {pid}"))?;
        noticed.push(node.said(killed, UNIT, SOON)?);
        runs_again(&node, pid)?;
        println!(
            "killed: noticed after {:?}, again a process after {:?}",
            noticed.last(),
            since(killed)?
        );
    }
    // `ci/bench services` measures the exact time (100 ms). This test only checks that the agent does not wait for its
    // next timer.
    let best = noticed.iter().min().context("no measurement")?;
    ensure!(*best < Duration::from_secs(1), "noticed after {noticed:?}");

    let pid = node.main_pid(UNIT)?;
    let stopped = now()?;
    node.shell("systemctl stop ssh.service")?;
    let noticed = node.said(stopped, "start ssh.service", SOON)?;
    runs_again(&node, pid)?;
    println!(
        "stopped by hand: noticed after {noticed:?}, again a process after {:?}",
        since(stopped)?
    );
    ensure!(noticed < Duration::from_secs(1), "noticed after {noticed:?}");
    lab.down()
}

/// How long to count unnecessary passes of the agent.
const LOOK: Duration = Duration::from_secs(10);
/// The number of passes allowed in that time, for the timer and for a unit that is retried with long backoff. A busy
/// loop makes twenty.
const FEW: u64 = 3;

/// On a single coordinator, some units are stopped and wait for the other coordinators. Checking these units must not
/// trigger another pass, and the agent must not start services that would fail.
#[test]
fn a_node_that_waits_for_the_others_is_at_rest() -> Result<()> {
    let lab = up()?;
    let node = lab.node("n1")?;
    let passes = || -> Result<u64> {
        let status = node.status()?;
        Ok(status.subjects.get("services").context("no subject services")?.passes)
    };
    let counted = node.until("nothing more happens", CALM, || {
        let before = passes()?;
        // A fixed time, because the absence of events cannot be waited for.
        thread::sleep(LOOK);
        let made = passes()? - before;
        ensure!(made <= FEW, "{made} passes in {LOOK:?}");
        Ok(made)
    })?;
    let patroni = node.property("patroni.service", "ActiveState")?;
    ensure!(patroni == "inactive", "without ZooKeeper Patroni is {patroni}");
    println!("a node that waits: {counted} passes in {LOOK:?}");
    lab.down()
}

#[test]
fn a_unit_that_crashes_repeatedly_is_reported_until_it_is_stable() -> Result<()> {
    let lab = up()?;
    let node = lab.node("n1")?;
    for _ in 0..4 {
        let pid = node.main_pid(UNIT)?;
        node.shell(&format!("kill -9 {pid}"))?;
        node.until("a new process", SOON, || {
            ensure!(node.main_pid(UNIT)? != pid);
            Ok(())
        })?;
    }
    let status = node.wait_status("the restarts are reported", SOON, |status| {
        services(status).contains("runs, and failed before, restarted 4 times since 20")
    })?;
    println!("flapping: {}", text(&status));
    node.wait_status("the restarts are no longer reported", CALM, says_nothing_of_it)?;
    let restarts = node.property(UNIT, "NRestarts")?;
    ensure!(restarts == "0", "{restarts}");
    lab.down()
}

#[test]
fn a_unit_that_cannot_start_is_reported_and_retried_with_backoff() -> Result<()> {
    let lab = up()?;
    let node = lab.node("n1")?;
    let bad = "/etc/ssh/sshd_config.d/99-bad.conf";
    node.shell(&format!("echo 'Prot 22' >{bad}; systemctl restart ssh.service || true"))?;
    let begun = now()?;
    let status = node.wait_status("the reason is reported", SOON, |status| {
        let state = services(status);
        state.contains("failed (exit-code)") && state.contains("Bad configuration option: Prot")
    })?;
    println!("failing: {}", text(&status));
    let tries = |from: Duration| -> Result<usize> {
        let log = format!("journalctl --boot --unit ssh.service --since @{}", from.as_secs());
        Ok(node.shell(&log)?.matches("Starting ssh.service").count())
    };
    // The backoff begins with 250 ms and doubles each time, which gives seven tries in the first half minute.
    node.until("it was tried three times", Duration::from_secs(30), || {
        ensure!(tries(begun)? >= 3);
        Ok(())
    })?;
    let (count, took) = (tries(begun)?, since(begun)?);
    println!("failing: {count} tries in {took:?}");
    ensure!(count <= 12, "{count} tries in {took:?}");
    node.shell(&format!("rm {bad}"))?;
    node.wait_status("it runs again", CALM, says_nothing_of_it)?;
    lab.down()
}

/// The lines of an earlier boot may be those of another release, and explain nothing.
#[test]
fn a_unit_that_fails_in_silence_is_not_explained_by_an_earlier_boot() -> Result<()> {
    let lab = up()?;
    let fails_with = |script: &str| -> Result<String> {
        let node = lab.node("n1")?;
        replace(&node, UNIT, script)?;
        let failed = format!("{UNIT}: failed (exit-code)");
        let status = node.wait_status("the failure is reported", SOON, |status| {
            services(status).contains(&failed)
        })?;
        Ok(services(&status))
    };
    // The journal only knows the unit of a process that still runs.
    let before = fails_with("echo an old reason; sleep 1; exit 1")?;
    ensure!(before.contains("an old reason"), "{before}");
    lab.kill("n1")?;
    start(&lab)?;
    let after = fails_with("exit 1")?;
    ensure!(!after.contains("an old reason"), "{after}");
    lab.down()
}

/// systemd keeps the socket of libvirt open, but starts no unit during a shutdown. So a call gets no answer.
#[test]
fn a_node_that_shuts_down_waits_for_a_slow_libvirt_but_not_for_a_failed_one() -> Result<()> {
    const LIBVIRT: &str = "libvirtd.service";
    let lab = up()?;
    let shutdown_after = |fault: &dyn Fn(&Container<'_>) -> Result<()>| -> Result<String> {
        let node = lab.node("n1")?;
        node.until("libvirt runs", BOOT, || {
            ensure!(node.property("trilith-shutdown.service", "ActiveState")? == "active");
            Ok(())
        })?;
        fault(&node)?;
        lab.stop("n1")?;
        start(&lab)?;
        lab.node("n1")?.shell("journalctl --boot=-1 --unit=trilith-shutdown.service")
    };
    let log = shutdown_after(&|node| {
        // A fixed time, longer than the wait for a libvirtd without a process.
        let pid = node.main_pid(LIBVIRT)?;
        let wake = format!("sh -c 'sleep 25; kill -CONT {pid}'");
        node.shell(&format!("kill -STOP {pid}; systemd-run -p DefaultDependencies=no {wake}"))
            .map(drop)
    })?;
    ensure!(log.contains("stopping the services") && !log.contains("libvirt"), "{log}");
    let log = shutdown_after(&|node| {
        replace(node, LIBVIRT, "exit 1")?;
        // Without a connection that waits already, systemd would close each new one.
        node.shell("! timeout 2 virsh list").map(drop)
    })?;
    ensure!(log.contains("libvirtd does not run"), "{log}");
    lab.down()
}

/// Kills a unit, which runs a script from then on until the next boot.
fn replace(node: &Container<'_>, unit: &str, script: &str) -> Result<()> {
    let folder = format!("/run/systemd/system/{unit}.d");
    node.shell(&format!(
        "mkdir -p {folder} && printf '[Service]\\nExecStart=\\nExecStart=sh -c \"{script}\"\\n' >{folder}/fault.conf \
         && systemctl daemon-reload && systemctl kill --signal=KILL {unit}"
    ))
    .map(drop)
}
