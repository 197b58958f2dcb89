//! Mutual TLS with the cluster's authority: both sides present a certificate signed by it, which names a node of this
//! cluster.

use std::error::Error;
use std::io;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::{NoServerSessionStorage, VerifierBuilderError, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{AlertDescription, CertificateError, ClientConfig, RootCertStore, ServerConfig};
use trilith_config::secrets::Identity;
use trilith_node::peers::Members;
use trilith_types::names::NodeId;

/// An unusable certificate, key or authority.
#[derive(Debug, thiserror::Error)]
pub(crate) enum IdentityError {
    #[error("not valid PEM")]
    Pem(#[from] pem::Error),
    #[error("cannot use the certificate with its key")]
    Tls(#[from] rustls::Error),
    #[error("cannot use the authority's certificates")]
    Authority(#[from] VerifierBuilderError),
}

/// The parts of an identity that server and client need.
struct Parts {
    provider: Arc<CryptoProvider>,
    authority: Arc<RootCertStore>,
    certificates: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
}

impl Parts {
    fn of(identity: &Identity) -> Result<Self, IdentityError> {
        let mut authority = RootCertStore::empty();
        for certificate in CertificateDer::pem_slice_iter(identity.authority.as_bytes()) {
            authority.add(certificate?)?;
        }
        let certificates = CertificateDer::pem_slice_iter(identity.certificate.as_bytes());
        Ok(Self {
            provider: Arc::new(default_provider()),
            authority: Arc::new(authority),
            certificates: certificates.collect::<Result<_, _>>()?,
            key: PrivateKeyDer::from_pem_slice(identity.key.reveal().as_bytes())?,
        })
    }
}

/// The TLS configuration of a server. Without session resumption: connections are few and last long.
pub(crate) fn server(identity: &Identity) -> Result<Arc<ServerConfig>, IdentityError> {
    let Parts { provider, authority, certificates, key } = Parts::of(identity)?;
    let verifier =
        WebPkiClientVerifier::builder_with_provider(authority, Arc::clone(&provider)).build()?;
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(verifier)
        .with_single_cert(certificates, key)?;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

/// The TLS configuration of a client.
pub(crate) fn client(identity: &Identity) -> Result<Arc<ClientConfig>, IdentityError> {
    let Parts { provider, authority, certificates, key } = Parts::of(identity)?;
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])?
        .with_root_certificates(authority)
        .with_client_auth_cert(certificates, key)?;
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}

/// The other node of the cluster that a certificate names. The certificate must already be verified.
pub(crate) fn who(certificate: &CertificateDer<'_>, circle: &Members) -> Option<NodeId> {
    let certificate = webpki::EndEntityCert::try_from(certificate).ok()?;
    let named = |host: &str| {
        let name = ServerName::try_from(host.to_owned());
        name.is_ok_and(|name| certificate.verify_is_valid_for_subject_name(&name).is_ok())
    };
    circle.others.values().find(|peer| named(&peer.host)).map(|peer| peer.id)
}

/// Explains a failed connection for people: the error of the TLS library, in words that show which side refused.
pub(crate) fn explain(error: &(dyn Error + 'static)) -> String {
    let mut cause = Some(error);
    while let Some(error) = cause {
        if let Some(tls) = error.downcast_ref::<rustls::Error>() {
            return reason(tls);
        }
        let io = error.downcast_ref::<io::Error>();
        if io.is_some_and(|io| io.kind() == io::ErrorKind::UnexpectedEof) {
            return "the peer closed the connection".into();
        }
        // An `io::Error` skips the error inside it: `source` returns the inner error's source.
        let inner = io.and_then(io::Error::get_ref);
        cause = match inner {
            Some(inner) => Some(inner as &(dyn Error + 'static)),
            None => error.source(),
        };
    }
    crate::error::chain(error).to_string()
}

fn reason(error: &rustls::Error) -> String {
    match error {
        rustls::Error::InvalidMessage(_) => "the peer does not speak TLS".into(),
        rustls::Error::NoCertificatesPresented => "the peer presented no certificate".into(),
        // `BadSignature` occurs if the other authority has the same name.
        rustls::Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => "the peer's certificate is not signed by this cluster's authority".into(),
        rustls::Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        ) => "the peer's certificate is issued to another node".into(),
        rustls::Error::InvalidCertificate(error) => {
            format!("the peer's certificate is invalid: {error}")
        }
        rustls::Error::AlertReceived(
            alert @ (AlertDescription::UnknownCA
            | AlertDescription::BadCertificate
            | AlertDescription::CertificateRequired
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateUnknown
            | AlertDescription::DecryptError),
        ) => format!("the peer refuses this node's certificate ({alert:?})"),
        other => other.to_string(),
    }
}
