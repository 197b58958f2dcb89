//! Decides which certificate authorities a login trusts. A fingerprint identifies an authority, not the certificate of one
//! node, so it stays valid for all nodes and for renewed certificates.

use std::io::{self, IsTerminal as _};
use std::sync::{Arc, OnceLock};

use anyhow::{Context as _, Result, anyhow, ensure};
use pem_rfc7468::LineEnding;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};
use tokio_rustls::TlsConnector;
use trilith_config::secrets::Secret;
use trilith_endpoints as endpoints;
use trilith_types::names::{Fingerprint, hex, sha256_bytes};

use crate::remote::api::Api;
use crate::terminal::confirmed;

/// The certificates that a server presents under a name.
#[derive(Debug, Clone)]
pub(super) struct Chain {
    name: ServerName<'static>,
    own: CertificateDer<'static>,
    issuers: Vec<CertificateDer<'static>>,
}

/// A verifier that keeps the certificates and refuses them, so that no request is sent.
#[derive(Debug, Default)]
struct Recorder(OnceLock<Chain>);

/// Prepares TLS with these authorities in PEM format; empty: with those of the system.
pub(crate) fn connector(authorities: &str) -> Result<TlsConnector> {
    with_verifier(verifier(authorities)?)
}

fn with_verifier(verifier: Arc<dyn ServerCertVerifier>) -> Result<TlsConnector> {
    let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()));
    let builder = builder.with_protocol_versions(&[&TLS13])?.dangerous();
    Ok(Arc::new(builder.with_custom_certificate_verifier(verifier).with_no_client_auth()).into())
}

fn verifier(authorities: &str) -> Result<Arc<dyn ServerCertVerifier>> {
    let provider = Arc::new(default_provider());
    if authorities.is_empty() {
        return Ok(Arc::new(rustls_platform_verifier::Verifier::new(provider)?));
    }
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(authorities.as_bytes()) {
        roots.add(certificate?)?;
    }
    let verifier =
        WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider).build()?;
    Ok(verifier)
}

/// Returns the certificates in a file, without its keys and tokens.
pub(super) fn certificates(file: &Secret) -> Result<String> {
    CertificateDer::pem_slice_iter(file.reveal().as_bytes()).map(|it| pem(&it?)).collect()
}

fn pem(certificate: &CertificateDer<'_>) -> Result<String> {
    pem_rfc7468::encode_string("CERTIFICATE", LineEnding::LF, certificate)
        .map_err(|error| anyhow!("{error}"))
}

impl Chain {
    /// Reads the certificates of a server.
    pub(super) fn fetch(url: &str) -> Result<Self> {
        let recorder = Arc::new(Recorder::default());
        let tls = with_verifier(Arc::<Recorder>::clone(&recorder))?;
        let answer = Api::at(url, tls)?.run(&endpoints::about());
        if recorder.0.get().is_none() {
            answer?;
        }
        recorder.0.get().cloned().context("the server has no certificate")
    }

    /// Checks the signatures, the name and the times, with authorities as in [`connector`].
    pub(super) fn verify(&self, authorities: &str) -> Result<()> {
        let Self { name, own, issuers } = self;
        verifier(authorities)?.verify_server_cert(own, issuers, name, &[], UnixTime::now())?;
        Ok(())
    }

    /// Returns the presented authority if it has the expected fingerprint, or if the user confirms it.
    pub(super) fn confirm(&self, expected: Option<&Fingerprint>) -> Result<String> {
        let authority = self.authority()?;
        let digest = sha256_bytes(authority);
        let pairs: Vec<String> = digest.iter().map(|it| format!("{it:02X}")).collect();
        let found = format!("certificate authority has the fingerprint {}", pairs.join(":"));
        if let Some(expected) = expected {
            ensure!(
                expected.as_str() == hex(&digest),
                "the server's {found}, which is not the expected one: check the URL"
            );
        } else {
            ensure!(
                io::stdin().is_terminal(),
                "the server's unknown {found}: if the cluster's operator confirms it, give it with --fingerprint"
            );
            let question = format!(
                "The server's unknown {found}\nAsk the cluster's operator whether it is right."
            );
            ensure!(confirmed(&question)?, "nothing was sent to the server");
        }
        pem(authority)
    }

    /// Returns the highest presented certificate with which the chain is valid.
    fn authority(&self) -> Result<&CertificateDer<'static>> {
        let mut reasons = Vec::new();
        for candidate in self.issuers.iter().rev().chain([&self.own]) {
            match self.verify(&pem(candidate)?) {
                Ok(()) => return Ok(candidate),
                Err(error) => reasons.push(error.to_string()),
            }
        }
        let why = reasons.first().map_or("", String::as_str);
        Err(anyhow!(
            "cannot trust the server ({why}): check the URL, or name its authority with --ca FILE"
        ))
    }
}

impl ServerCertVerifier for Recorder {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.0.get_or_init(|| Chain {
            name: server_name.to_owned(),
            own: end_entity.clone().into_owned(),
            issuers: intermediates.iter().map(|it| it.clone().into_owned()).collect(),
        });
        Err(CertificateError::UnknownIssuer.into())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(CertificateError::UnknownIssuer.into())
    }

    fn verify_tls13_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(CertificateError::UnknownIssuer.into())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        default_provider().signature_verification_algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};

    use super::*;

    /// Returns the chain of a node of a new cluster, and the fingerprint of its authority.
    fn node() -> (Chain, Fingerprint) {
        let (mut params, key) = (
            CertificateParams::default(),
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        );
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        let authority = params.self_signed(&key).unwrap().der().clone();
        let own = CertificateParams::new(["n1".to_owned()]).unwrap();
        let own = own
            .signed_by(
                &KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
                &Issuer::new(params, key),
            )
            .unwrap();
        let fingerprint = hex(&sha256_bytes(&authority)).try_into().unwrap();
        let name = "n1".try_into().unwrap();
        (Chain { name, own: own.der().clone(), issuers: vec![authority] }, fingerprint)
    }

    #[test]
    fn a_fingerprint_accepts_only_servers_that_its_authority_has_signed() {
        let ((mut ours, fingerprint), (mut other, _)) = (node(), node());
        // Each presents both authorities, as during a replacement.
        ours.issuers.push(other.issuers[0].clone());
        other.issuers.push(ours.issuers[0].clone());
        let authority = ours.confirm(Some(&fingerprint)).unwrap();
        ours.verify(&authority).unwrap();
        assert!(other.verify(&authority).is_err() && other.confirm(Some(&fingerprint)).is_err());
        ours.name = "n2".try_into().unwrap();
        assert!(ours.confirm(Some(&fingerprint)).is_err());
    }
}
