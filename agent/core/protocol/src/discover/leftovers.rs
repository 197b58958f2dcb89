//! Names the data that other systems have left on the disks of a new server, and the effect of the cluster file on it.
//!
//! This is a forecast from the signatures that udev has found. The server reads its disks again before it writes.

use std::collections::BTreeMap;
use std::fmt::Display;

use trilith_config::cluster_file::{DiskSelector, Node};
use trilith_lifecycle::disks::Candidate;
use trilith_lifecycle::disks::choose::{Wanted, help, mismatch, unfit};
use trilith_lifecycle::disks::paths::Physical;
use trilith_lifecycle::slots::LEAST;
use trilith_node::diagnosis::disks::Disk;

use super::disks::{is_medium, is_usable};
use super::{Found, Server};

#[cfg(test)]
mod tests;

/// The kind of a disk with the partitions of a node.
const OWN: &str = "Trilith";
/// The kind of an OSD.
const CEPH: &str = "Ceph";

/// The system that a signature of libblkid stands for.
fn kind(signature: &str) -> String {
    match signature {
        "LVM1_member" | "LVM2_member" => "LVM".into(),
        "linux_raid_member" => "mdraid".into(),
        "zfs_member" => "ZFS".into(),
        "ceph_bluestore" => CEPH.into(),
        "crypto_LUKS" => "LUKS".into(),
        "ntfs" | "ReFS" | "BitLocker" => "Windows".into(),
        other if other.ends_with("_raid_member") => "firmware RAID".into(),
        // The text goes into the cluster file.
        other => other.chars().filter(char::is_ascii_graphic).collect(),
    }
}

/// The kinds of data on a disk, each with the partitions that have it. Empty: the disk looks blank.
pub(super) fn kinds<'a>(disk: &Physical<'a, Disk>) -> BTreeMap<String, Vec<&'a str>> {
    let mut paths = disk.paths().map(|(_, path)| path);
    let used = paths.find(|path| path.signature.is_some() || !path.partitions.is_empty());
    let mut all: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    let Some(used) = used else { return all };
    let whole = used.signature.as_deref().filter(|it| !["gpt", "dos", "PMBR"].contains(it));
    all.extend(whole.map(|signature| (kind(signature), Vec::new())));
    for part in &used.partitions {
        if part.label.as_deref().is_some_and(|label| label.starts_with("trilith")) {
            all.entry(OWN.into()).or_default();
        } else if let Some(signature) = &part.signature {
            all.entry(kind(signature)).or_default().push(&part.name);
        }
    }
    if all.is_empty() {
        all.insert("a partition table".into(), Vec::new());
    }
    all
}

/// The data on a disk, such as `holds LVM (sda3), ZFS (sda4)`; `None`: it looks blank.
fn holds(disk: &Physical<'_, Disk>) -> Option<String> {
    let one = |(kind, parts): (String, Vec<&str>)| {
        if parts.is_empty() { kind } else { format!("{kind} ({})", parts.join(", ")) }
    };
    let all: Vec<String> = kinds(disk).into_iter().map(one).collect();
    (!all.is_empty()).then(|| format!("holds {}", all.join(", ")))
}

fn physical(server: &Server) -> Vec<Physical<'_, Disk>> {
    let disks = server.disks.iter().filter(|disk| !is_medium(disk));
    Physical::all(disks.map(|disk| (disk.name.as_str(), disk)))
}

fn line(node: &dyn Display, disk: &Physical<'_, Disk>, text: &str) -> String {
    format!("{node}: {} ({}) {text}", disk.name, disk.describe())
}

/// The lines of `trilith discover`: one for each disk that holds data, and for each that a node cannot boot from.
/// `names`: the node of each server.
pub fn found(servers: &[Found], names: &[String]) -> Vec<String> {
    let mut lines = Vec::new();
    for (Found { server, .. }, name) in servers.iter().zip(names) {
        for disk in physical(server).iter().filter(|disk| is_usable(disk.disk)) {
            let data =
                holds(disk).map(|it| format!("{it}: `wipe` or `overwrite` erases all of it"));
            let late = server.late_drivers.get(disk.name);
            let late = late
                .map(|it| format!("cannot be the system disk: the initrd lacks the driver {it}"));
            lines.extend(data.into_iter().chain(late).map(|text| line(name, disk, &text)));
        }
    }
    lines
}

