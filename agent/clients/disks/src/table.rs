//! The partition table (GPT): reads it, and changes names and UUIDs in it.
//!
//! There are two copies. The one at the end of the disk is changed and synced first, then the one at the beginning, in
//! one write: whenever the power fails, one of them is valid.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use anyhow::{Context as _, Result};
use gpt::GptConfig;
use gpt::disk::LogicalBlockSize;
use trilith_lifecycle::slots::{EMPTY, Layout, Part, Release, Slot};
use uuid::Uuid;

use crate::block::Device;

pub mod areas; // adds and removes the partitions of OSDs

/// A partition table.
#[derive(Debug, Clone)]
pub struct Table {
    /// UUID of the disk.
    pub uuid: String,
    /// The partitions, by number.
    pub parts: Vec<Part>,
}

/// Reads the partition table. Returns `None` if there is no valid one.
pub fn read(disk: &Device) -> Result<Option<Table>> {
    let path = disk.path();
    let file = File::open(&path).with_context(|| format!("cannot read {}", path.display()))?;
    Ok(parse(file, sector(disk)))
}

/// The partitions of an installed disk. Returns `None` if the disk has other partitions.
pub fn layout(disk: &Device) -> Result<Option<Layout>> {
    Ok(read(disk)?.and_then(|table| Layout::of(&table.parts)))
}

/// Removes the name of a slot, and the UUIDs by which a kernel would find its old contents.
pub fn empty(disk: &Device, slot: Slot) -> Result<()> {
    let new = || (EMPTY.to_owned(), Uuid::new_v4());
    rename(disk, slot, [new(), new()])
}

/// Gives a slot the name and UUIDs of a release.
pub fn name(disk: &Device, slot: Slot, release: &Release) -> Result<()> {
    let Release { label, data, tree } = release;
    rename(disk, slot, [(label.clone(), data.parse()?), (label.clone(), tree.parse()?)])
}

/// Changes the type and the label of the `/var` on an installed disk.
pub(crate) fn mark_var(disk: &Device, kind: &str, label: &str) -> Result<()> {
    let number = layout(disk)?.context("the disk was not installed")?.var.number;
    change(&disk.path(), sector(disk), |partitions| {
        let part = partitions.get_mut(&number).context("a partition is missing")?;
        (part.name, part.part_type_guid) = (label.into(), kind.parse::<Uuid>()?.into());
        Ok(())
    })
    .with_context(|| format!("cannot write the partition table of {}", disk.name))
}

fn rename(disk: &Device, slot: Slot, names: [(String, Uuid); 2]) -> Result<()> {
    let path = disk.path();
    let layout = layout(disk)?
        .with_context(|| format!("{} has no partitions of an installation", disk.name))?;
    let (root, tree) = &layout.slots[slot.0];
    let [root_name, tree_name] = names;
    let names = [(root.number, root_name), (tree.number, tree_name)];
    write(&path, sector(disk), names)
        .with_context(|| format!("cannot write the partition table of {}", path.display()))
}

/// Size of the disk's logical sectors, as the kernel reports it: 4096 bytes on a 4Kn disk, else 512.
fn sector(disk: &Device) -> LogicalBlockSize {
    match disk.file("queue/logical_block_size").as_deref() {
        Some("4096") => LogicalBlockSize::Lb4096,
        _ => LogicalBlockSize::Lb512,
    }
}

fn parse(device: impl gpt::DiskDevice, sector: LogicalBlockSize) -> Option<Table> {
    // An unreadable table counts as none.
    let table = GptConfig::new().logical_block_size(sector).open_from_device(device).ok()?;
    let used = table.partitions().iter().filter(|(_, part)| part.is_used());
    Some(Table { uuid: table.guid().to_string(), parts: used.map(part).collect() })
}

fn part((number, part): (&u32, &gpt::partition::Partition)) -> Part {
    Part {
        number: *number,
        kind: part.part_type_guid.guid.to_string().to_lowercase(),
        uuid: part.part_guid.to_string(),
        label: part.name.clone(),
    }
}

/// Changes the labels and UUIDs of partitions, by number.
fn write(path: &Path, sector: LogicalBlockSize, names: [(u32, (String, Uuid)); 2]) -> Result<()> {
    change(path, sector, |partitions| {
        for (number, (label, uuid)) in names {
            let part = partitions.get_mut(&number).context("a partition is missing")?;
            (part.name, part.part_guid) = (label, uuid);
        }
        Ok(())
    })
}

fn change(
    path: &Path,
    sector: LogicalBlockSize,
    edit: impl FnOnce(&mut BTreeMap<u32, gpt::partition::Partition>) -> Result<()>,
) -> Result<()> {
    let file = OpenOptions::new().read(true).write(true).open(path)?;
    let config = GptConfig::new().writable(true).logical_block_size(sector);
    let mut table = config.open_from_device(Later::new(&file)?)?;
    let mut partitions = table.partitions().clone();
    edit(&mut partitions)?;
    table.update_partitions(partitions)?;
    table.write()?.carry_out()
}

/// Collects writes to a disk, and applies them to reads: the crate `gpt` computes the checksums in the header from the
/// data that it reads back.
#[derive(Debug)]
struct Later<'a> {
    file: &'a File,
    size: u64,
    position: u64,
    writes: Vec<(u64, Vec<u8>)>,
}

impl<'a> Later<'a> {
    fn new(mut file: &'a File) -> io::Result<Self> {
        let size = file.seek(SeekFrom::End(0))?;
        Ok(Self { file, size, position: 0, writes: Vec::new() })
    }

    /// Writes the collected data: the end of the disk, and then its beginning.
    fn carry_out(self) -> Result<()> {
        let (end, beginning): (Vec<_>, Vec<_>) =
            self.writes.into_iter().partition(|(at, _)| *at >= self.size / 2);
        for writes in [end, beginning] {
            let Some(from) = writes.iter().map(|(at, _)| *at).min() else { continue };
            let to = writes.iter().map(|(at, bytes)| at + bytes.len() as u64).max().unwrap_or(from);
            let mut bytes = vec![0; usize::try_from(to - from)?];
            self.file.read_exact_at(&mut bytes, from)?;
            for (at, part) in writes {
                let at = usize::try_from(at - from)?;
                bytes[at..at + part.len()].copy_from_slice(&part);
            }
            self.file.write_all_at(&bytes, from)?;
            self.file.sync_all()?;
        }
        Ok(())
    }
}

impl Read for Later<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.file.read_at(buffer, self.position)?;
        let begin = self.position;
        for (at, bytes) in &self.writes {
            let (from, to) =
                ((*at).max(begin), (at + bytes.len() as u64).min(begin + length as u64));
            if from < to {
                let offset =
                    |place: u64, base| usize::try_from(place - base).map_err(io::Error::other);
                let (source, target) = (offset(from, *at)?, offset(from, begin)?);
                let count = offset(to, from)?;
                buffer[target..target + count].copy_from_slice(&bytes[source..source + count]);
            }
        }
        self.position += length as u64;
        Ok(length)
    }
}

impl Write for Later<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.writes.push((self.position, bytes.to_vec()));
        self.position += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for Later<'_> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let moved = match to {
            SeekFrom::Start(at) => Some(at),
            SeekFrom::End(by) => self.size.checked_add_signed(by),
            SeekFrom::Current(by) => self.position.checked_add_signed(by),
        };
        self.position = moved.ok_or_else(|| io::Error::other("before the start of the disk"))?;
        Ok(self.position)
    }
}

#[cfg(test)]
mod tests;
