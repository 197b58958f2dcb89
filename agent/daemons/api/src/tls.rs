//! The TLS configurations of the API, which the server name of a handshake (SNI) selects.
//!
//! Under `api.name`, no client certificate is requested, because browsers would prompt for one. Elsewhere, a client may present
//! an operator's certificate, but does not have to.

use std::io;
use std::path::Path;
use std::sync::Arc;

use axum::BoxError;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use rcgen::{CertificateParams, CustomExtension, KeyPair};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{
    Acceptor, ClientHello, NoServerSessionStorage, VerifierBuilderError, WebPkiClientVerifier,
};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{RootCertStore, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;
use tracing::warn;
use trilith_cluster::certificate::{Renewal, Wanted};
use trilith_config::secrets::Secret;
use trilith_host::fs;
use trilith_node::render::api::settings::{OPERATORS, Settings};

use crate::api::Shared;

/// The protocol of the challenge TLS-ALPN-01 (RFC 8737).
const ACME: &[u8] = b"acme-tls/1";
/// A copy of the record of the certificate, with its secrets still sealed.
const COPY: &str = "/run/trilith-api/certificate.json";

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

/// The certificate that a connection has got. The routes find it among the extensions of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Presented {
    Node,
    /// That of `api.name`.
    Name,
    /// The answer to a challenge. The connection carries no requests.
    Proof,
}

/// The present configurations.
pub(crate) struct Tls {
    node: Arc<ServerConfig>,
    name: Option<String>,
    site: watch::Sender<Option<Arc<ServerConfig>>>,
    proof: watch::Sender<Option<Arc<ServerConfig>>>,
}

impl Tls {
    pub(crate) fn new(node: Arc<ServerConfig>, name: Option<String>) -> Arc<Self> {
        let (site, proof) = (watch::Sender::new(None), watch::Sender::new(None));
        Arc::new(Self { node, name, site, proof })
    }

    /// Does the handshake.
    pub(crate) async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
    ) -> io::Result<(TlsStream<S>, Presented)> {
        let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let chosen = self.for_name(&start.client_hello());
        let (config, presented) =
            chosen.unwrap_or_else(|| (Arc::clone(&self.node), Presented::Node));
        Ok((start.into_stream(config).await?, presented))
    }

    fn for_name(&self, hello: &ClientHello<'_>) -> Option<(Arc<ServerConfig>, Presented)> {
        if !hello.server_name()?.eq_ignore_ascii_case(self.name.as_deref()?) {
            return None;
        }
        if hello.alpn().is_some_and(|mut all| all.any(|it| it == ACME)) {
            return Some((self.proof.borrow().clone()?, Presented::Proof));
        }
        Some((self.site.borrow().clone()?, Presented::Name))
    }

    /// Serves this key and chain under the name. Without them, the last ones stay.
    fn serve(&self, pem: Option<&Secret>) {
        match pem.map(named) {
            Some(Ok(config)) => drop(self.site.send_replace(Some(config))),
            Some(Err(error)) => warn!("cannot serve the certificate for `api.name`: {error}"),
            None => {}
        }
    }

    /// Serves the site's certificate, or the last one by ACME. Without ZooKeeper, people then get a reason and no warning.
    pub(crate) fn serve_stored(&self, settings: &Settings) {
        let Some(wanted) = Wanted::of(settings) else {
            return self.serve(settings.site_certificate.as_ref());
        };
        let copy = fs::read(COPY).ok().and_then(|it| serde_json::from_slice::<Renewal>(&it).ok());
        self.serve(copy.and_then(|it| wanted.pem(&it)).as_ref());
    }

    /// Follows the record of the certificate until the program ends.
    pub(crate) async fn follow(self: Arc<Self>, api: Shared) {
        let Some(wanted) = Wanted::of(&api.settings) else { return };
        let (mut handle, mut known) = (api.records.clone(), Renewal::default());
        while handle.changed().await {
            let changed = handle.state().ok().filter(|it| it.certificate != known);
            let Some(records) = changed else { continue };
            known.clone_from(&records.certificate);
            if let Some(pem) = wanted.pem(&known) {
                store(&known);
                self.serve(Some(&pem));
            }
            let proof = known.proof.as_deref().filter(|_| wanted.acme.dns.is_none());
            match proof.map(|it| challenge(wanted.name, it)).transpose() {
                Ok(config) => drop(self.proof.send_replace(config)),
                Err(error) => warn!("cannot answer the challenge TLS-ALPN-01: {error}"),
            }
        }
    }
}

