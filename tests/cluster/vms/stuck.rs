//! Tests that a disk which does not answer holds up no other VM, and that repeated requests leave few tasks.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use trilith_cluster::vms::api::ViewState;
use trilith_cluster::vms::storage::jobs::STALLED;
use trilith_tests::api::{ask, cluster};
use trilith_tests::lab::Lab;
use trilith_tests::quorums::PATIENCE;

use super::{LIKE, SOON, trilith, vm};
use crate::say;

#[test]
fn a_stuck_disk_holds_up_only_its_own_vm() -> Result<()> {
    let lab = &cluster()?;
    trilith(lab, &format!("vm create bad other {LIKE}"))?;
    trilith(lab, "vm stop --now bad other")?;
    let disk = format!("machines/vm-{}-disk0", vm(lab, "bad")?.id);
    block(lab, &disk)?;
    let before = takeovers(lab)?;
    others_start_and_are_deleted(lab)?;
    repeated_starts_leave_few_tasks(lab)?;
    ensure!(takeovers(lab)? == before, "a controller has given up its lock");
    the_vm_starts_when_its_disk_answers(lab)
}

/// Runs commands of Ceph on a coordinator.
fn ceph(lab: &Lab, commands: &[&str]) -> Result<()> {
    let node = lab.node("n1")?;
    commands.iter().try_for_each(|it| node.shell(&format!("timeout 120 {it}")).map(drop))
}

/// Replaces a disk by a clone whose parent is in an inactive placement group.
fn block(lab: &Lab, disk: &str) -> Result<()> {
    let (node, since) = (lab.node("n1")?, Instant::now());
    let copy = format!("rbd cp {disk} stuck/base");
    let pool = "ceph osd pool create stuck 1 1 --autoscale-mode=off";
    ceph(lab, &[pool, "rbd pool init stuck", &copy, "rbd snap create stuck/base@it"])?;
    node.until("VMs may use the pool", PATIENCE, || ceph(lab, &["rbd --id libvirt ls stuck"]))?;
    node.until("the disk is closed", PATIENCE, || ceph(lab, &[&format!("rbd rm {disk}")]))?;
    let clone = format!("rbd clone --rbd-default-clone-format 2 stuck/base@it {disk}");
    ceph(lab, &[&clone, "ceph osd pool set stuck size 10", "ceph osd pool set stuck min_size 10"])?;
    node.until("the disk does not answer", SOON, || {
        node.shell(&format!("timeout --signal=KILL 5 rbd info {disk}; test $? = 137"))
    })?;
    say("a disk does not answer", since);
    Ok(())
}

/// The number of times that a controller has taken the lock.
fn takeovers(lab: &Lab) -> Result<usize> {
    let logs = lab.nodes().map(|node| node.shell("journalctl --unit trilith-controller"));
    logs.map(|log| Ok(log?.matches("this node decides for all VMs").count())).sum()
}

/// Requests the start of the VM with the stuck disk, without waiting for it.
fn request_start(lab: &Lab) -> Result<()> {
    let request = ["--request", "PATCH", "--json", r#"{"power":"on"}"#];
    let (status, answer) = ask(lab, "n1", "/v1/vms/bad", &request)?;
    ensure!(status == 202, "{status}: {answer}");
    Ok(())
}

fn others_start_and_are_deleted(lab: &Lab) -> Result<()> {
    let since = Instant::now();
    request_start(lab)?;
    trilith(lab, "vm start other")?;
    trilith(lab, &format!("vm create new {LIKE}"))?;
    trilith(lab, "vm delete --yes --purge other new")?;
    say("other VMs start and are deleted", since);
    lab.node("n1")?.until("the VM shows why it waits", SOON, || {
        let bad = vm(lab, "bad")?;
        ensure!(bad.problem.as_deref() == Some(STALLED), "{bad:?}");
        Ok(())
    })
}

fn repeated_starts_leave_few_tasks(lab: &Lab) -> Result<()> {
    let since = Instant::now();
    (0..30).try_for_each(|_| request_start(lab))?;
    lab.node("n1")?.until("eight tasks are left", SOON, || {
        let (_, list) = ask(lab, "n1", "/v1/tasks?state=running&vm=bad", &[])?;
        ensure!(list["tasks"].as_array().context("there is no list")?.len() == 8, "{list}");
        Ok(())
    })?;
    say("30 more starts leave eight running tasks", since);
    Ok(())
}

fn the_vm_starts_when_its_disk_answers(lab: &Lab) -> Result<()> {
    let since = Instant::now();
    ceph(lab, &["ceph osd pool set stuck min_size 1"])?;
    lab.node("n1")?.until("the VM runs", PATIENCE, || {
        let bad = vm(lab, "bad")?;
        ensure!(bad.state == ViewState::Running && bad.problem.is_none(), "{bad:?}");
        Ok(())
    })?;
    say("the VM starts when its disk answers", since);
    Ok(())
}