/// The lines of `trilith apply`: one for each disk that holds data, and for each that the installer refuses.
pub fn planned(server: &Server, node: &Node) -> Vec<String> {
    let text = |disk: &Physical<'_, Disk>| {
        let about = Candidate {
            block: disk.block(),
            optical: disk.name.starts_with("sr"),
            late_driver: server.late_drivers.get(disk.name).cloned(),
            ..Candidate::default()
        };
        let effect = for_system(node, disk, &about).or_else(|| for_osds(node, disk, &about));
        let text = match (holds(disk), effect) {
            (Some(data), Some(effect)) => format!("{data}: {effect}"),
            (Some(data), None) if is_usable(disk.disk) => format!("{data}: it stays as it is"),
            (None, Some(effect)) => format!("is blank: {effect}"),
            (_, None) => return None,
        };
        Some(line(&node.name, disk, &text))
    };
    physical(server).iter().filter_map(text).collect()
}

/// The effect of the rules for the system disk, its mirror and `/var`. `None`: none matches, or the
/// disk is simply used.
fn for_system(node: &Node, disk: &Physical<'_, Disk>, about: &Candidate) -> Option<String> {
    let rules = [
        ("system_disk", &node.system_disk),
        ("mirror_disk", &node.mirror_disk),
        ("var_disk", &node.var_disk),
    ];
    let mut rules = rules.into_iter().filter_map(|(key, rule)| Some((key, rule.as_ref()?)));
    let (key, rule) = rules.find(|(_, rule)| mismatch(rule, disk.name, &about.block).is_none())?;
    let apart = node.osds.iter().filter(|osd| osd.system_size.is_none());
    let osds: Vec<DiskSelector> = apart.map(|osd| osd.disk.clone()).collect();
    let least = if node.system_disk.is_some() { LEAST } else { 0 };
    if let Some(why) = unfit(Wanted { disk: rule, mirror: None, osds: &osds, least }, about) {
        return Some(format!("refused as `{key}`; {why}"));
    }
    let kinds = kinds(disk);
    if kinds.is_empty() {
        None
    } else if about.block.is_among(&node.wipe) {
        let may_be_own = kinds.contains_key(OWN) || kinds.contains_key(CEPH);
        let own = if may_be_own { "; a /var or an OSD of this cluster is kept" } else { "" };
        Some(format!("`wipe` erases all of it for `{key}`{own}"))
    } else if kinds.contains_key(OWN) {
        Some(format!("refused as `{key}`, unless the data is from this node; {}", help(about)))
    } else {
        Some(format!("refused as `{key}`; {}", help(about)))
    }
}

/// The effect of the rules for OSDs and their metadata. `None`: none matches, or the disk is simply used.
fn for_osds(node: &Node, disk: &Physical<'_, Disk>, about: &Candidate) -> Option<String> {
    let fits = |rule: &DiskSelector| mismatch(rule, disk.name, &about.block).is_none();
    let data = node.osds.iter().position(|osd| fits(&osd.disk));
    let db = || node.osds.iter().position(|osd| osd.db.as_ref().is_some_and(|db| fits(&db.disk)));
    let (number, kinds) = (data.or_else(db)?, kinds(disk));
    if kinds.is_empty() {
        return None;
    }
    let key = format!("`osds[{number}]`");
    let own = if kinds.contains_key(OWN) {
        "; the /var of a node is never overwritten"
    } else if kinds.contains_key(CEPH) {
        "; an OSD of this cluster is kept"
    } else {
        ""
    };
    if about.block.is_among(&node.osds.get(number)?.overwrite) {
        return Some(format!("`overwrite` erases all of it for {key}{own}"));
    }
    let name = about.block.label_serial().or_else(|| about.block.ids.first().map(String::as_str));
    let help = name.map(|name| format!("; to erase it, give the rule `overwrite: [{name:?}]`"));
    Some(format!("refused for {key}{}{own}", help.unwrap_or_default()))
}
