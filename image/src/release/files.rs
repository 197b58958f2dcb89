//! Puts complete files in place, and calculates digests.

use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context as _, Result};
use aws_lc_rs::digest::{Context, SHA256};

use crate::output::folder;

/// Number of bytes that are read at a time.
const PIECE: usize = 1 << 20;

/// Syncs a complete file to disk and renames it to `path`.
pub(crate) fn settle(new: &Path, path: &Path) -> io::Result<()> {
    File::open(new)?.sync_all()?;
    fs::rename(new, path)?;
    File::open(folder(path))?.sync_all()
}

/// Creates a folder and the folders above it.
pub(crate) fn make_folder(path: &Path) -> Result<()> {
    fs::create_dir_all(path).with_context(|| format!("cannot create {}", path.display()))
}

/// Creates a folder that a web server can read, whatever the umask is. An existing one keeps its permissions.
pub(super) fn make_served_folder(path: &Path) -> Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    make_folder(path)?;
    let readable = Permissions::from_mode(fs::metadata(path)?.permissions().mode() | 0o755);
    // Some file systems, such as FAT, have no permissions.
    let _set = fs::set_permissions(path, readable);
    Ok(())
}

/// Returns the SHA-256 digest of a file, and its size. On a CPU without instructions for SHA, ring is faster than sha2.
pub(crate) fn digest(path: &Path) -> Result<(Vec<u8>, u64)> {
    let reading = || format!("cannot read {}", path.display());
    let mut file = File::open(path).with_context(reading)?;
    let (mut digest, mut size) = (Context::new(&SHA256), 0);
    let mut piece = vec![0; PIECE];
    loop {
        let count = file.read(&mut piece).with_context(reading)?;
        if count == 0 {
            return Ok((digest.finish().as_ref().to_vec(), size));
        }
        digest.update(&piece[..count]);
        size += count as u64;
    }
}
