//! Tests the installation of a server whose disks another system has used, from `trilith discover` to its second boot.
//! The system disk is behind a RAID controller.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::SystemTime;

use anyhow::{Result, ensure};
use trilith_lifecycle::efi::entries::NETWORK_FIRST;
use trilith_lifecycle::install::progress::INSTALLED;
use trilith_tests::artifact;
use trilith_tests::cluster::Cluster;
use trilith_tests::command::{attempt, run};
use trilith_tests::installed::make_osd;
use trilith_tests::loops::Loop;
use trilith_tests::machine::{BOOT, Bus, Disk, Hardware, Machine, REACTION, in_tools};
use trilith_tests::network::Network;
use trilith_tests::node::Node;
use trilith_tests::scenarios::Scenarios;

use crate::install::{SIZE, TARGET, cluster, runs_from};

/// Creates an array on two partitions and stops it: the host may have no driver for that. Then udev sees all disks anew,
/// as in a boot. The last command counts the volumes and arrays that use the old partitions.
const ARRAY: (&str, &str) = (
    "trilith-boot-installed.service",
    "[Service]\nTimeoutStartSec=infinity\nStandardError=journal+console\nExecStartPre=+/bin/sh -ec '\
     trap \"echo the script has ended >/dev/ttyS0\" EXIT; \
     udevadm wait --timeout=300 /dev/disk/by-partlabel/old2 /dev/disk/by-partlabel/old3; \
     cd /dev/disk; modprobe raid1; \
     mdadm --create /dev/md9 --run --assume-clean --bitmap=none --homehost=old --metadata=1.2 --level=1 --raid-devices=2 \
     /dev/disk/by-partlabel/old2 /dev/disk/by-partlabel/old3; \
     until mdadm --stop /dev/md9; do sleep 1; done; \
     udevadm trigger --action=add --subsystem-match=block --settle; \
     udevadm settle --timeout=600; \
     echo old partitions have $$(for it in by-partlabel/old*; do \
     ls /sys/class/block/$$(basename $$(readlink $$it))/holders; done | wc -l) holders >/dev/ttyS0'\n",
);

/// The commands that create a group of LVM with a volume on a device. LVM sees no other device.
pub(crate) fn volume_group(device: &str) -> String {
    let alone =
        format!("-q --devices {device} --driverloaded n --config 'backup {{backup=0 archive=0}}'");
    format!(
        "vgcreate {alone} old {device}
         lvcreate {alone} --activate n --zero n --size 16M --name root old"
    )
}

#[test]
fn a_refused_server_is_installed_by_a_second_apply() -> Result<()> {
    let mut all = Scenarios::start();
    let network = Network::isolate()?;
    let (cluster, image) = (cluster()?, artifact::image()?);
    cluster.edit(|file| file["nodes"][0]["network_boot_first"] = true.into())?;
    let medium = cluster.file().with_file_name("medium.raw");
    run(cluster.usb(&image, &medium)?.arg("--discover"))?;
    let mut spec = Node::spec(&network, &cluster, 1)?;
    spec.disks = vec![
        Disk::medium(medium, Bus::Usb),
        Disk::empty(TARGET, Bus::Megaraid, SIZE),
        Disk::empty("OSD", Bus::Nvme, SIZE),
    ];
    spec.drop_ins.push(ARRAY);
    let hardware = Hardware::assemble(spec)?;
    let disk = hardware.file(TARGET)?;
    use_up(&disk)?;
    make_osd(&hardware.file("OSD")?)?;

    let mut node = Node::switch_on(hardware, &cluster, 1)?;
    node.console().wait("waiting to be found by `trilith discover`", BOOT)?;
    node.console().wait("the script has ended", REACTION)?;
    let before = written(&disk)?;
    all.check(
        "nothing is activated",
        has(&node.console().since(0), &["partitions have 0 holders"]),
    );
    all.check("discover names the leftovers", discover(&cluster, node.machine()));
    all.check("the plan names the refusal", plan(&cluster, "refused as `system_disk`"));
    all.check("apply is refused, and writes nothing", refused(&cluster, &disk, before));
    cluster.edit(|file| file["nodes"][0]["wipe"] = vec![TARGET].into())?;
    all.check("the plan names what is erased", plan(&cluster, "`wipe` erases all of it"));
    node.machine().qmp().forget_events();
    all.check("a second apply installs", installed(&cluster));
    all.require("the server restarts", node.machine().wait_reset(REACTION))?;
    all.check("it boots from the controller", second_boot(node.kill(), &cluster, &image));
    all.finish()
}

