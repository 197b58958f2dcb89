//! Tests a rollout from an earlier release, `TRILITH_OLD_IMAGE`, while VMs run. Its objects and its `trilith` work
//! afterwards.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use tempfile::NamedTempFile;
use trilith_cluster::overview::Overview;
use trilith_cluster::problems::Cause;
use trilith_cluster::vms::api::ViewState;
use trilith_tests::api::{prepare, trilith};
use trilith_tests::command::output;
use trilith_tests::firmware::{Firmware, upgrade};
use trilith_tests::lab::{Lab, Release, Spec};
use trilith_tests::quorums::{PATIENCE, all_formed};
use trilith_tests::scenarios::Scenarios;
use trilith_tests::{artifact, pair};

use super::boot_first;
use super::rolling::{FIRST, SECOND, follow, version};
use crate::site::Site;
use crate::{say, vms};

mod ceph; // from Ceph 18 to 20
mod objects; // snapshots, networks, tokens, backups and replicas
mod recording; // the stored data of the earlier release, for the unit tests
mod steps; // the steps of the changelog
mod tool; // the earlier `trilith`

/// The VMs, one for each node.
const NAMES: [&str; 4] = ["c1", "c2", "c3", "c4"];
/// Longer than `alerts.wait`, after which the status shows a difference from the records.
const LASTING: Duration = Duration::from_secs(75);

#[test]
fn vms_of_an_earlier_release_run_on_through_a_rollout() -> Result<()> {
    let mut all = Scenarios::start();
    let site = &Site { lab: old_cluster()? };
    let lab = &site.lab;
    let ports = objects::create_vms(site)?;
    // A failure of these steps is reported by the scenario that needs the result.
    let snapshot = objects::take_snapshot(site).context("before the upgrade");
    let token = objects::create_token(site).context("before the upgrade");
    let backup = objects::back_up(site).context("before the upgrade");
    let cellar = old_peer(site);
    recording::record(&mut all, site);
    vms::writer::start(lab)?;
    let before = upgrade_with_vms(lab);
    steps::after_the_upgrade(&mut all, lab)?;
    // The rollout could not move a VM back, because no node took VMs at its end.
    all.check("the group is spread again", trilith(lab, "vm balance").and_then(|_| is_spread(lab)));
    all.check("VMs run on in the rollout, and move", before.and_then(|it| a_vm_moves(lab, &it)));
    all.check("ports and groups", objects::ports_are_kept(site, &ports));
    all.check("the old snapshot", snapshot.and_then(|it| objects::roll_back(site, &it)));
    all.check("the old token", token.and_then(|it| objects::use_token(site, &it)));
    all.check("the old backup", backup.and_then(|it| objects::restore_and_back_up(site, &it)));
    if let Ok(cellar) = &cellar {
        all.check("replication to the old release", objects::another_round(site, cellar, "c4"));
        all.check("replication from it", objects::another_round(cellar, site, "far"));
    }
    tool::controls_the_cluster(&mut all, lab);
    all.check("no node was fenced", no_node_was_fenced(lab));
    all.check("all stays well", all_stays_well(lab));
    all.check("old tool: status", tool::shows(lab, "status", "All well: 4 nodes"));
    all.check("replication before the upgrade", cellar);
    lab.cluster().allow_emulation()?;
    all.check("Ceph stays at 18", ceph::stays_at_18(lab));
    all.check("Ceph 20, with new keys", ceph::is_upgraded(lab));
    all.check("no write is lost", vms::writer::has_lost_nothing(lab, "writer"));
    all.finish()
}

fn old_image() -> Result<PathBuf> {
    let image = std::env::var_os("TRILITH_OLD_IMAGE");
    image.map(PathBuf::from).context("`ci/test released` runs this test")
}

/// A lab with nothing but the earlier release.
fn old_spec() -> Result<Spec> {
    let release = Release { version: version(FIRST)?, root: old_image()?.with_extension("root") };
    Ok(Spec {
        releases: vec![release],
        agent: None,
        overlay: None,
        emulation: false,
        ..Spec::sample()?
    })
}

/// Starts the cluster that is upgraded. It has a trunk, a prefix for public addresses and a target for backups.
fn old_cluster() -> Result<Lab> {
    let (mut spec, file) = (old_spec()?, NamedTempFile::new()?);
    spec.releases.push(Release { version: version(SECOND)?, root: artifact::root()? });
    let trunk = "
vm_networks: {trunks: {lan: {link: lan}}, routed: [203.0.113.0/24]}
links:
  lan: {bridge: {ports: []}}
";
    let text = fs::read_to_string(&spec.cluster)?.replace("\nlinks:\n", trunk);
    let disk = objects::DISK;
    fs::write(&file, format!("{text}backups:\n  targets:\n    usb: {{disk: {disk}, node: 3}}\n"))?;
    let spec = Spec { cluster: file.path().to_owned(), slots: true, ..spec };
    let lab = Lab::tied(&spec)?;
    steps::remove_recovery_code(&lab)?;
    let lab = boot_first(lab, "10m")?;
    prepare(&lab).map(|()| lab)
}

/// Starts a peer of one node, which stays on the earlier release.
fn old_peer(site: &Site) -> Result<Site> {
    let cellar = Site { lab: pair::site("cellar", "10.31.", 1, old_spec()?)? };
    objects::replicate(site, &cellar).map(|()| cellar)
}

