//! Tests what VMs need from the kernel of their node, and containers do not have: AppArmor, limits of CPU time, USB
//! devices, and PCI devices behind an IOMMU. The cluster has one node.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;
use tempfile::TempDir;
use trilith_tests::api::COUNTER;
use trilith_tests::cluster::Cluster;
use trilith_tests::command::run;
use trilith_tests::machine::{Bus, Disk, Hardware, SPARE_DEVICE};
use trilith_tests::network::Network;
use trilith_tests::node::Node;
use trilith_tests::{artifact, counter};

use crate::discover::LESS_COMPILING;

/// The longest wait for a step of an emulated node, and of a VM in it.
const SLOW: Duration = Duration::from_mins(15);

/// Commands for a VM with the usual devices, all of which its AppArmor profile must allow.
const USUAL: [&str; 4] = [
    "vm create two --image counter --cpus 1 --memory 1GiB --secure-boot --iso counter",
    "volume create data --size 1MiB",
    "volume attach data two",
    "vm set two --cpus 2 --memory 1152MiB --add-card upstream",
];

/// A PCI device, a USB device by its product, and one by its port.
const DEVICES: &str = "--device spare --device tablet --device port";

/// Commands on the node that examine the VM with these devices, each with a part of its output.
const FACTS: [(&str, &str); 6] = [
    ("cat /var/log/libvirt/qemu/one.console.log", "alive 00001"),
    ("cat /proc/$(cat /run/libvirt/qemu/one.pid)/attr/current", "(enforce)"),
    ("grep -o 'lib[^/]*$' /proc/$(cat /run/libvirt/qemu/one.pid)/maps | uniq", "libtcmalloc"),
    ("virsh qemu-monitor-command one --hmp info pci", "1234:11e8"),
    ("virsh qemu-monitor-command one --hmp info usb", "PenPartner"),
    ("virsh qemu-monitor-command one --hmp info usb", "QEMU USB Mouse"),
];

#[test]
fn a_vm_is_confined_and_limited_and_has_a_device_of_its_node() -> Result<()> {
    let network = Network::isolate()?;
    let cluster = Cluster::sample(&artifact::cluster("../warnings/one-server.yaml"))?;
    name_usb_devices(&cluster)?;
    let mut spec = Node::spec(&network, &cluster, 1)?;
    spec.disks = vec![Disk::of(artifact::image()?), Disk::empty("DATA", Bus::Nvme, 20)];
    (spec.bundle, spec.drop_ins) = (Some(cluster.bundle(1)?), vec![LESS_COMPILING]);
    (spec.memory, spec.cores, spec.iommu) = (8192, 2, true);
    let mut node = Node::switch_on(Hardware::assemble(spec)?, &cluster, 1)?;
    node.wait_booted()?;
    plug_in_usb_devices(&mut node)?;
    cluster.make_operator(&["--admin"])?;
    let trilith = |line: &str| run(&mut cluster.operate(&line.split(' ').collect::<Vec<_>>())?);
    let folder = TempDir::new()?;
    let image = folder.path().join("counter");
    fs::write(&image, counter::disk())?;
    node.console().until("Ceph has an OSD and a pool", SLOW, || {
        ensure!(trilith("pool list --json")?.contains("machines"));
        trilith(&format!("image add counter {}", image.display()))
    })?;
    let create = format!("vm create one {COUNTER} --tpm {DEVICES} --cpu-limit 90 --detach");
    node.console().until("the node has room", SLOW, || trilith(&create))?;
    let shows = |command: &str, expected: &str| {
        node.console().until(command, SLOW, || {
            let found = node.ssh(command)?;
            ensure!(found.contains(expected), "{found}{}", trilith("vm list")?);
            Ok(())
        })
    };
    FACTS.into_iter().try_for_each(|(command, expected)| shows(command, expected))?;
    let kvm = node.ssh("trilithd status --subject libvirt | grep kvm:")?;
    ensure!(!kvm.contains("not permitted"), "{kvm}");
    eprintln!("{kvm}");
    the_agent_had_enough_memory(&node)?;
    let limit = "cat /sys/fs/cgroup/machine.slice/*one.scope/libvirt/cpu.max";
    shows(limit, "90000 100000")?;
    trilith("vm set one --cpu-limit 0 --add-disk 1MiB")?;
    shows(limit, "max 100000")?;
    trilith("vm stop --now one")?;
    shows(&format!("test -e /sys/bus/pci/devices/{SPARE_DEVICE}/driver || echo free"), "free")?;
    // The QEMU that emulates the node crashes when a VM with UEFI runs under the KVM of the node (QEMU 10.0).
    node.ssh("modprobe --remove --wait 60000 kvm_amd kvm_intel")?;
    // libvirt examines QEMU again. Meanwhile it does not answer, and the node takes no VMs.
    node.ssh("virsh capabilities")?;
    let status = "trilithd status --subject libvirt --wait converged --timeout 60";
    shows(status, "does not work")?;
    a_gateway_starts(&node, &cluster)?;
    for line in USUAL {
        trilith(line)?;
    }
    it_reads_no_file_of_another_vm(&node)?;
    the_power_button_gives_a_vm_its_time(&mut node)
}

