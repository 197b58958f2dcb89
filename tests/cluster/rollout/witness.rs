//! Tests two servers and a witness: the loss of each machine and of each link, and an upgrade.

use std::cell::RefCell;
use std::net::TcpListener;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use trilith_tests::api::{COUNTER, ask, prepare, trilith};
use trilith_tests::artifact;
use trilith_tests::command::run;
use trilith_tests::failover::{Writer, is_ready, quick_lab, runs_elsewhere};
use trilith_tests::firmware::{Firmware, upgrade};
use trilith_tests::lab::{Container, Cut, Lab, Spec};
use trilith_tests::quorums::{PATIENCE, all_formed, ceph, database_leader, sql};
use trilith_tests::scenarios::Scenarios;
use trilith_types::yaml::{self, Value};

use super::rolling::{FIRST, SECOND, follow, version};
use super::{alone, has_releases};
use crate::say;
use crate::vms::ha::has_recovered;
use crate::vms::{count, process, vm};

const SERVERS: [&str; 2] = ["n1", "n2"];
const WITNESS: &str = "n3";
/// A port of the lab, which stands in for that of a VM without a network.
const PORT: &str = "10.30.0.254:5432";

#[test]
fn two_servers_survive_the_loss_of_each_machine_and_link() -> Result<()> {
    let (mut all, lab) = (Scenarios::start(), &site()?);
    all.check("the witness is never the primary", is_never_the_primary(lab));
    sql(lab, "n1", "create table writes (at timestamptz)")?;
    let mut lose = |what: &str, result: Result<()>| {
        all.check(what, result);
        all.require("all is well again", restore(lab))
    };
    lose("the link between the servers", the_servers_are_apart(lab))?;
    for server in SERVERS {
        let cut =
            || lab.cut(Cut { node: WITNESS.into(), from: vec![server.into()], network: None });
        lose(&format!("the link from {server} to the witness"), is_unnoticed(lab, cut))?;
    }
    lose("the witness", is_unnoticed(lab, || lab.kill(WITNESS)))?;
    for (server, other) in [("n1", "n2"), ("n2", "n1")] {
        lose(server, continues_alone(lab, (server, other), || lab.kill(server)))?;
    }
    all.check("the witness is small", is_small(&lab.node(WITNESS)?));
    all.finish()
}

#[test]
fn two_servers_are_upgraded_while_their_vms_run() -> Result<()> {
    let lab = &site()?;
    let (since, mut firmware) = (Instant::now(), Firmware::new(lab));
    let counts = || Ok::<_, anyhow::Error>([count(lab, "on-n1")?, count(lab, "on-n2")?]);
    let before = counts()?;
    halts_for_a_vm_that_is_not_ready(lab, &mut firmware)?;
    let over = format!("all nodes run {SECOND}");
    let seen = RefCell::new(vec![before]);
    let shown = follow(&mut firmware, "the rollout has ended", |_, shown| {
        // A VM cannot be read while it moves.
        seen.borrow_mut().extend(counts().ok());
        shown.contains(&over) || shown.contains("halted: ")
    })?;
    ensure!(shown.contains(&over) && firmware.restarted.len() == 3, "{shown}");
    let seen = seen.into_inner();
    let rise = seen.is_sorted_by_key(|it| it[0]) && seen.is_sorted_by_key(|it| it[1]);
    ensure!(rise && seen.len() > 1, "a VM was restarted: {seen:?}");
    say("the upgrade of two servers and a witness", since);
    for name in ["on-n1", "on-n2"] {
        let vm = vm(lab, name)?;
        let moved = format!("pgrep --full '[-]uuid {} .*-incoming'", vm.id);
        crate::vms::node(lab, &vm)?.shell(&moved).context("the VM was restarted")?;
    }
    ensure!(counts()?.iter().zip(before).all(|(now, before)| *now > before));
    restore(lab)
}

