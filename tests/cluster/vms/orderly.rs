//! Tests the orderly end of one node and of all nodes, with a Debian VM that cannot move.

use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use trilith_core::cluster::vms::api::ViewState;
use trilith_tests::artifact;
use trilith_tests::command::run;
use trilith_tests::failover::{ready, state};
use trilith_tests::lab::Lab;
use trilith_tests::program::Program;
use trilith_tests::quorums::{PATIENCE, all_formed, start};

use super::debian::Login;
use super::{LIKE, cluster, process, refused, trilith, vm};
use crate::say;

/// The longest time for a boot or a shutdown of Debian without KVM.
const SLOW: Duration = Duration::from_mins(10);
/// Makes the guest add a line to a file at its next shutdown. Only an orderly end writes that line to the disk.
const MARK: &str = "sudo systemd-run --remain-after-exit --property=Type=oneshot \
    --property='ExecStop=/bin/sh -c \"echo orderly >>/var/ends\"' true";
/// Starts a VM without a record, which ignores the power button.
const STRANGER: &str = "echo \"<domain type='qemu'><name>stranger</name><memory unit='MiB'>16</memory>\
    <os><type>hvm</type></os></domain>\" >/run/stranger.xml && virsh create /run/stranger.xml";

#[test]
fn vms_move_or_shut_down_before_their_node_and_run_again() -> Result<()> {
    let lab = &cluster()?;
    ready(lab)?;
    let folder = lab.scratch()?;
    let mut dhcp = lab.outside("dnsmasq");
    dhcp.args(["--no-daemon", "--conf-file=/dev/null", "--port=0", "--leasefile-ro"]);
    let _dhcp = Program::start(dhcp.arg("--dhcp-range=10.30.0.100,10.30.0.199"))?;
    let key = folder.path().join("key");
    run(Command::new("ssh-keygen").args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(&key))?;
    let image = artifact::target().join("guests/debian-13.qcow2");
    trilith(lab, &format!("image add debian-13 {}", image.display()))?;
    let debian = "--image debian-13 --cpus 1 --memory 1GiB --disk 4GiB --shutdown-timeout 5m";
    trilith(lab, &format!("vm create fixed {debian} --on n3 --ssh-key {}.pub", key.display()))?;
    // The hook for a TPM stops a unit, which must not wait for the end of the shutdown.
    trilith(lab, &format!("vm create deaf {LIKE} --shutdown-timeout 2s --on n3 --tpm"))?;
    trilith(lab, &format!("vm create free {LIKE} --shutdown-timeout 2s"))?;
    if !is_on(lab, "free", "n3")? {
        trilith(lab, "vm move free --to n3")?;
    }
    let login = Login::wait(lab, "fixed", key)?;
    login.run(MARK)?;
    a_node_is_switched_off_from_the_desk(lab)?;
    the_cluster_waits_for_it_and_keeps_its_quorum(lab)?;
    all_run_again(lab, &["n3"], &login, "1")?;
    has_noout(lab, false)?;
    login.run(MARK)?;
    all_nodes_shut_down_at_once(lab)?;
    all_run_again(lab, &lab.names(), &login, "2")
}

fn is_on(lab: &Lab, name: &str, node: &str) -> Result<bool> {
    Ok(vm(lab, name)?.node.context("it has no node")?.as_str() == node)
}

fn a_node_is_switched_off_from_the_desk(lab: &Lab) -> Result<()> {
    let (since, first, node) = (Instant::now(), lab.node("n1")?, lab.node("n3")?);
    // Ceph objects while placement groups are still being created.
    let progress = first.until("n3 accepts the command", PATIENCE, || {
        let mut command = lab.cluster().operate(&["node", "n3", "poweroff"])?;
        let output = lab.inside(|| Ok(command.output()?))?;
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        ensure!(output.status.success(), "{said}");
        Ok(said)
    })?;
    println!("{progress}");
    for line in
        ["moved free to", "asking fixed to shut down within 300 s", "deaf has not shut down"]
    {
        ensure!(progress.contains(line), "{line:?} is missing");
    }
    ensure!(!progress.contains("fixed has not") && !progress.contains("asking free"));
    first.until("n3 is off", PATIENCE, || (!node.is_on()).then_some(()).context("it runs"))?;
    say("a node with three VMs is off", since);
    first.until("free runs on another node", PATIENCE, || {
        ensure!(!is_on(lab, "free", "n3")?);
        process(lab, &vm(lab, "free")?).map(drop)
    })
}

fn the_cluster_waits_for_it_and_keeps_its_quorum(lab: &Lab) -> Result<()> {
    has_noout(lab, true)?;
    refused(lab, "node n2 reboot --detach", "`trilith node n2 reboot --force`")?;
    lab.node("n1")?.until("the refusal names the quorum", PATIENCE, || {
        refused(lab, "node n2 poweroff --detach", "without this node 1 of 3")
    })?;
    ensure!(state(lab)?.fences.is_empty(), "n3 is fenced");
    let problem = vm(lab, "fixed")?.problem.unwrap_or_default();
    ensure!(problem.contains("it starts when n3 is back"), "{problem}");
    println!("noout is set, and a second coordinator refuses to go");
    Ok(())
}

fn has_noout(lab: &Lab, expected: bool) -> Result<()> {
    let node = lab.node("n1")?;
    node.until(&format!("noout for n3 is {expected}"), PATIENCE, || {
        let dump = node.shell("timeout 60 ceph osd dump --format json")?;
        let flags = &serde_json::from_str::<serde_json::Value>(&dump)?["crush_node_flags"];
        ensure!((flags["n3"][0] == "noout") == expected, "{flags}");
        Ok(())
    })
}

/// Starts nodes. `ends`: the number of shutdowns that the guest has logged by then.
fn all_run_again(lab: &Lab, nodes: &[&str], login: &Login<'_>, ends: &str) -> Result<()> {
    let (since, first) = (Instant::now(), lab.node("n1")?);
    start(lab, nodes)?;
    all_formed(lab)?;
    ready(lab)?;
    for name in ["fixed", "deaf", "free"] {
        first.until(&format!("{name} runs"), PATIENCE, || {
            let vm = vm(lab, name)?;
            ensure!(vm.state == ViewState::Running, "{vm:?}");
            process(lab, &vm)
        })?;
    }
    first.until("Debian has booted", SLOW, || login.run("cat /run/cloud-init/result.json"))?;
    login.expect("grep --count orderly /var/ends", ends)?;
    say("all VMs run again, and Debian has logged its shutdown", since);
    Ok(())
}

/// Debian can write its last line only if nodes without VMs wait for it.
fn all_nodes_shut_down_at_once(lab: &Lab) -> Result<()> {
    let (since, node) = (Instant::now(), lab.node("n3")?);
    node.shell(STRANGER)?;
    thread::scope(|scope| {
        let stop = |name| scope.spawn(move || lab.stop(name));
        let stops = ["n3", "n1", "n2", "n4"].map(stop);
        let asked = "journalctl --boot --unit trilith-shutdown --grep 'asking stranger'";
        node.until("the VM without a record is asked", PATIENCE, || node.shell(asked))?;
        // This only saves its 90 seconds, and the node may be off before the command returns.
        let _ = node.shell("virsh destroy stranger");
        stops.into_iter().try_for_each(|it| it.join().map_err(|_| anyhow!("a panic"))?)
    })?;
    say("all nodes are off", since);
    Ok(())
}
