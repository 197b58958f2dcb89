//! Tests nodes that boot without ZooKeeper or libvirt, and two nodes that are asked to restart at once.

use std::thread::{self, sleep};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use trilith_tests::failover::{ready, state};
use trilith_tests::lab::{Container, Lab};
use trilith_tests::quorums::PATIENCE;

use super::ha::has_recovered;
use super::{LIKE, SOON, cluster, controller_is_online, count, process, trilith, vm};

const COORDINATORS: [&str; 3] = ["n1", "n2", "n3"];

/// A cluster whose VM `one` runs on this node.
fn with_vm(node: &str) -> Result<Lab> {
    let lab = cluster()?;
    ready(&lab)?;
    trilith(&lab, &format!("vm create one {LIKE} --stopped"))?;
    trilith(&lab, &format!("vm move one --to {node}"))?;
    trilith(&lab, "vm start one").map(|_| lab)
}

/// Lets nodes drop the packets that match a rule, in both directions.
fn close(lab: &Lab, nodes: &[&str], rule: &str) -> Result<()> {
    let chain =
        |hook| format!("chain {hook}s {{ type filter hook {hook} priority -9; {rule} drop; }};");
    let table = format!("nft 'table inet closed {{ {} {} }}'", chain("input"), chain("output"));
    nodes.iter().try_for_each(|it| lab.node(it)?.shell(&table).map(drop))
}

/// A fence would name the earlier boot of the node, so the VM would not stand still.
#[test]
fn a_node_refuses_a_vm_until_its_boot_is_on_record() -> Result<()> {
    let lab = &with_vm("n3")?;
    let (source, before) = (lab.node("n3")?, process(lab, &vm(lab, "one")?)?);
    source.shell("systemctl stop trilith-drain.path")?;
    trilith(lab, "vm move one --to n4 --detach")?;
    source.until("the move may begin", SOON, || {
        source.shell("grep 'to: n4' /run/trilith-controller/drain.yaml")
    })?;
    let target = lab.node("n4")?;
    let addresses = target.shell("hostname --all-ip-addresses")?;
    let addresses: Vec<_> = addresses.split_whitespace().filter(|it| it.contains('.')).collect();
    lab.kill("n4")?;
    close(lab, &COORDINATORS, &format!("ip saddr {{ {} }} tcp dport 2281", addresses.join(", ")))?;
    lab.start("n4")?;
    let target = lab.node("n4")?;
    target.until("libvirt has the key of the disks", PATIENCE, || {
        target.shell("virsh secret-list | grep ceph")
    })?;
    source.shell("systemctl start trilith-drain.path")?;
    let failed = source.until("the move is over", PATIENCE, || {
        let has_arrived = target.shell("virsh domstate one | grep running").is_ok();
        let failed = vm(lab, "one")?.problem.filter(|it| it.contains("could not be moved"));
        failed.or(has_arrived.then(|| "it has arrived".into())).context("it goes on")
    })?;
    ensure!(failed.contains("has not read the record"), "{failed}");
    ensure!(process(lab, &vm(lab, "one")?)? == before, "the VM has another process");
    COORDINATORS
        .iter()
        .try_for_each(|it| lab.node(it)?.shell("nft destroy table inet closed").map(drop))?;
    controller_is_online(&target)?;
    source.until("n4 takes the VM", PATIENCE, || trilith(lab, "vm move one --to n4")).map(drop)
}

#[test]
fn a_coordinator_grants_leases_after_a_boot_without_zookeeper() -> Result<()> {
    let lab = &with_vm("n4")?;
    let (node, one) = (lab.node("n4")?, vm(lab, "one")?);
    let before = process(lab, &one)?;
    a_keeper_that_hangs_is_replaced(&node)?;
    ready(lab)?;
    close(lab, &["n2", "n3"], "tcp dport { 2888, 3888 }")?;
    for name in ["n2", "n3"] {
        lab.node(name)?.shell("systemctl kill --signal KILL zookeeper")?;
    }
    lab.kill("n1")?;
    lab.start("n1")?;
    let first = lab.node("n1")?;
    first
        .until("its keeper runs", PATIENCE, || first.shell("systemctl is-active trilith-keeper"))?;
    lab.kill("n2")?;
    // This is longer than the last lease of n2 lasts.
    sleep(Duration::from_secs(6));
    node.until("the VM has its lease", SOON, || {
        node.shell("test ! -e /run/trilith-keeper/frozen")
    })?;
    first.shell("test ! -e /run/trilith-keeper/orders.json").context("ZooKeeper has answered")?;
    lab.node("n3")?.shell("nft destroy table inet closed")?;
    node.until("the VM answers", PATIENCE, || count(lab, "one"))?;
    ensure!(process(lab, &one)? == before, "the VM has another process");
    Ok(())
}

fn a_keeper_that_hangs_is_replaced(node: &Container<'_>) -> Result<()> {
    let keeper = node.main_pid("trilith-keeper.service")?;
    node.shell(&format!("kill -STOP {keeper}"))?;
    node.until("the watchdog has ended it", SOON, || node.shell(&format!("! kill -0 {keeper}")))?;
    node.until("another one runs", SOON, || node.shell("systemctl is-active trilith-keeper"))
        .map(drop)
}

#[test]
fn a_vm_leaves_a_node_that_is_back_without_libvirt() -> Result<()> {
    let lab = &with_vm("n4")?;
    let one = vm(lab, "one")?;
    // libvirtd cannot start while a file has the place of this folder.
    let folder = "/var/lib/libvirt/qemu";
    lab.node("n4")?.shell(&format!("mv {folder} {folder}.away && touch {folder} && sync"))?;
    lab.kill("n4")?;
    lab.start("n4")?;
    has_recovered(lab, &one)?;
    ensure!(lab.node("n4")?.shell("timeout 10 virsh list").is_err(), "libvirt answers");
    ensure!(state(lab)?.fences.is_empty(), "{:?}", state(lab)?);
    Ok(())
}

#[test]
fn of_two_coordinators_that_should_restart_at_once_one_stays() -> Result<()> {
    let lab = &cluster()?;
    let first = ready(lab)?;
    // Ceph objects while placement groups are still being created, and both nodes may refuse.
    let accepted = first.until("a node accepts the command", PATIENCE, || {
        let answers = thread::scope(|scope| {
            let ask =
                |name| scope.spawn(move || trilith(lab, &format!("node {name} reboot --detach")));
            ["n2", "n3"].map(ask).map(|it| it.join().unwrap_or_else(|_| Err(anyhow!("a panic"))))
        });
        let accepted = answers.iter().flatten().count();
        ensure!(accepted > 0, "{answers:?}");
        Ok(accepted)
    })?;
    ensure!(accepted == 1, "both have accepted");
    Ok(())
}
