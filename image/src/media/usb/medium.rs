//! The content of a boot medium, as a list of pieces: the release's disk image with a new partition table before and
//! after it, the ISO 9660 headers, and a partition with the node bundles.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use gpt::GptConfig;
use gpt::disk::LogicalBlockSize;
use gpt::mbr::ProtectiveMBR;
use gpt::partition::Partition;
use gpt::partition_types::{OperatingSystem, Type};
use trilith_lifecycle::boot::{CONFIG_LABEL, CONFIG_TYPE};
use uuid::Uuid;

use super::iso;

/// Sector size of the image's partition table, in bytes.
const SECTOR: u64 = 512;
/// Partitions begin and end at multiples of this number of bytes.
pub(super) const ALIGNMENT: u64 = 1 << 20;
/// Space after the last partition for the backup partition table, which is at the end of the disk.
const TAIL: u64 = ALIGNMENT;

/// The properties of the target disk that the content depends on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Disk {
    /// Size of the disk in bytes.
    pub(super) size: u64,
    /// Logical sector size, in which firmware and kernel read the partition table (UEFI 2.10, 5.3.1).
    pub(super) sector: LogicalBlockSize,
}

/// A part of the medium.
pub(super) struct Piece {
    /// Position in bytes from the start.
    pub(super) at: u64,
    /// Content of the piece.
    pub(super) content: Content,
}

/// The content of a piece.
pub(super) enum Content {
    /// These bytes.
    Bytes(Vec<u8>),
    /// This number of bytes of the release's image, from the same position.
    Image(u64),
}

/// A release's disk image with node bundles.
pub(super) struct Medium {
    image: PathBuf,
    partitions: BTreeMap<u32, Partition>,
    /// End of the last partition of the image, in bytes.
    end: u64,
    bundles: Vec<u8>,
}

impl Medium {
    /// Creates a medium from a disk image and these bundles, given by file name and content.
    pub(super) fn new(image: &Path, bundles: &[(String, String)]) -> Result<Self> {
        let reading = || format!("{} is not a disk image of a release", image.display());
        let file = File::open(image).with_context(|| format!("cannot open {}", image.display()))?;
        let table = GptConfig::new().open_from_device(file).with_context(reading)?;
        let partitions = table.partitions().clone();
        let first = partitions.values().map(|it| it.first_lba).min().with_context(reading)?;
        let last = partitions.values().map(|it| it.last_lba).max().with_context(reading)?;
        ensure!(
            first * SECTOR >= ALIGNMENT,
            "{}: no space before its first partition",
            image.display()
        );
        let end = ((last + 1) * SECTOR).next_multiple_of(ALIGNMENT);
        Ok(Self { image: image.to_owned(), partitions, end, bundles: archive(bundles)? })
    }

    /// Returns the path of the release's disk image.
    pub(super) fn image(&self) -> &Path {
        &self.image
    }

    /// Returns the minimum size of the medium, in bytes.
    pub(super) fn size(&self) -> u64 {
        self.end + self.config() + TAIL
    }

    fn config(&self) -> u64 {
        (self.bundles.len() as u64).next_multiple_of(ALIGNMENT)
    }

    /// Returns all pieces for this disk.
    pub(super) fn pieces(&self, disk: Disk) -> Result<Vec<Piece>> {
        let sector = disk.sector.as_u64();
        ensure!(
            self.fits(disk.sector)?,
            "the disk has sectors of {sector} bytes, and the image needs smaller ones: use another disk"
        );
        let (head, tail) = self.tables(disk)?;
        let mut bundles = self.bundles.clone();
        bundles.resize(usize::try_from(self.config())?, 0);
        Ok(vec![
            Piece { at: 0, content: Content::Bytes(head) },
            Piece { at: ALIGNMENT, content: Content::Image(self.end - ALIGNMENT) },
            Piece { at: self.end, content: Content::Bytes(bundles) },
            Piece { at: disk.size - TAIL, content: Content::Bytes(tail) },
        ])
    }

    /// Whether Linux can mount the EFI system partition on a disk with this sector size. The sectors of a FAT file
    /// system must be at least as large as those of the disk. `trilith build` creates it with 4096 bytes.
    fn fits(&self, sector: LogicalBlockSize) -> Result<bool> {
        if sector == LogicalBlockSize::Lb512 {
            return Ok(true);
        }
        let mut bytes = [0; 2];
        // The field with the bytes per sector (Microsoft, FAT specification 1.03, page 9).
        File::open(&self.image)?.read_exact_at(&mut bytes, self.esp()? + 11)?;
        Ok(u64::from(u16::from_le_bytes(bytes)) >= sector.as_u64())
    }

