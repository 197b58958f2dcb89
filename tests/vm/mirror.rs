//! Tests `mirror_disk` on a new node with an encrypted /var, and on a node that exists.

use std::fs;

use anyhow::{Result, ensure};
use trilith_tests::cluster::Cluster;
use trilith_tests::laid::lay;
use trilith_tests::machine::{BOOT, Bus, Disk, Hardware};
use trilith_tests::network::Network;
use trilith_tests::node::Node;
use trilith_tests::operator::{Operator, version};
use trilith_tests::server::Server;
use trilith_tests::trip::Trip;
use trilith_tests::upgrade::{self, Absence};
use trilith_tests::{artifact, installed};
use trilith_types::status::State;
use trilith_types::yaml::{self, Value};

use crate::encrypted_var::{encrypt, hypervisor};
use crate::faults::{checks_signatures, next_image};
use crate::install::wait_installed;

#[test]
fn a_new_node_keeps_running_while_its_disks_are_replaced() -> Result<()> {
    let (network, cluster) = (Network::isolate()?, hypervisor()?);
    encrypt(&cluster).and_then(|()| mirror(&cluster))?;
    let stick = || {
        let file = cluster.medium(&artifact::image()?)?;
        anyhow::Ok(Disk { place: Some(0), ..Disk::medium(file, Bus::Usb) })
    };
    let mut spec = Node::spec(&network, &cluster, 1)?;
    let other = Disk::empty("OTHER", Bus::Virtio, 40);
    spec.disks = vec![disk("LARGE", 26, 2), disk("SMALL", 25, 1), other, stick()?];
    (spec.tpm, spec.slots) = (true, 1);
    let mut node = Node::switch_on(Hardware::assemble(spec)?, &cluster, 1)?;
    wait_installed(&mut node)?;
    node.wait_booted_after(node.console().mark())?;
    reaches(&node, "complete: vdb")?;
    node.no_unit_has_failed()?;

    node.machine().break_disk("SMALL")?;
    node.ssh("echo 3 >/proc/sys/vm/drop_caches && cat /usr/bin/* >/dev/null")?;
    write(&node, "with one disk")?;
    reaches(&node, "SMALL) has failed")?;
    ensure!(matches!(node.status()?.subjects["var"].state, State::Degraded { .. }));
    node.machine().plug_disk(0, &disk("NEW", 25, 1))?;
    reaches(&node, "complete: vda")?;
    // This disk disappears instead of reporting errors.
    node.ssh("echo 1 >/sys/block/vda/device/../remove")?;
    node.ssh("echo 3 >/proc/sys/vm/drop_caches && cat /usr/sbin/* >/dev/null")?;
    reaches(&node, "NEW): insert a blank disk")?;

    // The last disk moves to a server with another TPM, and the medium seals its key again.
    let mut hardware = node.kill();
    ensure!(installed::is_untouched(&hardware.file("OTHER")?)?);
    fs::remove_dir_all(hardware.folder().join("tpm"))?;
    fs::remove_file(hardware.file("MEDIUM")?)?;
    hardware.spec.disks = vec![disk("NEW", 25, 1)];
    let node = Node::switch_on(hardware, &cluster, 1)?;
    node.console().wait("open-var /dev/md0", BOOT)?;
    let mut hardware = node.kill();
    hardware.spec.disks.push(stick()?);
    let mut node = Node::switch_on(hardware, &cluster, 1)?;
    node.machine().wait_reset(BOOT)?;
    node.wait_booted_after(node.console().mark())?;
    ensure!(node.var()? == "/dev/mapper/trilith-var ext4");
    has(&node, "with one disk")
}

