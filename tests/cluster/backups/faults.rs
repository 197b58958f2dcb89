//! Backups of a VM that writes all the time, with a random fault in each round. Each sealed backup is compared with its source.

use std::time::{Duration, Instant};
use std::{env, fs, thread};

use anyhow::{Context as _, Result, ensure};
use fastrand::Rng;
use trilith_cluster::backups::jobs::JobView;
use trilith_tests::api::{COUNTER, add_image};
use trilith_tests::command::{run, sh};
use trilith_tests::journal;
use trilith_tests::quorums::{PATIENCE, all_formed, within};
use trilith_tests::targets::PORT;

use super::Setup;
use super::setup::DISK;
use crate::say;
use crate::vms::refused;

#[derive(Debug, Clone, Copy)]
enum Fault {
    /// Kills this unit on all coordinators.
    Kill(&'static str),
    /// The S3 store resets all connections for some seconds.
    Cut,
    /// The node with the job loses its power.
    Power,
    /// A person cancels the job.
    Cancel,
    /// The VM moves to another node.
    Move,
}

const FAULTS: [Fault; 7] = [
    Fault::Kill("trilith-backup@*"),
    Fault::Kill("trilith-api"),
    Fault::Kill("trilith-controller"),
    Fault::Cut,
    Fault::Power,
    Fault::Cancel,
    Fault::Move,
];

#[test]
fn each_seal_equals_its_source() -> Result<()> {
    let number = |name, default| env::var(name).map_or(Ok(default), |it| it.parse::<u64>());
    let (mut setup, mut random) = (Setup::start()?, Rng::with_seed(number("TRILITH_SEED", 1)?));
    let (url, it) = (setup.start_s3()?, &setup);
    it.apply(&format!("targets: {{usb: {{disk: {DISK}, node: 3}}, cloud: {{s3: '{url}', secret: s3, rate: 2MiB, verify: false}}}}"))?;
    add_image(&it.lab, "journal", &journal::disk()?)?;
    it.run(&format!(
        "vm create a {} --disk 64MiB --disk 32MiB --on n3 --on n4",
        COUNTER.replace("counter", "journal")
    ))?;
    a_full_target_fails_the_job_and_keeps_its_backups(it)?;
    // Ceph is in this state when a process has died during the removal of a base.
    let trash = "d[1].create_snap('backup.cloud.0123456789abcdef'); last = max(it['id'] for it in d[1].list_snaps())
ceph.open_ioctx('machines').execute('rbd_header.' + d[1].id(), 'rbd', 'snapshot_trash_add', last.to_bytes(8, 'little'))";
    it.change("a", trash)?;
    // The base for a target that has left the cluster file.
    it.change("a", "d[1].create_snap('backup.gone.0123456789abcdef')")?;
    let mut written = 0;
    for (round, fault) in (0..number("TRILITH_ROUNDS", 28)?).zip(FAULTS.into_iter().cycle()) {
        let (since, [one, two, hole]) =
            (Instant::now(), [(); 3].map(|()| random.u32(..26 << 11) * 512));
        it.change("a", &format!("d[1].discard({hole}, 6 * M); d[1].write(urandom(4 * M), {one}); d[1].write(urandom(4 * M), {two})"))?;
        let (source, job) =
            (it.digests(&it.disks("a")?[1..])?, it.job("create a --target cloud --detach")?);
        // The fault comes at a random moment of the job.
        thread::sleep(Duration::from_millis(random.u64(..9000)));
        let step = it.job("jobs")?.detail;
        strike(it, fault, &job).with_context(|| format!("round {round}: {fault:?}"))?;
        run(&mut it.open(&format!("{url}/lab --secret s3 extract a copy"))?)?;
        ensure!(
            sh(&format!("sha256sum {}", it.at("copy/disk2.raw").display()))?
                .starts_with(&source[0]),
            "round {round}"
        );
        let last = journal::check(&fs::read(it.at("copy/disk1.raw"))?, &[])?;
        ensure!(
            last.boot == 1 && last.count > std::mem::replace(&mut written, last.count),
            "round {round}: {last:?}"
        );
        fs::remove_dir_all(it.at("copy"))?;
        say(&format!("round {round}: {fault:?} at {step:?}"), since);
        // One base for each target.
        it.change("a", "for it in d: s = list(it.list_snaps()); assert len(s) == 2, s")?;
    }
    run(&mut it.open(&format!("{url}/lab --secret s3 verify"))?)?;
    a_killed_restore_continues_and_a_cancelled_one_leaves_nothing(it, &url)?;
    a_vm_that_is_off_may_roll_back_or_start_during_its_backup(it, &url)
}

fn a_vm_that_is_off_may_roll_back_or_start_during_its_backup(it: &Setup, url: &str) -> Result<()> {
    let digest = || anyhow::Ok(it.digests(&it.disks("b")?[1..])?.remove(0));
    let stored = |meanwhile: &dyn Fn() -> Result<()>| {
        let job = it.job("create b --target cloud --detach")?;
        it.lab.node("n1")?.until("it copies", PATIENCE, || {
            it.job("jobs")?.detail.contains("copying").then_some(()).context("not yet")
        })?;
        meanwhile()?;
        it.job(&format!("wait {}", job.id))?;
        fs::remove_dir_all(it.at("copy"))?;
        run(&mut it.open(&format!("{url}/lab --secret s3 extract b copy"))?)?;
        sh(&format!("sha256sum {}", it.at("copy/disk2.raw").display()))
    };
    let write = || it.change("b", "d[1].write(urandom(32 * M), 0)").map(drop);
    it.run("vm snapshot b first")?;
    write()?;
    let found = stored(&|| it.run("vm rollback b first --yes --volumes keep").map(drop))?;
    ensure!(found.starts_with(&digest()?), "the backup lacks the rollback");
    write()?;
    let before = digest()?;
    let found = stored(&|| it.run("vm start b").and_then(|_| write()))?;
    ensure!(found.starts_with(&before), "the backup has later writes");
    Ok(())
}

/// Applies a fault, and waits until the VM has a new backup.
fn strike(it: &Setup, fault: Fault, job: &JobView) -> Result<()> {
    let (lab, wait) = (&it.lab, || it.job(&format!("wait {}", job.id)).map(drop));
    match fault {
        Fault::Kill(unit) => {
            for name in ["n1", "n2", "n3"] {
                lab.node(name)?.shell(&format!(
                    "systemctl reset-failed; systemctl kill --signal=KILL '{unit}' || true"
                ))?;
            }
        }
        Fault::Cut => {
            let rule = format!(
                "table inet cut {{ chain cut {{ type filter hook input priority 0; tcp dport {PORT} reject with tcp reset; }}; }}"
            );
            run(lab
                .outside("sh")
                .args(["-ec", &format!("nft '{rule}'; sleep 5; nft delete table inet cut")]))?;
        }
        Fault::Power => {
            lab.kill("n1")?;
            within(PATIENCE, wait)?;
            lab.start("n1")?;
            all_formed(lab)?;
        }
        Fault::Cancel => {
            let _may_have_ended = it.job(&format!("cancel {}", job.id));
            return it.job("create a --target cloud").map(drop);
        }
        Fault::Move => drop(it.run("vm move a")?),
    }
    within(PATIENCE, wait)
}

fn a_full_target_fails_the_job_and_keeps_its_backups(it: &Setup) -> Result<()> {
    it.job("create a --target usb")?;
    it.change("a", "d[1].write(urandom(16 * M), 0)")?;
    it.on_disk("fallocate --length $(($(df --output=avail . | tail -n 1) - 6000))KiB ../filler")?;
    refused(&it.lab, "backup create a --target usb", "No space left")?;
    ensure!(it.list("a --target usb")?.len() == 1);
    it.on_disk("rm ../filler")?;
    it.job("create a --target usb")?;
    it.job("verify --target usb").map(drop)
}

/// The store stops after the first disk of each restore, which is small.
fn a_killed_restore_continues_and_a_cancelled_one_leaves_nothing(
    it: &Setup,
    url: &str,
) -> Result<()> {
    let nft = |line: &str| run(it.lab.outside("nft").arg(line)).map(drop);
    let node = it.lab.node("n1")?;
    let begin = |name: &str| {
        let limit = format!("tcp sport {PORT} quota over 3 mbytes drop");
        nft(&format!(
            "table inet slow {{ chain slow {{ type filter hook output priority 0; {limit}; }}; }}"
        ))?;
        let job = it.job(&format!("restore a --as {name} --target cloud --detach"))?;
        node.until("it has written a block", PATIENCE, || {
            (it.job("jobs")?.progress.done > 0).then_some(()).context("not yet")
        })?;
        anyhow::Ok(job.id)
    };
    let id = begin("b")?;
    let killed = it.lab.nodes().filter(|node| node.shell("pkill -KILL -x trilith-backup").is_ok());
    ensure!(killed.count() > 0, "no coordinator runs the restore");
    nft("delete table inet slow")?;
    it.job(&format!("wait {id}"))?;
    let (source, copy) = (it.digests(&it.disks("a")?[1..])?, it.digests(&it.disks("b")?)?);
    run(&mut it.open(&format!("{url}/lab --secret s3 extract a copy"))?)?;
    ensure!(
        copy[1..] == source
            && sh(&format!("sha256sum {}", it.at("copy/disk1.raw").display()))?
                .starts_with(&copy[0])
    );
    let before = node.shell("rbd ls machines")?;
    it.job(&format!("cancel {}", begin("c")?))?;
    ensure!(node.shell("rbd ls machines")? == before);
    nft("delete table inet slow")
}
