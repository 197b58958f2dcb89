//! Tests `trilith cluster survive` with the steps in docs/guides/lost-quorum.md.

use std::fs::{self, File};
use std::thread;
use std::time::Instant;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use tempfile::NamedTempFile;
use trilith_tests::api::{cluster, prepare};
use trilith_tests::artifact;
use trilith_tests::command::run;
use trilith_tests::failover::{ready, state};
use trilith_tests::lab::{Container, Cut, Lab, Spec};
use trilith_tests::quorums::{PATIENCE, ceph, form, formed, sql, start};

use super::ha::{has_recovered, vm_on};
use super::power::apply;
use super::{LIKE, count, process, trilith};
use crate::say;

#[test]
fn one_coordinator_continues_alone_and_the_others_return() -> Result<()> {
    let lab = &cluster()?;
    ready(lab)?;
    trilith(lab, &format!("vm create c{{1..4}} {LIKE} --spread"))?;
    sql(lab, "n1", "create table kept as select 7 as it")?;
    // Patroni would not elect this one by itself.
    let is_behind = |node: &Container<'_>| {
        let role =
            node.status().ok().and_then(|mut it| it.subjects.remove("patroni")?.details.role);
        role.is_some_and(|role| role.to_string() == "replica")
    };
    let survivor = lab.nodes().find(is_behind).context("there is no asynchronous replica")?;
    let lost: Vec<&str> =
        ["n1", "n2", "n3"].into_iter().filter(|it| *it != survivor.name()).collect();
    let (names, gone, kept) = (lost.join(","), vm_on(lab, lost[0])?, vm_on(lab, "n4")?);
    let before = process(lab, &kept)?;
    is_refused(lab, &names, &names, "answers")?;
    lost.iter().try_for_each(|name| lab.kill(name))?;
    lost.iter().try_for_each(|name| had_more_elections(&lab.node(name)?))?;
    has_no_quorum(&survivor)?;
    is_refused(lab, &names, "yes", "nothing was changed")?;
    let since = Instant::now();
    thread::scope(|scope| {
        let command = scope.spawn(|| survive(lab, &names, &names));
        // The command waits for this if the VM of the survivor hangs on its disk.
        for name in &lost {
            let out = format!("timeout 20 sh -c 'ceph osd out $(ceph osd ls-tree {name})'");
            survivor.until("the lost OSDs are out", PATIENCE, || survivor.shell(&out))?;
        }
        command.join().map_err(|_| anyhow!("a panic"))?.map(|text| println!("{text}"))
    })?;
    say("one coordinator continues alone", since);
    has_recovered(lab, &gone)?;
    count(lab, kept.name.as_str())?;
    ensure!(process(lab, &kept)? == before, "the VM of a node that has stayed was restarted");
    survivor.until("Postgres takes writes", PATIENCE, || {
        sql(lab, survivor.name(), "insert into kept values (8)")
    })?;
    say("VMs and Postgres run", since);
    survive(lab, &names, &names).context("the command cannot be repeated")?;
    trilith(lab, "token create afterwards --role viewer")?;
    they_return(lab, &survivor, &lost)?;
    ensure!(trilith(lab, "token list")?.contains("afterwards"), "the old records have returned");
    has_recovered(lab, &gone)
}

