//! Erases what other systems have left on a disk. The caller has decided that its content may be destroyed.

use std::fs::File;
use std::io::{self, Seek as _, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};

use anyhow::{Context as _, Result, bail};
use nix::fcntl::{FallocateFlags, OFlag, fallocate};

use crate::block::Device;
use crate::exec;

/// The bytes that are zeroed at both ends of a disk and of each partition. The second header of LUKS2 is up to 4 MiB from the
/// beginning. GPT, ZFS, NTFS, mdraid and the RAID of firmware have signatures at the end.
const EDGE: u64 = 8 << 20;
/// The positions in GiB at which newer versions of Ceph keep copies of an OSD's label.
const COPIES: [u64; 4] = [1, 10, 100, 1000];
/// The length of such a copy in bytes.
const LABEL: u64 = 4096;

/// A partition in a table of any kind.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Entry {
    /// The position on the disk.
    pub bytes: Range<u64>,
    /// The partition type; empty if only the kernel has the partition.
    pub kind: String,
    /// The label, with blanks and other special characters escaped.
    pub label: String,
}

/// The partitions in the table of a disk, and those that only the kernel still has. A partition has none.
///
/// # Errors
/// partx cannot be started, or its output cannot be parsed.
pub fn entries(device: &Device) -> Result<Vec<Entry>> {
    // Only whole disks have this file.
    if device.file("ext_range").is_none() {
        return Ok(Vec::new());
    }
    let path = device.path().display().to_string();
    let arguments = ["--raw", "--noheadings", "--output", "START,SECTORS,TYPE,NAME", &path];
    // partx fails if there is no table.
    let table = exec::answer("partx", &arguments)?.unwrap_or_default();
    let all = table.lines().map(entry).collect::<Option<Vec<_>>>();
    let mut all = all.context("cannot parse the output of partx")?;
    for (_, path) in device.partitions() {
        let name = path.file_name().unwrap_or_default().display();
        let file = |file: &str| device.file(&format!("{name}/{file}")).unwrap_or_default();
        let found = entry(&format!("{} {}", file("start"), file("size")));
        let found = found.filter(|found| all.iter().all(|it| it.bytes != found.bytes));
        all.extend(found);
    }
    Ok(all)
}

/// Parses a line of partx, whose sectors always have 512 bytes.
fn entry(line: &str) -> Option<Entry> {
    let mut words = line.split(' ');
    let mut bytes = || Some(words.next()?.parse::<u64>().ok()?.saturating_mul(512));
    let (start, size) = (bytes()?, bytes()?);
    let mut word = || words.next().unwrap_or_default().to_owned();
    Some(Entry { bytes: start..start.saturating_add(size), kind: word(), label: word() })
}

/// Erases the signatures of a disk or partition, and the partitions of a disk with their signatures.
///
/// # Errors
/// It cannot be written; or a part of it is in use, and nothing was written.
pub fn all(device: &Device) -> Result<()> {
    let failed = || format!("cannot erase {}", device.name);
    let mut file = exclusive(device)?;
    // udev does not open the partitions of a locked disk.
    file.lock().with_context(failed)?;
    let size = file.seek(SeekFrom::End(0)).with_context(failed)?;
    let entries = entries(device)?;
    release(device)?;
    // The table is last, so that the try after a power cut finds the partitions again.
    let parts = entries.into_iter().map(|it| it.bytes.start..it.bytes.end.min(size));
    for area in parts.chain(std::iter::once(0..size)) {
        zero(&file, &area).with_context(failed)?;
    }
    Ok(())
}

/// Opens a device for writing. The kernel allows no new mount or holder of a part of it while the file is open.
///
/// # Errors
/// It cannot be opened, or a part of it is in use.
pub fn exclusive(device: &Device) -> Result<File> {
    match File::options().write(true).custom_flags(OFlag::O_EXCL.bits()).open(device.path()) {
        Err(error) if error.kind() == io::ErrorKind::ResourceBusy => bail!(
            "{} is in use: a part of it is mounted, or belongs to an active volume or array; `lsblk` shows which",
            device.name
        ),
        opened => opened.with_context(|| format!("cannot erase {}", device.name)),
    }
}

/// Overwrites bytes of a device with zeros. The disk does it by itself if it can, and never merely discards them.
///
/// # Errors
/// The device refuses a write.
pub fn zero_out(device: &File, start: u64, length: u64) -> Result<()> {
    let mode = FallocateFlags::FALLOC_FL_ZERO_RANGE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
    Ok(fallocate(device, mode, start.try_into()?, length.try_into()?)?)
}

/// Removes the kernel's partitions of a disk. One that a program has open would stay in place of those of the next table.
fn release(disk: &Device) -> Result<()> {
    let path = disk.path().display().to_string();
    for (number, partition) in disk.partitions() {
        if exec::answer("partx", &["--delete", "--nr", &number.to_string(), &path])?.is_none() {
            // Brings back those that were removed so far.
            exec::answer("partx", &["--update", &path])?;
            bail!("{} is in use: a program has {} open", disk.name, partition.display());
        }
    }
    Ok(())
}

fn zero(file: &File, area: &Range<u64>) -> Result<()> {
    for place in places(area) {
        file.write_all_at(&vec![0; usize::try_from(place.end - place.start)?], place.start)?;
    }
    Ok(file.sync_all()?)
}

/// The parts of a disk or partition that can have signatures. The beginning is last.
fn places(area: &Range<u64>) -> Vec<Range<u64>> {
    let size = area.end.saturating_sub(area.start);
    let copies = COPIES.into_iter().map(|gib| (gib << 30, LABEL));
    let all = copies.chain([(size.saturating_sub(EDGE), EDGE), (0, EDGE)]);
    all.filter(|(at, _)| *at < size)
        .map(|(at, length)| area.start + at..area.start + size.min(at + length))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_written_outside_an_area() {
        for size in [0, 1024, EDGE + 1, (1 << 30) + 512, 2 << 40] {
            let area = 4096..4096 + size;
            let places = places(&area);
            assert!(places.iter().all(|it| area.start <= it.start && it.end <= area.end));
            assert_eq!(places.iter().any(|it| it.end == area.end), size > 0);
            assert_eq!(places.last().map(|it| it.start), (size > 0).then_some(area.start));
        }
    }

    #[test]
    fn a_partition_needs_neither_type_nor_label() {
        let named = Entry { bytes: 1024..2560, kind: "0x83".into(), label: "F".into() };
        assert_eq!(entry("2 3 0x83 F"), Some(named));
        assert_eq!(entry("2 3"), Some(Entry { bytes: 1024..2560, ..Entry::default() }));
        assert_eq!(entry(" "), None);
    }
}