/// Writes [`COPY`].
fn store(state: &Renewal) {
    // Serializing plain values cannot fail.
    if let Err(error) = fs::replace(COPY, serde_json::to_vec(state).unwrap_or_default()) {
        warn!("cannot write {COPY}: {error}");
    }
}

/// The configuration for `api.name`, from its key and chain.
pub(crate) fn named(pem: &Secret) -> Result<Arc<ServerConfig>, TlsError> {
    let pem = pem.reveal().as_bytes();
    let chain = CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>()?;
    let config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
        .with_protocol_versions(&[&TLS13])?
        .with_no_client_auth()
        .with_single_cert(chain, PrivateKeyDer::from_pem_slice(pem)?)?;
    Ok(Arc::new(config))
}

/// The configuration for the validators of an authority, which may have only TLS 1.2.
fn challenge(name: &str, proof: &str) -> Result<Arc<ServerConfig>, BoxError> {
    let digest = <[u8; 32]>::try_from(BASE64_URL_SAFE_NO_PAD.decode(proof)?.as_slice())?;
    let (key, mut params) = (
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
        CertificateParams::new([name.to_owned()])?,
    );
    params.custom_extensions.push(CustomExtension::new_acme_identifier(&digest));
    let chain = vec![params.self_signed(&key)?.der().clone()];
    let key = any_supported_type(&PrivateKeyDer::Pkcs8(key.serialize_der().into()))?;
    // `with_single_cert` would refuse the critical extension.
    let resolver = SingleCertAndKey::from(CertifiedKey::new(chain, key));
    let mut config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
        .with_protocol_versions(&[&TLS13, &TLS12])?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(resolver));
    config.alpn_protocols = vec![ACME.to_vec()];
    Ok(Arc::new(config))
}

/// Reads certificates and key from a folder: [`OPERATORS`], `authority.pem`, `node.pem` and `node.key`.
pub(crate) fn server(folder: &Path) -> Result<Arc<ServerConfig>, TlsError> {
    let read = |name: &str| std::fs::read(folder.join(name));
    let provider = Arc::new(default_provider());
    let mut authority = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(&read(OPERATORS)?) {
        authority.add(certificate?)?;
    }
    let verifier =
        WebPkiClientVerifier::builder_with_provider(Arc::new(authority), Arc::clone(&provider));
    // `trilith login --fingerprint` takes the authority from the chain.
    let certificates = [read("node.pem")?, read("authority.pem")?].join(&b'\n');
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

#[cfg(test)]
mod tests {
    use tokio_rustls::TlsConnector;
    use trilith_cluster::certificate::Validity;

    use super::*;

    #[tokio::test]
    async fn the_server_name_selects_the_certificate() {
        let made = rcgen::generate_simple_self_signed(["cloud.test", "n1.test"].map(String::from));
        let made = made.unwrap();
        let pem = Secret::from([made.signing_key.serialize_pem(), made.cert.pem()].concat());
        assert!(Validity::of(pem.reveal()).is_some());
        let mut roots = RootCertStore::empty();
        roots.add(made.cert.der().clone()).unwrap();
        let client = rustls::ClientConfig::builder_with_provider(default_provider().into());
        let client = client.with_safe_default_protocol_versions().unwrap();
        let client = Arc::new(client.with_root_certificates(roots).with_no_client_auth());
        let tls = Tls::new(named(&pem).unwrap(), Some("cloud.test".into()));
        drop(tls.proof.send_replace(Some(challenge("cloud.test", &"A".repeat(43)).unwrap())));
        for (served, name, expected) in [
            (None, "cloud.test", Presented::Node),
            (Some(&pem), "n1.test", Presented::Node),
            (None, "Cloud.test", Presented::Name),
        ] {
            tls.serve(served);
            let (near, far) = tokio::io::duplex(1 << 16);
            let connect =
                TlsConnector::from(Arc::clone(&client)).connect(name.try_into().unwrap(), far);
            let (accepted, _connected) = tokio::join!(tls.accept(near), connect);
            assert_eq!(accepted.unwrap().1, expected, "{name}");
        }
    }
}
