//! Tests power cuts during an installation. The VM boots from a medium once, without a disk, and is frozen. Each case
//! resumes this state and plugs in a disk, so it needs no boot.

use std::time::Instant;

use anyhow::{Result, ensure};
use trilith_tests::artifact;
use trilith_tests::installed::{Found, look};
use trilith_tests::machine::{BOOT, Bus, Disk, Hardware, Machine};
use trilith_tests::network::Network;
use trilith_tests::node::Node;

use crate::install::{SIZE, TARGET, cluster, runs_from};

/// The moments of the power cuts: after this console message, once this number of MiB more has been written to the
/// disk.
const CUTS: [(&str, u64); 12] = [
    ("dividing it into partitions", 0),
    // The first 16 MiB are zeros that erase the disk.
    ("dividing it into partitions", 17),
    ("copying the release: 0 %", 0),
    ("copying the release: 0 %", 300),
    ("copying the release: 0 %", 900),
    ("reading the release back", 0),
    ("writing the node's identity", 0),
    ("writing loader and kernel", 0),
    ("writing loader and kernel", 8),
    ("writing loader and kernel", 40),
    ("creating boot entries", 0),
    ("the machine boots from it now", 0),
];

#[test]
fn a_power_cut_leaves_a_disk_that_starts_or_is_installed_again() -> Result<()> {
    let network = Network::isolate()?;
    let cluster = cluster()?;
    let mut spec = Node::spec(&network, &cluster, 1)?;
    spec.disks = vec![Disk::medium(cluster.medium(&artifact::image()?)?, Bus::Usb)];
    spec.slots = 1;
    // The agent shows only the installer's latest message, and can skip a short step.
    spec.drop_ins.push(("trilith-install.service", "[Service]\nStandardError=journal+console\n"));
    let node = Node::switch_on(Hardware::assemble(spec)?, &cluster, 1)?;
    node.console().wait("no disk fits the rule", BOOT)?;
    eprintln!("no disk matches: the installer reports it and waits");
    let mut hardware = node.freeze()?;

    for (number, cut) in CUTS.iter().enumerate() {
        // Each case uses a new disk and deletes the previous one.
        hardware = one_cut(hardware, *cut)?;
        if number + 1 < CUTS.len() {
            std::fs::remove_file(hardware.file_of(&target()))?;
        }
    }
    hardware.spec.disks = vec![target()];
    let node = Node::switch_on(hardware, &cluster, 1)?;
    node.wait_booted()?;
    runs_from(&node, "vda")
}

fn target() -> Disk {
    Disk::empty(TARGET, Bus::Virtio, SIZE)
}

/// Cuts the power once, inspects the disk, and then lets the installation complete.
fn one_cut(hardware: Hardware, (words, more): (&str, u64)) -> Result<Hardware> {
    let start = Instant::now();
    let mut machine = hardware.thaw()?;
    machine.plug_disk(0, &target())?;
    machine.console().wait(words, BOOT)?;
    wait_written(&mut machine, more << 20)?;
    let hardware = machine.kill();
    let file = hardware.file_of(&target());
    let left = look(&target(), &file)?;

    let mut machine = hardware.thaw()?;
    machine.plug_disk(0, &target())?;
    machine.wait_reset(BOOT)?;
    let divided = machine.console().since(0).contains("dividing it into partitions");
    let hardware = machine.kill();
    ensure!(look(&target(), &file)? == Found::Release, "after {words:?} + {more} MiB");
    let seconds = start.elapsed().as_secs();
    let how = if divided { "partitioned again" } else { "continued" };
    eprintln!(
        "cut at {words:?} + {more} MiB: {left:?} on the disk; {how}, complete after {seconds} s"
    );
    Ok(hardware)
}

/// Waits until this number of bytes more has been written to the plugged-in disk.
fn wait_written(machine: &mut Machine, more: u64) -> Result<()> {
    let console = machine.console().clone();
    let before = machine.written(0)?;
    console.until("more is written", BOOT, || {
        let written = machine.written(0)? - before;
        ensure!(written >= more, "{written} bytes");
        Ok(())
    })
}
