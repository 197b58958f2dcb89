//! Backups on the disk of a node, compared with `rbd export` and `rbd import`. Each figure is one sample.

use std::fs;
use std::time::Instant;

use anyhow::{Context as _, Result};
use tempfile::NamedTempFile;
use trilith_cluster::vms::api::VmView;
use trilith_tests::api::{COUNTER, prepare, trilith};
use trilith_tests::command::{run, sh};
use trilith_tests::lab::{Lab, Spec};
use trilith_tests::quorums::start;
use trilith_tests::workers;

use crate::table::Table;
use memory::{Job, Peaks};

pub(crate) mod memory; // the growth of memory with the size of a disk

/// The disk of n3 that is the target.
const DISK: &str = "/dev/disk/by-label/backups";
/// Fills the volume in its argument with random data.
const FILL: &str = "import os, rados, rbd, sys; from concurrent.futures import ThreadPoolExecutor
ceph = rados.Rados(conffile='/etc/ceph/ceph.conf', rados_id='libvirt', conf={'rbd_cache': 'false'}); ceph.connect()
disk = rbd.Image(ceph.open_ioctx('machines'), sys.argv[1])
list(ThreadPoolExecutor(4).map(lambda at: disk.write(os.urandom(4 << 20), at), range(0, disk.size(), 4 << 20)))
disk.close()
os._exit(0)  # exit handlers can crash the threads of librados";

/// A part of this group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Part {
    /// A backup of 50 VMs without changes.
    Unchanged,
    /// Time and peak memory of a full backup, a restore, a verification and a deletion.
    Speed,
    /// The growth of their memory up to 4 TiB. This needs no cluster.
    Memory,
}

/// Measures these parts; all without any. A part also runs after another one has failed.
pub(crate) fn figures(table: &mut Table, parts: &[Part], gib: u32) -> Result<()> {
    let is_wanted = |part: Part| parts.is_empty() || parts.contains(&part);
    let (mut results, mut peaks) = (Vec::new(), Peaks::new());
    let mut note = |result: Result<()>| {
        results.push(result.inspect_err(|error| eprintln!("bench: {error:#}")));
    };
    if is_wanted(Part::Unchanged) || is_wanted(Part::Speed) {
        let lab = cluster()?;
        if is_wanted(Part::Unchanged) {
            note(unchanged(table, &lab));
        }
        if is_wanted(Part::Speed) {
            note(speed(table, &lab, gib, &mut peaks));
        }
    }
    if is_wanted(Part::Memory) {
        note(memory::figures(table, &peaks));
    }
    results.into_iter().collect()
}

fn cluster() -> Result<Lab> {
    let (spec, file) = (Spec::sample()?, NamedTempFile::new()?);
    let text = fs::read_to_string(&spec.cluster)?;
    fs::write(
        &file,
        format!("{text}backups:\n  targets:\n    usb: {{disk: {DISK}, node: 3, verify: false}}\n"),
    )?;
    let lab = Lab::tied(&Spec { cluster: file.path().to_owned(), ..spec })?;
    start(&lab, &lab.names())?;
    prepare(&lab)?;
    lab.node("n3")?.shell(&format!("mkfs.ext4 -q -m 0 -L backups {DISK}"))?;
    Ok(lab)
}

/// Creates the stopped VM `large`, and returns the name in Ceph of its disk with random data.
pub(crate) fn fill(lab: &Lab, gib: u32) -> Result<String> {
    trilith(lab, &format!("vm create large {COUNTER} --stopped --disk 1MiB --disk {gib}GiB"))?;
    let vm: VmView = serde_json::from_str(&trilith(lab, "vm show large --json")?)?;
    let volume = format!("vm-{}-disk1", vm.id);
    run(lab.node("n1")?.command("python3")?.args(["-c", FILL, &volume]))?;
    Ok(format!("machines/{volume}"))
}

/// Prints and returns the seconds of some work. It begins after the host has written the data of earlier work.
pub(crate) fn timed(
    table: &mut Table,
    (what, limit): (&str, &str),
    work: impl FnOnce() -> Result<String>,
) -> Result<f64> {
    sh("sync")?;
    let since = Instant::now();
    work()?;
    let seconds = since.elapsed().as_secs_f64();
    table.add(what, &format!("{seconds:.1} s"), limit);
    Ok(seconds)
}

fn unchanged(table: &mut Table, lab: &Lab) -> Result<()> {
    trilith(lab, &format!("vm create small{{1..50}} {COUNTER} --stopped"))?;
    let create = || trilith(lab, "backup create small{1..50}");
    timed(table, ("first backup of 50 small stopped VMs", ""), create)?;
    timed(table, ("  the next one, without changes", "30 s"), create).map(drop)
}

fn speed(table: &mut Table, lab: &Lab, gib: u32, peaks: &mut Peaks) -> Result<()> {
    let (volume, node) = (fill(lab, gib)?, lab.node("n3")?);
    let on_target = |line: &str| {
        let line = format!("mount {DISK} /mnt; cd /mnt; {line}");
        run(node.command("unshare")?.args(["--mount", "sh", "-ec", &line]))
    };
    let mut measure = |table: &mut Table, job: Job, line: &str| -> Result<f64> {
        let (root, mut peak) = (node.root()?, None::<u32>);
        let seconds = timed(table, (&format!("{} of {gib} GiB", job.name()), ""), || {
            workers::sample(|| trilith(lab, line), || peak = peak.max(workers::peak(&root)))
        })?;
        let peak = f64::from(peak.context("no sample has found trilith-backup")?) / 1024.0;
        table.add("  peak memory of trilith-backup", &format!("{peak:.0} MiB"), "");
        peaks.insert(job, peak);
        Ok(seconds)
    };
    let export = timed(table, ("rbd export to a synced file on the target", ""), || {
        on_target(&format!("rbd export --no-progress {volume} plain; sync plain"))
    })?;
    let backup = measure(table, Job::Backup, "backup create large")?;
    table.add_at_least("  speed against the export", export / backup, 0.7);
    timed(table, ("  the next one, without changes", ""), || trilith(lab, "backup create large"))?;
    let import = timed(table, ("rbd import of that file", ""), || {
        on_target("rbd import --no-progress plain machines/plain")
    })?;
    on_target("rm plain; rbd rm --no-progress machines/plain")?;
    let restore = measure(table, Job::Restore, "backup restore large --as copy")?;
    table.add_at_least("  speed against the import", import / restore, 0.8);
    measure(table, Job::Verification, "backup verify")?;
    measure(table, Job::Deletion, "backup delete large --all --yes").map(drop)
}