#[test]
fn two_of_five_coordinators_continue() -> Result<()> {
    let sample = fs::read_to_string(artifact::cluster("lab.yaml"))?;
    let fifth = r#"
  - id: 5
    name: n5
    links: {wan: {nic: {mac: "52:54:00:30:05:00"}}, core: {nic: {mac: "52:54:00:30:05:01"}}}

ceph:"#;
    let file = NamedTempFile::new()?;
    fs::write(&file, sample.replace("[1, 2, 3]", "[1, 2, 3, 4, 5]").replace("\n\nceph:", fifth))?;
    let lab = &Lab::tied(&Spec { cluster: file.path().to_owned(), ..Spec::sample()? })?;
    start(lab, &lab.names())?;
    form(lab, |_| Ok(()))?;
    prepare(lab)?;
    ready(lab)?;
    sql(lab, "n4", "create table kept as select 7 as it")?;
    ["n1", "n2", "n3"].into_iter().try_for_each(|name| lab.kill(name))?;
    ["n4", "n5"].into_iter().try_for_each(|name| has_no_quorum(&lab.node(name)?))?;
    let since = Instant::now();
    println!("{}", survive(lab, "n1,n2,n3", "n1,n2,n3")?);
    let survivor = lab.node("n4")?;
    survivor.until("Postgres takes writes", PATIENCE, || {
        sql(lab, "n4", "insert into kept values (8)")
    })?;
    say("two of five coordinators continue, and Postgres takes writes", since);
    ensure!(sql(lab, "n4", "select min(it) from kept")?.trim() == "7");
    trilith(lab, "token create afterwards --role viewer")?;
    survivor.until("there is a primary", PATIENCE, || {
        let state = state(lab)?;
        ensure!(state.primary.is_some() && state.fences.len() == 3, "{state:?}");
        Ok(())
    })
}

/// Gives ZooKeeper on a node that is off a higher epoch, as if it had run on without the survivor.
fn had_more_elections(node: &Container<'_>) -> Result<()> {
    for file in ["currentEpoch", "acceptedEpoch"] {
        fs::write(node.var().join("lib/zookeeper/version-2").join(file), "100")?;
    }
    Ok(())
}

fn has_no_quorum(node: &Container<'_>) -> Result<()> {
    node.wait_status("it has no quorum", PATIENCE, |status| {
        ["zookeeper", "ceph"].iter().all(|name| status.subjects[*name].details.role.is_none())
    })
    .map(drop)
}

fn they_return(lab: &Lab, survivor: &Container<'_>, lost: &[&str]) -> Result<()> {
    // Together they are the majority of the old list. At first, neither reaches the survivor.
    for name in lost {
        lab.cut(Cut { node: (*name).into(), from: vec![survivor.name().into()], network: None })?;
        lab.start(name)?;
    }
    for name in lost {
        lab.node(name)?.wait_status("it waits for the survivor", PATIENCE, |status| {
            let waits = |subject: &str| {
                let all = status.subjects.get(subject).map(|it| format!("{it:?}"));
                all.is_some_and(|it| it.contains("may have continued without"))
            };
            waits("zookeeper") && waits("ceph")
        })?;
    }
    lab.heal(lost)?;
    for name in lost {
        survivor.until(&format!("{name} is released"), PATIENCE, || {
            ensure!(state(lab)?.fences.keys().all(|node| node.as_str() != *name));
            Ok(())
        })?;
        let units = "--unit zookeeper.service --unit 'ceph-mon@*' --grep '^Started'";
        let started =
            lab.node(name)?.shell(&format!("journalctl --boot --quiet {units} || true"))?;
        ensure!(started.trim().is_empty(), "{name} has used its old data: {started}");
        survivor.shell(&format!("ceph osd in $(ceph osd ls-tree {name})"))?;
    }
    survivor.until("all OSDs are up", PATIENCE, || {
        ensure!(ceph::ask(survivor, "status")?["osdmap"]["num_up_osds"] == 4);
        Ok(())
    })?;
    // The cluster file still has all three.
    apply(lab)?;
    formed(lab, &["n1", "n2", "n3"])?;
    ensure!(sql(lab, survivor.name(), "select sum(it) from kept")?.trim() == "15");
    ready(lab).map(drop)
}

fn survive(lab: &Lab, names: &str, typed: &str) -> Result<String> {
    let folder = lab.scratch()?;
    let input = folder.path().join("input");
    fs::write(&input, typed)?;
    let mut command = lab.cluster().operate(&["cluster", "survive", "--without", names])?;
    command.arg("--identity").arg(lab.cluster().identity()).stdin(File::open(input)?);
    lab.inside(|| run(&mut command))
}

fn is_refused(lab: &Lab, names: &str, typed: &str, why: &str) -> Result<()> {
    let Err(error) = survive(lab, names, typed) else { bail!("the command was not refused") };
    ensure!(format!("{error:#}").contains(why), "{error:#}");
    Ok(())
}
