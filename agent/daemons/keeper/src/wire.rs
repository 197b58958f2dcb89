//! Messages as lines of JSON, and files in JSON.

use std::io;
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{
    AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _,
};
use trilith_host::fs;

/// Reads a message of at most `longest` bytes. Not cancel-safe.
pub(crate) async fn read<T: DeserializeOwned>(
    from: &mut (impl AsyncBufRead + Unpin),
    longest: u64,
) -> io::Result<T> {
    let mut line = Vec::new();
    if from.take(longest).read_until(b'\n', &mut line).await? == 0 {
        return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the connection was closed"));
    }
    Ok(serde_json::from_slice(&line)?)
}

/// Sends a message.
pub(crate) async fn write(
    to: &mut (impl AsyncWrite + Unpin),
    message: &impl Serialize,
) -> io::Result<()> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    to.write_all(&line).await?;
    to.flush().await
}

/// Reads a file.
pub(crate) fn load<T: DeserializeOwned>(path: impl AsRef<Path>) -> io::Result<T> {
    Ok(serde_json::from_slice(&fs::read(path)?)?)
}

/// Replaces a file, which must be in memory.
pub(crate) fn store(path: &str, value: &impl Serialize) -> io::Result<()> {
    fs::replace(path, serde_json::to_vec(value)?)
}