/// Begins the rollout, closes the port of a VM after its move to the upgraded server, and resumes the rollout.
fn halts_for_a_vm_that_is_not_ready(lab: &Lab, firmware: &mut Firmware<'_>) -> Result<()> {
    let port = lab.inside(|| Ok(TcpListener::bind(PORT)?))?;
    port.set_nonblocking(true)?;
    trilith(lab, &format!("vm set on-n1 --ready {PORT}"))?;
    upgrade(lab, &[SECOND, "--detach"])?;
    follow(firmware, "both servers have restarted", |firmware, _| {
        // With a full backlog, the port would seem to be closed.
        port.incoming().map_while(Result::ok).for_each(drop);
        firmware.restarted.iter().filter(|name| *name != WITNESS).count() == SERVERS.len()
    })?;
    drop(port);
    let over = format!("all nodes run {SECOND}");
    let shown = follow(firmware, "the rollout has halted", |_, shown| {
        shown.contains("halted: ") || shown.contains(&over)
    })?;
    ensure!(shown.contains("halted: on-n1: was ready") && !shown.contains("on-n2"), "{shown}");
    upgrade(lab, &["--resume", "--detach"]).map(drop)
}

/// Takes the steps of docs/guides/small-sites.md. The witness has a lower ID than the second server, so it joins first.
#[test]
fn one_server_grows_to_two_and_a_witness_and_then_to_three() -> Result<()> {
    let lab = &alone::servers(|nodes| nodes[1]["witness"] = true.into())?;
    let mut nodes = alone::begin_alone(lab)?.as_sequence().context("no nodes")?.clone();
    let apply = |key: &str, value: Value, well: &str| {
        lab.cluster().edit(|file| file[key] = value)?;
        println!("{}", lab.inside(|| run(&mut lab.cluster().apply(&[])?))?);
        alone::is_well(lab, well)
    };
    let add = |nodes: &[Value], new: &[&str], well: &str| {
        lab.cluster().edit(|file| file["nodes"] = nodes.into())?;
        for name in new {
            alone::install(lab, name, FIRST)?;
            let node = lab.node(name)?;
            node.until("it answers", PATIENCE, || node.status())?;
        }
        apply("nodes", nodes.into(), well)
    };
    add(&nodes[..3], &["n2", "n3"], "3 nodes")?;
    apply("coordinators", vec![1, 2, 3].into(), "3 nodes")?;
    apply("ceph", yaml::from_str("{pool: {size: 2}}")?, "3 nodes")?;
    add(&nodes, &["n4"], "4 nodes")?;
    apply("coordinators", vec![1, 3, 4].into(), "4 nodes")?;
    lab.stop("n2")?;
    nodes.remove(1);
    lab.cluster().edit(|file| file["nodes"] = nodes.into())?;
    apply("ceph", yaml::from_str("{}")?, "3 nodes, 1 VM")?;
    alone::counts(lab)
}

/// A cluster with one VM on each server.
fn site() -> Result<Lab> {
    let cluster = artifact::cluster("../warnings/witness.yaml");
    let lab = quick_lab(Spec { cluster, slots: true, ..Spec::sample()? })?;
    has_releases(&lab, "10m")?;
    for name in lab.names() {
        lab.install(name, &version(FIRST)?)?;
        lab.boot_newest(name)?;
    }
    prepare(&lab)?;
    trilith(&lab, &format!("vm create on-n{{1..2}} {COUNTER}"))?;
    restore(&lab).map(|()| lab)
}

/// Ends all faults, and waits until each server runs its VM.
fn restore(lab: &Lab) -> Result<()> {
    lab.heal(&[])?;
    let start_all = || {
        let mut off = lab.nodes().filter(|node| !node.is_on());
        off.try_for_each(|node| lab.boot_newest(node.name()).map(drop))
    };
    start_all()?;
    // A fenced node restarts when it learns of its fence, and a container then stays off.
    lab.node(WITNESS)?.until("no node is fenced", PATIENCE, || {
        start_all()?;
        ensure!(is_ready(lab)?.name() != WITNESS, "the witness is the primary");
        Ok(())
    })?;
    all_formed(lab)?;
    lab.node(WITNESS)?.until("all is well", PATIENCE, || {
        for server in SERVERS {
            let name = format!("on-{server}");
            if vm(lab, &name)?.node.is_none_or(|it| it.as_str() != server) {
                trilith(lab, &format!("vm move {name} --to {server}"))?;
            }
        }
        let status = trilith(lab, "status")?;
        ensure!(status.contains("All well: 3 nodes, 2 VMs"), "{status}");
        Ok(())
    })
}

fn is_never_the_primary(lab: &Lab) -> Result<()> {
    let refusal = trilith(lab, "cluster primary n3").err().context("it is accepted")?;
    ensure!(format!("{refusal:#}").contains("it is a witness"), "{refusal:#}");
    Ok(())
}

