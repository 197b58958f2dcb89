//! Files in JSON.

use std::path::Path;
use std::{fs, io};

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Reads a file.
pub(crate) fn load<T: DeserializeOwned>(path: impl AsRef<Path>) -> io::Result<T> {
    Ok(serde_json::from_slice(&fs::read(path)?)?)
}

/// Replaces a file, which must be in memory.
pub(crate) fn store(path: &str, value: &impl Serialize) -> io::Result<()> {
    trilith_host::fs::replace(path, serde_json::to_vec(value)?)
}
