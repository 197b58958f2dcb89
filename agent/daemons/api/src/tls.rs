//! The TLS configuration of the API. A client may present an operator's certificate, but does not have to.

use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::crypto::ring;
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{NoServerSessionStorage, VerifierBuilderError, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{RootCertStore, ServerConfig};
use trilith_core::node::render::api::settings::OPERATORS;

/// Unusable certificates or key.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("cannot read the file: {0}")]
    Read(#[from] io::Error),
    /// A file has the wrong format.
    #[error("the file is not valid PEM: {0}")]
    Pem(#[from] pem::Error),
    /// The certificate or its key is refused.
    #[error("cannot use the certificate with its key: {0}")]
    Tls(#[from] rustls::Error),
    /// The certificates of the authority are refused.
    #[error("cannot use the authority's certificates: {0}")]
    Authority(#[from] VerifierBuilderError),
}

/// Reads certificates and key from a folder: [`OPERATORS`], `node.pem` and `node.key`.
pub(crate) fn server(folder: &Path) -> Result<Arc<ServerConfig>, TlsError> {
    let read = |name: &str| std::fs::read(folder.join(name));
    let provider = Arc::new(ring::default_provider());
    let mut authority = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(&read(OPERATORS)?) {
        authority.add(certificate?)?;
    }
    let verifier =
        WebPkiClientVerifier::builder_with_provider(Arc::new(authority), Arc::clone(&provider));
    let certificates = read("node.pem")?;
    let certificates = CertificateDer::pem_slice_iter(&certificates).collect::<Result<_, _>>()?;
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(verifier.allow_unauthenticated().build()?)
        .with_single_cert(certificates, PrivateKeyDer::from_pem_slice(&read("node.key")?)?)?;
    // Without session resumption, each connection proves the client's key.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

/// Reads `authority.pem` from a folder, for connections with the API of other nodes. They get no client certificate.
pub(crate) fn relay(folder: &Path) -> Result<tokio_rustls::TlsConnector, TlsError> {
    let mut authority = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(&std::fs::read(folder.join("authority.pem"))?)
    {
        authority.add(certificate?)?;
    }
    let config = rustls::ClientConfig::builder_with_provider(Arc::new(ring::default_provider()));
    let config = config.with_protocol_versions(&[&TLS13])?.with_root_certificates(authority);
    Ok(Arc::new(config.with_no_client_auth()).into())
}
