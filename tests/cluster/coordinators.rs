//! Tests `trilith apply` with a changed list of coordinators, while clients write to ZooKeeper, Postgres and Ceph.

use std::collections::BTreeSet;
use std::fs;
use std::time::Instant;

use anyhow::{Context as _, Result, bail, ensure};
use tempfile::NamedTempFile;
use trilith_tests::artifact;
use trilith_tests::clients::writers::Writers;
use trilith_tests::command::run;
use trilith_tests::lab::{Container, Lab, Spec, Wait, text};
use trilith_tests::quorums::{PATIENCE, all_formed, ceph, formed};
use trilith_types::names::NodeId;
use trilith_types::version::Version;

use crate::say;

/// The release of all nodes.
const RELEASE: &str = "2999.1.1-1";

#[test]
fn coordinators_are_replaced_and_no_write_is_lost() -> Result<()> {
    let lab = lab(&[1, 2, 3])?;
    let writers = writers(&lab)?;
    edit(&lab, &[1, 2, 4])?;
    let plan = lab.inside(|| run(&mut lab.cluster().apply(&["--plan"])?))?;
    println!("{plan}");
    ensure!(plan.contains("n4 joins") && plan.contains("n3 leaves"), "{plan}");
    change(&lab, &[1, 2, 4])?;
    only_these_coordinate(&lab, &["n1", "n2", "n4"])?;
    a_lost_coordinator_is_replaced_by_a_former_one(&lab)?;
    no_write_is_lost(writers)
}

/// n3 still has its data from the time when it was a coordinator. n1 learns after its return that it is none any more.
fn a_lost_coordinator_is_replaced_by_a_former_one(lab: &Lab) -> Result<()> {
    lab.kill("n1")?;
    formed(lab, &["n2", "n4"])?;
    change(lab, &[2, 3, 4])?;
    only_these_coordinate(lab, &["n2", "n3", "n4"])?;
    let edition = lab.node("n2")?.status()?.bundle.edition;
    lab.boot_newest("n1")?;
    lab.node("n1")?.wait_status("it has the new list", PATIENCE, |status| {
        status.bundle.edition >= edition && !status.bundle.on_trial
    })?;
    only_these_coordinate(lab, &["n2", "n3", "n4"])
}

#[test]
fn one_coordinator_becomes_three_and_one_again_and_no_write_is_lost() -> Result<()> {
    let lab = lab(&[1])?;
    let writers = writers(&lab)?;
    change(&lab, &[1, 2, 3])?;
    only_these_coordinate(&lab, &["n1", "n2", "n3"])?;
    change(&lab, &[1])?;
    only_these_coordinate(&lab, &["n1"])?;
    no_write_is_lost(writers)
}

/// A running cluster with these coordinators, whose nodes accept the lab's clients.
fn lab(coordinators: &[u16]) -> Result<Lab> {
    let sample = fs::read_to_string(artifact::cluster("lab.yaml"))?;
    let list = format!("coordinators: {coordinators:?}");
    let file = NamedTempFile::new()?;
    fs::write(file.path(), sample.replace("coordinators: [1, 2, 3]", &list))?;
    let spec = Spec { cluster: file.path().to_owned(), slots: true, ..Spec::sample()? };
    let lab = Lab::tied(&spec)?;
    let release: Version = RELEASE.parse()?;
    for name in lab.names() {
        lab.install(name, &release)?;
        lab.boot_newest(name)?;
    }
    all_formed(&lab)?;
    Ok(lab)
}

/// Starts the clients. They have the addresses of all nodes, because a new coordinator can become the leader.
fn writers(lab: &Lab) -> Result<Writers> {
    Writers::start_with(lab, &lab.nodes().collect::<Vec<_>>())
}

fn edit(lab: &Lab, list: &[u16]) -> Result<()> {
    lab.cluster().edit(|file| file["coordinators"] = list.to_vec().into())
}

/// Changes the list with `trilith apply`, whose progress appears in the output of the test.
fn change(lab: &Lab, list: &[u16]) -> Result<()> {
    edit(lab, list)?;
    let since = Instant::now();
    let status = lab.inside(|| Ok(lab.cluster().apply(&[])?.status()?))?;
    say(&format!("the coordinators are {list:?}"), since);
    if status.success() {
        return Ok(());
    }
    for node in lab.nodes() {
        let state = node.status().map_or_else(|error| format!("{error:#}"), |it| text(&it));
        println!("{}: {state}\n{}", node.name(), node.last_words());
    }
    bail!("`trilith apply` has failed: {status}")
}

/// Waits until exactly these nodes form all quorums, and no service of a former coordinator is left.
fn only_these_coordinate(lab: &Lab, members: &[&str]) -> Result<()> {
    formed(lab, members)?;
    let asked = lab.node(members.first().context("no member")?)?;
    let standbys = u64::try_from(members.len() - 1)?;
    asked.until("Ceph has only their monitors and managers", PATIENCE, || {
        let map = ceph::ask(&asked, "mon dump")?;
        let monitors = map["mons"].as_array().into_iter().flatten();
        let mut names: Vec<&str> = monitors.filter_map(|it| it["name"].as_str()).collect();
        names.sort_unstable();
        let managers = ceph::ask(&asked, "status")?["mgrmap"]["num_standbys"].as_u64();
        ensure!(
            names == members && managers == Some(standbys),
            "monitors {names:?}, standby managers {managers:?}"
        );
        Ok(())
    })?;
    let ids = members.iter().map(|name| Ok(lab.node(name)?.config()?.id));
    let ids: BTreeSet<NodeId> = ids.collect::<Result<_>>()?;
    for node in lab.nodes().filter(Container::is_on) {
        let list = members.contains(&node.name()).then_some(&ids);
        node.until("it runs the services of its role", PATIENCE, || has_role(&node, list))?;
    }
    // The others miss a routing session with a node that is off.
    if lab.nodes().all(|node| node.is_on()) {
        lab.nodes().try_for_each(|node| node.wait(Wait::Converged, PATIENCE).map(drop))?;
    }
    Ok(())
}

/// Checks that a node runs the services of a coordinator and ZooKeeper with this list, or none of them without a list.
fn has_role(node: &Container<'_>, list: Option<&BTreeSet<NodeId>>) -> Result<()> {
    let status = node.status()?;
    let ensemble = status.values("zookeeper").map(|values| &values.ensemble);
    ensure!(ensemble == list, "ZooKeeper has {ensemble:?}");
    let units = node.shell(
        "systemctl list-units --plain --no-legend --state=active \
         zookeeper.service patroni.service 'ceph-mon@*' 'ceph-mgr@*'",
    )?;
    let expected = if list.is_some() { 4 } else { 0 };
    ensure!(units.lines().count() == expected, "it runs:\n{units}");
    Ok(())
}

/// Reads back everything that the clients have written.
fn no_write_is_lost(writers: Writers) -> Result<()> {
    let reports = writers.end()?;
    for report in &reports {
        println!("{report:?}");
    }
    ensure!(reports.iter().all(|it| it.lost.is_empty()), "writes are lost");
    Ok(())
}