/// `AppArmor` lets libvirt pack the system of a gateway, and QEMU read it. Its boot is too slow under two emulators.
fn a_gateway_starts(node: &Node<'_>, cluster: &Cluster) -> Result<()> {
    let trilith = |line: &str| cluster.operate(&line.split(' ').collect::<Vec<_>>());
    let create = "share create files --nfs --size 512MiB --cpus 1 --memory 512MiB \
                  --address 10.10.0.62/24 --clients 10.10.0.254";
    let plan = format!("{create} --plan");
    node.console().until("the node takes VMs again", SLOW, || run(&mut trilith(&plan)?))?;
    let mut waiting = trilith(create)?.spawn()?;
    let started = node.console().until("the QEMU of the gateway runs", SLOW, || {
        if waiting.try_wait()?.is_some() && !run(&mut trilith("share list")?)?.contains("files") {
            return Ok(false);
        }
        node.ssh("virsh domstate files | grep -x running").map(|_| true)
    });
    waiting.kill()?;
    waiting.wait()?;
    ensure!(started?, "`trilith share create` was refused");
    run(&mut trilith("vm stop --now files")?)?;
    run(&mut trilith("share delete files --purge --yes")?).map(drop)
}

fn name_usb_devices(cluster: &Cluster) -> Result<()> {
    cluster.edit(|file| {
        let devices = &mut file["nodes"][0]["vm_devices"];
        devices["tablet"] = "056a:0000".into();
        devices["port"] = "1-3".into();
    })
}

fn plug_in_usb_devices(node: &mut Node<'_>) -> Result<()> {
    for (driver, port) in [("usb-wacom-tablet", "2"), ("usb-mouse", "3")] {
        let device = json!({"driver": driver, "bus": "usb.0", "port": port});
        node.machine().qmp().command("device_add", &device)?;
    }
    node.console().until("the node has the USB devices", Duration::from_mins(3), || {
        let found = node.ssh("grep . /sys/bus/usb/devices/*/product")?;
        ensure!(found.contains("PenPartner") && found.contains("/1-3/"), "{found}");
        Ok(())
    })
}

/// Unlike in a container, QEMU has a scope of its own, which systemd must not stop first. This VM ignores the request.
pub(crate) fn the_power_button_gives_a_vm_its_time(node: &mut Node<'_>) -> Result<()> {
    node.machine().qmp().command("system_powerdown", &json!({}))?;
    let asked = "journalctl --boot --unit trilith-shutdown --grep 'asking two'";
    node.console().until("the VM is asked to shut down", SLOW, || node.ssh(asked))?;
    let state = node.ssh("systemctl is-active 'machine-*two.scope'")?;
    ensure!(state.trim() == "active", "{state}");
    Ok(())
}

/// QEMU may not open a file that its user owns. Nothing else was denied to a VM.
fn it_reads_no_file_of_another_vm(node: &Node<'_>) -> Result<()> {
    let denied = "journalctl --dmesg --quiet --grep='apparmor=.DENIED' || true";
    let before = node.ssh(denied)?;
    ensure!(before.is_empty(), "{before}");
    let file = "/var/lib/libvirt/qemu/other";
    node.ssh(&format!("echo secret >{file} && chown libvirt-qemu {file}"))?;
    let read = format!(
        r#"{{"execute":"object-add","arguments":{{"qom-type":"secret","id":"a","file":"{file}"}}}}"#
    );
    let answer = node.ssh(&format!("virsh qemu-monitor-command two '{read}'"))?;
    ensure!(answer.contains("Permission denied") && node.ssh(denied)?.contains(file), "{answer}");
    Ok(())
}

/// Checks that the agent and its programs have never reached their limit, and that it was not restarted.
pub(crate) fn the_agent_had_enough_memory(node: &Node<'_>) -> Result<()> {
    let found = node.ssh(
        "systemctl show --property NRestarts,MemoryPeak trilithd; \
         cat /sys/fs/cgroup/system.slice/trilithd.service/memory.events",
    )?;
    eprintln!("{found}");
    ensure!(found.contains("NRestarts=0\n") && found.contains("\nmax 0\n"), "{found}");
    Ok(())
}
