//! Tests the orderly end of one node and of all nodes, with a Debian VM that cannot move.

use std::io::{BufRead as _, BufReader, read_to_string};
use std::process::{Child, ChildStderr, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use trilith_cluster::vms::api::ViewState;
use trilith_tests::artifact;
use trilith_tests::command::run;
use trilith_tests::failover::{ready, state};
use trilith_tests::lab::Lab;
use trilith_tests::program::Program;
use trilith_tests::quorums::{PATIENCE, all_formed, start};

use super::debian::Login;
use super::{LIKE, cluster, process, refused, runs, trilith, vm};
use crate::say;

/// The longest time for a boot or a shutdown of Debian without KVM.
pub(super) const SLOW: Duration = Duration::from_mins(10);
/// Makes the guest add a line to a file at its next shutdown. Only an orderly end writes that line to the disk.
pub(super) const MARK: &str = "sudo systemd-run --remain-after-exit --property=Type=oneshot \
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
    let login = Login::wait(lab, "fixed", key)?;
    for run in 1..=runs()? {
        if !is_on(lab, "free", "n3")? {
            trilith(lab, "vm move free --to n3")?;
        }
        login.run(MARK)?;
        a_node_restarts_from_the_desk(lab)?;
        lab.node("n1")?.until("Debian has booted", SLOW, || login.run("true"))?;
        login.expect("grep --count orderly /var/ends", &run.to_string())?;
        println!("Debian has logged its shutdown, and runs again");
    }
    login.run(MARK)?;
    libvirtd_crashes_during_the_shutdown(lab)?;
    lab.node("n1")?.until("Debian has booted", SLOW, || login.run("true"))?;
    login.expect("grep --count orderly /var/ends", &(runs()? + 1).to_string())?;
    trilith(lab, "vm stop --now fixed")?;
    has_noout(lab, false)?;
    all_nodes_shut_down_at_once(lab)?;
    run_again(lab, &lab.names(), &["deaf", "free"])
}

#[test]
fn a_node_with_osds_stays_on_while_ceph_has_no_manager() -> Result<()> {
    let lab = &cluster()?;
    ready(lab)?;
    let first = lab.node("n1")?;
    first.until("the refusal names the manager", PATIENCE, || {
        for name in ["n1", "n2", "n3"] {
            lab.node(name)?.shell("systemctl kill --signal STOP 'ceph-mgr@*'")?;
        }
        let status = first.shell("timeout 60 ceph status --format json")?;
        let managers = &serde_json::from_str::<serde_json::Value>(&status)?["mgrmap"];
        ensure!(managers["available"] == false, "{managers}");
        refused(lab, "node n3 reboot --detach", "its OSDs may not stop: no manager is active")
    })
}

/// `trilith node n3 reboot` and its messages. It ends with this value.
struct Reboot(Child, BufReader<ChildStderr>);

impl Reboot {
    /// Fails unless the node accepts the command.
    fn start(lab: &Lab) -> Result<Self> {
        let mut command = lab.cluster().operate(&["node", "n3", "reboot"])?;
        let mut child = lab.inside(|| Ok(command.stderr(Stdio::piped()).spawn()?))?;
        let messages = BufReader::new(child.stderr.take().context("it has no output")?);
        let (mut reboot, mut said) = (Self(child, messages), String::new());
        while !said.ends_with("n3 shuts down\n") {
            ensure!(reboot.1.read_line(&mut said)? > 0, "{said}");
        }
        Ok(reboot)
    }
}

