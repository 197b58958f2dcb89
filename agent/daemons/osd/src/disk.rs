//! Reads the content of a disk. A read error is reported, so that such a disk never counts as blank.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use anyhow::{Context as _, Result};
use serde::Deserialize;
use trilith_disks::block::Device;
use trilith_disks::{erase, exec};
use trilith_node::ceph::osds::activation::{Content, Partition};
use trilith_node::ceph::osds::label::{BEGINNING, Label, encrypted, uuids};

/// A device in the output of lsblk.
#[derive(Deserialize)]
struct Listed {
    name: String,
    #[serde(rename = "type")]
    kind: Option<String>,
    /// Null if there is no mount point.
    #[serde(default)]
    mountpoints: Vec<Option<String>>,
    #[serde(default)]
    children: Vec<Listed>,
}

/// The output of lsblk.
#[derive(Deserialize)]
struct List {
    #[serde(rename = "blockdevices")]
    devices: Vec<Listed>,
}

/// Returns the label of the OSD on a disk. `None`: there is no readable label.
pub(crate) fn label(device: &str) -> Result<Option<Label>> {
    let Some(text) = exec::answer("ceph-bluestore-tool", &["show-label", "--dev", device])? else {
        return Ok(None);
    };
    // The label contains the OSD's key, which must not get into an error message.
    Label::parse(&text).ok().context("cannot parse the output of ceph-bluestore-tool")
}

/// Reads the first two blocks of a device.
pub(crate) fn beginning(device: &str) -> Result<Vec<u8>> {
    blocks_at(device, 0)
}

/// Reads two blocks at this position in bytes.
pub(crate) fn blocks_at(device: &str, position: u64) -> Result<Vec<u8>> {
    let mut beginning = vec![0; BEGINNING];
    File::open(device)
        .and_then(|disk| disk.read_exact_at(&mut beginning, position))
        .with_context(|| format!("cannot read {device}"))?;
    Ok(beginning)
}

/// Returns the content of a partition for an OSD. Signatures do not count: they can be older than the partition.
pub(crate) fn of_partition(device: &str) -> Result<Content> {
    let mut content = content(&std::fs::canonicalize(device)?.to_string_lossy())?;
    content.signatures.clear();
    content.uuids.extend(encrypted(&beginning(device)?));
    Ok(content)
}

/// Returns all other content of a disk.
pub(crate) fn content(device: &str) -> Result<Content> {
    let beginning = beginning(device)?;
    let signatures = exec::output("wipefs", &["--noheadings", "--output", "TYPE", device])?;
    let list = exec::output("lsblk", &["--json", "--output", "NAME,TYPE,MOUNTPOINTS", device])?;
    let read_only = exec::output("blockdev", &["--getro", device])?;
    Ok(Content {
        read_only: read_only.trim() != "0",
        signatures: signatures.split_whitespace().map(str::to_owned).collect(),
        begins_blank: beginning.iter().all(|byte| *byte == 0),
        uuids: uuids(&beginning),
        users: users(&list, device)?,
        partitions: partitions(device)?,
    })
}

/// Reads the partitions of a disk, whether the kernel shows them or not.
fn partitions(device: &str) -> Result<Vec<Partition>> {
    let disk = Device::at(Path::new(device))?;
    let size = disk.about().size;
    let mut all = Vec::new();
    for erase::Entry { bytes, kind, label } in erase::entries(&disk)? {
        // A table that was copied from a larger disk has partitions behind the end.
        let is_there = size.saturating_sub(bytes.start) >= BEGINNING as u64;
        let beginning = if is_there { blocks_at(device, bytes.start)? } else { Vec::new() };
        let uuids = uuids(&beginning).into_iter().chain(encrypted(&beginning)).collect();
        all.push(Partition { kind, label, uuids });
    }
    Ok(all)
}

/// Returns the mount points and holders of a disk and its partitions.
fn users(list: &str, device: &str) -> Result<Vec<String>> {
    let list: List = serde_json::from_str(list).context("cannot parse the output of lsblk")?;
    let mut users = Vec::new();
    let mut left = list.devices;
    while let Some(listed) = left.pop() {
        let is_disk = Path::new(device).file_name().is_some_and(|it| it == listed.name.as_str());
        if !is_disk && listed.kind.as_deref() != Some("part") {
            users.push(listed.name);
        }
        users.extend(listed.mountpoints.into_iter().flatten());
        left.extend(listed.children);
    }
    Ok(users)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_holders_and_mount_points_are_users_of_a_disk() {
        let free = r#"{"blockdevices": [{"name":"sda", "mountpoints":[null]}]}"#;
        assert!(users(free, "/dev/sda").unwrap().is_empty());
        let used = r#"{"blockdevices": [{"name":"sda", "mountpoints":[null], "children": [
            {"name":"sda1", "type":"part", "mountpoints":["/srv"]},
            {"name":"sda2", "type":"part", "mountpoints":[null]},
            {"name":"sda3", "type":"part", "children": [{"name":"pve-root", "type":"lvm"}]}]}]}"#;
        assert_eq!(users(used, "/dev/sda").unwrap(), ["pve-root", "/srv"]);
        assert!(users("{}", "/dev/sda").is_err());
    }
}
