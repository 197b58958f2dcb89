//! Tests on one cluster that slow faults of Ceph get one problem each, and that a node with data and VMs retires.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use trilith_cluster::problems::Attention;
use trilith_node::ceph::pools::health::AGES;
use trilith_tests::api::{COUNTER, cluster, trilith};
use trilith_tests::command::{output, run};
use trilith_tests::lab::{Container, Lab};
use trilith_tests::quorums::{PATIENCE, ceph};
use trilith_tests::scenarios::Scenarios;

use super::{Disk, FIRST};
use crate::monitoring::overview;
use crate::say;
use crate::vms::{count, process, refused, vm, writer};

/// The byte of which the object `marked` consists.
const MARK: u8 = b'm';
const BLOCK: usize = 4096;

#[test]
fn slow_faults_are_reported_and_a_node_retires() -> Result<()> {
    let lab = &cluster()?;
    let first = &lab.node("n1")?;
    trilith(lab, &format!("vm create roamer {COUNTER}"))?;
    writer::start(lab)?;
    first.shell("seq 3000000 | rbd import --object-size 256K - machines/data")?;
    let mut all = Scenarios::start();
    let usual = overview(lab, "n1")?.attention.into_iter().map(|it| it.id).collect();
    all.check("a damaged copy is repaired", a_damaged_copy_is_repaired(lab, &usual));
    let usual = overview(lab, "n1")?.attention.into_iter().map(|it| it.id).collect();
    all.check("lasting faults are reported", lasting_faults_are_reported(lab, &usual));
    all.check("a node retires", a_node_retires(lab));
    all.check("no write is lost", writer::has_lost_nothing(lab, "writer"));
    ensure!(
        first.shell("rbd export machines/data - | sha256sum")?
            == first.shell("seq 3000000 | sha256sum")?
    );
    all.finish()
}

fn osd_of(node: &Container<'_>) -> Result<u64> {
    Ok(node.shell("sed -n 's/^osd //p' /run/trilith/osds/disk-*/state")?.trim().parse()?)
}

/// The problems that are not among the usual ones.
fn problems(lab: &Lab, usual: &BTreeSet<String>) -> Result<Vec<Attention>> {
    let mut all = overview(lab, "n1")?.attention;
    all.retain(|it| !usual.contains(&it.id));
    Ok(all)
}

fn a_damaged_copy_is_repaired(lab: &Lab, usual: &BTreeSet<String>) -> Result<()> {
    let begin = Instant::now();
    let first = &lab.node("n1")?;
    first.shell("head -c 1M /dev/zero | tr '\\0' m | rados --pool machines put marked -")?;
    let place = ceph::ask(first, "osd map machines marked")?;
    let acting = place["acting"].as_array().context("no OSDs")?;
    // This is n1 or n2. n3 gets the slow disk, and n4 retires.
    let has_copy = |node: &Container<'_>| osd_of(node).is_ok_and(|it| acting.contains(&it.into()));
    let node = lab.nodes().find(has_copy).context("no node has a copy")?;
    damage(&Disk::of(&node)?.path)?;
    let group = place["pgid"].as_str().context("no placement group")?;
    // This makes the weekly scrub due. The command has another name in later versions of Ceph.
    let due = format!("ceph tell {group} schedule-deep-scrub || ceph tell {group} deep_scrub");
    first.shell(&format!("ceph config set osd osd_scrub_load_threshold 1000 && ({due})"))?;
    let name = node.name();
    first.until("the disk is named", Duration::from_secs(90), || {
        let all = problems(lab, usual)?;
        let health = ceph::ask(first, "health detail")?;
        let is_repaired = health["checks"]["PG_DAMAGED"].is_null();
        let replace = format!("trilith node {name} disk replace lab-osd0");
        let is_named = matches!(&all[..], [it] if it.help.contains(&replace));
        ensure!(is_repaired && is_named, "{all:?}\n{health}");
        println!("{}\n  {}", all[0].text, all[0].help);
        Ok(())
    })?;
    say("a damaged copy is repaired, and its disk is named", begin);
    Ok(())
}

/// Changes the first block of the object `marked` on a disk.
fn damage(disk: &Path) -> Result<()> {
    let disk = File::options().read(true).write(true).open(disk)?;
    let mut block = [0; BLOCK];
    for position in (0..disk_size(&disk)?).step_by(BLOCK) {
        disk.read_exact_at(&mut block, position)?;
        if block == [MARK; BLOCK] {
            disk.write_all_at(&[0xa5; BLOCK], position)?;
            return Ok(disk.sync_all()?);
        }
    }
    anyhow::bail!("the object is not on the disk")
}

fn disk_size(mut disk: &File) -> Result<u64> {
    Ok(std::io::Seek::seek(&mut disk, std::io::SeekFrom::End(0))?)
}

fn lasting_faults_are_reported(lab: &Lab, usual: &BTreeSet<String>) -> Result<()> {
    let begin = Instant::now();
    let first = &lab.node("n1")?;
    let slow = &lab.node("n3")?;
    first.shell("ceph osd set noout")?;
    let throttle = Throttle::on(slow)?;
    let result = first.until("Ceph notices the slow disk", PATIENCE, || {
        first.shell("timeout 40 rados --pool machines bench 1 write -b 256K -t 8 || true")?;
        let health = ceph::ask(first, "health detail")?;
        ensure!(!health["checks"]["BLUESTORE_SLOW_OP_ALERT"].is_null(), "{health}");
        Ok(())
    });
    drop(throttle);
    let result = result.and_then(|()| {
        let early = problems(lab, usual)?;
        ensure!(early.is_empty(), "they have not lasted yet: {early:?}");
        first.until("each fault is one problem", PATIENCE, || {
            // Half an hour passes.
            let age = format!("sed -i 's/: .*/: 1800/' {AGES} || true");
            lab.nodes().try_for_each(|node| node.shell(&age).map(drop))?;
            let all = problems(lab, usual)?;
            let has = |help: &str| all.iter().any(|it| it.help.ends_with(help));
            let has_both = has("ceph osd unset noout") && has("node n3 disk replace lab-osd0");
            ensure!(all.len() == 2 && has_both, "{all:?}");
            println!("{all:#?}");
            Ok(())
        })
    });
    first.shell("ceph osd unset noout")?;
    say("a throttled disk and a forgotten flag are reported", begin);
    result
}

