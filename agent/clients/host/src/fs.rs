//! Whole files.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use crate::current;

/// Whether a write outlasts a power cut that follows at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// The kernel writes the file later.
    Cached,
    /// The file is on its disk.
    Synced,
}

/// Reads a file.
pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    let path = path.as_ref();
    current().map_or_else(|| fs::read(path), |process| process.read(path))
}

/// Reads a file in UTF-8.
pub fn read_to_string(path: impl AsRef<Path>) -> io::Result<String> {
    String::from_utf8(read(path)?)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// Whether a file exists.
pub fn exists(path: impl AsRef<Path>) -> bool {
    let path = path.as_ref();
    current().map_or_else(|| path.exists(), |process| process.read(path).is_ok())
}

/// Creates or replaces a file in one step, by way of `PATH.new`.
pub fn replace(path: impl AsRef<Path>, data: impl AsRef<[u8]>) -> io::Result<()> {
    write(path.as_ref(), data.as_ref(), Durability::Cached)
}

/// Like [`replace`], and waits until the file is on its disk.
pub fn replace_durably(path: impl AsRef<Path>, data: impl AsRef<[u8]>) -> io::Result<()> {
    write(path.as_ref(), data.as_ref(), Durability::Synced)
}

/// Removes a file, if it exists.
pub fn remove(path: impl AsRef<Path>) -> io::Result<()> {
    let path = path.as_ref();
    match current().map_or_else(|| fs::remove_file(path), |process| process.remove(path)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

fn write(path: &Path, data: &[u8], durability: Durability) -> io::Result<()> {
    if let Some(process) = current() {
        return process.replace(path, data, durability);
    }
    let beside = path.with_added_extension("new");
    let mut file = File::create(&beside)?;
    file.write_all(data)?;
    if durability == Durability::Synced {
        file.sync_all()?;
    }
    drop(file);
    fs::rename(beside, path)?;
    match (durability, path.parent()) {
        (Durability::Synced, Some(folder)) => File::open(folder)?.sync_all(),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_file_leaves_nothing_beside_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("orders.json");
        replace(&path, "one").unwrap();
        replace_durably(&path, "two").unwrap();
        assert_eq!(read_to_string(&path).unwrap(), "two");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
        remove(&path).unwrap();
        remove(&path).unwrap();
        assert!(!exists(&path));
    }
}
