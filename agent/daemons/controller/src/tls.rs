//! TLS connections with the certificate of this node.

use std::io;
use std::net::SocketAddr;
use std::path::Path;

use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use trilith_host::Boxed;
use trilith_host::net::Stream;
use trilith_node::services::owned::rollout::SECRETS;
use trilith_tls::Ends;
use trilith_types::names::Host;

/// The simulator's connections to services that need TLS or DNS on a real node.
pub trait Endpoints: Send + Sync {
    /// Connects to Redfish on a management controller.
    fn bmc(&self, host: &Host, port: u16) -> Boxed<io::Result<Stream>>;
    /// Connects to the NUT server.
    fn ups(&self) -> Boxed<io::Result<Stream>>;
    /// Connects to the REST API of Patroni.
    fn patroni(&self, address: SocketAddr) -> Boxed<io::Result<Stream>>;
}

/// Does the handshake with a server that has this name in its certificate.
pub(crate) async fn connect(
    name: ServerName<'static>,
    stream: TcpStream,
) -> io::Result<TlsStream<TcpStream>> {
    Ends::read(Path::new(SECRETS))?.client.connect(name, stream).await
}
