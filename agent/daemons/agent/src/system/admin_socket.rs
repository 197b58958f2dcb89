//! Sends a command to a Ceph daemon over its admin socket. The command is JSON followed by a zero byte; the answer is
//! its length in four bytes, big-endian, followed by JSON (`src/common/admin_socket.cc`).

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::time::timeout;
use trilith_types::answers::{LONGEST, TooLong};

/// The folder of the admin sockets (Ceph's option `admin socket`).
pub(super) const FOLDER: &str = "/run/ceph";

/// Timeout of an answer. A daemon answers at once, unless its disk hangs.
const LIMIT: Duration = Duration::from_secs(5);

/// A failed command.
#[derive(Debug, thiserror::Error)]
pub(super) enum SocketError {
    #[error("cannot query the admin socket {}", path.display())]
    Talk { path: PathBuf, source: io::Error },
    #[error("no answer within {} s on the admin socket {}", LIMIT.as_secs(), path.display())]
    Slow { path: PathBuf },
}

/// Sends a command without arguments.
pub(super) async fn ask(path: &Path, command: &str) -> Result<Vec<u8>, SocketError> {
    send(path, &json!({ "prefix": command, "format": "json" })).await
}

/// Sends a command with its arguments.
pub(super) async fn send(path: &Path, question: &Value) -> Result<Vec<u8>, SocketError> {
    match timeout(LIMIT, talk(path, question)).await {
        Ok(answer) => answer.map_err(|source| SocketError::Talk { path: path.into(), source }),
        Err(_) => Err(SocketError::Slow { path: path.into() }),
    }
}

async fn talk(path: &Path, question: &Value) -> io::Result<Vec<u8>> {
    let mut stream = UnixStream::connect(path).await?;
    stream.write_all(format!("{question}\0").as_bytes()).await?;
    let length = usize::try_from(stream.read_u32().await?).unwrap_or(usize::MAX);
    if length > LONGEST {
        return Err(io::Error::new(io::ErrorKind::InvalidData, TooLong));
    }
    let mut answer = vec![0; length];
    stream.read_exact(&mut answer).await?;
    Ok(answer)
}
