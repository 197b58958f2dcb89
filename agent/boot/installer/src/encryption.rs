//! Observes a device for `/usr/lib/trilith/var-encryption`. [`trilith_lifecycle::var_encryption`] decides.

use std::fs::File;
use std::io::{Seek as _, SeekFrom};
use std::os::unix::fs::FileExt as _;

use anyhow::{Context as _, Result};
use trilith_disks::exec;
use trilith_lifecycle::var_encryption::{self, HEAD, Layout, MARK, MIB, Observed, Step};

/// The next step at boot, and the positions of the copy and the mark in MiB. `mark` is a file with the node's mark.
///
/// # Errors
/// The device cannot be opened, or its content is not as expected.
pub fn step(device: &str, mark: &str) -> Result<String> {
    let open = |path: &str| File::open(path).with_context(|| format!("cannot read {path}"));
    let mut disk = open(device)?;
    let layout = Layout::of(disk.seek(SeekFrom::End(0))?)?;
    let kind = exec::answer("blkid", &["-p", "-o", "value", "-s", "TYPE", device])?;
    let observed = Observed {
        head: read(&disk, 0, HEAD),
        saved_head: read(&disk, layout.copy, HEAD),
        mark: read(&disk, layout.mark, MARK),
        own_mark: read(&open(mark)?, 0, MARK),
        kind: kind.map(|it| it.trim_end().to_owned()),
    };
    // cryptsetup may repair a header that it reads, so it must not see one that is half written.
    let is_luks =
        !observed.is_interrupted() && exec::answer("cryptsetup", &["isLuks", device])?.is_some();
    let word = match observed.step(is_luks)? {
        Step::Open => "open",
        Step::Restore => "restore",
        Step::Shrink => "shrink",
    };
    Ok(format!("{word} {} {}", layout.copy, layout.mark))
}

/// Returns `under-way` if data is left to encrypt, and else `complete`.
///
/// # Errors
/// The LUKS metadata cannot be read, or is not as expected.
pub fn progress(device: &str) -> Result<&'static str> {
    let json = exec::output("cryptsetup", &["luksDump", "--dump-json-metadata", device])?;
    Ok(if var_encryption::is_under_way(&json)? { "under-way" } else { "complete" })
}

/// Reads at a position in MiB. An error gives no bytes, so that a bad sector does not keep an encrypted node from booting.
fn read(file: &File, position: u64, length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    if file.read_exact_at(&mut bytes, position * MIB).is_err() {
        bytes.clear();
    }
    bytes
}
