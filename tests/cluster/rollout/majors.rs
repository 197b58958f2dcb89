//! Upgrades a cluster from Debian 13 to 14, and then its Postgres and its Ceph, with the real packages of both. Clients write
//! all the time, and the whole site loses its power in the middle of each upgrade.

pub(super) mod keys; // new keys and new OSDs in both versions of Ceph
mod zookeeper; // an older major version for the first release

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use trilith_tests::api::{self, COUNTER, trilith};
use trilith_tests::clients::writers::{KINDS, Writers};
use trilith_tests::firmware::{Firmware, upgrade};
use trilith_tests::lab::{Lab, Release, Spec};
use trilith_tests::quorums::{PATIENCE, all_formed, ceph, database_leader, sql, within};

use super::outage::{cut_the_power, start_all};
use super::rolling::{FIRST, SECOND, follow, version};
use super::{boot_first, refusal};
use crate::machines::virsh;
use crate::vms;

const POSTGRES: [&str; 2] = ["--major", "postgresql"];

#[test]
fn each_major_version_is_crossed_with_a_power_cut() -> Result<()> {
    let image = std::env::var_os("TRILITH_DEBIAN14").context("`ci/test majors` runs this test")?;
    let next =
        Release { version: version(SECOND)?, root: PathBuf::from(image).with_extension("root") };
    let old = Release { version: version(FIRST)?, root: trilith_tests::artifact::root()? };
    let lists = tempfile::TempDir::new()?;
    for Release { version, root } in [&old, &next] {
        let name = format!("{}.packages.txt", version.label());
        std::fs::copy(root.with_extension("packages.txt"), lists.path().join(name))?;
    }
    let lab = Lab::tied(&Spec { releases: vec![old, next], slots: true, ..Spec::sample()? })?;
    zookeeper::use_older(&lab)?;
    let lab = boot_first(lab, "10m")?;
    api::prepare(&lab)?;
    the_plan_names_each_major_version(&lab, &lists.path().to_string_lossy())?;
    with_writers(
        &lab,
        &[
            ("Debian 14 and ZooKeeper 3.9, with a power cut", the_release_changes_no_data),
            ("one coordinator to Debian 13 and back", a_node_can_fall_back),
            ("a new OSD in Ceph 18", keys::an_osd_is_created),
            ("a conversion that fails", a_failed_conversion_keeps_the_old_version),
            ("PostgreSQL 18, with a power cut", postgres_is_converted_after_a_power_cut),
        ],
    )?;
    postgres_goes_back(&lab)?;
    with_writers(
        &lab,
        &[
            ("PostgreSQL 18", postgres_is_converted_and_confirmed),
            ("Ceph 20, with a power cut", ceph_is_upgraded_in_order),
        ],
    )?;
    keys::get_the_new_type(&lab)?;
    lab.down()
}

fn the_plan_names_each_major_version(lab: &Lab, lists: &str) -> Result<()> {
    let plan = upgrade(lab, &[SECOND, "--plan", "--releases", lists])?;
    let (_, majors) =
        plan.split_once("Debian 13 to 14").context("the plan does not name Debian")?;
    println!("{majors}");
    ensure!(["Ceph 18 to 20", "PostgreSQL 17 to 18"].iter().all(|it| majors.contains(it)));
    ensure!(["writes:", "way back:"].iter().all(|it| majors.matches(it).count() >= 3));
    Ok(())
}

