//! Tests moves of a VM that writes its memory faster than a move may copy it.

use std::fs;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use tempfile::NamedTempFile;
use trilith_cluster::vms::api::ViewState;
use trilith_cluster::vms::tasks::{TaskList, TaskState};
use trilith_tests::api::{add_image, ask, prepare};
use trilith_tests::lab::{Container, Lab, Spec};
use trilith_tests::quorums::{PATIENCE, start};
use trilith_tests::{artifact, journal};

use super::{LIKE, SOON, controller_is_online, count, process, runs, trilith, vm};
use crate::say;

/// Counts the established connections to the ports 49152 to 49215, which libvirt uses for migrations.
const CONNECTIONS: &str = "cat /proc/net/tcp /proc/net/tcp6 | grep -c ':C0[0-3]. 01 '";

#[test]
fn the_move_of_a_busy_vm_ends_or_is_cancelled() -> Result<()> {
    let file = NamedTempFile::new()?;
    let sample = fs::read_to_string(artifact::cluster("lab.yaml"))?;
    fs::write(file.path(), sample + "\nvms: {move_bandwidth: 16MiB}\n")?;
    let lab = &Lab::tied(&Spec { cluster: file.path().to_owned(), ..Spec::sample()? })?;
    start(lab, &lab.names())?;
    prepare(lab)?;
    add_image(lab, "busy", &journal::assemble(include_str!("busy.s"))?)?;
    let like = LIKE.replace("counter", "busy").replace("16MiB", "128MiB");
    trilith(lab, &format!("vm create busy {like} --stopped"))?;
    for run in 0..runs()? {
        trilith(lab, "vm stop --now busy")?;
        trilith(lab, "vm move busy --to n3")?;
        trilith(lab, "vm start busy")?;
        rests_on(lab, "n3")?;
        if run == 0 {
            a_cancel_aborts_the_copy(lab, "n3", "n4")?;
        }
        the_move_ends_although_its_programs_restart(lab)?;
    }
    // n4 needs a coordinator for its moves.
    a_cancel_aborts_the_copy(lab, "n4", "n3")
}

/// Requests a move, and waits until it copies over parallel connections, with the limit of the cluster file.
fn begin<'a>(lab: &'a Lab, from: &str, to: &str) -> Result<Container<'a>> {
    let node = lab.node(from)?;
    trilith(lab, &format!("vm move busy --to {to} --detach"))?;
    node.until("it copies", SOON, || {
        let (connections, now): (u32, _) =
            (node.shell(CONNECTIONS)?.trim().parse()?, vm(lab, "busy")?);
        ensure!(connections >= 5, "{connections} connections");
        ensure!(now.moving.as_ref().is_some_and(|it| it.percent.is_some()), "{now:?}");
        node.shell("virsh domjobinfo busy | grep 'Data processed'")
    })?;
    let speed = node.shell("virsh migrate-getspeed busy")?;
    ensure!(speed.trim() == "16", "the limit is {speed}");
    Ok(node)
}

/// Waits until the guest works on this node without a move, and returns its only process.
fn rests_on(lab: &Lab, name: &str) -> Result<String> {
    lab.node(name)?.until("the VM runs here only", PATIENCE, || {
        let now = vm(lab, "busy")?;
        let is_here = now.node.as_ref().is_some_and(|node| node.as_str() == name);
        ensure!(is_here && now.state == ViewState::Running, "{now:?}");
        ensure!(now.moving.is_none() && now.problem.is_none(), "{now:?}");
        count(lab, "busy")?;
        process(lab, &now)
    })
}

/// The number of lines with this text that the drain program has logged.
fn logged(node: &Container<'_>, text: &str) -> Result<usize> {
    Ok(node.shell("journalctl --output cat --unit trilith-drain")?.matches(text).count())
}

/// Cancels the task that runs.
pub(super) fn cancel(lab: &Lab) -> Result<()> {
    let TaskList { tasks } = serde_json::from_value(ask(lab, "n1", "/v1/tasks", &[])?.1)?;
    let running = tasks.iter().find(|it| it.task.state == TaskState::Running);
    let task = &running.context("no task runs")?.task;
    trilith(lab, &format!("task cancel {}", task.id)).map(drop)
}

fn a_cancel_aborts_the_copy(lab: &Lab, from: &str, to: &str) -> Result<()> {
    let before = process(lab, &vm(lab, "busy")?)?;
    let node = begin(lab, from, to)?;
    let since = Instant::now();
    cancel(lab)?;
    node.until("the copy is aborted", SOON, || {
        (logged(&node, "is cancelled")? > 0).then_some(()).context("it goes on")
    })?;
    say(&format!("a move from {from} is cancelled"), since);
    ensure!(rests_on(lab, from)? == before, "the VM has another process");
    Ok(())
}

fn the_move_ends_although_its_programs_restart(lab: &Lab) -> Result<()> {
    let since = Instant::now();
    let node = begin(lab, "n3", "n4")?;
    let first = logged(&node, "moving busy to n4\n")?;
    // The client of the migration ends with the controller.
    node.shell("systemctl restart trilith-controller")?;
    controller_is_online(&node)?;
    let copies = node.until("the copy begins again", PATIENCE, || {
        node.shell("virsh domjobinfo busy | grep 'Data processed' || ! virsh domstate busy")?;
        let copies = logged(&node, "moving busy to n4\n")?;
        (copies > first).then_some(copies).context("it has not")
    })?;
    // On a slow machine, the move may have ended by now.
    node.shell("systemctl kill --signal KILL trilith-drain || true")?;
    rests_on(lab, "n4")?;
    say("a busy VM has moved", since);
    println!("{}", node.shell("journalctl --unit trilith-drain")?);
    ensure!(logged(&node, "moving busy to n4\n")? == copies, "the copy has begun again");
    let (pauses, at_full_speed) = (logged(&node, "it may pause")?, logged(&node, "by 0 %")?);
    ensure!(pauses > at_full_speed, "the VM has moved without a longer pause and slower CPUs");
    Ok(())
}
