//! Tests two servers with two disks each and the settings of `trilith cluster init --servers 2`.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use tempfile::NamedTempFile;
use trilith_protocol::discover::copies::FOUR;
use trilith_tests::artifact;
use trilith_tests::lab::{Container, Lab, Spec};
use trilith_tests::quorums::{PATIENCE, ceph, start};
use trilith_types::yaml::{self, Value};

mod shutdown; // either server has all data after a shutdown of the site

#[test]
fn two_servers_write_two_copies_while_one_is_off() -> Result<()> {
    let lab = &site()?;
    start(lab, &lab.names())?;
    ceph::storage_serves(lab, &lab.names(), 4)?;
    let node = &lab.node("n1")?;
    let (own, other) = (osds(node, "n1")?, osds(node, "n2")?);
    ensure!(own.len() == 2 && other.len() == 2, "{own:?} {other:?}");
    let mut all = [own.as_slice(), other.as_slice()].concat();
    all.sort_unstable();
    node.until("each server has two copies", PATIENCE, || is_active_on(node, &all))?;
    ensure!(ceph::ask(node, "osd pool get machines min_size")?["min_size"] == 2);
    let stop = format!("timeout 20 ceph osd ok-to-stop {} {}", other[0], other[1]);
    node.until("Ceph lets a server restart", PATIENCE, || node.shell(&stop))?;

    lab.kill("n2")?;
    node.until("the other server has two copies", PATIENCE, || is_active_on(node, &own))?;
    ceph::write(node, "alone", "written twice")?;
    ensure!(ceph::read(node, "alone")? == "written twice");
    let last = format!("timeout 20 ceph osd ok-to-stop {}", own[0]);
    ensure!(node.shell(&last).is_err(), "Ceph would write to a single copy");
    Ok(())
}

fn site() -> Result<Lab> {
    let text = fs::read_to_string(artifact::cluster("../warnings/witness.yaml"))?;
    let mut file: Value = yaml::from_str(&text)?;
    file["ceph"] = yaml::from_str::<Value>(FOUR)?["ceph"].clone();
    file["node_defaults"]["osds"] =
        yaml::from_str("[{disk: {id: lab-osd0}, class: ssd}, {disk: {id: lab-osd1}, class: ssd}]")?;
    let path = NamedTempFile::new()?;
    fs::write(&path, yaml::to_string(&file)?)?;
    Lab::tied(&Spec { cluster: path.path().to_owned(), ..Spec::sample()? })
}

/// The OSDs of a server.
fn osds(node: &Container<'_>, server: &str) -> Result<Vec<u64>> {
    numbers(&ceph::ask(node, &format!("osd ls-tree {server}"))?)
}

fn numbers(list: &serde_json::Value) -> Result<Vec<u64>> {
    let mut all: Vec<u64> = serde_json::from_value(list.clone())?;
    all.sort_unstable();
    Ok(all)
}

/// Checks that each placement group of the pool of VMs is active on exactly these OSDs.
fn is_active_on(node: &Container<'_>, osds: &[u64]) -> Result<()> {
    let answer = ceph::ask(node, "pg ls-by-pool machines")?;
    let groups = answer["pg_stats"].as_array().filter(|all| !all.is_empty());
    for group in groups.context("no placement groups")? {
        let (state, acting) = (group["state"].as_str().unwrap_or_default(), &group["acting"]);
        let is_active = state.split('+').any(|it| it == "active");
        ensure!(is_active && numbers(acting)? == osds, "{}: {state} on {acting}", group["pgid"]);
    }
    Ok(())
}
