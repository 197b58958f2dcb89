//! Tests rollouts over a whole cluster while clients write to it: a complete one, one that stops, and one that loses a
//! node.
//!
//! Containers have no slots and no firmware, so `trilith_tests::lab` replaces them by a folder, a script and a
//! function. All programs that make decisions or report a node's state are real: agents, rollout, health check,
//! ZooKeeper, Ceph, Patroni.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;
use trilith_tests::clients::account;
use trilith_tests::clients::writers::Writers;
use trilith_tests::firmware::{Firmware, upgrade};
use trilith_tests::lab::{Container, Lab};
use trilith_tests::quorums::{PATIENCE, all_formed, ceph};
use trilith_types::version::Version;

use super::{the_order_is_right, with_slots};

/// The installed release, and releases that come after it.
pub(super) const FIRST: &str = "2999.1.1-1";
pub(super) const SECOND: &str = "2999.2.1-1";
const BAD: &str = "2999.3.1-1";

/// The longest time for a rollout here. A restarting node takes CPU time from the others.
const LONG: Duration = Duration::from_mins(40);
/// The polling interval.
const LOOK: Duration = Duration::from_secs(1);

#[test]
fn a_rollout_loses_no_writes_and_stops_at_a_failure() -> Result<()> {
    let lab = with_slots("10m")?;
    let writers = Writers::start(&lab)?;
    upgrades_all_nodes(&lab)?;
    a_failure_stops_it(&lab)?;
    let reports = writers.end()?;
    for report in &reports {
        println!(
            "{}: {} written, {} errors, {} lost; longest pause {:.2} s, median pause {:.2} s",
            report.kind,
            report.written,
            report.errors,
            report.lost.len(),
            report.worst,
            report.median
        );
    }
    ensure!(reports.iter().all(|it| it.lost.is_empty()), "writes are lost");
    what_a_lost_node_has_set_is_taken_back(&lab)?;
    lab.down()
}

pub(super) fn version(text: &str) -> Result<Version> {
    Ok(text.parse()?)
}

/// Upgrades all nodes once: the hypervisor first, then the coordinators, those that lead a service last. The rollout is
/// paused while the first node restarts.
fn upgrades_all_nodes(lab: &Lab) -> Result<()> {
    let begin = Instant::now();
    let node = lab.node("n1")?;
    let plan = node.until("the first node may restart", PATIENCE, || {
        let plan = upgrade(lab, &[SECOND, "--plan"])?;
        ensure!(!plan.lines().nth(1).is_some_and(|line| line.starts_with(' ')), "{plan}");
        Ok(plan)
    })?;
    println!("{plan}");
    the_order_is_right(lab, &plan)?;
    upgrade(lab, &[SECOND, "--detach"])?;
    let mut firmware = Firmware::new(lab);
    follow(&mut firmware, "the first one restarts", |it, _| !it.restarted.is_empty())?;
    upgrade(lab, &["--pause", "--detach"])?;
    let paused = follow(&mut firmware, "the first one is back and the others wait", |_, shown| {
        shown.contains(&format!("n4: runs {SECOND}, rests"))
            && shown.matches("paused by").count() >= 3
    })?;
    println!("{paused}");
    ensure!(firmware.restarted == ["n4"], "{:?}", firmware.restarted);
    ensure!(holder(&node)? == "none", "the lock is held while the rollout is paused");
    upgrade(lab, &["--resume", "--detach"])?;
    let over = format!("rollout: all nodes run {SECOND}");
    follow(&mut firmware, "the rollout is complete", |_, shown| shown.contains(&over))?;
    let mut all = firmware.restarted.clone();
    println!("restarted, in this order: {}", all.join(", "));
    all.sort();
    ensure!(all == lab.names(), "each once: {all:?}");
    ensure!(noout(&node)?.is_empty(), "noout is left behind");
    crate::say("a rollout over four nodes", begin);
    all_formed(lab)?;
    its_monitor_stayed_longest(&node)
}

/// Checks the order of the previous shutdown: the node's OSD stopped and its data was served elsewhere before its
/// monitor stopped.
fn its_monitor_stayed_longest(node: &Container<'_>) -> Result<()> {
    let log = node.shell("journalctl --boot -1 --output cat --identifier systemd")?;
    let at =
        |text: &str| log.rfind(text).with_context(|| format!("{text:?} is not in the log: {log}"));
    let (osd, left) = (at("Stopped ceph-osd@")?, at("Stopped trilith-osds-left.service")?);
    let monitor = at("Stopping ceph-mon@")?;
    ensure!(osd < left && left < monitor, "{log}");
    Ok(())
}

/// The second node cannot boot the release. It falls back to the previous one, and no other node begins.
fn a_failure_stops_it(lab: &Lab) -> Result<()> {
    upgrade(lab, &[BAD, "--detach"])?;
    let mut firmware = Firmware::new(lab);
    firmware.bad = Some((version(BAD)?, 1));
    let shown = follow(&mut firmware, "every node reports the halt", |_, shown| {
        shown.matches("halted: ").count() >= 3
    })?;
    println!("{shown}");
    let mut each = firmware.restarted.clone();
    each.dedup();
    ensure!(
        each.len() == 2 && each[0] == "n4" && firmware.restarted.len() == 5,
        "{:?}",
        firmware.restarted
    );
    for node in lab.nodes() {
        let runs = if node.name() == "n4" { BAD } else { SECOND };
        ensure!(node.status()?.version == runs, "{} runs {}", node.name(), node.status()?.version);
    }
    ensure!(
        shown.contains(&format!("{}: {BAD} was activated, and {SECOND} runs", each[1])),
        "{shown}"
    );
    let node = lab.node("n1")?;
    node.until("noout is removed", PATIENCE, || {
        let left = noout(&node)?;
        ensure!(left.is_empty(), "{left:?}");
        Ok(())
    })?;
    ensure!(upgrade(lab, &["--abort", "--detach"])?.contains("is aborted"));
    all_formed(lab)
}