/// `before`: the [`starts`] of the VMs.
fn a_vm_moves(lab: &Lab, before: &[u64]) -> Result<()> {
    // The second move is one by a coordinator.
    for node in ["n4", "n1", "n2"] {
        if vms::node(lab, &vms::vm(lab, "c1")?)?.name() != node {
            trilith(lab, &format!("vm move c1 --to {node}"))?;
        }
        ensure!(starts(lab)? == before, "the move to {node} has restarted a VM");
        ensure!(vms::node(lab, &vms::vm(lab, "c1")?)?.name() == node, "c1 is not on {node}");
    }
    Ok(())
}

fn no_node_was_fenced(lab: &Lab) -> Result<()> {
    for node in lab.nodes() {
        let log = node.shell("journalctl --unit trilith-controller --unit trilith-keeper")?;
        let fences: Vec<&str> = log.lines().filter(|line| line.contains(" is fenced")).collect();
        ensure!(fences.is_empty(), "{fences:#?}");
    }
    Ok(())
}

/// Such a release has mkosi's own selection of drivers, which loses soft dependencies.
#[test]
fn the_check_of_the_uki_refuses_a_release_without_a_list_of_drivers() -> Result<()> {
    let image = old_image()?.canonicalize()?;
    let target = image.ancestors().nth(2).context("the image is not in target/image")?;
    let mut kept = target.join("build").read_dir()?.flatten();
    let layer = kept.find(|entry| entry.file_name().to_string_lossy().starts_with("layer-"));
    let mut check = Command::new(artifact::program("trilith")?);
    check.arg("check-uki").arg(image.with_extension("efi"));
    check.arg("--layer").arg(layer.context("the release has no package layer")?.path());
    let result = output(check.arg("--tools").arg(artifact::tools()?))?;
    let text = String::from_utf8_lossy(&result.stderr);
    println!("{text}");
    ensure!(!result.status.success(), "the check accepts the UKI");
    ensure!(text.contains("r8169 lacks its soft dependency realtek"), "the check misses realtek");
    Ok(())
}

/// Like [`upgrade_with_vms`], and waits for the moves that follow the rollout.
pub(crate) fn vms_run_on_through_a_rollout(lab: &Lab) -> Result<Vec<u64>> {
    let before = upgrade_with_vms(lab)?;
    is_spread(lab)?;
    ensure!(starts(lab)? == before, "a move after the rollout has restarted a VM");
    Ok(before)
}

/// Upgrades all nodes while the VMs `c1` to `c4` run. Returns their [`starts`], which have not changed.
fn upgrade_with_vms(lab: &Lab) -> Result<Vec<u64>> {
    let before = starts(lab)?;
    each_node_restarts_once(lab)?;
    ensure!(starts(lab)? == before, "the rollout has restarted a VM");
    Ok(before)
}

fn is_spread(lab: &Lab) -> Result<()> {
    lab.node("n1")?.until("the group is spread again", PATIENCE, || {
        let nodes = NAMES.into_iter().map(|name| Ok(vms::vm(lab, name)?.node));
        let nodes: BTreeSet<_> = nodes.collect::<Result<_>>()?;
        ensure!(nodes.len() == NAMES.len(), "{nodes:?}");
        Ok(())
    })
}

/// Waits until each VM counts in exactly one QEMU. Returns the numbers of their starts, which a live migration keeps.
pub(crate) fn starts(lab: &Lab) -> Result<Vec<u64>> {
    let start = |name: &str| -> Result<u64> {
        let vm = vms::vm(lab, name)?;
        ensure!(vm.state == ViewState::Running && vm.problem.is_none(), "{vm:?}");
        vms::process(lab, &vm)?;
        let node = vms::node(lab, &vm)?;
        println!("{name} counts {} on {}", vms::count(lab, name)?, node.name());
        let status = node.status()?;
        let seen = status.values("vms").and_then(|values| values.vms.as_ref()?.get(&vm.id));
        Ok(seen.context("its node does not report it")?.start)
    };
    lab.node("n1")?.until("all VMs run", PATIENCE, || NAMES.into_iter().map(start).collect())
}

fn each_node_restarts_once(lab: &Lab) -> Result<()> {
    let (since, mut firmware) = (Instant::now(), Firmware::new(lab));
    lab.node("n1")?.until("all nodes report", PATIENCE, || upgrade(lab, &[SECOND, "--plan"]))?;
    upgrade(lab, &[SECOND, "--detach"])?;
    let over = format!("all nodes run {SECOND}");
    let shown = follow(&mut firmware, "the rollout has ended", |_, shown| {
        shown.contains(&over) || shown.contains("halted: ")
    })?;
    ensure!(shown.contains(&over), "{shown}");
    say("a rollout with running VMs", since);
    firmware.restarted.sort();
    ensure!(firmware.restarted == lab.names(), "{:?}", firmware.restarted);
    all_formed(lab)
}

fn all_stays_well(lab: &Lab) -> Result<()> {
    let expected = format!("All well: 4 nodes, {} VMs", vms::vms(lab)?.len());
    let mut well_since: Option<Instant> = None;
    lab.node("n1")?.until("all stays well", 3 * PATIENCE, || {
        let since = well_since.take().unwrap_or_else(Instant::now);
        let shown = lab.inside(|| output(&mut lab.cluster().operate(&["status", "--json"])?))?;
        let Overview { headline, attention, .. } = serde_json::from_slice(&shown.stdout)?;
        // The restarts have loaded the host, which the nodes show for some minutes.
        ensure!(attention.iter().all(|it| it.cause == Cause::Pressure), "{attention:#?}");
        well_since = Some(since);
        ensure!(since.elapsed() > LASTING && headline == expected, "{headline}");
        println!("{headline}");
        Ok(())
    })
}
