//! Temporary mounts of file systems.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sys::statvfs::statvfs;
use tempfile::TempDir;

/// The purpose of a mount.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Way {
    /// Read-only. Nothing on the disk changes, not even a journal that a power cut has left.
    Read,
    /// Read and write.
    Write,
}

/// Free space in the file system of a folder, in bytes.
///
/// # Errors
/// The file system gives no answer.
pub fn free(folder: &Path) -> Result<u64> {
    let about = statvfs(folder);
    let about =
        about.with_context(|| format!("cannot read the free space of {}", folder.display()))?;
    Ok(about.blocks_available() * about.fragment_size())
}

/// Size of the file system of a folder, in bytes.
pub fn size(folder: &Path) -> Result<u64> {
    let about = statvfs(folder);
    let about = about.with_context(|| format!("cannot read the size of {}", folder.display()))?;
    Ok(about.blocks() * about.fragment_size())
}

/// A mounted file system; unmounted when it is dropped.
#[derive(Debug)]
pub struct Mounted {
    folder: TempDir,
    is_mounted: bool,
}

impl Mounted {
    /// Mounts an EFI system partition.
    pub fn esp(device: &str, way: Way) -> Result<Self> {
        Self::new(device, "vfat", way, "umask=0077")
    }

    /// Mounts the `/var` of a node.
    pub fn var(device: &str, way: Way) -> Result<Self> {
        let options = if way == Way::Read { "noload" } else { "" };
        Self::new(device, "ext4", way, options)
    }

    fn new(device: &str, kind: &str, way: Way, options: &str) -> Result<Self> {
        // An initrd may lack the folder for temporary files.
        let folder = fs::create_dir_all(std::env::temp_dir()).and_then(|()| tempfile::tempdir());
        let folder = folder.context("no folder to mount on")?;
        // The disk may be from another machine: a symbolic link on it must not redirect root's reads and writes.
        let no_links = MsFlags::from_bits_retain(nix::libc::MS_NOSYMFOLLOW);
        let mut flags = MsFlags::MS_NODEV | MsFlags::MS_NOSUID | MsFlags::MS_NOEXEC | no_links;
        flags.set(MsFlags::MS_RDONLY, way == Way::Read);
        mount(Some(device), folder.path(), Some(kind), flags, Some(options))
            .with_context(|| format!("cannot mount {device} as {kind}"))?;
        Ok(Self { folder, is_mounted: true })
    }

    /// The mount point.
    pub fn path(&self) -> &Path {
        self.folder.path()
    }

    /// Unmounts the file system: afterwards all data is on the disk.
    pub fn close(mut self) -> Result<()> {
        self.is_mounted = false;
        umount2(self.folder.path(), MntFlags::empty()).context("cannot unmount")
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        if self.is_mounted {
            // The caller already reports another error.
            let _ = umount2(self.folder.path(), MntFlags::MNT_DETACH);
        }
    }
}

#[cfg(test)]
mod netns {
    use std::os::unix::fs::symlink;

    use nix::sched::{CloneFlags, unshare};

    use super::*;

    #[test]
    #[ignore = "needs root"]
    fn symbolic_links_on_a_mounted_disk_are_not_followed() {
        unshare(CloneFlags::CLONE_NEWNS).unwrap();
        let private = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
        mount(None::<&str>, "/", None::<&str>, private, None::<&str>).unwrap();
        let outside = tempfile::tempdir().unwrap();
        let disk = Mounted::new("disk", "tmpfs", Way::Write, "").unwrap();
        symlink(outside.path(), disk.path().join("lib")).unwrap();
        fs::write(disk.path().join("own"), "").unwrap();
        assert!(fs::write(disk.path().join("lib/machine-id"), "").is_err());
        assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 0);
        disk.close().unwrap();
    }
}
