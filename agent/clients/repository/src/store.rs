//! The places for the files of backups.

use std::collections::BTreeMap;
use std::io;

mod folder; // a folder on a disk or an NFS share
mod s3; // a bucket of an S3 store

pub use folder::Folder;
pub use s3::S3;

/// The size of files in bytes, by their paths.
pub(crate) type Files = BTreeMap<String, u64>;

/// A place for files. Paths are relative, with `/` between their names.
pub trait Store: Send + Sync {
    /// Writes a file, which appears whole or not at all, and survives a power failure once this has returned.
    fn put(&self, path: &str, content: Vec<u8>) -> io::Result<()>;
    /// Reads a file. The error is `NotFound` only if the store answers that it has no such file.
    fn get(&self, path: &str) -> io::Result<Vec<u8>>;
    /// The paths and sizes of all files below a folder, which may be missing.
    fn list(&self, folder: &str) -> io::Result<Files>;
    /// Removes a file, which may be missing.
    fn remove(&self, path: &str) -> io::Result<()>;
}

/// Returns `None` instead of the error for a missing file.
fn present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
