//! Tests disks that move to another pool while their VM writes, and disks that leave it.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use trilith_cluster::vms::api::ViewState;
use trilith_tests::api;
use trilith_tests::command::output;
use trilith_tests::journal::{self, Record};
use trilith_tests::lab::{Lab, Spec};
use trilith_tests::quorums::{PATIENCE, start};
use trilith_tests::scenarios::Scenarios;

use super::{LIKE, add_image, node, process, refused, trilith, vm};
use crate::backups::Setup;

/// The second pool.
const CODED: &str = "machines-ec-2-2";
/// The bytes for the journal at the beginning of the first disk.
const JOURNAL: usize = 4 << 20;
/// The end of the sevens that follow it.
const FILLED: usize = 52 << 20;

#[test]
fn disks_move_between_pools_and_leave_their_vm() -> Result<()> {
    let mut all = Scenarios::start();
    let lab = Setup::lab(Spec::sample()?)?;
    start(&lab, &lab.names())?;
    api::prepare(&lab)?;
    let setup = Setup::of(lab)?;
    let lab = &setup.lab;
    prepare(lab)?;
    all.require("a move while the VM writes", a_disk_moves_while_its_vm_writes(lab))?;
    all.check("a cancelled move, and a killed QEMU", interrupted_moves_lose_nothing(lab));
    all.check("a move while the VM is off", a_disk_moves_while_its_vm_is_off(lab));
    all.require("a backup with a gap", moved_disks_with_a_gap_are_restored(lab))?;
    all.check("disks become volumes", disks_become_volumes(lab));
    all.finish()
}

fn prepare(lab: &Lab) -> Result<()> {
    let mut image = journal::disk()?;
    image.resize(JOURNAL, 0);
    image.resize(FILLED, 7);
    add_image(lab, "journal", &image)?;
    let like = LIKE.replace("counter", "journal");
    trilith(lab, &format!("vm create w {like} --disk 16GiB --disk 1MiB --disk 2MiB"))?;
    lab.node("n1")?.until("the pool is listed", PATIENCE, || {
        ensure!(trilith(lab, "pool list")?.contains(CODED));
        Ok(())
    })
}

/// The next write that the VM confirms on its console.
fn written(lab: &Lab) -> Result<Record> {
    lab.node("n1")?.until("the VM runs", PATIENCE, || {
        let w = vm(lab, "w")?;
        ensure!(w.state == ViewState::Running, "{}", w.step());
        process(lab, &w)
    })?;
    let mut command = lab.cluster().operate(&["vm", "console", "w"])?;
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut console = lab.inside(|| Ok(command.spawn()?))?;
    let lines = BufReader::new(console.stdout.take().context("it has no output")?).lines();
    let found = lines.map_while(Result::ok).find_map(|it| Record::parse(&it));
    console.kill()?;
    console.wait()?;
    found.context("the console has ended")
}

/// The first disk, for `rbd`.
fn first(lab: &Lab) -> Result<String> {
    let w = vm(lab, "w")?;
    Ok(format!("machines/{}", w.spec.disks[0].volume(&w.id, 0)))
}

/// Checks that the first disk is in this pool, is thin, has all data, and has no other copy.
fn check(lab: &Lab, pool: &str, printed: &[Record]) -> Result<()> {
    let (n1, name) = (lab.node("n1")?, first(lab)?);
    let shown = n1.shell(&format!("timeout 60 rbd info {name}"))?;
    ensure!(shown.contains(CODED) == (pool == CODED) && !shown.contains("parent:"), "{shown}");
    let all = n1.shell("timeout 60 rbd ls machines")?;
    ensure!(all.matches("-disk0").count() == 1, "{all}");
    let objects = n1.shell(&format!("timeout 60 rados --pool {pool} ls"))?;
    ensure!(objects.matches("rbd_data.").count() < 60, "the copy is not thin: {objects:.2000}");
    has_data(lab, printed)
}

fn has_data(lab: &Lab, printed: &[Record]) -> Result<()> {
    let (n1, name) = (lab.node("n1")?, first(lab)?);
    let line = format!("timeout 60 rbd export --no-progress {name} - | head -c {FILLED}");
    let disk = output(n1.command("sh")?.args(["-c", &line]))?.stdout;
    ensure!(disk.len() == FILLED && disk[JOURNAL..].iter().all(|it| *it == 7), "data is lost");
    journal::check(&disk, printed).map(drop)
}

