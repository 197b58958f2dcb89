//! The disks and their file systems.

use std::fs::{self, File};
use std::io::Read as _;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use nix::mount::MsFlags;

use crate::system::{self, create, mount, run, write};

/// The serial number of the disk with the data of the clients.
pub(crate) const DATA: &str = "disk1";
/// The folder of the second disk, with reservations and locks.
pub(crate) const STATE: &str = "/state";
/// A file that exists before the first client can write.
const USED: &str = "/state/used";
/// The label of the file systems that this program creates.
const LABEL: &str = "trilith";
/// The number of bytes at the start of a disk in which partition tables and file systems have their signatures.
const HEAD: usize = 4 << 20;

/// A virtio disk.
pub(crate) struct Disk {
    folder: PathBuf,
    /// Its path in `/dev`.
    pub(crate) path: String,
}

impl Disk {
    /// Finds a disk, and switches its write cache off: some clients never ask for a flush.
    pub(crate) fn open(serial: &str) -> Result<Self> {
        let (folder, path) = system::device("block", "serial", serial)?;
        write(folder.join("cache_type"), "write through")?;
        Ok(Self { folder, path })
    }

    /// The current size in sectors.
    pub(crate) fn sectors(&self) -> Result<u64> {
        Ok(fs::read_to_string(self.folder.join("size"))?.trim().parse()?)
    }

    /// Mounts the data. Only a blank disk that no client has seen is formatted.
    pub(crate) fn mount_data(&self, folder: &str) -> Result<()> {
        if !fs::exists(USED)? {
            self.format_if_blank()?;
        }
        mount("xfs", &self.path, folder, MsFlags::MS_NOATIME).context(
            "the first disk may have data, and is not formatted: repair it or restore a backup",
        )?;
        mark_used()
    }

    fn format_if_blank(&self) -> Result<()> {
        let mut head = vec![0; HEAD];
        let read = File::open(&self.path).and_then(|mut disk| disk.read_exact(&mut head));
        read.with_context(|| format!("cannot read {}", self.path))?;
        if is_blank(&head) {
            run(&format!("mkfs.xfs -q -f -K -L {LABEL} {}", self.path))?;
        }
        Ok(())
    }
}

/// Whether a disk begins with zeros, or with a file system whose creation by this program was interrupted (`sb_fname` and
/// `sb_inprogress` in the superblock of XFS).
fn is_blank(head: &[u8]) -> bool {
    let has =
        |offset: usize, bytes: &[u8]| head.get(offset..).is_some_and(|it| it.starts_with(bytes));
    head == vec![0; head.len()] || (has(0, b"XFSB") && has(108, LABEL.as_bytes()) && has(126, &[1]))
}

/// Mounts [`STATE`]. Writes are synchronous, because LIO does not flush its file of reservations.
pub(crate) fn mount_state() -> Result<()> {
    let disk = Disk::open("disk2")?;
    disk.format_if_blank()?;
    mount("xfs", &disk.path, STATE, MsFlags::MS_SYNCHRONOUS | MsFlags::MS_NOATIME)?;
    ["pr", "alua", "locks/sm", "locks/sm.bak"]
        .iter()
        .try_for_each(|it| create(&format!("{STATE}/{it}")))
}

/// Records that the first disk must never be formatted.
pub(crate) fn mark_used() -> Result<()> {
    write(USED, "\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_zeros_and_an_own_unfinished_file_system_are_blank() {
        let mut head = [0; 512];
        assert!(is_blank(&head));
        head[..4].copy_from_slice(b"XFSB");
        head[126] = 1;
        assert!(!is_blank(&head));
        head[108..115].copy_from_slice(LABEL.as_bytes());
        assert!(is_blank(&head));
        head[126] = 0;
        assert!(!is_blank(&head));
    }
}
