//! Tests aborting a rollout: while nodes download the release, during a node's upgrade before it reboots, and during a
//! health check.

use anyhow::{Result, ensure};
use trilith_lifecycle::update;
use trilith_tests::firmware::{Firmware, upgrade};
use trilith_tests::lab::Lab;
use trilith_tests::quorums::{PATIENCE, all_formed};

use super::rolling::{FIRST, SECOND, follow, hold_after_noout, holder, noout};
use super::with_slots;

/// While this file exists, the stand-in for the updater does not finish staging.
const HOLD: &str = "/var/lib/trilith-lab/hold";

#[test]
fn a_rollout_can_be_aborted_at_any_point() -> Result<()> {
    let lab = with_slots("10m")?;
    while_nodes_fetch_the_release(&lab)?;
    during_an_upgrade(&lab)?;
    during_a_trial(&lab)?;
    all_formed(&lab)?;
    lab.down()
}

fn while_nodes_fetch_the_release(lab: &Lab) -> Result<()> {
    lab.nodes().try_for_each(|node| node.shell(&format!("touch {HOLD}")).map(drop))?;
    upgrade(lab, &[SECOND, "--detach"])?;
    lab.node("n1")?.until("all nodes download the release", PATIENCE, || {
        let shown = upgrade(lab, &["--detach"])?;
        ensure!(shown.matches("staging it").count() == 4, "{shown}");
        Ok(())
    })?;
    abort(lab)?;
    lab.nodes().try_for_each(|node| node.shell(&format!("rm {HOLD}")).map(drop))?;
    nothing_has_changed(lab)
}

/// The first node holds the rollout's lock, and noout is set for it.
fn during_an_upgrade(lab: &Lab) -> Result<()> {
    let (node, first) = (lab.node("n1")?, lab.node("n4")?);
    hold_after_noout(&first)?;
    upgrade(lab, &[SECOND, "--detach"])?;
    node.until("noout is set for n4", PATIENCE, || {
        let set = noout(&node)?;
        ensure!(set == ["n4"], "{set:?}: {}", upgrade(lab, &["--detach"])?);
        Ok(())
    })?;
    ensure!(holder(&node)? == "4", "the lock");
    abort(lab)?;
    nothing_has_changed(lab)?;
    first
        .shell("umount /usr/lib/trilith/trilith-rados && systemctl restart trilith-controller")
        .map(drop)
}

/// The node completes its health check, and no other node begins.
fn during_a_trial(lab: &Lab) -> Result<()> {
    upgrade(lab, &[SECOND, "--detach"])?;
    let mut firmware = Firmware::new(lab);
    follow(&mut firmware, "the first one restarts", |it, _| !it.restarted.is_empty())?;
    ensure!(upgrade(lab, &["--abort", "--detach"])?.contains("is aborted"));
    let node = lab.node("n4")?;
    node.until("the release has passed its health check", PATIENCE, || {
        let next = lab.next_boot("n4")?;
        ensure!(
            next.tries.is_none() && next.version().is_some_and(|it| it.as_str() == SECOND),
            "{next}"
        );
        Ok(())
    })?;
    nothing_is_left(lab)?;
    ensure!(
        firmware.start()?.is_empty() && firmware.restarted == ["n4"],
        "{:?}",
        firmware.restarted
    );
    for name in ["n1", "n2", "n3"] {
        ensure!(lab.node(name)?.status()?.version == FIRST, "{name} has begun");
    }
    Ok(())
}

fn abort(lab: &Lab) -> Result<()> {
    ensure!(upgrade(lab, &["--abort", "--detach"])?.contains("is aborted"));
    nothing_is_left(lab)
}

/// Waits until no lock, no noout flag and no upgrade request is left.
fn nothing_is_left(lab: &Lab) -> Result<()> {
    let asked = lab.node("n1")?;
    asked.until("nothing of the rollout is left", PATIENCE, || {
        ensure!(noout(&asked)?.is_empty() && holder(&asked)? == "none");
        for node in lab.nodes() {
            let requests = node.shell(&format!("ls {}", update::FOLDER))?;
            ensure!(
                !requests.contains(update::REQUEST),
                "{} has a request: {requests}",
                node.name()
            );
        }
        Ok(())
    })
}

/// Checks that every node runs, and that its next boot starts the same release.
fn nothing_has_changed(lab: &Lab) -> Result<()> {
    for node in lab.nodes() {
        let next = lab.next_boot(node.name())?;
        ensure!(node.is_on() && next.tries.is_none(), "{}: {next}", node.name());
        ensure!(next.version().is_some_and(|it| it.as_str() == FIRST), "{}: {next}", node.name());
    }
    Ok(())
}
