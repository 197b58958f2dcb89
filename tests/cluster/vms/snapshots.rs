//! Snapshots and changes of a VM: all its disks return to a moment at which it ran, and grow.

use std::time::Instant;

use anyhow::{Context as _, Result, bail, ensure};
use trilith_cluster::vms::api::VmView;
use trilith_cluster::vms::storage::PROGRAM;
use trilith_protocol::volumes::snapshots::Snapshot;
use trilith_tests::lab::Lab;
use trilith_tests::quorums::PATIENCE;

use super::{LIKE, count, refused, trilith, vm};
use crate::say;

/// A VM runs, gets a snapshot, more disks and another name, and is deleted together with a snapshot.
pub(super) fn disks_return_to_a_snapshot_and_grow(lab: &Lab) -> Result<()> {
    trilith(lab, &format!("vm create s1 {LIKE} --disk 2MiB --disk 1MiB"))?;
    let since = Instant::now();
    trilith(lab, "vm snapshot s1 first")?;
    say("a snapshot of a running VM", since);
    count(lab, "s1")?;
    refused(lab, "vm snapshot s1 first", "already")?;
    refused(lab, "vm rollback --yes s1 first", "trilith vm stop s1")?;
    refused(lab, "vm set s1 --boot cd", "trilith vm stop s1")?;
    trilith(lab, "vm set s1 --label kind=test")?;

    trilith(lab, "vm stop --now s1")?;
    let off = vm(lab, "s1")?;
    let before = content(lab, &off)?;
    for disk in ["disk0", "disk1"] {
        let write = "timeout 60 rbd bench --io-type write --io-size 4096 --io-total 4096";
        lab.node("n1")?.shell(&format!("{write} --io-threads 1 machines/vm-{}-{disk}", off.id))?;
    }
    let written = content(lab, &off)?;
    ensure!(before.0 != written.0 && before.1 != written.1, "nothing was written");
    trilith(lab, "vm set s1 --cpus 2 --disk-size 4MiB --add-disk 1MiB")?;
    let since = Instant::now();
    trilith(lab, "vm rollback --yes s1 first")?;
    say("a VM returns to a snapshot", since);
    ensure!(content(lab, &off)? == before, "a disk has other content than at the snapshot");
    let size = lab.node("n1")?.shell(&format!(
        "echo '{{\"size\":{{\"volume\":\"vm-{}-disk0\"}}}}' | {PROGRAM} libvirt",
        off.id
    ))?;
    ensure!(size.contains(&(4 << 20).to_string()), "the first disk does not have 4 MiB: {size}");

    trilith(lab, "vm rename s1 s2")?;
    trilith(lab, "vm start s2")?;
    count(lab, "s2")?;
    let now = vm(lab, "s2")?.spec;
    ensure!((now.cpus, now.disks.len(), now.labels.len()) == (2, 3, 1), "{now:?}");

    trilith(lab, "vm snapshot s2")?;
    trilith(lab, "vm delete-snapshot --yes s2 first")?;
    let left: Vec<Snapshot> = serde_json::from_str(&trilith(lab, "vm snapshots --json s2")?)?;
    ensure!(left.len() == 1 && left[0].volumes.len() == 3, "{left:?}");
    trilith(lab, "vm delete --yes --purge s2")?;
    let found =
        lab.node("n1")?.shell("timeout 60 rbd group ls machines && timeout 60 rbd ls machines")?;
    ensure!(!found.contains(&off.id.to_string()), "{} is deleted, but: {found}", off.id);
    Ok(())
}

