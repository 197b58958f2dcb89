//! The RAID 1 array of a mirrored `/var`. Its metadata is at the end of each partition, so that an existing `/var` becomes
//! an array without moving its data.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use trilith_lifecycle::boot::MIRROR_TYPE;
use trilith_lifecycle::mirror::{Member, is_outdated};
use trilith_lifecycle::slots::Part;
use uuid::Uuid;

use crate::block::{Device, Devices};
use crate::efi::Variables;
use crate::{exec, slot, table};

/// The array. A node has no other.
pub const ARRAY: &str = "/dev/md0";
/// The kernel's description of it.
const ABOUT: &str = "/sys/block/md0/md";
/// Why the array does not start from an outdated half.
const OUTDATED: &str = "the only readable disk has dropped out of its mirror, so its /var is outdated: \
                        put the other disk back, or install the node again with `--erase-node`";

/// Whether the array runs.
pub fn exists() -> bool {
    Path::new(ABOUT).join("degraded").exists()
}

/// The size of an array on this partition in bytes, which leaves room for the metadata.
///
/// # Errors
/// The partition cannot be opened.
pub fn size_on(partition: &str) -> Result<u64> {
    Ok((slot::size(partition)? >> 20).saturating_sub(1) << 20)
}

/// Turns the `/var` of a disk into an array with one half, and starts it. Its content must fit into [`size_on`]. It stays a
/// plain partition until the partition table is changed, which is the last step.
///
/// # Errors
/// The disk cannot be written.
pub fn create(disk: &Device, partition: &str) -> Result<()> {
    let (uuid, size) = (Uuid::new_v4().to_string(), size_on(partition)? >> 20);
    mdadm(&format!(
        "--create {ARRAY} --run --level=1 --raid-devices=2 --metadata=1.0 --bitmap=internal \
         --name=trilith-var --uuid={uuid} --size={size}M {partition} missing"
    ))?;
    table::mark_var(disk, MIRROR_TYPE, &uuid)
}

/// The devices of all partitions of the array with this UUID.
///
/// # Errors
/// The kernel's list of devices cannot be read.
pub fn halves(devices: &Devices, uuid: &str) -> Result<Vec<String>> {
    let mut all = devices.all()?;
    all.retain(|it| {
        it.property("ID_PART_ENTRY_TYPE") == Some(MIRROR_TYPE)
            && it.property("ID_PART_ENTRY_NAME") == Some(uuid)
    });
    // mdadm refuses an array if it gets one partition by two paths.
    let id = |it: &Device| it.property("ID_PART_ENTRY_UUID").map(str::to_owned);
    all.sort_by_key(id);
    all.dedup_by_key(|it| id(it));
    Ok(all.iter().map(|it| format!("/dev/{}", it.name)).collect())
}

/// Starts the array with this UUID from the halves that are there, except an outdated one.
///
/// # Errors
/// No half has all data, or the only readable one has dropped out of the array earlier.
pub fn assemble(devices: &Devices, uuid: &str) -> Result<()> {
    let halves = halves(devices, uuid)?;
    let id = |path: &String| {
        let device = devices.named(path.trim_start_matches("/dev/")).ok()?;
        device.property("ID_PART_ENTRY_UUID").map(str::to_owned)
    };
    let mark = Variables::here().sole_mark().unwrap_or_default();
    let is_old = |paths: &[String]| {
        let ids: Vec<String> = paths.iter().filter_map(id).collect();
        is_outdated(&mark, uuid, &ids)
    };
    ensure!(!is_old(&halves), "{OUTDATED}");
    let halves = halves.join(" ");
    let array: Uuid = uuid.parse().context("the label of the mirrored /var is no UUID")?;
    ensure!(!halves.is_empty(), "the partitions of the mirrored /var have not appeared");
    mdadm(&format!("--assemble {ARRAY} --run --uuid={array} {halves}"))
        .context("no disk has all of the mirrored /var: put the other disk back")?;
    // mdadm leaves out a half whose metadata it cannot read, even if that is the current one.
    if is_old(&in_sync(members()?)) {
        mdadm(&format!("--stop {ARRAY}")).context(OUTDATED)?;
        bail!("{OUTDATED}");
    }
    Ok(())
}

