//! Encrypted, incremental backups in a folder or an S3 store. `docs/backup-format.md` describes the files.
//!
//! Each backup is complete by itself, and shares the unchanged data of the one before it. Its *seal* is written last, and
//! covers all data by hashes. Data without a seal is never restored.

mod cipher; // hashes, compression and encryption
mod format; // seals, indexes and pieces
mod pace; // threads, progress and the rate limit
mod prune; // deletes backups and their data
mod read; // lists and reads backups
mod store; // folders and S3 stores
#[cfg(test)]
mod tests;
mod verify; // checks all hashes
mod write; // makes backups

use std::io;

use anyhow::{Context as _, Result, bail};
use serde::Serialize;
use serde::de::DeserializeOwned;

use cipher::Cipher;
pub use format::{BLOCK, Part, SECTOR, Seal, difference, is_empty, padded, patch, piece};
pub use pace::{Meter, THREADS, parallel};
pub use read::Reader;
pub use store::{Folder, S3, Store};
pub use write::{Round, Source};

/// The file with the number of the format. It also shows whether a key is the right one.
const MARKER: &str = "format";
/// The only format.
const FORMAT: u32 = 1;

/// The backups of one cluster on one target. Threads may use it at the same time, but only one backup or deletion may run for
/// each series.
pub struct Repository {
    store: Box<dyn Store>,
    cipher: Cipher,
    meter: Meter,
}

/// The errors that another try does not mend.
#[derive(Debug, thiserror::Error)]
pub enum Fault {
    /// The key does not open the backups.
    #[error(
        "the key does not open these backups: they are from another cluster, or the file `format` is damaged"
    )]
    Key,
    /// A newer release has written them.
    #[error("these backups have format {0}, which needs a newer release")]
    Format(u32),
    /// This file is missing.
    #[error("the file {0} is missing")]
    Missing(String),
    /// This file has other content than was written.
    #[error("the file {0} is damaged")]
    Damaged(String),
    /// The backup has no seal.
    #[error("there is no such backup")]
    Unsealed,
}

impl Repository {
    /// Opens the backups in a store, which may be empty. `meter` gets the progress, and limits the rate.
    ///
    /// # Errors
    /// The store does not answer, or has another key or format ([`Fault`]).
    pub fn open(store: Box<dyn Store>, key: &str, meter: Meter) -> Result<Self> {
        let repository = Self { store, cipher: Cipher::new(key.trim()), meter };
        match repository.load(MARKER).map_err(anyhow::Error::downcast) {
            Ok(FORMAT) | Err(Ok(Fault::Missing(_))) => Ok(repository),
            Ok(other) => bail!(Fault::Format(other)),
            Err(Ok(_)) => bail!(Fault::Key),
            Err(Err(error)) => Err(error),
        }
    }

    /// Writes the file that binds the store to the key, which also shows that the store takes data.
    pub fn prepare(&self) -> Result<()> {
        self.save(MARKER, &FORMAT).map(drop)
    }

    /// Writes a file, and returns its size in bytes.
    fn put(&self, path: &str, content: &[u8]) -> Result<u64> {
        let file = self.cipher.encrypt(path, content)?;
        let size = file.len() as u64;
        self.meter.wait(size);
        self.store.put(path, file).with_context(|| format!("cannot write {path}"))?;
        Ok(size)
    }

    fn get(&self, path: &str) -> Result<Vec<u8>> {
        let file = match self.store.get(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                bail!(Fault::Missing(path.into()))
            }
            file => file.with_context(|| format!("cannot read {path}"))?,
        };
        self.meter.wait(file.len() as u64);
        Ok(self.cipher.decrypt(path, file).ok_or_else(|| Fault::Damaged(path.into()))?)
    }

    fn save(&self, path: &str, value: &impl Serialize) -> Result<u64> {
        self.put(path, &serde_json::to_vec(value)?)
    }

    fn load<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        serde_json::from_slice(&self.get(path)?)
            .with_context(|| format!("cannot parse {path}, which may be from a newer release"))
    }

    fn files(&self, folder: &str) -> Result<store::Files> {
        self.store.list(folder).with_context(|| format!("cannot list {folder}"))
    }

    fn remove(&self, paths: impl Iterator<Item = String>) -> Result<()> {
        parallel(&paths.collect::<Vec<_>>(), |path| {
            self.store.remove(path).with_context(|| format!("cannot delete {path}"))
        })
        .map(drop)
    }
}

/// Separates a [`Fault`] from the errors of a store that does not answer.
fn intact<T>(result: Result<T>) -> Result<Result<T, Fault>> {
    result.map(Ok).or_else(|error| error.downcast().map(Err))
}
