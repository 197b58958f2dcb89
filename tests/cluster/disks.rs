//! Tests the creation of OSDs: a disk that is not blank needs the operator's permission by name, OSDs of this cluster
//! are never overwritten, and the creation continues by itself after a power cut.

use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use trilith_tests::command::run;
use trilith_tests::lab::{Container, Lab};
use trilith_tests::quorums::{PATIENCE, ceph, coordinators, subject};

use crate::say;

mod health; // disks that fail slowly, and the retirement of a node
mod layouts; // each layout loses its disk

/// The name of the disk below /dev/disk/by-id, which the cluster file uses.
const NAME: &str = "lab-osd0";

/// The folder of a script that replaces `ceph-osd` until the next boot, and never ends.
const HOLD: &str = "/run/hold";

/// A node's disk, accessed from the host.
pub(crate) struct Disk {
    path: PathBuf,
}

impl Disk {
    fn of(node: &Container<'_>) -> Result<Self> {
        Ok(Self { path: node.disks().next().context("no disk")?.to_owned() })
    }

    /// Creates a file system on the node's disk, as foreign data.
    pub(crate) fn used(node: &Container<'_>) -> Result<(Self, Vec<u8>)> {
        let disk = Self::of(node)?;
        run(Command::new("mkfs.ext4").args(["-q", "-F"]).arg(&disk.path))?;
        let content = disk.begin()?;
        Ok((disk, content))
    }

    /// The first MiB of the disk.
    fn begin(&self) -> Result<Vec<u8>> {
        let mut content = vec![0; 1 << 20];
        File::open(&self.path)?.read_exact(&mut content)?;
        Ok(content)
    }

    fn overwrite(&self, content: &[u8]) -> Result<()> {
        let disk = File::options().write(true).open(&self.path)?;
        disk.write_all_at(content, 0)?;
        Ok(disk.sync_all()?)
    }

    /// Checks that the disk has an OSD label with this text.
    fn label_has(&self, words: &[u8]) -> Result<()> {
        let begin = self.begin()?;
        let found = begin[..LABEL].windows(words.len()).any(|some| some == words);
        ensure!(found, "the label does not have {}", String::from_utf8_lossy(words));
        Ok(())
    }
}

/// The length of an OSD's label in bytes.
const LABEL: usize = 4096;
/// The beginning of the label, which is written first.
const FIRST: &[u8] = b"bluestore block device";
/// The end of the label, which is written last.
const LAST: &[u8] = b"ready";

/// The disk of this node had foreign data, so the cluster formed without it.
pub(crate) fn disks_are_taken_by_name_and_outlive_power_cuts(
    lab: &Lab,
    node: &Container<'_>,
    (disk, before): &(Disk, Vec<u8>),
) -> Result<()> {
    let begin = Instant::now();
    left_alone(node, "not blank: ext4")?;
    ensure!(disk.begin()? == *before, "it was written to");
    hold(node)?;
    lab.cluster().edit(|file| {
        file["node_defaults"]["osds"][0]["overwrite"] = vec![NAME].into();
    })?;
    lab.deliver_to(node)?;
    node.until("its OSD is about to be made", PATIENCE, || {
        node.shell(&format!("test -e {HOLD}/reached"))
    })?;
    say("the named disk is about to be overwritten", begin);
    let monitor = lab.node(coordinators(lab)?[0])?;
    ensure!(osds(&monitor)?.iter().filter(|state| state.contains(&"new".into())).count() == 1);
    lab.kill(node.name())?;
    for (what, words) in [("its OSD has begun to be made", FIRST), ("its OSD is made", LAST)] {
        lab.start(node.name())?;
        node.until(what, PATIENCE, || disk.label_has(words))?;
        lab.kill(node.name())?;
        ensure!(
            words == LAST || disk.label_has(LAST).is_err(),
            "it was made before the power went"
        );
    }
    lab.start(node.name())?;
    ceph::osds_are_active(node)?;
    ceph::storage_serves(lab, &coordinators(lab)?, lab.names().len())?;
    let osds = osds(&monitor)?;
    ensure!(osds.len() == lab.names().len(), "some are left over: {osds:?}");
    say("an OSD is created despite three power cuts", begin);
    a_broken_label_is_no_blank_disk(lab, node, disk)
}