/// The devices of the members from which the array reads.
fn in_sync(members: Vec<(String, Member)>) -> Vec<String> {
    let whole = members.into_iter().filter(|(_, state)| *state == Member::InSync);
    whole.map(|(path, _)| path).collect()
}

/// Calls `work` with the device through which a `/var` that is not in use can be changed.
///
/// # Errors
/// Its array does not start, or `work` fails.
pub fn with(var: &Part, device: &str, work: impl FnOnce(&str) -> Result<()>) -> Result<()> {
    if var.kind != MIRROR_TYPE {
        return work(device);
    }
    let result = assemble(&Devices::here(), &var.label).and_then(|()| work(ARRAY));
    result.and(mdadm(&format!("--stop {ARRAY}")))
}

/// Adds a partition to the array, as a new one.
///
/// # Errors
/// It cannot be written.
pub fn add(partition: &str) -> Result<()> {
    exec::run("wipefs", &["--quiet", "--all", partition])?;
    mdadm(&format!("{ARRAY} --add {partition}"))
}

/// Removes the partitions of disks that are gone.
///
/// # Errors
/// The kernel refuses.
pub fn detach() -> Result<()> {
    mdadm(&format!("{ARRAY} --fail detached --remove detached"))
}

/// The UUID of the running array.
///
/// # Errors
/// There is none.
pub fn uuid() -> Result<String> {
    read("uuid").context("the kernel shows no array")
}

/// The devices of the partitions in the array, with their states.
///
/// # Errors
/// There is no array.
pub fn members() -> Result<Vec<(String, Member)>> {
    let entries = fs::read_dir(ABOUT).context("the kernel shows no array")?.flatten();
    let member = |entry: fs::DirEntry| {
        let name = entry.file_name().to_str()?.strip_prefix("dev-")?.to_owned();
        let flags = read(&format!("dev-{name}/state"))?;
        Some((format!("/dev/{name}"), state(&flags, &read("sync_completed")?)))
    };
    Ok(entries.filter_map(member).collect())
}

/// Reads the flags of a member and the progress of the array (Linux, admin-guide/md).
fn state(flags: &str, progress: &str) -> Member {
    let has = |flag| flags.split(',').any(|it| it == flag);
    let percent = || {
        let (done, all) = progress.split_once(" / ")?;
        (done.parse::<u64>().ok()? * 100).checked_div(all.parse().ok()?)?.try_into().ok()
    };
    match (has("faulty"), has("in_sync")) {
        (true, _) => Member::Faulty,
        (false, true) => Member::InSync,
        (false, false) => Member::Recovering(percent().unwrap_or(0)),
    }
}

fn read(name: &str) -> Option<String> {
    Some(fs::read_to_string(Path::new(ABOUT).join(name)).ok()?.trim().to_owned())
}

/// Runs mdadm. No argument contains a blank.
fn mdadm(arguments: &str) -> Result<()> {
    exec::run("mdadm", &arguments.split(' ').collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_state_of_a_member_follows_from_its_flags() {
        assert_eq!(state("in_sync,write_error", "5 / 20"), Member::InSync);
        assert_eq!(state("faulty,in_sync", "none"), Member::Faulty);
        assert_eq!(state("spare", "5 / 20"), Member::Recovering(25));
        assert_eq!(state("spare", "delayed"), Member::Recovering(0));
    }

    #[test]
    fn a_current_half_that_the_array_does_not_read_does_not_count() {
        let is_old = |current| {
            let members = vec![("a6".to_owned(), current), ("b6".to_owned(), Member::InSync)];
            is_outdated("array a6", "array", &in_sync(members))
        };
        assert!(is_old(Member::Faulty) && is_old(Member::Recovering(0)));
        assert!(!is_old(Member::InSync));
    }
}
