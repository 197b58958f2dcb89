//! TLS connections with the certificate of this node.

use std::io;
use std::path::Path;

use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use trilith_core::node::services::owned::rollout::SECRETS;
use trilith_tls::Ends;

/// Does the handshake with a server that has this name in its certificate.
pub(crate) async fn connect(
    name: ServerName<'static>,
    stream: TcpStream,
) -> io::Result<TlsStream<TcpStream>> {
    Ends::read(Path::new(SECRETS))?.client.connect(name, stream).await
}
