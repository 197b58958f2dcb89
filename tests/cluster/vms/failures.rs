//! Tests rarer failures of single nodes, in a cluster whose storage has a network of its own.

use std::fs;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use tempfile::NamedTempFile;
use trilith_tests::api::prepare;
use trilith_tests::artifact;
use trilith_tests::failover::{QUICK, ready, runs_elsewhere, state};
use trilith_tests::lab::{Container, Cut, Lab, Spec};
use trilith_tests::quorums::{PATIENCE, all_formed, database_leader, sql, start};

use super::ha::has_recovered;
use super::{LIKE, SOON, trilith, vm};
use crate::say;

#[test]
fn the_cluster_acts_on_partial_failures() -> Result<()> {
    let sample = fs::read_to_string(artifact::cluster("lab.yaml"))?;
    let sample = sample.replace(
        "storage: {same_as: cluster}",
        "storage: {link: disks, ipv4: {subnet: 10.30.2.0/24}}",
    );
    let sample = sample.replace("  core: {mtu: 9000}", "  core: {mtu: 9000}\n  disks: {mtu: 9000}");
    let sample = (1..=4).fold(sample, |text, id| {
        let core = format!("52:54:00:30:0{id}:01\"}}}}");
        text.replace(&core, &format!("{core}, disks: {{nic: {{mac: \"52:54:00:30:0{id}:02\"}}}}"))
    });
    let file = NamedTempFile::new()?;
    fs::write(file.path(), sample + QUICK)?;
    let lab = &Lab::tied(&Spec { cluster: file.path().to_owned(), ..Spec::sample()? })?;
    start(lab, &lab.names())?;
    prepare(lab)?;
    ready(lab)?;
    trilith(lab, &format!("vm create one {LIKE}"))?;
    trilith(lab, "vm move one --to n4")?;
    vms_migrate_from_a_node_without_upstream(lab)?;
    a_change_passes_a_node_without_zookeeper(lab)?;
    postgres_elects_without_a_fence(lab)?;
    a_node_without_one_network_loses_its_vms(lab, "storage")?;
    trilith(lab, "vm move one --to n4")?;
    a_node_without_one_network_loses_its_vms(lab, "cluster")?;
    a_node_without_vms_that_shuts_down_is_not_fenced(lab)
}

fn vms_migrate_from_a_node_without_upstream(lab: &Lab) -> Result<()> {
    trilith(lab, &format!("vm create card {} --stopped", LIKE.replace("none", "upstream")))?;
    trilith(lab, "vm move card --to n4")?;
    trilith(lab, "vm start card")?;
    let (first, old) = (lab.node("n1")?, vm(lab, "card")?);
    lab.cut(Cut { node: "n4".into(), from: Vec::new(), network: Some("upstream".into()) })?;
    let since = Instant::now();
    first.until("the VM has left n4", 4 * SOON, || {
        let now = vm(lab, "card")?;
        ensure!(now.node != old.node && now.moving.is_none(), "{now:?}");
        Ok(())
    })?;
    say("a node loses upstream: its VM runs elsewhere", since);
    lab.node(vm(lab, "card")?.node.context("the VM has no node")?.as_str())?
        .shell(&format!("pgrep --full '[-]uuid {} .*-incoming'", old.id))
        .context("the VM was not migrated")?;
    ensure!(state(lab)?.fences.is_empty() && lab.node("n4")?.is_on(), "n4 is fenced");
    ensure!(trilith(lab, "vm move card --to n4").is_err(), "n4 gets VMs without upstream");
    ensure!(vm(lab, "one")?.node == old.node, "a VM without a network card has moved");
    lab.heal(&[])?;
    first.until("n4 gets VMs again", SOON, || trilith(lab, "vm move card --to n4"))?;
    trilith(lab, "vm delete --yes --purge card").map(drop)
}

/// `trilith` asks n1 first.
fn a_change_passes_a_node_without_zookeeper(lab: &Lab) -> Result<()> {
    trilith(lab, "cluster hold --for 10m")?;
    lab.cut(Cut {
        node: "n1".into(),
        from: ["n2", "n3", "n4"].map(Into::into).into(),
        network: None,
    })?;
    let since = Instant::now();
    trilith(lab, "token create past-n1 --role viewer")?;
    say("a change passes a node without ZooKeeper", since);
    lab.heal(&[])?;
    all_formed(lab)?;
    ready(lab)?;
    trilith(lab, "cluster hold --end").map(drop)
}

fn postgres_elects_without_a_fence(lab: &Lab) -> Result<()> {
    let old = database_leader(lab, "n1")?;
    let other =
        lab.nodes().find(|node| node.name() != old.name()).context("there is no other node")?;
    sql(lab, other.name(), "create table kept as select 7 as it")?;
    let since = Instant::now();
    lab.kill(old.name())?;
    let promoted =
        "runuser -u postgres -- psql --host=/run/patroni -Atqc 'insert into kept values (8)'";
    let others = || lab.nodes().filter(Container::is_on);
    other.until("Postgres takes writes", PATIENCE, || {
        others().find_map(|node| node.shell(promoted).ok()).context("it does not")
    })?;
    say("the leader of Postgres loses its power: another one takes writes", since);
    let removed =
        format!("journalctl --unit trilith-controller --grep 'leader is removed.*{}'", old.name());
    ensure!(
        others().any(|node| node.shell(&removed).is_ok()),
        "Patroni has waited for the end of the session"
    );
    ensure!(sql(lab, other.name(), "select min(it) from kept")?.trim() == "7");
    ensure!(state(lab)?.fences.is_empty(), "a node without VMs is fenced");
    lab.start(old.name())?;
    all_formed(lab)?;
    ready(lab).map(drop)
}

fn a_node_without_one_network_loses_its_vms(lab: &Lab, network: &str) -> Result<()> {
    let (node, old) = (lab.node("n4")?, vm(lab, "one")?);
    lab.cut(Cut { node: "n4".into(), from: Vec::new(), network: Some(network.into()) })?;
    let time = runs_elsewhere(lab, &old, "n4", Instant::now())?;
    println!("a node loses its {network} network: its VM runs elsewhere after {time:?}");
    // A container that restarts stays off.
    lab.node("n1")?
        .until("n4 restarts", PATIENCE, || (!node.is_on()).then_some(()).context("it runs"))?;
    has_recovered(lab, &old)?;
    lab.heal(&[])?;
    lab.start("n4")?;
    all_formed(lab)?;
    ready(lab).map(drop)
}

fn a_node_without_vms_that_shuts_down_is_not_fenced(lab: &Lab) -> Result<()> {
    lab.stop("n4")?;
    // Its session ends five seconds after a fence would have begun.
    lab.node("n1")?.until("n4 is offline", SOON, || {
        let (_, list) = trilith_tests::api::ask(lab, "n1", "/v1/nodes", &[])?;
        ensure!(list["nodes"][3]["online"] == false && !state(lab)?.silent.is_empty(), "{list}");
        Ok(())
    })?;
    let state = state(lab)?;
    ensure!(state.fences.is_empty(), "{state:?}");
    Ok(())
}
