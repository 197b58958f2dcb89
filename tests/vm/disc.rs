//! Tests an installation disc that stays in its drive, and from which the firmware boots first: it must install the
//! node only once.

use anyhow::{Result, ensure};
use trilith_lifecycle::install::TIMES;
use trilith_tests::artifact;
use trilith_tests::command::run;
use trilith_tests::installed::digest;
use trilith_tests::machine::{BOOT, Bus, Content, Disk, Hardware, REACTION};
use trilith_tests::network::Network;
use trilith_tests::node::Node;

use crate::install::{SIZE, TARGET, cluster, identity, runs_from, wait_installed};

/// The second boot from the disc starts the installed disk and changes nothing. The disc of another cluster is refused,
/// although it has a node that matches this VM.
#[test]
fn a_disc_in_the_drive_installs_a_node_only_once() -> Result<()> {
    let network = Network::isolate()?;
    let cluster = cluster()?;
    let mut disc = Disk::medium(cluster.medium(&artifact::image()?)?, Bus::Optical);
    let mut target = Disk::empty(TARGET, Bus::Sata, SIZE);
    (disc.place, target.place) = (Some(0), Some(1));
    let mut spec = Node::spec(&network, &cluster, 1)?;
    spec.disks = vec![disc, target];
    let mut node = Node::switch_on(Hardware::assemble(spec)?, &cluster, 1)?;
    wait_installed(&mut node)?;
    node.wait_booted()?;
    // The firmware puts the disc before the node's own boot entries at each start, which is the case under test.
    runs_from(&node, "sda")?;
    let before = identity(&node)?;
    eprintln!("identity of the node:\n{before}");

    the_disc_boots_the_installed_disk(&mut node)?;
    ensure!(identity(&node)? == before, "it is another one now: {}", identity(&node)?);
    another_clusters_disc_is_refused(node.kill())
}

/// The same with a disc of `trilith usb --discover`. It has no node bundle: the server gets that from `trilith apply`.
#[test]
fn a_disc_without_bundles_boots_the_installed_disk() -> Result<()> {
    let network = Network::isolate()?;
    let cluster = cluster()?;
    let disc = cluster.file().with_file_name("disc.iso");
    run(cluster.usb(&artifact::image()?, &disc)?.arg("--discover"))?;
    let mut disc = Disk::medium(disc, Bus::Optical);
    let mut target = Disk::empty(TARGET, Bus::Sata, SIZE);
    (disc.place, target.place) = (Some(0), Some(1));
    let mut spec = Node::spec(&network, &cluster, 1)?;
    spec.disks = vec![disc, target];
    let mut node = Node::switch_on(Hardware::assemble(spec)?, &cluster, 1)?;
    let console = node.console();
    console.wait("waiting to be found by `trilith discover`", BOOT)?;
    let text = console.until("it is installed", REACTION, || {
        run(&mut cluster.apply(&["--install", "--detach"])?)
    })?;
    ensure!(text.contains("new servers:"), "{text}");
    node.machine().wait_reset(BOOT)?;
    node.wait_booted()?;
    runs_from(&node, "sda")?;
    the_disc_boots_the_installed_disk(&mut node)?;
    runs_from(&node, "sda")
}

/// Reboots a node whose firmware boots the disc first.
fn the_disc_boots_the_installed_disk(node: &mut Node<'_>) -> Result<()> {
    let mark = node.console().mark();
    node.reboot()?;
    eprintln!("rebooted with the disc in its drive");
    node.machine().wait_reset(BOOT)?;
    let said = node.console().since(mark);
    ensure!(said.contains("booted from a medium"), "it did not start from the disc");
    ensure!(!said.contains("dividing") && !said.contains("copying"), "it was installed again");
    node.wait_booted_after(node.console().mark())?;
    eprintln!("the disc has booted the installed disk without installing again");
    Ok(())
}

/// If the firmware forgets the node's boot entries, it boots the disc every time. The installer stops setting the boot
/// entry after some tries, and reports what the operator can do.
#[test]
fn firmware_that_forgets_boot_entries_causes_no_boot_loop() -> Result<()> {
    let network = Network::isolate()?;
    let cluster = cluster()?;
    let mut disc = Disk::medium(cluster.medium(&artifact::image()?)?, Bus::Optical);
    // The target disk has no position in the boot order, so OVMF removes its boot entries.
    disc.place = Some(0);
    let mut spec = Node::spec(&network, &cluster, 1)?;
    spec.disks = vec![disc, Disk::empty(TARGET, Bus::Sata, SIZE)];
    let mut node = Node::switch_on(Hardware::assemble(spec)?, &cluster, 1)?;
    wait_installed(&mut node)?;
    for start in 2..=TIMES {
        node.machine().wait_reset(BOOT)?;
        eprintln!("the boot entry was set {start} times, and the firmware still boots the disc");
    }
    let why = node.console().wait("remove the medium", BOOT)?;
    eprintln!("{why}");
    Ok(())
}

fn another_clusters_disc_is_refused(mut hardware: Hardware) -> Result<()> {
    let other = cluster()?;
    hardware.spec.disks[0].content = Content::Fixed(other.medium(&artifact::image()?)?);
    let before = digest(&hardware.file(TARGET)?)?;
    let node = Node::switch_on(hardware, &other, 1)?;
    let why = node.console().wait("fits the rule, and its /var is that of node", BOOT)?;
    eprintln!("a disc of another cluster: {why}");
    let hardware = node.kill();
    ensure!(digest(&hardware.file(TARGET)?)? == before, "the disk was written to");
    Ok(())
}
