//! Reads and writes the files on the ESP of a disk image, without mounting it.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};

use anyhow::{Context as _, Result, ensure};
use fatfs::{Date, DateTime, Dir, FileSystem, FsOptions, Time, TimeProvider};
use gpt::GptConfig;
use gpt::disk::LogicalBlockSize;

/// The size of an entry in a folder of FAT, in bytes.
const ENTRY: usize = 32;

/// The ESP in a disk image. A reference to it reads and writes the bytes of the partition.
pub(crate) struct Esp {
    disk: File,
    /// The position of the partition in the disk image, in bytes.
    start: u64,
    /// The size of the partition, in bytes.
    size: u64,
    /// The position of the next access, in bytes from `start`.
    position: Cell<u64>,
}

impl Esp {
    /// Finds the ESP in a disk image. Changes need a file that is open for reading and writing.
    pub(crate) fn find(disk: File) -> Result<Self> {
        let table = GptConfig::new().open_from_device(disk.try_clone()?);
        let table = table.context("cannot read its partition table")?;
        let mut partitions = table.partitions().values();
        let esp = partitions.find(|it| it.part_type_guid == gpt::partition_types::EFI);
        let esp = esp.context("it has no ESP")?;
        let start = esp.bytes_start(LogicalBlockSize::Lb512)?;
        let size = esp.bytes_len(LogicalBlockSize::Lb512)?;
        Ok(Self { disk, start, size, position: Cell::new(0) })
    }

    /// Returns the names in a folder.
    pub(super) fn list(&self, folder: &str) -> Result<Vec<String>> {
        let names: Result<Vec<String>> = self.with_root(|root| {
            root.open_dir(folder)?.iter().map(|entry| Ok(entry?.file_name())).collect()
        });
        names.with_context(|| format!("cannot list {folder} on the ESP of the disk image"))
    }

    /// Reads a file.
    pub(super) fn read_file(&self, path: &str) -> Result<Vec<u8>> {
        let mut content = Vec::new();
        self.with_root(|root| Ok(root.open_file(path)?.read_to_end(&mut content)?))
            .with_context(|| format!("cannot read {path} on the ESP of the disk image"))?;
        Ok(content)
    }

    /// Creates or replaces a file. It keeps its clusters, so that the disk image has no old copy in its free space.
    pub(super) fn write_file(&self, path: &str, content: &[u8]) -> Result<()> {
        let written = self.with_root(|root| {
            let mut file = root.create_file(path)?;
            file.write_all(content)?;
            file.truncate()?;
            Ok(file.flush()?)
        });
        written.with_context(|| format!("cannot write {path} on the ESP of the disk image"))
    }

    /// Creates a new folder in an existing one, which must not be the root.
    pub(super) fn make_folder(&self, path: &str) -> Result<()> {
        let made = self.with_root(|root| {
            ensure!(root.open_dir(path).is_err(), "it exists already");
            root.create_dir(path)?;
            // fatfs has no function for the position of a folder, but reading its first name ends behind two entries.
            root.open_dir(path)?.iter().next().context("it is empty")??;
            self.remove_long_dots(self.position.get() - 2 * ENTRY as u64)
        });
        made.with_context(|| format!("cannot create {path} on the ESP of the disk image"))
    }

    /// Repairs the new folder at this position. FAT requires `.` and `..` as the first two entries, but fatfs 0.3.6 writes
    /// an entry with a long name in front of each.
    fn remove_long_dots(&self, folder: u64) -> Result<()> {
        let mut partition = self;
        let mut entries = [[0; ENTRY]; 4];
        partition.seek(SeekFrom::Start(folder))?;
        partition.read_exact(entries.as_flattened_mut())?;
        let [_, own, _, parent] = entries;
        ensure!(own.starts_with(b". ") && parent.starts_with(b".. "), "it has unexpected entries");
        partition.seek(SeekFrom::Start(folder))?;
        Ok(partition.write_all([own, parent, [0; ENTRY], [0; ENTRY]].as_flattened())?)
    }

    /// Opens the file system, calls `work` with its root folder, and closes the file system.
    fn with_root<'a, T>(&'a self, work: impl FnOnce(&Dir<'_, &'a Self>) -> Result<T>) -> Result<T> {
        self.position.set(0);
        let system = FileSystem::new(self, FsOptions::new().time_provider(&FixedTime))?;
        let result = work(&system.root_dir())?;
        system.unmount()?;
        Ok(result)
    }

    /// Calls `access` with the disk image at the current position, and with as much of `length` as is inside the
    /// partition. `access` returns the number of bytes that it has read or written.
    fn transfer(
        &self,
        length: usize,
        access: impl FnOnce(&mut &File, usize) -> io::Result<usize>,
    ) -> io::Result<usize> {
        let position = self.position.get().min(self.size);
        let left = usize::try_from(self.size - position).unwrap_or(usize::MAX);
        let mut disk = &self.disk;
        disk.seek(SeekFrom::Start(self.start + position))?;
        let done = access(&mut disk, length.min(left))?;
        self.position.set(position + done as u64);
        Ok(done)
    }
}

impl Read for &Esp {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.transfer(bytes.len(), |disk, length| disk.read(&mut bytes[..length]))
    }
}

impl Write for &Esp {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.transfer(bytes.len(), |disk, length| disk.write(&bytes[..length]))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for &Esp {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(position) => Some(position),
            SeekFrom::Current(distance) => self.position.get().checked_add_signed(distance),
            SeekFrom::End(distance) => self.size.checked_add_signed(distance),
        };
        let position = position.ok_or(io::ErrorKind::InvalidInput)?;
        self.position.set(position);
        Ok(position)
    }
}

/// Gives changed files the first date of FAT. The default of fatfs is an invalid date, with month and day 0.
#[derive(Debug)]
struct FixedTime;

impl TimeProvider for FixedTime {
    fn get_current_date(&self) -> Date {
        Date { year: 1980, month: 1, day: 1 }
    }

    fn get_current_date_time(&self) -> DateTime {
        let time = Time { hour: 0, min: 0, sec: 0, millis: 0 };
        DateTime { date: self.get_current_date(), time }
    }
}
