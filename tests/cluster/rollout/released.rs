//! Tests a rollout from an earlier release, `TRILITH_OLD_IMAGE`, while VMs run.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use trilith_core::cluster::overview::{Cause, Overview};
use trilith_core::cluster::vms::api::ViewState;
use trilith_tests::api::{COUNTER, prepare, trilith};
use trilith_tests::artifact;
use trilith_tests::command::output;
use trilith_tests::firmware::{Firmware, upgrade};
use trilith_tests::lab::{Lab, Release, Spec};
use trilith_tests::quorums::{PATIENCE, all_formed};

use super::boot_first;
use super::rolling::{FIRST, SECOND, follow, version};
use crate::{say, vms};

/// The VMs, one for each node.
const NAMES: [&str; 4] = ["c1", "c2", "c3", "c4"];
/// Longer than `alerts.wait`, after which the status shows a difference from the records.
const LASTING: Duration = Duration::from_secs(75);

#[test]
fn vms_of_an_earlier_release_run_on_through_a_rollout() -> Result<()> {
    let image =
        std::env::var_os("TRILITH_OLD_IMAGE").context("`ci/test released` runs this test")?;
    let releases = vec![
        Release { version: version(FIRST)?, root: PathBuf::from(image).with_extension("root") },
        Release { version: version(SECOND)?, root: artifact::root()? },
    ];
    let spec = Spec { releases, slots: true, agent: None, overlay: None, ..Spec::sample()? };
    let lab = &boot_first(Lab::tied(&spec)?, "10m")?;
    prepare(lab)?;
    trilith(lab, &format!("vm create c{{1..4}} {COUNTER} --spread"))?;
    let before = vms_run_on_through_a_rollout(lab)?;
    // The second move is one by a coordinator.
    for node in ["n4", "n1", "n2"] {
        trilith(lab, &format!("vm move c1 --to {node}"))?;
        ensure!(starts(lab)? == before, "the move to {node} has restarted a VM");
        ensure!(vms::node(lab, &vms::vm(lab, "c1")?)?.name() == node, "c1 is not on {node}");
    }
    for node in lab.nodes() {
        let log = node.shell("journalctl --unit trilith-controller --unit trilith-keeper")?;
        let fences: Vec<&str> = log.lines().filter(|line| line.contains(" is fenced")).collect();
        ensure!(fences.is_empty(), "{fences:#?}");
    }
    all_stays_well(lab)
}

/// Such a release has mkosi's own selection of drivers, which loses soft dependencies.
#[test]
fn the_check_of_the_uki_refuses_a_release_without_a_list_of_drivers() -> Result<()> {
    let image =
        std::env::var_os("TRILITH_OLD_IMAGE").context("`ci/test released` runs this test")?;
    let image = PathBuf::from(image).canonicalize()?;
    let target = image.ancestors().nth(2).context("the image is not in target/image")?;
    if target.with_file_name("overlays").join("drivers").exists() {
        println!("this release has passed the check in its own build");
        return Ok(());
    }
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

/// Upgrades all nodes while the VMs `c1` to `c4` run. Returns their [`starts`], which have not changed.
pub(crate) fn vms_run_on_through_a_rollout(lab: &Lab) -> Result<Vec<u64>> {
    let before = starts(lab)?;
    each_node_restarts_once(lab)?;
    lab.node("n1")?.until("the group is spread again", PATIENCE, || {
        let nodes = NAMES.into_iter().map(|name| Ok(vms::vm(lab, name)?.node));
        let nodes: BTreeSet<_> = nodes.collect::<Result<_>>()?;
        ensure!(nodes.len() == NAMES.len(), "{nodes:?}");
        Ok(())
    })?;
    ensure!(starts(lab)? == before, "the rollout has restarted a VM");
    Ok(before)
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
    let mut well_since: Option<Instant> = None;
    lab.node("n1")?.until("all stays well", 3 * PATIENCE, || {
        let since = well_since.take().unwrap_or_else(Instant::now);
        let shown = lab.inside(|| output(&mut lab.cluster().operate(&["status", "--json"])?))?;
        let Overview { headline, attention, .. } = serde_json::from_slice(&shown.stdout)?;
        // The restarts have loaded the host, which the nodes show for some minutes.
        ensure!(attention.iter().all(|it| it.cause == Cause::Pressure), "{attention:#?}");
        well_since = Some(since);
        ensure!(since.elapsed() > LASTING && headline == "All well: 4 nodes, 4 VMs", "{headline}");
        println!("{headline}");
        Ok(())
    })
}