/// After a fault, both VMs keep their processes, and Ceph's monitors come to rest.
fn is_unnoticed(lab: &Lab, fault: impl FnOnce() -> Result<()>) -> Result<()> {
    let processes = || SERVERS.map(|it| process(lab, &vm(lab, &format!("on-{it}"))?));
    let before = processes().into_iter().collect::<Result<Vec<_>>>()?;
    let node = lab.node("n1")?;
    let (writer, since) = (Writer::start(&node)?, Instant::now());
    fault()?;
    node.until("the monitors of the servers stay in their quorum", PATIENCE, || {
        let before = ceph::ask(&node, "quorum_status")?;
        ensure!(before["quorum_names"] == serde_json::json!(SERVERS), "{}", before["quorum_names"]);
        // Only time shows that no further election begins.
        sleep(Duration::from_secs(15));
        ensure!(ceph::ask(&node, "quorum_status")?["election_epoch"] == before["election_epoch"]);
        Ok(())
    })?;
    takes_changes(lab, &node)?;
    say("without the witness, the monitors have been at rest for 15 s", since);
    println!("the longest wait of a write: {:.1} s", writer.longest_wait()?);
    ensure!(processes().into_iter().collect::<Result<Vec<_>>>()? == before, "a VM has restarted");
    Ok(())
}

/// The server that the witness excludes leads Postgres, and may let only its synchronous replica succeed it.
fn the_servers_are_apart(lab: &Lab) -> Result<()> {
    let cut = || lab.cut(Cut { node: "n1".into(), from: vec!["n2".into()], network: None });
    let stored = lab.node(WITNESS)?.shell("cat /var/lib/trilith-witness/preference.json")?;
    let prefers_first = serde_json::from_str::<serde_json::Value>(&stored)?["server"] == 1;
    let (lost, other) = if prefers_first { ("n2", "n1") } else { ("n1", "n2") };
    if database_leader(lab, lost)?.name() != lost {
        let switch = "patronictl -c /run/trilith/patroni/patroni.yml switchover --force";
        lab.node(other)?.shell(&format!("{switch} --leader {other} --candidate {lost}"))?;
        restore(lab)?;
    }
    ensure!(database_leader(lab, lost)?.name() == lost, "{lost} does not lead Postgres");
    continues_alone(lab, (lost, other), cut)
}

/// After a fault, the other server takes writes and runs both VMs.
fn continues_alone(
    lab: &Lab,
    (lost, other): (&str, &str),
    fault: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let (node, moving) = (lab.node(other)?, vm(lab, &format!("on-{lost}"))?);
    let (writer, since) = (Writer::start(&node)?, Instant::now());
    fault()?;
    let time = runs_elsewhere(lab, &moving, lost, since)?;
    println!("without {lost}: its VM runs on {other} after {time:?}");
    println!("the longest wait of a write: {:.1} s", writer.longest_wait()?);
    takes_changes(lab, &node)?;
    // A server that is only cut off still has the frozen process.
    if lab.node(lost)?.is_on() {
        return count(lab, moving.name.as_str()).map(drop);
    }
    has_recovered(lab, &moving)
}

/// Ceph, Postgres and the records accept a change.
fn takes_changes(lab: &Lab, node: &Container<'_>) -> Result<()> {
    ceph::write(node, "probe", node.name())?;
    node.until("Postgres takes writes", PATIENCE, || {
        sql(lab, node.name(), "insert into writes values (now())")
    })?;
    node.until("the records change", PATIENCE, || trilith(lab, "cluster hold --for 1m"))?;
    // A server that is cut off must not answer from its old records, which have no hold to end.
    trilith(lab, "cluster hold --end")?;
    let (code, state) = ask(lab, node.name(), "/v1/availability", &[])?;
    ensure!(code == 200 && state["hold"].is_null(), "{state}");
    Ok(())
}

/// Its programs and its files in memory leave half a GiB of 2 GiB for the kernel and its cache.
fn is_small(witness: &Container<'_>) -> Result<()> {
    let sum = "cat /proc/[0-9]*/smaps_rollup 2>/dev/null | awk '/^Pss_(Anon|Shmem):/ { sum += $2 } END { print sum }'";
    let used: u64 = witness.shell(sum)?.trim().parse()?;
    println!("the programs of the witness use {} MiB", used >> 10);
    ensure!(used < 1536 << 10, "{used} KiB");
    witness.shell("pgrep 'patroni|postgres|prometheus|ceph-mgr'; test $? = 1").map(drop)
}
