//! A mirrored `/var`: starts its array, or creates it.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use nix::mount::umount;
use trilith_disks::block::{Devices, News};
use trilith_disks::{encrypted, exec, raid, slot, table};
use trilith_lifecycle::boot::Partition;

/// How long the second disk may take to appear. Disks behind large adapters take up to a minute.
const PATIENCE: Duration = Duration::from_mins(1);

/// Starts the array that has this partition.
pub(crate) fn assemble(var: &Partition) -> Result<()> {
    let devices = Devices::here();
    let (news, end) = (News::listen(&devices)?, Instant::now() + PATIENCE);
    let own = devices.named(&var.name)?;
    let uuid = own.property("ID_PART_ENTRY_NAME").context("the mirrored /var has no label")?;
    if raid::halves(&devices, uuid)?.len() < 2 {
        eprintln!("waiting up to {} s for the second disk of the mirror", PATIENCE.as_secs());
    }
    while raid::halves(&devices, uuid)?.len() < 2 && news.wait_until(end)? {}
    exec::run("modprobe", &["raid1"])?;
    raid::assemble(&devices, uuid)
}

/// Unmounts `/var` from `here`, and turns it into an array. `inner` is the device with the file system, which is closed
/// afterwards. Returns `false` if the partition has stayed a plain one: the node boots then.
pub(crate) fn convert(var: &Partition, inner: &str, here: &Path) -> Result<bool> {
    eprintln!("/var: preparing its mirror");
    umount(here).context("cannot unmount /var")?;
    let (disk, partition) = (Devices::here().named(&var.disk)?, format!("/dev/{}", var.name));
    let shrunk = table::layout(&disk)
        .and_then(|it| it.context("the disk was not installed"))
        .and_then(|_| shrink(&partition, inner));
    if inner == encrypted::OPEN {
        exec::run("dmsetup", &["remove", "--retry", inner])?;
    }
    let created = shrunk
        .and_then(|()| exec::run("modprobe", &["raid1"]))
        .and_then(|()| raid::create(&disk, &partition));
    match created {
        Err(error) if !raid::exists() => {
            eprintln!("/var is not mirrored: {error:#}");
            Ok(false)
        }
        created => created.map(|()| true),
    }
}

/// Frees the end of the partition for the metadata of the array.
fn shrink(partition: &str, inner: &str) -> Result<()> {
    ensure!(!encrypted::is_under_way(partition)?, "its encryption is not complete");
    let size = slot::size(inner)? - (slot::size(partition)? - raid::size_on(partition)?);
    // The status also reports successful repairs. resize2fs refuses a file system that still has errors.
    exec::answer("e2fsck", &["-f", "-y", inner])?;
    exec::run("resize2fs", &[inner, &format!("{}K", size >> 10)])
}