/// A volume stays or returns as requested, and is deleted before the snapshot that has it.
pub(super) fn a_volume_returns_only_on_request(lab: &Lab) -> Result<()> {
    let (node, run) = (lab.node("n1")?, |line: &str| trilith(lab, line));
    run(&format!("vm create s3 {LIKE} --stopped"))?;
    run("volume create pages --size 1MiB")?;
    run("volume attach pages s3")?;
    let taken: Vec<Snapshot> = serde_json::from_str(&run("vm snapshot s3 first --json")?)?;
    let volume = taken[0].volumes.last().context("the snapshot is empty")?;
    let both = [format!("vm-{}-disk0", vm(lab, "s3")?.id), volume.clone()];
    let each = |line: &str| -> Result<Vec<String>> {
        both.iter().map(|it| node.shell(&line.replace("NAME", it))).collect()
    };
    let digests =
        || each(&format!("{PROGRAM} libvirt export NAME 2>/dev/null | head -c 1M | sha256sum"));
    let before = digests()?;
    each(
        "timeout 60 rbd bench --io-type write --io-size 4096 --io-total 4096 --io-threads 1 machines/NAME",
    )?;
    let written = digests()?;
    ensure!(before[0] != written[0] && before[1] != written[1], "nothing was written");
    refused(lab, "vm rollback --yes s3 first", "--volumes keep")?;
    run("vm rollback --yes s3 first --volumes keep")?;
    ensure!(
        digests()? == [before[0].clone(), written[1].clone()],
        "not only the disk has returned"
    );
    run("volume resize pages 2MiB")?;
    run("vm rollback --yes s3 first --volumes rollback")?;
    ensure!(digests()? == before, "the volume has not returned");
    let size = node.shell(&format!("{PROGRAM} libvirt export {volume} | wc -c"))?;
    ensure!(size.trim() == (2 << 20).to_string(), "the volume has {size} bytes");
    run("volume detach pages --yes")?;
    run("volume delete --yes --purge pages")?;
    run("vm rollback --yes s3 first")?;
    run("vm delete --yes --purge s3")?;
    node.until("the volume is gone", PATIENCE, || {
        let found = node.shell("timeout 60 rbd ls machines")?;
        ensure!(!found.contains(volume), "{found}");
        Ok(())
    })
}

/// Creates a VM with a schedule, and takes a snapshot by hand. Returns the name of the first scheduled one.
pub(super) fn begin_a_schedule(lab: &Lab) -> Result<String> {
    trilith(lab, &format!("vm create t1 {LIKE} --snapshot-every 1m --keep-snapshots 1"))?;
    lab.node("n1")?.until("the schedule has taken a snapshot", PATIENCE, || {
        let first = names(lab)?.pop().context("there is none")?;
        trilith(lab, "vm snapshot t1 mine")?;
        Ok(first)
    })
}

/// Waits until a newer scheduled snapshot has replaced the first one.
pub(super) fn the_schedule_deletes_only_its_own_snapshots(lab: &Lab, first: &str) -> Result<()> {
    lab.node("n1")?.until("the first snapshot is replaced", PATIENCE, || {
        let names = names(lab)?;
        let [own, new] = &names[..] else { bail!("{names:?}") };
        ensure!(own == "mine" && new.starts_with("auto-") && new != first, "{names:?}");
        Ok(())
    })?;
    count(lab, "t1")?;
    trilith(lab, "vm set t1 --snapshot-every 0").map(drop)
}

fn names(lab: &Lab) -> Result<Vec<String>> {
    let all: Vec<Snapshot> = serde_json::from_str(&trilith(lab, "vm snapshots --json t1")?)?;
    Ok(all.iter().map(|snapshot| snapshot.name.to_string()).collect())
}

/// The digests of the first MiB of both disks.
pub(super) fn content(lab: &Lab, vm: &VmView) -> Result<(String, String)> {
    let digest = |disk: &str| -> Result<String> {
        let export = format!("{PROGRAM} libvirt export vm-{}-{disk} 2>/dev/null", vm.id);
        let text = lab.node("n1")?.shell(&format!("{export} | head -c 1048576 | sha256sum"))?;
        Ok(text.split_whitespace().next().context("there is no digest")?.to_owned())
    };
    Ok((digest("disk0")?, digest("disk1")?))
}
