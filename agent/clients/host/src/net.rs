//! Connections without TLS and without socket options.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixListener, UnixStream};
use tokio::sync::mpsc::UnboundedReceiver;

use crate::current;

/// Both directions of a connection.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Duplex for T {}

/// A connection.
pub type Stream = Box<dyn Duplex>;

/// The address of a server.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Address {
    /// A socket in the file system.
    Unix(PathBuf),
    /// A TCP port.
    Tcp(SocketAddr),
}

/// Connects to a server.
pub async fn connect(address: Address) -> io::Result<Stream> {
    if let Some(process) = current() {
        return process.connect(address).await;
    }
    let stream: Stream = match address {
        Address::Unix(path) => Box::new(UnixStream::connect(path).await?),
        Address::Tcp(address) => Box::new(TcpStream::connect(address).await?),
    };
    Ok(stream)
}

/// Connects to a socket in the file system.
pub async fn connect_unix(path: impl AsRef<Path>) -> io::Result<Stream> {
    connect(Address::Unix(path.as_ref().to_owned())).await
}

/// Connects to a TCP port.
pub async fn connect_tcp(address: impl Into<SocketAddr>) -> io::Result<Stream> {
    connect(Address::Tcp(address.into())).await
}

/// A socket in the file system that accepts connections.
pub struct Listener(Socket);

enum Socket {
    Real(UnixListener),
    Simulated(UnboundedReceiver<Stream>),
}

impl Listener {
    /// Listens at a path. On a real host, `bind` creates the socket, and gives it its owner and its mode.
    pub fn unix(
        path: &Path,
        bind: impl FnOnce(&Path) -> io::Result<UnixListener>,
    ) -> io::Result<Self> {
        Ok(Self(match current() {
            Some(process) => Socket::Simulated(process.listen(Address::Unix(path.to_owned()))?),
            None => Socket::Real(bind(path)?),
        }))
    }

    /// Waits for the next connection. Cancel-safe.
    pub async fn accept(&mut self) -> io::Result<Stream> {
        match &mut self.0 {
            Socket::Real(listener) => Ok(Box::new(listener.accept().await?.0)),
            Socket::Simulated(new) => new.recv().await.ok_or(io::ErrorKind::NotConnected.into()),
        }
    }
}
