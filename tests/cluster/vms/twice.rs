//! Tests that a VM has one QEMU while the nodes of its move fail, and that no node takes it along when it leaves.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use tempfile::NamedTempFile;
use trilith_cluster::vms::api::ViewState;
use trilith_tests::api::prepare;
use trilith_tests::artifact;
use trilith_tests::failover::{ready, state};
use trilith_tests::lab::{Lab, Spec};
use trilith_tests::quorums::{PATIENCE, start};

use super::ha::{cut_off, is_frozen};
use super::{LIKE, SOON, controller_is_online, count, process, processes, trilith, vm};
use crate::apply::apply;
use crate::say;

/// The time in which the firmware reads the disk after a reset.
const BOOT: Duration = Duration::from_secs(10);

/// A fifth node, and fences that would come at once.
const MORE: &str = r#"  - id: 5
    name: n5
    osds: []
    links: {wan: {nic: {mac: "52:54:00:30:05:00"}}, core: {nic: {mac: "52:54:00:30:05:01"}}}

availability: {fence_after: 5s}

ceph:"#;

#[test]
fn a_vm_has_one_qemu_whatever_happens_to_its_nodes() -> Result<()> {
    let file = NamedTempFile::new()?;
    fs::write(
        file.path(),
        fs::read_to_string(artifact::cluster("lab.yaml"))?.replace("\nceph:", MORE),
    )?;
    let lab = &Lab::tied(&Spec { cluster: file.path().to_owned(), ..Spec::sample()? })?;
    start(lab, &lab.names())?;
    prepare(lab)?;
    ready(lab)?;
    trilith(lab, &format!("vm create one {LIKE}"))?;
    let since = Instant::now();
    a_move_fences_no_other_node(lab)?;
    say("a drained node is left alone", since);
    a_vm_waits_for_a_target_that_has_never_reported_it(lab)?;
    say("the VM has one QEMU", since);
    a_vm_that_ceph_blocks_restarts_and_its_old_start_is_ended(lab)?;
    say("a blocked VM has restarted, and an outdated QEMU has ended", since);
    a_node_is_removed_only_without_vms(lab)
}

fn signal_controller(lab: &Lab, node: &str, signal: &str) -> Result<()> {
    lab.node(node)?.shell(&format!("systemctl kill --signal {signal} trilith-controller")).map(drop)
}

/// Moves the VM to a node whose controller stands still, and returns its process there.
fn move_unreported(lab: &Lab, to: &str) -> Result<String> {
    let (node, one) = (lab.node(to)?, vm(lab, "one")?);
    signal_controller(lab, to, "STOP")?;
    trilith(lab, &format!("vm move one --to {to} --detach"))?;
    node.until("the VM has arrived", SOON, || {
        node.shell("virsh domstate one | grep running").and_then(|_| process(lab, &one))
    })
}

fn has_problem(lab: &Lab, name: &str, text: &str) -> Result<()> {
    lab.node("n1")?.until(&format!("{name} shows: {text}"), PATIENCE, || {
        let now = vm(lab, name)?;
        ensure!(now.problem.as_ref().is_some_and(|it| it.contains(text)), "{now:?}");
        Ok(())
    })
}

/// Waits until a VM is on record as running on a node, and returns its only process.
fn runs_on(lab: &Lab, name: &str, node: &str) -> Result<String> {
    lab.node("n1")?.until(&format!("{name} runs on {node}"), PATIENCE, || {
        let now = vm(lab, name)?;
        let is_there = now.node.as_ref().is_some_and(|it| it.as_str() == node);
        ensure!(is_there && now.state == ViewState::Running && now.moving.is_none(), "{now:?}");
        count(lab, name).and_then(|_| process(lab, &now))
    })
}

fn a_move_fences_no_other_node(lab: &Lab) -> Result<()> {
    trilith(lab, "vm move one --to n3")?;
    trilith(lab, "node n5 drain")?;
    lab.stop("n5")?;
    lab.node("n1")?
        .until("n5 is missed", SOON, || state(lab)?.silent.pop().context("it is not"))?;
    let arrived = move_unreported(lab, "n4")?;
    has_problem(lab, "one", "n4 does not answer and may run it")?;
    signal_controller(lab, "n4", "CONT")?;
    ensure!(runs_on(lab, "one", "n4")? == arrived, "it has started again");
    ensure!(state(lab)?.fences.is_empty(), "{:?}", state(lab)?);
    lab.start("n5")?;
    controller_is_online(&lab.node("n5")?)?;
    trilith(lab, "node n5 undrain")?;
    lab.node("n1")?
        .until("n5 takes VMs", PATIENCE, || trilith(lab, "vm move one --to n5 --plan"))?;
    ready(lab).map(drop)
}