#[test]
fn an_existing_node_gets_a_mirror_which_follows_an_upgrade() -> Result<()> {
    let (network, cluster) = (Network::isolate()?, hypervisor()?);
    let images = [artifact::image()?, next_image()?];
    let (operator, next) = (Operator::kept(&[&images[0], &images[1]])?, version(&images[1])?);
    let mut spec = Node::spec(&network, &cluster, 1)?;
    spec.disks = vec![disk("FIRST", 25, 0), disk("SECOND", 25, 1)];
    mirror(&cluster)?;
    (spec.bundle, spec.secure_boot) = (Some(cluster.bundle(1)?), true);
    let hardware = Hardware::assemble(spec)?;
    lay(&hardware.file("FIRST")?, &operator, &images[0], true)?;
    let mut node = boot(hardware, &cluster)?;
    write(&node, "before the mirror")?;
    reaches(&node, "begins at the next boot")?;
    node.restart()?;
    reaches(&node, "copying")?;
    let node = boot(node.kill(), &cluster)?;
    reaches(&node, "complete: vda")?;

    let server = Server::start(&operator.releases(), "10.10.0.254".parse()?)?;
    let absence = Absence::watch(node.address()?)?;
    let mut trip = Trip { node, operator: &operator, server: &server, absence };
    trip.activate(&trip.request(&next)?)?;
    reaches(&trip.node, "complete: vda")?;
    trip.node.ssh(
        "systemctl start trilith-mirror-check && grep -x check /sys/block/md0/md/sync_action",
    )?;

    let mut hardware = trip.node.kill();
    let first = hardware.pull("FIRST")?;
    let node = boot(hardware, &cluster)?;
    ensure!(upgrade::running(&node)? == next.as_str() && checks_signatures(&node)?);
    has(&node, "before the mirror")?;
    write(&node, "without the first disk")?;
    reaches(&node, "SECOND): insert a blank disk")?;

    // The outdated disk does not boot alone.
    let mut hardware = node.kill();
    let second = hardware.pull("SECOND")?;
    hardware.spec.disks.insert(0, first);
    let node = Node::switch_on(hardware, &cluster, 1)?;
    node.console().wait("has dropped out of its mirror", BOOT)?;

    // The firmware boots the outdated disk.
    let mut hardware = node.kill();
    hardware.spec.disks.insert(1, second);
    let node = boot(hardware, &cluster)?;
    node.console().wait("the root is on vda", BOOT)?;
    reaches(&node, "complete: vdb")?;
    has(&node, "without the first disk")?;
    node.no_unit_has_failed()
}

/// Gives both disks the same rule.
fn mirror(cluster: &Cluster) -> Result<()> {
    let rule: Value = yaml::from_str("{min_size: 20GiB, max_size: 30GiB}")?;
    cluster.edit(|file| {
        file["node_defaults"]["system_disk"] = rule.clone();
        file["node_defaults"]["mirror_disk"] = rule;
    })
}

/// A blank disk with its size in GiB and its place in the boot order.
fn disk(serial: &str, size: u32, place: usize) -> Disk {
    Disk { place: Some(place), sparse: true, ..Disk::empty(serial, Bus::Virtio, size) }
}

fn boot(hardware: Hardware, cluster: &Cluster) -> Result<Node<'_>> {
    let node = Node::switch_on(hardware, cluster, 1)?;
    node.wait_booted().map(|_| node)
}

fn write(node: &Node<'_>, text: &str) -> Result<()> {
    node.ssh(&format!("echo {text} >/var/lib/data && sync")).map(drop)
}

fn has(node: &Node<'_>, text: &str) -> Result<()> {
    node.ssh(&format!("echo 1 >/proc/sys/vm/drop_caches && grep -x '{text}' /var/lib/data"))
        .map(drop)
}

/// Waits until the node's status of the mirror has these words.
fn reaches(node: &Node<'_>, words: &str) -> Result<()> {
    node.console().until(words, BOOT, || {
        let found = node.status()?.subjects["var"].details.more.get("mirror").cloned();
        // The pause leaves the emulated processor to the copy.
        let log = || node.ssh("sleep 5; journalctl --boot --lines 9 --unit trilith-mirror");
        ensure!(found.as_ref().is_some_and(|it| it.contains(words)), "{found:?}: {}", log()?);
        eprintln!("{}", found.unwrap_or_default());
        Ok(())
    })
}