/// The agent must not treat an OSD with a broken label as blank, even though the cluster file still allows it to
/// overwrite the disk.
fn a_broken_label_is_no_blank_disk(lab: &Lab, node: &Container<'_>, disk: &Disk) -> Result<()> {
    let begin = Instant::now();
    // The folder of an OSD whose disk is gone.
    let former = "/var/lib/ceph/osd/ceph-99";
    node.shell(&format!("mkdir {former}"))?;
    lab.kill(node.name())?;
    let whole = disk.begin()?;
    // Overwrites the label and its copy in the next block.
    disk.overwrite(&[0xa5; 2 * LABEL])?;
    let broken = disk.begin()?;
    lab.start(node.name())?;
    left_alone(node, "of this cluster, and its label cannot be read")?;
    ensure!(disk.begin()? == broken, "it was written to");
    disk.overwrite(&whole[..2 * LABEL])?;
    ceph::osds_are_active(node)?;
    node.shell(&format!("test ! -e {former}")).context("the folder of a former OSD is left")?;
    say("an OSD with a broken label is left alone, and works once repaired", begin);
    Ok(())
}

fn left_alone(node: &Container<'_>, reason: &str) -> Result<()> {
    node.wait_status(&format!("its disk is left alone, being {reason}"), PATIENCE, |status| {
        let state = subject(status, "osds").map(|osds| osds.state.to_string());
        state.is_ok_and(|state| state.contains(reason) && state.contains("the disk is not changed"))
    })
    .map(drop)
}

/// Makes the creation of an OSD hang before it writes to the disk, until the node is switched off.
fn hold(node: &Container<'_>) -> Result<()> {
    let drop_in = "/run/systemd/system/trilith-osd@.service.d";
    node.shell(&format!(
        "mkdir -p {HOLD} {drop_in}
         printf '#!/bin/sh\n: > {HOLD}/reached\nexec sleep infinity\n' > {HOLD}/ceph-osd
         chmod +x {HOLD}/ceph-osd
         printf '[Service]\nEnvironment=PATH={HOLD}:/usr/sbin:/usr/bin:/sbin:/bin\n' > {drop_in}/hold.conf
         systemctl daemon-reload"
    ))
    .map(drop)
}

/// The states of all OSDs in Ceph's OSD map.
fn osds(monitor: &Container<'_>) -> Result<Vec<Vec<String>>> {
    let map = ceph::ask(monitor, "osd dump")?;
    let all = map["osds"].as_array().context("no OSDs")?;
    let states = |osd: &serde_json::Value| {
        let states = osd["state"].as_array().into_iter().flatten();
        states.filter_map(|state| Some(state.as_str()?.to_owned())).collect()
    };
    Ok(all.iter().map(states).collect())
}

/// The number of crashes after which an OSD stays down.
const CRASHES: usize = 5;

/// An OSD that crashes repeatedly stays down until the operator starts it, so that Ceph recreates its copies on other
/// OSDs.
pub(crate) fn an_osd_that_crashes_stays_down_until_it_is_started(
    lab: &Lab,
    node: &Container<'_>,
) -> Result<()> {
    let begin = Instant::now();
    let monitor = lab.node(coordinators(lab)?[0])?;
    let interval = "ceph config set mon mon_osd_down_out_interval";
    monitor.shell(&format!("{interval} 5"))?;
    let number = node.shell("sed -n 's/^osd //p' /run/trilith/osds/disk-*/state")?;
    let unit = format!("ceph-osd@{}.service", number.trim());
    for _ in 0..CRASHES {
        ceph::osds_are_active(node)?;
        let pid = node.until("the OSD runs", PATIENCE, || node.main_pid(&unit))?;
        node.shell(&format!("kill -ABRT {pid}"))?;
        node.until("the OSD has ended", PATIENCE, || {
            ensure!(node.main_pid(&unit).ok() != Some(pid));
            Ok(())
        })?;
    }
    let start = format!("systemctl start {}", unit.trim_end_matches(".service"));
    node.wait_status("its OSD stays down, and the start command is shown", PATIENCE, |status| {
        subject(status, "osds").is_ok_and(|osds| osds.state.to_string().contains(&start))
    })?;
    node.until("its data is recreated on other OSDs", PATIENCE, || {
        let map = ceph::ask(&monitor, "osd dump")?;
        let mut osds = map["osds"].as_array().context("no OSDs")?.iter();
        let number: u64 = number.trim().parse()?;
        ensure!(osds.any(|osd| osd["osd"] == number && osd["in"] == 0));
        Ok(())
    })?;
    ensure!(node.property(&unit, "ActiveState")? != "active", "it was started again");
    say("an OSD that crashed five times is down and out", begin);
    node.shell(&start)?;
    ceph::osds_are_active(node)?;
    monitor.shell(&format!("{interval} 600")).map(drop)
}
