//! Tests installations with other disks, cards and consoles than QEMU's usual ones. The firmware has no driver for SD
//! cards and SAS adapters, so QEMU gives it the UKI of the second boot.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use trilith_tests::artifact;
use trilith_tests::cluster::Cluster;
use trilith_tests::installed::{Found, look};
use trilith_tests::machine::{BOOT, Bus, Disk, Hardware, Machine, Place, REACTION, Spec};
use trilith_tests::netboot::{Lan, Way, release};
use trilith_tests::network::Network;
use trilith_tests::node::Node;
use trilith_tests::scenarios::Scenarios;
use trilith_types::yaml;

use crate::install::{SIZE, TARGET, cluster, runs_from};

/// In some versions of QEMU, the USB card reports 0x40 as the first byte of its address, whatever it is given.
const MAC: &str = "40:54:00:00:01:00";
/// Nobody reads COM1, and the test reads COM2.
const COM2: &str = "null stdio";
/// A drop-in for units that create partitions. QEMU would write each discarded sector of an SD card, for hours.
const NO_DISCARD: &str =
    "[Service]\nExecStartPre=-+/bin/sh -c 'echo 0 > /sys/block/mmcblk0/queue/discard_max_bytes'\n";
/// Longer than systemd waits for a device by default.
const LATE: Duration = Duration::from_secs(100);
/// The kernel argument with which a UKI from QEMU boots from the network. The firmware's own download takes minutes.
const SERVER: &str = "trilith.netboot=http://10.10.0.254:29812/";

#[test]
fn a_node_is_installed_on_an_sd_card() -> Result<()> {
    let mut all = Scenarios::start();
    let network = Network::isolate()?;
    let cluster = cluster()?;
    let rule = yaml::from_str("{min_size: 30GB}")?;
    cluster.edit(|file| file["node_defaults"]["system_disk"] = rule)?;
    let mut spec = Node::spec(&network, &cluster, 1)?;
    spec.drop_ins =
        vec![("trilith-install.service", NO_DISCARD), ("systemd-repart.service", NO_DISCARD)];
    let hardware = install(spec, &cluster, Bus::Sd, &mut all)?;
    let node = Node::switch_on(hardware, &cluster, 1)?;
    all.check("the root is on the SD card", answers_from(&node, "mmcblk0"));
    all.finish()
}

#[test]
fn a_node_is_installed_with_a_sas_adapter_a_usb_card_and_com2() -> Result<()> {
    let mut all = Scenarios::start();
    let network = Network::isolate()?;
    let cluster = cluster()?;
    cluster.edit(|file| file["nodes"][0]["match"]["mac"][0] = MAC.into())?;
    cluster.edit(|file| file["nodes"][0]["links"]["lan"]["nic"]["mac"] = MAC.into())?;
    let mut spec = Node::spec(&network, &cluster, 1)?;
    spec.nics[0].place = Place::Usb;
    // The VM is described by the cluster file as it was before the edits.
    MAC.clone_into(&mut spec.nics[0].mac);
    // QEMU's card has the IDs of Linux's USB gadget, so this driver could take it from cdc_ether, with a random address.
    spec.kernel_argument = Some("module_blacklist=cdc_subset");
    spec.serial_port = COM2;
    let hardware = install(spec, &cluster, Bus::Sas, &mut all)?;
    let node = Node::switch_on(hardware, &cluster, 1)?;
    let console = node.console();
    all.require("the node boots", console.until("SSH works", BOOT, || node.ssh("true")))?;
    let screen = || node.ssh("systemctl is-active trilith-console@ttyS1");
    all.check("the root is on the SAS disk", runs_from(&node, "sda"));
    all.check("the card is on USB", node.ssh("ls /sys/bus/usb/drivers/*/*/net"));
    all.check("COM2 shows the initrd", console.wait("the root is on sda", Duration::ZERO));
    all.check("COM2 shows the agent", console.wait("trilithd: network converged", REACTION));
    all.check("COM2 has a status screen", console.until("it runs", REACTION, screen));
    all.finish()
}

