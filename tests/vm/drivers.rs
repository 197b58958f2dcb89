//! Tests installations with other disks, cards and consoles than QEMU's usual ones. The firmware has no driver for SD
//! cards and SAS adapters, so QEMU gives it the UKI of the second boot.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use trilith_tests::artifact;
use trilith_tests::cluster::Cluster;
use trilith_tests::installed::{Found, look};
use trilith_tests::machine::{BOOT, Bus, Disk, Hardware, Place, REACTION, Spec};
use trilith_tests::netboot::{Lan, Way, release};
use trilith_tests::network::Network;
use trilith_tests::node::Node;

use crate::install::{SIZE, TARGET, cluster, runs_from};

/// QEMU's USB card reports 0x40 as the first byte of its address, whatever it is given.
const MAC: &str = "40:54:00:00:01:00";
/// Nobody reads COM1, and the test reads COM2.
const COM2: &str = "null stdio";
/// A drop-in for units that create partitions. QEMU would write each discarded sector of an SD card, for hours.
const NO_DISCARD: &str =
    "[Service]\nExecStartPre=-+/bin/sh -c 'echo 0 > /sys/block/mmcblk0/queue/discard_max_bytes'\n";
/// Longer than systemd waits for a device by default.
const LATE: Duration = Duration::from_secs(100);

#[test]
fn a_node_is_installed_on_an_sd_card() -> Result<()> {
    let network = Network::isolate()?;
    let cluster = cluster()?;
    let rule = serde_yaml::from_str("{min_size: 30GB}")?;
    cluster.edit(|file| file["node_defaults"]["system_disk"] = rule)?;
    let mut spec = Node::spec(&network, &cluster, 1)?;
    spec.drop_ins =
        vec![("trilith-install.service", NO_DISCARD), ("systemd-repart.service", NO_DISCARD)];
    let node = Node::switch_on(install(spec, &cluster, Bus::Sd)?, &cluster, 1)?;
    answers_from(&node, "mmcblk0")
}

#[test]
fn a_node_is_installed_with_a_sas_adapter_a_usb_card_and_com2() -> Result<()> {
    let network = Network::isolate()?;
    let cluster = cluster()?;
    cluster.edit(|file| file["nodes"][0]["match"]["mac"][0] = MAC.into())?;
    cluster.edit(|file| file["nodes"][0]["links"]["lan"]["nic"]["mac"] = MAC.into())?;
    let mut spec = Node::spec(&network, &cluster, 1)?;
    spec.nics[0].place = Place::Usb;
    spec.serial_port = COM2;
    let node = Node::switch_on(install(spec, &cluster, Bus::Sas)?, &cluster, 1)?;
    answers_from(&node, "sda")?;
    node.ssh("ls /sys/bus/usb/drivers/*/*/net")?;
    eprintln!("it answers through the USB card");
    node.console().wait("the root is on sda", REACTION)?;
    node.console().wait("trilithd: network converged", REACTION)?;
    node.console().until("COM2 has a status screen", BOOT, || {
        node.ssh("systemctl is-active trilith-console@ttyS1")
    })?;
    eprintln!("COM2 shows the initrd and the agent, and has a status screen");
    Ok(())
}

/// The test `install` shows that the firmware boots an NVMe disk. It cannot boot one that is late.
#[test]
fn a_node_without_a_serial_port_is_installed_on_an_nvme_disk_that_is_then_late() -> Result<()> {
    let network = Network::isolate()?;
    let cluster = cluster()?;
    let spec = Spec { serial_port: "none", slots: 1, ..Node::spec(&network, &cluster, 1)? };
    let mut hardware = install(spec, &cluster, Bus::Nvme)?;
    let disk = hardware.pull(TARGET)?;
    let mut node = Node::switch_on(hardware, &cluster, 1)?;
    node.machine().wait_on_monitor("the loader was started from an unknown device", BOOT)?;
    eprintln!("the monitor shows that the initrd waits for its disk");
    // This time is the subject of the test.
    std::thread::sleep(LATE);
    node.machine().plug_disk(0, &disk)?;
    answers_from(&node, "nvme0n1")?;
    let resets = node.machine().qmp().events().iter().filter(|event| *event == "RESET").count();
    ensure!(resets == 0, "the node has rebooted instead of waiting for its disk");
    Ok(())
}

/// The boot ends in the initrd, because nobody approves the request.
#[test]
fn the_key_of_a_network_boot_is_on_com2_and_on_the_monitor() -> Result<()> {
    let lan = Lan::without_disks()?;
    let mut machine = lan.machine(Way::Http)?;
    machine.spec.serial_port = COM2;
    let server = lan.serve(&release()?, &["--ipxe", "/none"])?;
    let mut node = Node::switch_on(machine, &lan.cluster, 1)?;
    let entry = server.until_within("type y 1 or n 1", BOOT)?;
    let key = entry.split_whitespace().skip_while(|word| *word != "key").nth(1);
    let line = format!("netboot: the key of this machine: {}", key.context("no key")?);
    let monitor = node.machine().wait_on_monitor(&line, REACTION);
    eprintln!("{line:?} on the monitor: {monitor:?}");
    let serial = node.console().wait(&line, REACTION);
    eprintln!("on COM2: {serial:?}");
    monitor.and(serial).map(drop)
}

/// Installs the node from a stick on a disk with this bus. Returns the VM, off and without the stick.
fn install(mut spec: Spec, cluster: &Cluster, bus: Bus) -> Result<Hardware> {
    let (image, start) = (artifact::image()?, Instant::now());
    let has_console = spec.serial_port != "none";
    spec.log = Some(format!("installed-on-{bus:?}"));
    spec.disks =
        vec![Disk::medium(cluster.medium(&image)?, Bus::Usb), Disk::empty(TARGET, bus, SIZE)];
    let mut machine = Hardware::assemble(spec)?.start()?;
    if has_console {
        machine.console().wait("dividing it into partitions", BOOT)?;
        eprintln!("the console shows the installation after {:.0?}", start.elapsed());
    }
    machine.wait_reset(2 * BOOT)?;
    let mut hardware = machine.kill();
    ensure!(look(hardware.disk(TARGET)?, &hardware.file(TARGET)?)? == Found::Release);
    eprintln!("installed on {bus:?} after {:.0?}", start.elapsed());
    hardware.pull("MEDIUM")?;
    hardware.spec.uki = Some(image.with_extension("efi"));
    Ok(hardware)
}

/// Waits until the node answers, and checks that it runs from this disk.
fn answers_from(node: &Node<'_>, disk: &str) -> Result<()> {
    node.console().until("SSH works", BOOT, || node.ssh("true"))?;
    runs_from(node, disk)
}
