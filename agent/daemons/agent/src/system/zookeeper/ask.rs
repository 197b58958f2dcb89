//! Sends the four-letter command `srvr` to one server, over TLS.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::client::TlsStream;
use trilith_node::zookeeper::{CLIENT_PORT, Server, answer};
use trilith_types::answers::{LONGEST, TooLong};
use trilith_types::names::NodeId;

use crate::peers::{DialError, Dialer};

/// Timeout of an answer, which has a few lines and mostly comes from this machine.
const LIMIT: Duration = Duration::from_secs(3);

/// Connects to a member's server.
pub(super) async fn connect(
    dialer: &Dialer,
    node: NodeId,
) -> Result<TlsStream<TcpStream>, DialError> {
    dialer.dial(node, CLIENT_PORT).await
}

/// The state that a member's server reports.
pub(super) async fn server(dialer: &Dialer, node: NodeId) -> Server {
    let mut stream = match connect(dialer, node).await {
        Ok(stream) => stream,
        // A server without quorum closes connections before the handshake.
        Err(DialError::Tls(error)) if is_end(&error) => return Server::Alone,
        Err(error) => return Server::Away(error.to_string()),
    };
    let mut text = String::new();
    let talk = async {
        stream.write_all(b"srvr").await?;
        let most = u64::try_from(LONGEST).unwrap_or(u64::MAX).saturating_add(1);
        stream.take(most).read_to_string(&mut text).await
    };
    match timeout(LIMIT, talk).await {
        // The answer ends with the connection, which the server closes without TLS's closing message.
        Ok(Err(error)) if text.is_empty() && is_end(&error) => Server::Alone,
        Ok(Err(error)) if !is_end(&error) => {
            Server::Away(format!("cannot read the answer: {error}"))
        }
        Err(_) => Server::Away(format!("no answer within {} s", LIMIT.as_secs())),
        Ok(_) if text.len() > LONGEST => Server::Away(TooLong.to_string()),
        Ok(_) => answer::parse(&text),
    }
}

fn is_end(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe
    )
}