/// Cuts a node's power during its upgrade, while it holds the lock and noout is set. Another coordinator must remove
/// both.
fn what_a_lost_node_has_set_is_taken_back(lab: &Lab) -> Result<()> {
    let (node, lost) = (lab.node("n1")?, lab.node("n4")?);
    // The node has the previous release, so it comes first again for the next one.
    hold_after_noout(&lost)?;
    upgrade(lab, &["2999.4.1-1", "--detach"])?;
    node.until("noout is set for n4", LONG, || {
        let set = noout(&node)?;
        ensure!(set == ["n4"], "{set:?}: {}", upgrade(lab, &["--detach"])?);
        Ok(())
    })?;
    ensure!(holder(&node)? == "4", "the lock");
    let begin = Instant::now();
    lab.kill("n4")?;
    // After ten minutes Ceph would start to copy the data of the node's OSD.
    node.until("another coordinator removes noout", Duration::from_mins(9), || {
        let left = noout(&node)?;
        ensure!(left.is_empty(), "{left:?}");
        Ok(())
    })?;
    crate::say("noout of a lost node removed", begin);
    ensure!(upgrade(lab, &["--abort", "--detach"])?.contains("is aborted"));
    lab.boot_newest("n4")?;
    all_formed(lab)
}

/// Makes the node's program for Ceph commands hang after setting noout, so that the test has time to cut the power
/// before the next step.
pub(super) fn hold_after_noout(node: &Container<'_>) -> Result<()> {
    let program = "/usr/lib/trilith/trilith-rados";
    let script = "#!/bin/sh\n/var/lib/trilith-lab/rados \"$@\" || exit\ncase \"$*\" in *\"osd set-group\"*) exec sleep 60;; esac\n";
    node.shell(&format!(
        "cp {program} /var/lib/trilith-lab/rados && printf '{}' >/var/lib/trilith-lab/slow && \
         chmod +x /var/lib/trilith-lab/* && mount --bind /var/lib/trilith-lab/slow {program} && \
         systemctl restart trilith-controller",
        script.replace('\n', "\\n")
    ))
    .map(drop)
}

/// Starts nodes that are off and prints the progress of the rollout, until `done` returns true. Returns the last output
/// of `trilith upgrade`. Fails early if the rollout stays halted, because only an operator can continue it.
pub(super) fn follow(
    firmware: &mut Firmware<'_>,
    what: &str,
    done: impl Fn(&Firmware<'_>, &str) -> bool,
) -> Result<String> {
    let (lab, begin, mut last) = (firmware.lab(), Instant::now(), String::new());
    let mut active = begin;
    while begin.elapsed() < LONG && active.elapsed() < PATIENCE {
        for (name, version) in firmware.start()? {
            println!("{name} starts {version}");
        }
        // The queried node may be restarting.
        let shown = upgrade(lab, &["--detach"]).unwrap_or_else(|error| format!("{error:#}"));
        if shown != last {
            println!("after {} s:\n{shown}", begin.elapsed().as_secs());
        }
        if done(firmware, &shown) {
            return Ok(shown);
        }
        if shown != last || !shown.contains("halted: ") {
            active = Instant::now();
        }
        last = shown;
        thread::sleep(LOOK);
    }
    bail!("waiting until {what}: {last}\n{}", lab.node("n1")?.last_words())
}

/// The hosts for which noout is set.
pub(super) fn noout(node: &Container<'_>) -> Result<Vec<String>> {
    let dump = ceph::ask(node, "osd dump")?;
    let flags = dump["crush_node_flags"].as_object().context("no crush_node_flags")?;
    let set =
        |flags: &Value| flags.as_array().is_some_and(|all| all.iter().any(|it| it == "noout"));
    Ok(flags.iter().filter(|(_, flags)| set(flags)).map(|(host, _)| host.clone()).collect())
}

/// The ID of the node that holds the rollout's lock, read with the agents' ZooKeeper account.
pub(super) fn holder(node: &Container<'_>) -> Result<String> {
    let ask = format!(
        r#"
from kazoo.client import KazooClient
from kazoo.exceptions import NoNodeError
own = "/run/trilith/zookeeper/"
client = KazooClient(hosts="10.30.1.1:2281", use_ssl=True, verify_certs=True, ca=own + "authority.pem",
    certfile=own + "node.pem", keyfile=own + "node.pem", auth_data=[("digest", "{}")])
client.start()
try:
    print(client.get("/trilith/upgrade/lock")[0].decode())
except NoNodeError:
    print("none")
client.stop()
"#,
        account(node)?
    );
    Ok(node.shell(&format!("python3 -c '{ask}'"))?.trim().to_owned())
}
