//! Tests the installation of a node from a USB stick: only the selected disk is changed, and the node then boots
//! without the stick.

use std::time::Instant;

use anyhow::{Result, ensure};
use trilith_tests::artifact;
use trilith_tests::cluster::Cluster;
use trilith_tests::installed::{Found, digest, is_untouched, look, make_osd};
use trilith_tests::machine::{BOOT, Bus, Disk, Hardware, REACTION};
use trilith_tests::network::Network;
use trilith_tests::node::Node;
use trilith_tests::scenarios::Scenarios;

use crate::clock::a_clock_behind_the_saved_time_is_stepped;
use crate::nested::the_power_button_gives_a_vm_its_time;

/// The serial number of the disk that the cluster file selects.
pub(crate) const TARGET: &str = "TARGET";
/// The size of a disk that is large enough for an installation, in GiB.
pub(crate) const SIZE: u32 = 32;

/// The example cluster, with the system disk [`TARGET`] and without OSDs.
pub(crate) fn cluster() -> Result<Cluster> {
    let cluster = Cluster::sample(&artifact::cluster("homelab.yaml"))?;
    cluster.install_on(TARGET)?;
    Ok(cluster)
}

/// The installer selects one of three disks: an NVMe drive with 4 KiB sectors, next to a blank disk and a real OSD.
/// Later a second disk contains the same release, and the node still runs from its own disk.
#[test]
fn a_stick_installs_only_the_selected_disk() -> Result<()> {
    let mut all = Scenarios::start();
    let network = Network::isolate()?;
    let cluster = cluster()?;
    cluster.edit(|file| file["nodes"][0]["links"]["lan"]["card"]["gro"] = false.into())?;
    let mut target = Disk::empty(TARGET, Bus::Nvme, SIZE);
    target.sector = 4096;
    let mut spec = Node::spec(&network, &cluster, 1)?;
    spec.disks = vec![
        Disk::medium(cluster.medium(&artifact::image()?)?, Bus::Usb),
        Disk::empty("BLANK", Bus::Sata, SIZE),
        Disk::empty("OSD", Bus::Virtio, 8),
        target,
    ];
    let hardware = Hardware::assemble(spec)?;
    make_osd(&hardware.file("OSD")?)?;
    let osd = digest(&hardware.file("OSD")?)?;

    let mut node = Node::switch_on(hardware, &cluster, 1)?;
    all.require("the installation ends", wait_installed(&mut node))?;
    let mut hardware = node.kill();
    all.check("only the selected disk is written", only_the_target_is_written(&hardware, &osd));

    hardware.pull("MEDIUM")?;
    hardware.spec.disks.push(Disk::of(artifact::image()?));
    let mut node = Node::switch_on(hardware, &cluster, 1)?;
    all.require("it boots without the stick", node.wait_booted())?;
    all.check("it runs from its own disk", runs_from(&node, "nvme0n1"));
    all.check("the firmware has its boot entries", the_firmware_starts_it_four_times(&node));
    all.check("removed boot entries are restored", boot_entries_are_restored(&node));
    all.check("its addresses answer", node.ping_all());
    // Containers cannot show the following. They share this boot, which takes minutes.
    all.check("the card has its settings", the_card_has_its_settings(&node));
    all.check("a clock is stepped", a_clock_behind_the_saved_time_is_stepped(&node));
    all.check("the power button waits for a VM", the_power_button_waits(&mut node));
    all.finish()
}

fn only_the_target_is_written(hardware: &Hardware, osd: &str) -> Result<()> {
    ensure!(look(hardware.disk(TARGET)?, &hardware.file(TARGET)?)? == Found::Release);
    ensure!(digest(&hardware.file("OSD")?)? == osd, "the OSD was written to");
    ensure!(is_untouched(&hardware.file("BLANK")?)?, "the blank disk was written to");
    Ok(())
}