type Stage = (&'static str, fn(&Lab) -> Result<()>);

/// Runs the stages while clients write, prints the longest pauses in each, and checks that no write is lost.
fn with_writers(lab: &Lab, stages: &[Stage]) -> Result<()> {
    let writers = Writers::start(lab)?;
    for (name, stage) in stages {
        let begin = Instant::now();
        stage(lab).context(*name)?;
        all_formed(lab)?;
        crate::say(name, begin);
        let seconds = writers.seconds()?;
        for (writer, kind) in KINDS.iter().enumerate() {
            let pauses = seconds.iter().filter(|it| it.0 == writer).map(|it| it.1.pause);
            println!("  longest pause of {kind}: {:.1} s", pauses.fold(0.0, f64::max));
        }
    }
    for report in writers.end()? {
        ensure!(report.lost.is_empty(), "{report:?}");
        println!("{}: {} written, none lost", report.kind, report.written);
    }
    Ok(())
}

/// The major versions of the running monitors, managers and OSDs.
pub(super) fn ceph_versions(lab: &Lab) -> Result<[String; 3]> {
    let all = ceph::ask(&lab.node("n1")?, "versions")?;
    Ok(["mon", "mgr", "osd"].map(|daemon| {
        let names = all[daemon].as_object().into_iter().flat_map(serde_json::Map::keys);
        let majors: BTreeSet<&str> = names.filter_map(|it| it.split([' ', '.']).nth(2)).collect();
        Vec::from_iter(majors).join("+")
    }))
}

fn postgres_runs(lab: &Lab, major: &str) -> Result<()> {
    all_formed(lab)?;
    let runs = sql(lab, "n1", "show server_version")?;
    ensure!(runs.starts_with(major), "{runs}");
    Ok(())
}

fn power_cut(lab: &Lab) -> Result<()> {
    cut_the_power(lab)?;
    start_all(lab).map(drop)
}

fn until_shown(lab: &Lab, text: &str) -> Result<()> {
    follow(&mut Firmware::new(lab), text, |_, shown| shown.contains(text)).map(drop)
}

/// Runs `trilith upgrade --major postgresql` with more options, as soon as all members report that they serve.
fn postgres(lab: &Lab, more: &[&str]) -> Result<String> {
    if !more.contains(&"--yes") {
        lab.node("n1")?.until("the upgrade is possible", PATIENCE, || {
            upgrade(lab, &[&POSTGRES[..], &["--plan"]].concat())
        })?;
    }
    upgrade(lab, &[&POSTGRES, more].concat())
}

fn the_release_changes_no_data(lab: &Lab) -> Result<()> {
    ensure!(refusal(lab, &POSTGRES)?.contains("already runs the newest"));
    zookeeper::runs(lab, ["3.8"; 3])?;
    upgrade(lab, &[SECOND, "--detach"])?;
    follow(&mut Firmware::new(lab), "a coordinator restarts", |it, _| it.restarted.len() == 2)?;
    power_cut(lab)?;
    within(PATIENCE, || upgrade(lab, &["--pause", "--detach"]).map(drop))?;
    all_formed(lab)?;
    within(PATIENCE, || {
        trilith(lab, &format!("vm create c{{1..4}} {COUNTER} --spread")).map(drop)
    })?;
    the_rollout_ends_without_losing_a_vm(lab)?;
    postgres_runs(lab, "17.")?;
    zookeeper::runs(lab, ["3.9"; 3])?;
    ensure!(ceph_versions(lab)? == ["18"; 3]);
    Ok(())
}

/// The VMs move to the new QEMU with their machine type, or the rollout stops until they are off. Which of both happens depends
/// on Debian's builds of QEMU.
fn the_rollout_ends_without_losing_a_vm(lab: &Lab) -> Result<()> {
    const OLD: &str = "pc-q35-10.0";
    let (before, over) = (machine_types(lab)?, format!("all nodes run {SECOND}"));
    ensure!(before.iter().any(|it| it == OLD), "{before:?}");
    upgrade(lab, &["--resume", "--detach"])?;
    let ends = |_: &Firmware<'_>, shown: &str| {
        shown.contains(&over) || shown.contains("could not be moved")
    };
    let has_moved = follow(&mut Firmware::new(lab), "the rollout ends", ends)?.contains(&over);
    println!("running VMs can move to the new QEMU: {has_moved}");
    ensure!(machine_types(lab)? == before, "{before:?}");
    trilith(lab, "vm stop c{1..4} --now")?;
    if !has_moved {
        upgrade(lab, &[SECOND, "--again", "--detach"])?;
        until_shown(lab, &over)?;
    }
    trilith(lab, "vm start c{1..4}")?;
    ensure!(machine_types(lab)?.iter().all(|it| it != OLD));
    Ok(())
}

/// The machine type of each VM, all of which must run.
fn machine_types(lab: &Lab) -> Result<Vec<String>> {
    let of = |number: u8| {
        let vm = vms::vm(lab, &format!("c{number}"))?;
        vms::count(lab, vm.name.as_str())?;
        let xml = virsh(&vms::node(lab, &vm)?, &format!("dumpxml {}", vm.id))?;
        let machine = xml.split("machine='").nth(1).and_then(|it| it.split('\'').next());
        Ok(machine.context("no machine type")?.to_owned())
    };
    lab.node("n1")?.until("all VMs run", PATIENCE, || (1..=4).map(of).collect())
}

