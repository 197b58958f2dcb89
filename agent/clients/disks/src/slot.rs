//! Copies a release to a slot, and verifies it.

use std::fs::{File, OpenOptions};
use std::io::{Read as _, Seek as _, SeekFrom, Write as _};

use anyhow::{Context as _, Result, ensure};
use trilith_types::names::RootHash;

use crate::exec;

/// Number of bytes that are copied at a time.
const CHUNK: usize = 4 << 20;
/// Interval of the progress reports, in per cent.
const TELL: u64 = 10;

/// Copies the first device of each pair to the second, in order. Reports the progress in per cent.
///
/// # Errors
/// Reading or writing fails, or a target is too small.
pub fn copy(pairs: &[(&String, &String)], mut tell: impl FnMut(u64) -> Result<()>) -> Result<()> {
    let sizes = pairs.iter().map(|(from, _)| size(from)).collect::<Result<Vec<_>>>()?;
    let total = sizes.iter().sum::<u64>().max(1);
    let (mut done, mut told) = (0, 0);
    for ((from, to), size) in pairs.iter().zip(sizes) {
        let room = self::size(to)?;
        ensure!(room >= size, "{from} has {size} bytes, but {to} has room for {room}");
        let mut source = File::open(from).with_context(|| format!("cannot read {from}"))?;
        let writing = || format!("cannot write {to}");
        let mut target = OpenOptions::new().write(true).open(to).with_context(writing)?;
        let mut chunk = vec![0; CHUNK];
        loop {
            let length = source.read(&mut chunk).with_context(|| format!("cannot read {from}"))?;
            if length == 0 {
                break;
            }
            target.write_all(&chunk[..length]).with_context(writing)?;
            done += length as u64;
            let percent = done * 100 / total / TELL * TELL;
            if percent > told {
                told = percent;
                tell(percent)?;
            }
        }
        target.sync_all().with_context(writing)?;
        forget(to)?;
    }
    Ok(())
}

/// Drops the cached data of a device, so that it is read from the disk.
///
/// # Errors
/// The path is not a block device.
pub fn forget(device: &str) -> Result<()> {
    exec::run("blockdev", &["--flushbufs", device])
}

/// Size of a device in bytes.
///
/// # Errors
/// The device cannot be opened.
pub fn size(device: &str) -> Result<u64> {
    let end = File::open(device).and_then(|mut device| device.seek(SeekFrom::End(0)));
    end.with_context(|| format!("cannot read {device}"))
}

/// Verifies every block of a root and its hash tree against the root hash.
///
/// # Errors
/// The root does not match.
pub fn verify(root: &str, tree: &str, hash: &RootHash) -> Result<()> {
    exec::run("veritysetup", &["verify", root, tree, &hash.to_string()])
}