/// The test `install` shows that the firmware boots an NVMe disk. It cannot boot one that is late.
#[test]
fn a_node_without_a_serial_port_is_installed_on_an_nvme_disk_that_is_then_late() -> Result<()> {
    let mut all = Scenarios::start();
    let network = Network::isolate()?;
    let cluster = cluster()?;
    let spec = Spec { serial_port: "none", slots: 1, ..Node::spec(&network, &cluster, 1)? };
    let mut hardware = install(spec, &cluster, Bus::Nvme, &mut all)?;
    let disk = hardware.pull(TARGET)?;
    let mut node = Node::switch_on(hardware, &cluster, 1)?;
    let waits =
        node.machine().wait_on_monitor("the loader was started from an unknown device", BOOT);
    all.require("the monitor shows that the initrd waits for its disk", waits)?;
    // This time is the subject of the test.
    std::thread::sleep(LATE);
    node.machine().plug_disk(0, &disk)?;
    all.require("the root is on the late disk", answers_from(&node, "nvme0n1"))?;
    ensure!(!was_reset(node.machine()), "the node has rebooted instead of waiting for its disk");
    all.finish()
}

/// The netboot server starts late. The boot ends in the initrd, because nobody approves the request.
#[test]
fn the_messages_and_the_key_of_a_network_boot_are_on_com2_and_on_the_monitor() -> Result<()> {
    let mut all = Scenarios::start();
    let lan = Lan::without_disks()?;
    let mut machine = lan.machine(Way::Http)?;
    machine.spec.serial_port = COM2;
    machine.spec.uki = Some(artifact::image()?.with_extension("efi"));
    machine.spec.kernel_argument = Some(SERVER);
    let mut node = Node::switch_on(machine, &lan.cluster, 1)?;
    on_both(node.machine(), "no DHCP server names a netboot server", &mut all);
    let server = lan.serve(&release()?, &["--ipxe", "/none"])?;
    let entry = server.until_within("type y 1 or n 1", REACTION)?;
    let key = entry.split_whitespace().skip_while(|word| *word != "key").nth(1);
    let line = format!("netboot: the key of this machine: {}", key.context("no key")?);
    on_both(node.machine(), &line, &mut all);
    all.finish()
}

/// Waits until the serial console and the monitor show a text.
fn on_both(machine: &mut Machine, text: &str, all: &mut Scenarios) {
    all.check(&format!("{text:?} on COM2"), machine.console().wait(text, REACTION));
    all.check(&format!("{text:?} on the monitor"), machine.wait_on_monitor(text, REACTION));
}

/// Installs the node from a stick on a disk with this bus. Returns the VM, off and without the stick.
fn install(mut spec: Spec, cluster: &Cluster, bus: Bus, all: &mut Scenarios) -> Result<Hardware> {
    let image = artifact::image()?;
    spec.disks =
        vec![Disk::medium(cluster.medium(&image)?, Bus::Usb), Disk::empty(TARGET, bus, SIZE)];
    let mut machine = Hardware::assemble(spec)?.start()?;
    let console = machine.console().clone();
    let progress = console.until("the installation is shown or has ended", BOOT, || {
        let shown = shows_progress(&mut machine);
        ensure!(shown.is_ok() || was_reset(&mut machine), "no progress is shown");
        Ok(shown)
    })?;
    all.check("the progress is shown", progress);
    // QEMU moves the data of an SD card at 3 MB/s.
    all.require("the installation ends", machine.wait_reset(4 * BOOT))?;
    let mut hardware = machine.kill();
    ensure!(look(hardware.disk(TARGET)?, &hardware.file(TARGET)?)? == Found::Release);
    hardware.pull("MEDIUM")?;
    hardware.spec.uki = Some(image.with_extension("efi"));
    Ok(hardware)
}

/// Looks once for the installer's progress: on the serial console, or on the monitor of a VM without one.
fn shows_progress(machine: &mut Machine) -> Result<()> {
    if machine.hardware().spec.serial_port == "none" {
        machine.wait_on_monitor("installing on nvme0n1", Duration::ZERO)
    } else {
        machine.console().wait("installing on ", Duration::ZERO).map(drop)
    }
}

fn was_reset(machine: &mut Machine) -> bool {
    machine.qmp().events().iter().any(|event| event == "RESET")
}

/// Waits until the node answers, and checks that it runs from this disk.
fn answers_from(node: &Node<'_>, disk: &str) -> Result<()> {
    node.console().until("SSH works", BOOT, || node.ssh("true"))?;
    runs_from(node, disk)
}