fn a_node_can_fall_back(lab: &Lab) -> Result<()> {
    trilith(lab, "vm stop c{1..4} --now")?;
    // Otherwise the rollout would upgrade the node again.
    upgrade(lab, &["--abort", "--detach"])?;
    let node = lab.node("n2")?;
    let system = format!("/var/lib/trilith-lab/esp/EFI/Linux/trilith_{SECOND}.efi");
    for (change, expected, major) in [("rm", FIRST, "3.8"), ("touch", SECOND, "3.9")] {
        node.shell(&format!("{change} {system}"))?;
        lab.stop("n2")?;
        ensure!(start_all(lab)? == [expected]);
        all_formed(lab)?;
        zookeeper::runs(lab, ["3.9", major, "3.9"])?;
        ensure!(node.property("prometheus.service", "NRestarts")? == "0");
    }
    Ok(())
}

fn a_failed_conversion_keeps_the_old_version(lab: &Lab) -> Result<()> {
    sql(lab, "n1", "create table unconvertible (it regproc)")?;
    ensure!(postgres(lab, &[]).is_err());
    let shown = upgrade(lab, &["--detach"])?;
    ensure!(shown.contains("stays at 17") && shown.contains("pg_upgrade has failed"), "{shown}");
    postgres_runs(lab, "17.")?;
    sql(lab, "n1", "drop table unconvertible").map(drop)
}

fn postgres_is_converted_after_a_power_cut(lab: &Lab) -> Result<()> {
    let leader = database_leader(lab, "n1")?;
    postgres(lab, &["--detach"])?;
    leader.until("pg_upgrade runs", PATIENCE, || leader.shell("pgrep -x pg_upgrade"))?;
    power_cut(lab)?;
    let ends = |_: &Firmware<'_>, shown: &str| {
        shown.contains("PostgreSQL: runs 18") || shown.contains("is cancelled")
    };
    follow(&mut Firmware::new(lab), "the conversion ends", ends)?;
    postgres_runs(lab, "18.")
}

fn postgres_goes_back(lab: &Lab) -> Result<()> {
    sql(lab, "n1", "create table later ()")?;
    ensure!(refusal(lab, &["--major", "postgresql", "--back"])?.contains("will be lost"));
    println!("{}", postgres(lab, &["--back", "--yes"])?);
    postgres_runs(lab, "17.")?;
    ensure!(
        sql(lab, "n1", "select count(*) > 0, to_regclass('later') from writer")?.trim() == "t|"
    );
    // The next writers begin without data.
    sql(lab, "n1", "drop table writer")?;
    let node = lab.node("n1")?;
    node.until("the writer's image is removed", PATIENCE, || node.shell("rbd rm machines/writer"))
        .map(drop)
}

fn postgres_is_converted_and_confirmed(lab: &Lab) -> Result<()> {
    println!("{}", postgres(lab, &[])?);
    postgres_runs(lab, "18.")?;
    postgres(lab, &["--confirm", "--yes"])?;
    for node in lab.nodes() {
        node.until("the old database is removed", PATIENCE, || {
            node.shell("test ! -e /var/lib/postgresql/17")
        })?;
    }
    ensure!(postgres(lab, &["--back", "--yes"]).is_err());
    Ok(())
}

fn ceph_is_upgraded_in_order(lab: &Lab) -> Result<()> {
    trilith(lab, "vm start c{1..4}")?;
    println!("{}", upgrade(lab, &["--major", "ceph", "--yes", "--detach"])?);
    let (node, mut seen) = (lab.node("n1")?, BTreeSet::new());
    let mut until = |versions: [&str; 3]| {
        node.until(&format!("Ceph runs {versions:?}"), Duration::from_mins(10), || {
            let now = ceph_versions(lab)?;
            seen.insert(now.clone());
            ensure!(now == versions, "{now:?}: {}", upgrade(lab, &["--detach"])?);
            Ok(())
        })
    };
    until(["18+20", "18", "18"])?;
    power_cut(lab)?;
    until(["20", "20", "18+20"])?;
    ensure!(ceph::ask(&node, "osd dump")?["require_osd_release"] == "reef");
    power_cut(lab)?;
    until(["20"; 3])?;
    let is_early = |pair: &[String]| pair[0].contains("18") && pair[1].contains("20");
    ensure!(!seen.iter().any(|it| it.windows(2).any(is_early)), "{seen:?}");
    until_shown(lab, "Ceph: runs 20")?;
    ensure!(ceph::ask(&node, "osd dump")?["require_osd_release"] == "tentacle");
    machine_types(lab).map(drop)
}