/// Without the hold, the target would be fenced.
fn a_vm_waits_for_a_target_that_has_never_reported_it(lab: &Lab) -> Result<()> {
    let (first, target, one) = (lab.node("n1")?, lab.node("n5")?, vm(lab, "one")?);
    trilith(lab, "cluster hold --for 30m")?;
    let arrived = move_unreported(lab, "n5")?;
    lab.kill("n4")?;
    cut_off(lab, "n5")?;
    lab.start("n4")?;
    controller_is_online(&lab.node("n4")?)?;
    let watchers =
        format!("timeout 20 rbd status machines/vm-{}-disk0 | grep 'Watchers: none'", one.id);
    first.until("Ceph has dropped the watch", PATIENCE, || first.shell(&watchers))?;
    // The start of another VM shows that the controller has decided since then.
    let other = format!("vm create two {LIKE} --ha off");
    trilith(lab, &other)?;
    has_problem(lab, "one", "n5 does not answer and may run it")?;
    ensure!(process(lab, &one)? == arrived, "it has started again");
    lab.heal(&[])?;
    target.until("its lease is back", SOON, || {
        target
            .shell("journalctl --boot --unit trilith-keeper --grep 'until the controller confirms'")
    })?;
    is_frozen(&target, 1)?;
    signal_controller(lab, "n5", "CONT")?;
    ensure!(runs_on(lab, "one", "n5")? == arrived, "it has started again");
    ready(lab)?;
    trilith(lab, "cluster hold --end").map(drop)
}

fn a_vm_that_ceph_blocks_restarts_and_its_old_start_is_ended(lab: &Lab) -> Result<()> {
    let (first, one) = (lab.node("n1")?, vm(lab, "one")?);
    let (before, definition) =
        (process(lab, &one)?, lab.node("n5")?.shell("virsh dumpxml --inactive one")?);
    let client = format!("rbd status machines/vm-{}-disk0 | grep -oP 'watcher=\\K\\S+'", one.id);
    let client = first.until("it watches its disk", SOON, || first.shell(&client))?;
    first.shell(&format!("ceph osd blocklist add '{}'", client.trim()))?;
    // The firmware reads the disk again. Its OSD may not know of the block at the first time.
    first.until("a read has failed", PATIENCE, || {
        lab.node("n5")?.shell("virsh reset one || true")?;
        first.until("it has a problem", BOOT, || vm(lab, "one")?.problem.context("it has none"))
    })?;
    has_problem(lab, "one", "Ceph has refused")?;
    let after = runs_on(lab, "one", "n5")?;
    ensure!(after != before, "it has not restarted");
    first.shell(&format!(
        "cat >/tmp/old.xml <<'END'\n{definition}\nEND\nvirsh create --paused /tmp/old.xml || true"
    ))?;
    first.until("the outdated QEMU is ended", SOON, || {
        ensure!(processes(&first, &one)?.is_empty(), "it is there");
        first.shell(&format!("journalctl --unit trilithd --grep 'switch VM {} off'", one.id))
    })?;
    ensure!(process(lab, &one)? == after, "the present start was ended too");
    trilith(lab, "vm move one --to n4").map(drop)
}

fn a_node_is_removed_only_without_vms(lab: &Lab) -> Result<()> {
    trilith(lab, "vm move two --to n5")?;
    lab.kill("n5")?;
    lab.cluster().edit(|file| _ = file["nodes"].as_sequence_mut().and_then(Vec::pop))?;
    let (is_done, text) = apply(lab, &[])?;
    ensure!(!is_done && text.contains("(two)") && text.contains("confirm-off n5"), "{text}");
    // Without the API, `apply` cannot check this, as in earlier releases.
    let on_all = |command: &str| {
        ["n1", "n2", "n3", "n4"].iter().try_for_each(|it| lab.node(it)?.shell(command).map(drop))
    };
    on_all(
        "nft 'table ip closed { chain c { type filter hook input priority -9; ip saddr 10.30.0.254 tcp dport 443 reject with tcp reset; }; }'",
    )?;
    let (is_done, text) = apply(lab, &[])?;
    ensure!(is_done && text.contains("cannot check"), "{text}");
    on_all("nft destroy table ip closed")?;
    has_problem(lab, "two", "`trilith cluster confirm-off n5`")?;
    lab.node("n1")?.until("the status shows it", PATIENCE, || {
        let status = trilith(lab, "status").unwrap_or_else(|error| format!("{error:#}"));
        let status = status.split_whitespace().collect::<Vec<_>>().join(" ");
        ensure!(status.contains("confirm-off n5") && !status.contains("All well"), "{status}");
        Ok(())
    })?;
    trilith(lab, "cluster confirm-off n5")?;
    has_problem(lab, "two", "`trilith vm move two`")?;
    trilith(lab, "vm move two --to n4 --detach")?;
    runs_on(lab, "two", "n4")?;
    trilith(lab, "vm delete --yes --purge two").map(drop)
}