/// Gives a disk three partitions, the first with a volume that LVM would activate.
fn use_up(file: &Path) -> Result<()> {
    let script = |text: String| run(in_tools("sh", &[])?.arg("-ec").arg(text));
    let disk = Loop::new(file, 512)?;
    let lines = [1, 2, 3].map(|number| format!("size=64MiB,name=old{number}")).join("\n");
    script(format!("echo '{lines}' | sfdisk -q --label gpt {}", disk.path().display()))?;
    disk.look(3);
    script(volume_group(&disk.partition(1))).map(drop)
}

fn written(file: &Path) -> Result<SystemTime> {
    Ok(fs::metadata(file)?.modified()?)
}

fn has(text: &str, parts: &[&str]) -> Result<()> {
    ensure!(parts.iter().all(|part| text.contains(part)), "not all of {parts:?} are in: {text}");
    Ok(())
}

fn discover(cluster: &Cluster, server: &Machine) -> Result<()> {
    let found = || run(&mut cluster.discover(&[])?);
    let text = server.console().until("the server is found", REACTION, found)?;
    eprintln!("{text}");
    has(&text, &["holds LVM (sd", "mdraid (sd", "holds Ceph"])
}

/// Runs `trilith apply` until its search finds the server, which a slow one may miss. The command itself waits without
/// a limit for an installer that hangs.
fn apply(cluster: &Cluster, words: &[&str]) -> Result<(bool, String)> {
    let mut tries = 0;
    loop {
        let (apply, mut limited) = (cluster.apply(words)?, Command::new("timeout"));
        limited.arg((BOOT * 2).as_secs().to_string()).arg(apply.get_program());
        let (is_done, text) = attempt(limited.args(apply.get_args()))?;
        eprintln!("{text}");
        tries += 1;
        if text.contains("new servers:") || tries == 5 {
            return Ok((is_done, text));
        }
    }
}

fn plan(cluster: &Cluster, effect: &str) -> Result<()> {
    has(&apply(cluster, &["--plan"])?.1, &["holds LVM (sd", "mdraid (sd", effect])
}

fn refused(cluster: &Cluster, disk: &Path, before: SystemTime) -> Result<()> {
    let (is_done, text) = apply(cluster, &["--install"])?;
    ensure!(!is_done, "the command has succeeded");
    has(&text, &["not installed", "LVM2_member", "linux_raid_member", "the server waits"])?;
    ensure!(written(disk)? == before, "the disk was changed");
    Ok(())
}

fn installed(cluster: &Cluster) -> Result<()> {
    let (is_done, text) = apply(cluster, &["--install", "--detach"])?;
    ensure!(is_done, "the command has failed");
    has(&text, &[INSTALLED, "hv1: restarts"])
}

/// The firmware has no driver for the controller, so it gets the UKI from QEMU.
fn second_boot(mut hardware: Hardware, cluster: &Cluster, image: &Path) -> Result<()> {
    hardware.pull("MEDIUM")?;
    hardware.spec.drop_ins.retain(|it| *it != ARRAY);
    hardware.spec.uki = Some(image.with_extension("efi"));
    let node = Node::switch_on(hardware, cluster, 1)?;
    node.wait_booted()?;
    node.ssh(&format!("test -e /var/lib/trilith/{NETWORK_FIRST}"))?;
    runs_from(&node, "sda")
}
