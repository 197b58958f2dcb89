//! Reads the content of a disk. A read error is reported, so that such a disk never counts as blank.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use anyhow::{Context as _, Result};
use serde::Deserialize;
use trilith_core::node::ceph::osds::activation::Content;
use trilith_core::node::ceph::osds::label::{BEGINNING, Label, encrypted, uuids};
use trilith_disks::exec;

/// A device in the output of lsblk.
#[derive(Deserialize)]
struct Listed {
    name: String,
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
    let mut beginning = vec![0; BEGINNING];
    File::open(device)
        .and_then(|mut disk| disk.read_exact(&mut beginning))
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
    let list = exec::output("lsblk", &["--json", "--output", "NAME,MOUNTPOINTS", device])?;
    let read_only = exec::output("blockdev", &["--getro", device])?;
    Ok(Content {
        read_only: read_only.trim() != "0",
        signatures: signatures.split_whitespace().map(str::to_owned).collect(),
        begins_blank: beginning.iter().all(|byte| *byte == 0),
        uuids: uuids(&beginning),
        users: users(&list, device)?,
    })
}

/// Returns the partitions and mappings of a disk, and all their mount points.
fn users(list: &str, device: &str) -> Result<Vec<String>> {
    let list: List = serde_json::from_str(list).context("cannot parse the output of lsblk")?;
    let mut users = Vec::new();
    let mut left = list.devices;
    while let Some(listed) = left.pop() {
        if Path::new(device).file_name().is_none_or(|name| name != listed.name.as_str()) {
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
    fn partitions_and_mount_points_are_users_of_a_disk() {
        let free = r#"{"blockdevices": [{"name":"sda", "mountpoints":[null]}]}"#;
        assert!(users(free, "/dev/sda").unwrap().is_empty());
        let used = r#"{"blockdevices": [{"name":"sda", "mountpoints":[null], "children": [
            {"name":"sda1", "mountpoints":["/srv"]}]}]}"#;
        assert_eq!(users(used, "/dev/sda").unwrap(), ["sda1", "/srv"]);
        assert!(users("{}", "/dev/sda").is_err());
    }
}
