//! Tests clones, exports and images of running VMs and of snapshots, and changes of the settings of VMs.

use std::fs;

use anyhow::{Result, ensure};
use trilith_cluster::vms::storage::PROGRAM;
use trilith_tests::counter;
use trilith_tests::lab::Lab;
use trilith_tests::quorums::PATIENCE;
use trilith_tests::scenarios::Scenarios;

use super::snapshots::content;
use super::{LIKE, SOON, cluster, count, process, refused, trilith, vm};

/// The digests of both disks of a VM.
type Content = (String, String);

#[test]
fn running_vms_and_snapshots_are_copied_and_changed() -> Result<()> {
    let mut all = Scenarios::start();
    let lab = &cluster()?;
    let earlier = origin(lab)?;
    let qemu = process(lab, &vm(lab, "origin")?)?;
    all.check("clones", clones_have_the_disks_of_their_moment(lab, &earlier));
    all.check("exports", exports_have_the_disks_of_their_moment(lab));
    all.check("the seed", other_parts_of_the_seed_stay(lab));
    all.check("images", images_outlive_their_origin(lab, &qemu));
    all.check("settings", super::settings::settings_reach_qemu_and_are_enforced(lab));
    all.finish()
}

/// Starts a VM whose second disk has got data and has grown since its snapshot. Returns the content of the snapshot.
fn origin(lab: &Lab) -> Result<Content> {
    let first = lab.node("n1")?;
    let create = format!("vm create origin {LIKE} --disk 9MiB --disk 1MiB --smbios serial=one");
    first.until("a node has room", PATIENCE, || trilith(lab, &format!("{create} --plan")))?;
    trilith(lab, &format!("{create} --stopped --protect"))?;
    trilith(lab, "vm snapshot origin empty")?;
    let off = vm(lab, "origin")?;
    let earlier = content(lab, &off)?;
    let write = "timeout 60 rbd bench --io-type write --io-size 4096 --io-total 4096";
    first
        .shell(&format!("{write} --io-pattern seq --io-threads 1 machines/vm-{}-disk1", off.id))?;
    ensure!(content(lab, &off)? != earlier, "nothing was written");
    trilith(lab, "vm set origin --disk-size 2=2MiB")?;
    trilith(lab, "vm start origin")?;
    Ok(earlier)
}

fn clones_have_the_disks_of_their_moment(lab: &Lab, earlier: &Content) -> Result<()> {
    trilith(lab, "vm clone origin new{1,2}")?;
    trilith(lab, "vm clone origin old --snapshot empty --stopped")?;
    refused(lab, "vm clone origin other --snapshot full", "there is no snapshot")?;
    let (new, present) = (vm(lab, "new2")?, content(lab, &vm(lab, "origin")?)?);
    ensure!(content(lab, &new)? == present, "the clone differs from the running VM");
    ensure!(content(lab, &vm(lab, "old")?)? == *earlier, "the clone differs from the snapshot");
    ensure!(!new.spec.protect && new.spec.hardware.smbios.serial.is_none(), "{:?}", new.spec);
    count(lab, "new1")?;
    trilith(lab, "vm delete --yes --purge new{1,2} old").map(drop)
}

fn exports_have_the_disks_of_their_moment(lab: &Lab) -> Result<()> {
    let folder = lab.scratch()?;
    for more in ["now.img --all-disks", "then.img --snapshot empty --disk 2"] {
        trilith(lab, &format!("vm export origin --output {}/{more}", folder.path().display()))?;
    }
    let read = |name: &str| fs::read(folder.path().join(name));
    let mut expected = counter::disk();
    expected.resize(9 << 20, 0);
    ensure!(read("now-1.img")? == expected, "the first disk lacks the content of its image");
    let second = read("now-2.img")?;
    ensure!(second.len() == 2 << 20 && second.iter().any(|it| *it != 0), "the second disk is old");
    ensure!(read("then.img")? == vec![0_u8; 1 << 20], "the file differs from the snapshot");
    Ok(())
}

fn other_parts_of_the_seed_stay(lab: &Lab) -> Result<()> {
    let folder = lab.scratch()?;
    let file = folder.path().join("text");
    for (flag, text) in [("user-data", "#!/bin/sh\n# mark-a\n"), ("network-config", "# mark-b\n")] {
        fs::write(&file, text)?;
        trilith(lab, &format!("vm seed origin --yes --{flag} {}", file.display()))?;
    }
    fs::write(&file, "dhcp")?;
    refused(
        lab,
        &format!("vm seed origin --network-config {}", file.display()),
        "no network configuration",
    )?;
    let export = format!("{PROGRAM} libvirt export vm-{}-seed", vm(lab, "origin")?.id);
    let found = lab.node("n1")?.shell(&format!("{export} | grep -ao 'mark-[ab]' | sort"))?;
    ensure!(found.trim() == "mark-a\nmark-b", "{found}");
    Ok(())
}

fn images_outlive_their_origin(lab: &Lab, qemu: &str) -> Result<()> {
    let image = trilith(lab, "vm to-image origin now --json")?;
    trilith(lab, "vm to-image origin then --snapshot empty")?;
    refused(lab, "vm to-image origin now", "there is an image now already")?;
    let first = lab.node("n1")?;
    let export = format!("{PROGRAM} libvirt export vm-{}-disk0", vm(lab, "origin")?.id);
    let digest = first.shell(&format!("{export} | sha256sum | cut -c -64"))?;
    ensure!(image.contains(digest.trim()), "{image} lacks the digest {digest}");
    first.until("all temporary snapshots are deleted", SOON, || {
        let listed = trilith(lab, "vm snapshots origin")?;
        ensure!(listed.lines().count() == 2 && listed.contains("empty"), "{listed}");
        Ok(())
    })?;
    ensure!(process(lab, &vm(lab, "origin")?)? == qemu, "the origin was restarted");
    trilith(lab, "vm set origin --protect=off")?;
    trilith(lab, "vm delete --yes --purge origin")?;
    let left = first.shell("timeout 60 rbd trash ls --all machines")?;
    ensure!(left.trim().is_empty(), "a copy depends on {left}");
    for name in ["now", "then"] {
        trilith(lab, &format!("vm create {name} {}", LIKE.replace("counter", name)))?;
        count(lab, name)?;
    }
    trilith(lab, "vm delete --yes --purge now then").map(drop)
}