/// A limit for the writes of a node's OSD, as long as this value exists.
struct Throttle<'a> {
    node: &'a Container<'a>,
    unit: String,
    /// The group of the host's controller, if that is of version 1 and so not available in the node.
    group: Option<PathBuf>,
}

impl<'a> Throttle<'a> {
    const BYTES_PER_SECOND: u32 = 64 << 10;
    const VERSION_1: &'static str = "/sys/fs/cgroup/blkio";

    fn on(node: &'a Container<'a>) -> Result<Self> {
        let number = osd_of(node)?;
        let unit = format!("ceph-osd@{number}.service");
        let disk = Disk::of(node)?.path;
        if !Path::new(Self::VERSION_1).exists() {
            let limit =
                format!("IOWriteBandwidthMax={} {}", disk.display(), Self::BYTES_PER_SECOND);
            node.shell(&format!("systemctl set-property --runtime {unit} '{limit}'"))?;
            return Ok(Self { node, unit, group: None });
        }
        let group = Path::new(Self::VERSION_1).join(format!("trilith-{}", std::process::id()));
        fs::create_dir(&group)?;
        let throttle = Self { node, unit, group: Some(group.clone()) };
        let device = fs::metadata(&disk)?.rdev();
        let device = format!("{}:{}", nix::sys::stat::major(device), nix::sys::stat::minor(device));
        let limit = format!("{device} {}", Self::BYTES_PER_SECOND);
        fs::write(group.join("blkio.throttle.write_bps_device"), limit)?;
        let leader = node.leader().context("the node is off")?.to_string();
        let mut find = std::process::Command::new("pgrep");
        let pid = run(find.args(["--ns", &leader, "--nslist", "pid", "--exact", "ceph-osd"]))?;
        fs::write(group.join("cgroup.procs"), pid.trim())?;
        Ok(throttle)
    }
}

impl Drop for Throttle<'_> {
    fn drop(&mut self) {
        let Some(group) = &self.group else {
            let lift =
                format!("systemctl set-property --runtime {} IOWriteBandwidthMax=", self.unit);
            return drop(self.node.shell(&lift));
        };
        for pid in fs::read_to_string(group.join("cgroup.procs")).unwrap_or_default().lines() {
            drop(fs::write(Path::new(Self::VERSION_1).join("cgroup.procs"), pid));
        }
        drop(fs::remove_dir(group));
    }
}

/// Moves the VM to n4, unless it is there.
fn is_on_n4(lab: &Lab) -> Result<()> {
    if vm(lab, "roamer")?.node.is_none_or(|it| it.as_str() != "n4") {
        trilith(lab, "vm move roamer --to n4")?;
    }
    ensure!(vm(lab, "roamer")?.moving.is_none(), "it still moves");
    Ok(())
}

fn a_node_retires(lab: &Lab) -> Result<()> {
    let begin = Instant::now();
    let first = &lab.node("n1")?;
    let disk = Disk::of(&lab.node("n4")?)?;
    let osds_in = |number: u64| {
        first.until("the OSDs are in", Duration::from_mins(1), || {
            let osds = &ceph::ask(first, "status")?["osdmap"];
            ensure!(osds["num_in_osds"] == number && osds["num_osds"] == 4, "{osds}");
            Ok(())
        })
    };
    refused(lab, "node n4 retire", "add --yes")?;
    // The data stays until the retirement is cancelled.
    first.shell("ceph osd set nobackfill && ceph osd set norecover")?;
    trilith(lab, "node n4 retire --yes --detach")?;
    osds_in(3)?;
    refused(lab, "node n3 retire --yes", "too few nodes")?;
    trilith(lab, "node n4 retire --cancel")?;
    osds_in(4)?;
    first.shell("ceph osd unset nobackfill && ceph osd unset norecover")?;
    disk.label_has(FIRST)?;
    first.until("the VM is on n4", PATIENCE, || is_on_n4(lab))?;

    let before = count(lab, "roamer")?;
    let mut retire = lab.cluster().operate(&["node", "n4", "retire", "--yes"])?;
    let result = lab.inside(|| output(&mut retire))?;
    let progress = String::from_utf8_lossy(&result.stderr);
    println!("{}{progress}", String::from_utf8_lossy(&result.stdout));
    ensure!(result.status.success() && progress.contains("removed and erased"));
    ensure!(disk.begin()?.iter().all(|byte| *byte == 0), "the disk is not erased");
    let moved = vm(lab, "roamer")?;
    ensure!(moved.node.as_ref().is_some_and(|it| it.as_str() != "n4"), "{moved:?}");
    process(lab, &moved)?;
    ensure!(count(lab, "roamer")? > before, "the VM has started again");
    lab.cluster().edit(|file| drop(file["nodes"].as_sequence_mut().and_then(Vec::pop)))?;
    lab.inside(|| run(&mut lab.cluster().apply(&[])?))?;
    let status = ceph::ask(first, "status")?;
    ensure!(status["osdmap"]["num_osds"] == 3, "{status}");
    ensure!(status["health"]["checks"]["PG_DEGRADED"].is_null(), "{status}");
    say("a node has retired and left", begin);
    Ok(())
}