fn a_disk_moves_while_its_vm_writes(lab: &Lab) -> Result<()> {
    let before = written(lab)?;
    // This also puts the disks into a group, which they must leave.
    trilith(lab, "vm snapshot w early")?;
    refused(lab, &format!("vm move-disk w 1 {CODED}"), "vm delete-snapshot w early")?;
    trilith(lab, "vm delete-snapshot --yes w early")?;
    refused(lab, "vm move-disk w 1 machines-none", "there is no pool")?;
    let (n1, quota) = (lab.node("n1")?, format!("timeout 60 ceph osd pool set-quota {CODED}"));
    n1.shell(&format!("{quota} max_bytes {}", FILLED / 2))?;
    refused(lab, &format!("vm move-disk w 1 {CODED}"), "MiB of data")?;
    // The data fits into this, and the size of the disk does not.
    n1.shell(&format!("{quota} max_bytes {}", 20 * FILLED))?;
    trilith(lab, &format!("vm move-disk w 1 {CODED}"))?;
    trilith(lab, "vm move w")?;
    let after = written(lab)?;
    ensure!(after.boot == before.boot && after.count > before.count, "{before:?}, {after:?}");
    check(lab, CODED, &[before, after])
}

/// Begins a move that would take most of a minute, and interrupts it once QEMU copies. `fault` gets its task.
fn interrupt(lab: &Lab, fault: impl FnOnce(&str) -> Result<String>) -> Result<String> {
    let (n1, name) = (lab.node("n1")?, first(lab)?);
    let limit = |bytes: u32| {
        n1.shell(&format!("timeout 60 rbd config image set {name} rbd_qos_read_bps_limit {bytes}"))
    };
    limit(1 << 20)?;
    let begin = || trilith(lab, "vm move-disk w 1 machines --detach --json");
    let task: Value = serde_json::from_str(&n1.until("the disks are free", PATIENCE, begin)?)?;
    let (task, host) = (task["id"].as_str().context("no task")?, node(lab, &vm(lab, "w")?)?);
    let nodes = format!("virsh qemu-monitor-command {} query-named-block-nodes", vm(lab, "w")?.id);
    host.until("QEMU copies whole objects", PATIENCE, || {
        let shown = host.shell(&nodes)?.replace(' ', "");
        ensure!(shown.contains("\"granularity\":4194304"), "{shown}");
        Ok(())
    })?;
    refused(lab, "vm snapshot w during", "disk 1 moves to machines")?;
    fault(task)?;
    n1.until("the limit is lifted", PATIENCE, || limit(0)).map(|_| task.to_owned())
}

fn interrupted_moves_lose_nothing(lab: &Lab) -> Result<()> {
    let w = vm(lab, "w")?;
    let qemu = process(lab, &w)?;
    interrupt(lab, |task| trilith(lab, &format!("task cancel {task}")))?;
    let mut printed = vec![written(lab)?];
    let task = interrupt(lab, |_| node(lab, &w)?.shell(&format!("kill -KILL {qemu}")))?;
    lab.node("n1")?.until("the move has failed", PATIENCE, || {
        let shown = trilith(lab, &format!("task show {task}"))?;
        ensure!(shown.contains("the disk stays in its pool"), "{shown}");
        Ok(())
    })?;
    printed.push(written(lab)?);
    check(lab, CODED, &printed)
}

fn a_disk_moves_while_its_vm_is_off(lab: &Lab) -> Result<()> {
    let last = written(lab)?;
    refused(lab, "vm remove-disk --yes w 2", "is not off")?;
    trilith(lab, "vm stop --now w")?;
    trilith(lab, "vm move-disk w 1 machines")?;
    check(lab, "machines", &[last])
}

fn moved_disks_with_a_gap_are_restored(lab: &Lab) -> Result<()> {
    trilith(lab, "vm remove-disk --yes w 2")?;
    trilith(lab, "vm start w")?;
    let (last, saved) = (written(lab)?, first(lab)?);
    trilith(lab, "backup create w")?;
    trilith(lab, "vm stop --now w")?;
    // The former copy has a snapshot for the next backup, which must not prevent its removal.
    let line = format!("vm move-disk w 1 {CODED}");
    lab.node("n1")?.until("the backup has released the disks", PATIENCE, || trilith(lab, &line))?;
    trilith(lab, "backup restore w --replace --yes --start")?;
    let printed = [last, written(lab)?];
    trilith(lab, "vm stop --now w")?;
    ensure!(first(lab)? == saved, "the VM does not use {saved}");
    has_data(lab, &printed)
}

fn disks_become_volumes(lab: &Lab) -> Result<()> {
    trilith(lab, "volume undelete w-disk2")?;
    trilith(lab, "volume attach w-disk2 w")?;
    trilith(lab, "vm snapshot w gap")?;
    trilith(lab, "vm start w")?;
    let (last, w) = (written(lab)?, vm(lab, "w")?);
    let xml = node(lab, &w)?.shell(&format!("virsh dumpxml {}", w.id))?;
    ensure!(xml.contains("scsi0-0-0-2") && !xml.contains("scsi0-0-0-1"), "{xml}");
    trilith(lab, "vm stop --now w")?;
    trilith(lab, "vm rollback --yes w gap --volumes keep")?;
    trilith(lab, "vm delete-snapshot --yes w gap")?;
    trilith(lab, "vm detach-disk w 3 data")?;
    trilith(lab, "volume attach data w")?;
    trilith(lab, "vm start w")?;
    ensure!(written(lab)?.boot == last.boot, "the moved disk was not rolled back");
    Ok(())
}
