//! Tests a site with one server: it is upgraded with its VM, and grows to three servers.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use trilith_cluster::vms::api::ViewState;
use trilith_tests::api::{COUNTER, add_image, trilith};
use trilith_tests::command::run;
use trilith_tests::firmware::{Firmware, upgrade};
use trilith_tests::lab::{Lab, Spec, Wait};
use trilith_tests::quorums::{PATIENCE, ceph, formed};
use trilith_tests::{alone, counter};
use trilith_types::yaml::{self, Value};

use super::has_releases;
use super::rolling::{FIRST, SECOND, follow, version};
use crate::{say, vms};

#[test]
fn one_server_is_upgraded_with_its_vm_and_grows_to_three() -> Result<()> {
    let lab = &servers(|nodes| nodes.truncate(3))?;
    let (all, node) = (begin_alone(lab)?, lab.node("n1")?);
    let (since, mut firmware) = (Instant::now(), Firmware::new(lab));
    firmware.off = vec!["n2".into(), "n3".into()];
    node.until("the server may restart", PATIENCE, || {
        let plan = upgrade(lab, &[SECOND, "--plan"])?;
        ensure!(plan.contains("its VMs shut down") && !plan.contains("cannot"), "{plan}");
        Ok(())
    })?;
    upgrade(lab, &[SECOND, "--detach"])?;
    let over = format!("all nodes run {SECOND}");
    let shown = follow(&mut firmware, "the rollout has ended", |_, shown| {
        shown.contains(&over) || shown.contains("halted: ")
    })?;
    ensure!(
        shown.contains(&over) && firmware.restarted == ["n1"],
        "{:?}: {shown}",
        firmware.restarted
    );
    let log = node.shell("journalctl --boot -1 --output cat --unit trilith-shutdown")?;
    ensure!(log.contains("c1"), "the VM was not asked to shut down: {log}");
    counts(lab)?;
    is_well(lab, "1 node, 1 VM")?;
    say("the upgrade of one server", since);

    grow(lab, &all)?;
    trilith(lab, "vm move c1 --to n3")?;
    counts(lab)?;
    is_well(lab, "3 nodes, 1 VM")
}

/// Starts the first server as the only node, with the VM `c1`. Returns the entries of all nodes.
pub(super) fn begin_alone(lab: &Lab) -> Result<Value> {
    let all: Value = yaml::from_str(&lab.cluster().text()?)?;
    lab.cluster().edit(|file| file["nodes"] = vec![all["nodes"][0].clone()].into())?;
    install(lab, "n1", FIRST)?;
    lab.node("n1")?.wait(Wait::Converged, PATIENCE)?;
    lab.cluster().make_operator(&["--admin"])?;
    is_well(lab, "1 node, 0 VMs")?;
    add_image(lab, "counter", &counter::disk())?;
    trilith(lab, &format!("vm create c1 {COUNTER} --shutdown-timeout 5s"))?;
    counts(lab).map(|()| all["nodes"].clone())
}

/// The lab's nodes after a change, with two disks each and the settings of `trilith cluster init --servers 1`.
pub(super) fn servers(change: impl FnOnce(&mut Vec<Value>)) -> Result<Lab> {
    let lab = alone::prepare(Spec { slots: true, ..Spec::sample()? }, |file| {
        file["nodes"].as_sequence_mut().map(change).context("no nodes")
    })?;
    has_releases(&lab, "10m")?;
    Ok(lab)
}

pub(super) fn install(lab: &Lab, name: &str, release: &str) -> Result<()> {
    lab.deliver_to(&lab.node(name)?)?;
    lab.install(name, &version(release)?)?;
    lab.boot_newest(name).map(drop)
}

/// Takes the steps of docs/guides/small-sites.md.
fn grow(lab: &Lab, nodes: &Value) -> Result<()> {
    let (since, apply) = (Instant::now(), || lab.inside(|| run(&mut lab.cluster().apply(&[])?)));
    lab.cluster().edit(|file| file["nodes"] = nodes.clone())?;
    for name in ["n2", "n3"] {
        install(lab, name, SECOND)?;
    }
    for name in ["n2", "n3"] {
        let node = lab.node(name)?;
        node.until("it answers", PATIENCE, || node.status())?;
    }
    println!("{}", apply()?);
    is_well(lab, "3 nodes, 1 VM")?;
    lab.cluster().edit(|file| file["coordinators"] = vec![1, 2, 3].into())?;
    println!("{}", apply()?);
    lab.cluster().edit(|file| file["ceph"] = Value::Mapping(yaml::Mapping::new()))?;
    println!("{}", apply()?);
    formed(lab, &lab.names())?;
    let node = lab.node("n1")?;
    for name in ["machines", ".mgr"] {
        node.until("each server has a copy", PATIENCE, || {
            let pool = ceph::ask(&node, &format!("osd pool get {name} all"))?;
            let rule = pool["crush_rule"].as_str().unwrap_or_default();
            ensure!(pool["size"] == 3 && rule.starts_with("by-host"), "{pool}");
            Ok(())
        })?;
    }
    say("the growth to three servers", since);
    Ok(())
}

/// Waits until the VM runs and counts.
pub(super) fn counts(lab: &Lab) -> Result<()> {
    lab.node("n1")?.until("the VM runs", PATIENCE, || {
        let vm = vms::vm(lab, "c1")?;
        ensure!(vm.state == ViewState::Running, "{vm:?}");
        vms::count(lab, "c1").map(drop)
    })
}

pub(super) fn is_well(lab: &Lab, expected: &str) -> Result<()> {
    lab.node("n1")?.until("all is well", PATIENCE, || {
        let status = trilith(lab, "status")?;
        ensure!(status.contains(&format!("All well: {expected}")), "{status}");
        Ok(())
    })
}
