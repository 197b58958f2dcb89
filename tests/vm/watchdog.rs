//! Tests each link of the chain that ends VMs with PCI devices: the guard, systemd, and QEMU's watchdog i6300esb. The
//! coordinator is off, so the node has no lease. The test names the VM in place of the controller.

use std::time::Instant;

use anyhow::{Result, ensure};
use trilith_protocol::keeper::guard::MARK;
use trilith_tests::artifact;
use trilith_tests::cluster::Cluster;
use trilith_tests::machine::{BOOT, Disk, Hardware, REACTION, SPARE_DEVICE};
use trilith_tests::network::Network;
use trilith_tests::node::Node;

/// The IDs of two VMs, without their last digit.
const ID: &str = "00000000-0000-4000-8000-00000000000";

/// A start of the guard that takes longer than it may be silent later, as from a slow disk.
const SLOW_START: &str = "[Service]\nExecStart=\n\
                          ExecStart=/bin/sh -c 'sleep 20; exec /usr/lib/trilith/trilith-keeper guard'\n";

#[test]
fn vms_with_devices_end_also_if_the_guard_or_the_kernel_hangs() -> Result<()> {
    let network = Network::isolate()?;
    let cluster = Cluster::sample(&artifact::cluster("homelab.yaml"))?;
    cluster.edit(|file| {
        file["nodes"][0]["vm_devices"]["spare"] = SPARE_DEVICE.into();
        // The services of a coordinator would keep an emulated processor busy.
        file["coordinators"] = vec![2].into();
    })?;
    let mut spec = Node::spec(&network, &cluster, 1)?;
    (spec.disks, spec.bundle) = (vec![Disk::of(artifact::image()?)], Some(cluster.bundle(1)?));
    spec.watchdog = Some("i6300esb");
    // The driver of the chipset registers a watchdog even if QEMU has switched the timer off.
    spec.kernel_argument = Some("module_blacklist=iTCO_wdt");
    spec.drop_ins = vec![("trilith-guard.service", SLOW_START)];
    let mut node = Node::switch_on(Hardware::assemble(spec)?, &cluster, 1)?;
    is_guarded(&node)?;
    ensure!(node.ssh("cat /sys/class/watchdog/watchdog0/identity")?.contains("i6300ESB"));
    only_the_named_vm_ends(&node)?;

    node.machine().qmp().forget_events();
    node.ssh("systemctl kill --signal=STOP trilith-guard")?;
    let since = Instant::now();
    node.machine().wait_reset(REACTION)?;
    eprintln!("the guard hangs: the node is reset after {:.1?}", since.elapsed());

    is_guarded(&node)?;
    // Without this timeout, a kernel stands still after a panic.
    node.ssh("sysctl kernel.panic=0")?;
    // The connection may break before the command returns.
    let _cut = node.ssh("systemd-run --on-active=1 --timer-property=AccuracySec=1ms sh -c 'echo c >/proc/sysrq-trigger'");
    let since = Instant::now();
    node.machine()
        .qmp()
        .wait_event("the watchdog", REACTION, |event| event["event"] == "WATCHDOG")?;
    eprintln!("the kernel hangs: the node is reset after {:.1?}", since.elapsed());
    Ok(())
}

fn is_guarded(node: &Node<'_>) -> Result<()> {
    node.console().until("the guard runs", BOOT, || node.ssh(&format!("test -e {MARK}")))?;
    node.wait_started()?;
    let limit = node.ssh("systemctl show --value --property=WatchdogUSec trilith-guard")?;
    ensure!(limit.trim() == "10s", "the guard may be silent for {limit}");
    Ok(())
}

fn only_the_named_vm_ends(node: &Node<'_>) -> Result<()> {
    for last in [1, 2] {
        node.ssh(&format!(
            "systemd-run --slice=machine --unit=vm{last} --property=Type=exec qemu-system-x86_64 -machine none -display none -uuid {ID}{last}"
        ))?;
    }
    node.ssh(&format!(
        "systemctl is-active vm1 && echo '[\"{ID}1\"]' >/run/trilith-keeper/guarded.json"
    ))?;
    let since = Instant::now();
    node.console().until("the VM has ended", REACTION, || node.ssh("systemctl is-failed vm1"))?;
    eprintln!("there is no lease: the VM ends after {:.1?}", since.elapsed());
    node.ssh("systemctl is-active vm2 && systemctl is-active trilith-guard").map(drop)
}
