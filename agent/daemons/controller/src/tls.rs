//! TLS connections with the certificate of this node.

use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use trilith_core::node::services::owned::rollout::SECRETS;

/// Why the certificate cannot be used.
#[derive(Debug, thiserror::Error)]
enum CertificateError {
    #[error("cannot read the node's certificate in {SECRETS}: {0}")]
    Pem(#[from] rustls::pki_types::pem::Error),
    #[error("the node's certificate: {0}")]
    Tls(#[from] rustls::Error),
}

/// Does the handshake with a server that has this name in its certificate.
pub(crate) async fn connect(
    name: ServerName<'static>,
    stream: TcpStream,
) -> io::Result<TlsStream<TcpStream>> {
    let config = config(Path::new(SECRETS)).map_err(io::Error::other)?;
    TlsConnector::from(config).connect(name, stream).await
}

fn config(folder: &Path) -> Result<Arc<ClientConfig>, CertificateError> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_file_iter(folder.join("authority.pem"))? {
        roots.add(certificate?)?;
    }
    let own: Result<Vec<_>, _> = CertificateDer::pem_file_iter(folder.join("node.pem"))?.collect();
    let key = PrivateKeyDer::from_pem_file(folder.join("node.key"))?;
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])?
        .with_root_certificates(roots)
        .with_client_auth_cert(own?, key)?;
    Ok(Arc::new(config))
}