fn boot_entries_are_restored(node: &Node<'_>) -> Result<()> {
    node.ssh(
        "cd /sys/firmware/efi/efivars && chattr -i BootOrder-* Boot000* && rm BootOrder-* && \
         rm $(grep --text --files-with-matches --max-count=1 T.r.i.l.i.t.h Boot000* | tail -n 1) && \
         systemctl start trilith-boot-entries.service",
    )?;
    the_firmware_starts_it_four_times(node)
}

fn the_card_has_its_settings(node: &Node<'_>) -> Result<()> {
    let features = node
        .ssh("for it in /sys/class/net/*/device; do ethtool -k $(basename $(dirname $it)); done")?;
    ensure!(features.contains("generic-receive-offload: off"), "{features}");
    Ok(())
}

fn the_power_button_waits(node: &mut Node<'_>) -> Result<()> {
    // The node has no quorum, so this VM has no record.
    let definition = "<domain type='qemu'><name>two</name><memory unit='MiB'>16</memory><os><type>hvm</type></os></domain>";
    let create = format!("echo \"{definition}\" >/run/two.xml && virsh create /run/two.xml");
    node.console().until("a VM runs", REACTION, || node.ssh(&create))?;
    the_power_button_gives_a_vm_its_time(node)
}

/// Waits until the installation is complete and the VM reboots.
pub(crate) fn wait_installed(node: &mut Node<'_>) -> Result<()> {
    let start = Instant::now();
    let seconds = || start.elapsed().as_secs_f64();
    node.console().wait("dividing it into partitions", BOOT)?;
    eprintln!("the installation begins {:.0} s after power-on", seconds());
    // The VM has already reset once if the firmware got new keys.
    node.machine().qmp().forget_events();
    node.machine().wait_reset(BOOT)?;
    eprintln!("installed {:.0} s after power-on", seconds());
    Ok(())
}

/// Checks that root and /var are on this disk, and that no unit has failed.
pub(crate) fn runs_from(node: &Node<'_>, disk: &str) -> Result<()> {
    let var = node.var()?;
    ensure!(var.starts_with(&format!("/dev/{disk}")) && var.ends_with(" ext4"), "/var is {var}");
    let root = node.ssh("ls /sys/block/$(basename $(readlink -f /dev/mapper/root))/slaves")?;
    ensure!(root.lines().all(|slave| slave.starts_with(disk)), "the root is on {root}");
    node.no_unit_has_failed()?;
    eprintln!("it runs from {disk}: /var is {var}");
    Ok(())
}

/// The size of the file system in /var, in GiB.
pub(crate) fn size_of_var(node: &Node<'_>) -> Result<u64> {
    let said = node.ssh("df --output=size --block-size=GiB /var | tail -n 1")?;
    Ok(said.trim().trim_end_matches("GiB").parse()?)
}

/// Waits until the first four entries of the firmware's boot order are the node's own.
pub(crate) fn the_firmware_starts_it_four_times(node: &Node<'_>) -> Result<()> {
    let script = r#"set -e
        cd /sys/firmware/efi/efivars
        for number in $(cat BootOrder-* | tail -c +5 | od -An -v -t x2 -w2 | head -n 4 | tr a-f A-F); do
            cat "Boot$number"-* | tail -c +5 | tr -d '\0' | tr -c '[:print:]' ' ' | grep -o 'Trilith [0-9]'
        done"#;
    let expected = ["Trilith 1", "Trilith 2", "Trilith 3", "Trilith 4"];
    let all = || node.ssh("ls /sys/firmware/efi/efivars");
    node.console().until("the firmware has four boot entries for it", REACTION, || {
        let names = node.ssh(script)?;
        ensure!(names.lines().eq(expected), "the order is {names:?} of {:?}", all());
        Ok(())
    })
}

/// The properties that must survive reboots and reinstallations: machine ID, name, addresses, host key.
pub(crate) fn identity(node: &Node<'_>) -> Result<String> {
    node.ssh(
        "cat /etc/machine-id; hostname; ip -br address show scope global; \
         ssh-keygen -l -f /run/trilith/ssh/ssh_host_ed25519_key",
    )
}