impl Drop for Reboot {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

fn is_on(lab: &Lab, name: &str, node: &str) -> Result<bool> {
    Ok(vm(lab, name)?.node.context("it has no node")?.as_str() == node)
}

fn a_node_restarts_from_the_desk(lab: &Lab) -> Result<()> {
    let (since, first) = (Instant::now(), lab.node("n1")?);
    // Ceph objects while placement groups are still being created.
    let mut reboot = first.until("n3 accepts the command", PATIENCE, || Reboot::start(lab))?;
    // A container that restarts stays off.
    goes_off(lab, "n3")?;
    say("a node with three VMs is off", since);
    first.until("free runs on another node", PATIENCE, || {
        ensure!(!is_on(lab, "free", "n3")?);
        process(lab, &vm(lab, "free")?)
    })?;
    the_cluster_waits_for_it_and_keeps_its_quorum(lab)?;
    ensure!(reboot.0.try_wait()?.is_none(), "the command has not waited for n3");
    run_again(lab, &["n3"], &["fixed", "deaf", "free"])?;
    let status =
        first.until("the command ends", PATIENCE, || reboot.0.try_wait()?.context("it runs"))?;
    let progress = read_to_string(&mut reboot.1)?;
    println!("{progress}");
    for line in
        ["moving free to", "asking fixed to shut down within 300 s", "deaf has not", "n3 is back"]
    {
        ensure!(progress.contains(line), "{line:?} is missing");
    }
    ensure!(
        status.success()
            && !progress.contains("fixed has not")
            && !progress.contains("free has not")
    );
    Ok(())
}

/// Debian is already shutting down, and still gets its time.
fn libvirtd_crashes_during_the_shutdown(lab: &Lab) -> Result<()> {
    let node = lab.node("n3")?;
    let log = "journalctl --unit trilith-shutdown --output cat";
    node.shell("systemctl poweroff --no-block")?;
    node.until("Debian is asked", PATIENCE, || {
        node.shell(&format!("{log} --boot --grep 'asking fixed'"))
    })?;
    node.shell("kill -KILL $(cat /run/libvirtd.pid)")?;
    goes_off(lab, "n3")?;
    run_again(lab, &["n3"], &["fixed", "deaf", "free"])?;
    let said = lab.node("n3")?.shell(&format!("{log} --boot=-1"))?;
    ensure!(said.contains("through QEMU") && said.contains("fixed is off after"), "{said}");
    ensure!(!said.contains("fixed has not"), "{said}");
    Ok(())
}

pub(super) fn goes_off(lab: &Lab, name: &str) -> Result<()> {
    let node = lab.node(name)?;
    node.until("it is off", SLOW, || (!node.is_on()).then_some(()).context("it runs"))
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

/// Starts nodes, and waits for VMs.
fn run_again(lab: &Lab, nodes: &[&str], vms: &[&str]) -> Result<()> {
    let (since, first) = (Instant::now(), lab.node("n1")?);
    start(lab, nodes)?;
    all_formed(lab)?;
    ready(lab)?;
    for name in vms {
        first.until(&format!("{name} runs"), PATIENCE, || {
            let vm = vm(lab, name)?;
            ensure!(vm.state == ViewState::Running, "{vm:?}");
            process(lab, &vm)
        })?;
    }
    say("the VMs run again", since);
    Ok(())
}

fn all_nodes_shut_down_at_once(lab: &Lab) -> Result<()> {
    let (since, last) = (Instant::now(), lab.node("n3")?);
    let logs = |name: &str, text: &str| {
        let node = lab.node(name)?;
        let find = format!("journalctl --boot --unit trilith-shutdown --grep '{text}'");
        node.until(text, PATIENCE, || node.shell(&find))
    };
    last.shell(STRANGER)?;
    trilith(lab, "node n1 poweroff --force --detach")?;
    logs("n1", "waiting for further nodes")?;
    for name in ["n3", "n2", "n4"] {
        lab.node(name)?.shell("systemctl poweroff --no-block")?;
    }
    logs("n3", "asking stranger")?;
    for name in ["n1", "n2"] {
        logs(name, "waiting for the VMs of other nodes.*n3")?;
    }
    lab.node("n1")?.shell("timeout 60 rados --pool machines put last /etc/os-release")?;
    // This only saves its 90 seconds, and the node may be off before the command returns.
    let _ = last.shell("virsh destroy stranger");
    lab.names().into_iter().try_for_each(|name| goes_off(lab, name))?;
    say("all nodes are off", since);
    Ok(())
}