    /// Returns the start of the EFI system partition, in bytes.
    fn esp(&self) -> Result<u64> {
        let mut all = self.partitions.values();
        let esp = all.find(|it| it.part_type_guid == gpt::partition_types::EFI);
        Ok(esp.context("the image has no EFI system partition")?.first_lba * SECTOR)
    }

    /// Returns the bytes before the first partition, and those at the end of the disk. Disk and ESP get new UUIDs, so
    /// that the booted medium can be distinguished from another one in the same server. Root and hash tree keep theirs,
    /// which are derived from the root hash.
    fn tables(&self, disk: Disk) -> Result<(Vec<u8>, Vec<u8>)> {
        let Disk { size, sector } = disk;
        let mut partitions = self.partitions.clone();
        for partition in
            partitions.values_mut().filter(|it| it.part_type_guid == gpt::partition_types::EFI)
        {
            partition.part_guid = Uuid::new_v4();
        }
        let number = partitions.keys().max().map_or(1, |last| last + 1);
        partitions.insert(number, self.config_partition()?);
        for partition in partitions.values_mut() {
            convert(partition, sector.as_u64() / SECTOR)?;
        }
        let mut ends = Ends::new(size);
        let config = GptConfig::new().writable(true).logical_block_size(sector);
        let mut table = config.create_from_device(&mut ends, Some(Uuid::new_v4()))?;
        table.update_partitions(partitions)?;
        table.write()?;
        let blocks = u32::try_from(size / sector.as_u64() - 1).unwrap_or(u32::MAX);
        ProtectiveMBR::with_lb_size(blocks).overwrite_lba0(&mut ends)?;
        ends.seek(SeekFrom::Start(iso::OFFSET))?;
        let sectors = u32::try_from(self.size() / iso::SECTOR)?;
        ends.write_all(&iso::sectors(sectors, u32::try_from(self.esp()? / iso::SECTOR)?))?;
        Ok((ends.head, ends.tail))
    }

    fn config_partition(&self) -> Result<Partition> {
        Ok(Partition {
            part_type_guid: Type { guid: CONFIG_TYPE.parse()?, os: OperatingSystem::None },
            part_guid: Uuid::new_v4(),
            first_lba: self.end / SECTOR,
            last_lba: (self.end + self.config()) / SECTOR - 1,
            flags: 0,
            name: CONFIG_LABEL.to_owned(),
        })
    }
}

/// Converts the position of a partition to sectors that are `times` as large.
fn convert(partition: &mut Partition, times: u64) -> Result<()> {
    let (first, behind) = (partition.first_lba, partition.last_lba + 1);
    let fits = first.is_multiple_of(times) && behind.is_multiple_of(times);
    ensure!(
        fits,
        "the partition {} of the image is not aligned to the sectors of the disk: use another disk",
        partition.name
    );
    (partition.first_lba, partition.last_lba) = (first / times, behind / times - 1);
    Ok(())
}

/// Creates a tar file with the bundles. Only the owner can read the unpacked files.
fn archive(bundles: &[(String, String)]) -> Result<Vec<u8>> {
    let mut builder = tar::Builder::new(Vec::new());
    for (name, text) in bundles {
        let mut header = tar::Header::new_ustar();
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        builder.append_data(&mut header, name, text.as_bytes())?;
    }
    Ok(builder.into_inner()?)
}

/// The start and the end of a disk, kept in memory for writing the partition tables.
#[derive(Debug)]
struct Ends {
    size: u64,
    position: u64,
    head: Vec<u8>,
    tail: Vec<u8>,
}

impl Ends {
    fn new(size: u64) -> Self {
        let end = || vec![0; 1 << 20];
        Self { size, position: 0, head: end(), tail: end() }
    }

    /// Returns `length` bytes from the current position, and moves the position behind them.
    fn part(&mut self, length: usize) -> io::Result<&mut [u8]> {
        let (at, behind) = (self.position, self.size - TAIL);
        let outside = || io::Error::other("between the two ends of the disk");
        let (end, at) =
            if at < behind { (&mut self.head, at) } else { (&mut self.tail, at - behind) };
        let at = usize::try_from(at).map_err(io::Error::other)?;
        self.position += length as u64;
        end.get_mut(at..at + length).ok_or_else(outside)
    }
}

impl Read for Ends {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        buffer.copy_from_slice(self.part(buffer.len())?);
        Ok(buffer.len())
    }
}

impl Write for Ends {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.part(bytes.len())?.copy_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for Ends {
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
