//! Mutual TLS between nodes, for a service whose folder has the files `authority.pem`, `node.pem` and `node.key`.

use std::error::Error;
use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::client::{Resumption, WantsClientCert, WebPkiServerVerifier};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::WebPkiClientVerifier;
use rustls::version::TLS13;
use rustls::{ClientConfig, CommonState, ConfigBuilder, RootCertStore, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use undated::Undated;

mod signatures; // checks the signatures of handshakes
pub mod unchecked; // a client that accepts any certificate
mod undated; // checks certificates without their dates

/// Both ends of connections with the certificate of this node.
#[derive(Clone)]
pub struct Ends {
    /// The client.
    pub client: TlsConnector,
    /// The server. It requires a certificate of the cluster's authority.
    pub server: TlsAcceptor,
}

impl Ends {
    /// Reads the files in a folder.
    ///
    /// # Errors
    /// A file is missing or invalid.
    pub fn read(folder: &Path) -> io::Result<Self> {
        read(folder, true).map_err(|error| unusable(folder, &*error))
    }

    /// The same for connections that must outlast a wrong clock and an expired certificate: both ends ignore the dates.
    ///
    /// # Errors
    /// A file is missing or invalid.
    pub fn undated(folder: &Path) -> io::Result<Self> {
        read(folder, false).map_err(|error| unusable(folder, &*error))
    }
}

/// A client that checks the server with the authority in a folder, and presents no certificate.
///
/// # Errors
/// The file of the authority is missing or invalid.
pub fn anonymous(folder: &Path) -> io::Result<TlsConnector> {
    let client = client(folder).map_err(|error| unusable(folder, &*error))?;
    Ok(Arc::new(client.with_no_client_auth()).into())
}

fn unusable(folder: &Path, error: &dyn Error) -> io::Error {
    io::Error::other(format!("cannot use the certificate in {}: {error}", folder.display()))
}

fn roots(folder: &Path) -> Result<RootCertStore, Box<dyn Error>> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_file_iter(folder.join("authority.pem"))? {
        roots.add(certificate?)?;
    }
    Ok(roots)
}

fn client(folder: &Path) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, Box<dyn Error>> {
    let client = ClientConfig::builder_with_provider(Arc::new(default_provider()));
    Ok(client.with_protocol_versions(&[&TLS13])?.with_root_certificates(roots(folder)?))
}

fn read(folder: &Path, checks_dates: bool) -> Result<Ends, Box<dyn Error>> {
    let own: Vec<_> =
        CertificateDer::pem_file_iter(folder.join("node.pem"))?.collect::<Result<_, _>>()?;
    let key = PrivateKeyDer::from_pem_file(folder.join("node.key"))?;
    let (roots, provider) = (Arc::new(roots(folder)?), Arc::new(default_provider()));
    let mut client = client(folder)?.with_client_auth_cert(own.clone(), key.clone_key())?;
    client.resumption = Resumption::disabled();
    let mut clients =
        WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider))
            .build()?;
    if !checks_dates {
        let servers = WebPkiServerVerifier::builder_with_provider(roots, Arc::clone(&provider));
        client.dangerous().set_certificate_verifier(Arc::new(Undated(servers.build()?)));
        clients = Arc::new(Undated(clients));
    }
    let mut server = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(clients)
        .with_single_cert(own, key)?;
    server.send_tls13_tickets = 0;
    Ok(Ends { client: Arc::new(client).into(), server: Arc::new(server).into() })
}

/// Whether the certificate of the other end of a connection is issued for this host name.
pub fn is_of(connection: &CommonState, name: &str) -> bool {
    let certificate = connection.peer_certificates().and_then(<[_]>::first);
    let certificate = certificate.and_then(|it| webpki::EndEntityCert::try_from(it).ok());
    let both = certificate.zip(ServerName::try_from(name).ok());
    both.is_some_and(|(it, name)| it.verify_is_valid_for_subject_name(&name).is_ok())
}
