//! Accepts only the certificate with a given fingerprint, in every handshake. Hosts sign their certificates themselves.

use std::sync::{Arc, OnceLock};

use anyhow::{Result, bail};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::version::{TLS12, TLS13};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use trilith_types::names::sha256_bytes;

/// The verifier. Without a fingerprint, it refuses every certificate.
#[derive(Debug)]
pub(super) struct Pinned {
    expected: Option<String>,
    /// The fingerprint of a refused certificate.
    refused: OnceLock<String>,
}

/// Parses a fingerprint in either case, with or without colons.
pub(super) fn fingerprint(text: &str) -> Result<String, &'static str> {
    let digits = text.trim().replace(':', "").to_ascii_uppercase();
    let is_valid = digits.len() == 64 && digits.bytes().all(|it| it.is_ascii_hexdigit());
    is_valid.then_some(digits).ok_or("a SHA-256 fingerprint has 64 digits of 0-9 and A-F")
}

impl Pinned {
    pub(super) fn new(expected: Option<String>) -> Self {
        Self { expected, refused: OnceLock::new() }
    }

    /// Returns the settings of a client. Many hosts have no TLS 1.3.
    pub(super) fn config(self: Arc<Self>) -> Result<ClientConfig> {
        let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()));
        let builder = builder.with_protocol_versions(&[&TLS13, &TLS12])?;
        Ok(builder.dangerous().with_custom_certificate_verifier(self).with_no_client_auth())
    }

    /// Fails if a certificate was refused.
    pub(super) fn check(&self) -> Result<()> {
        let Some(found) = self.refused.get() else { return Ok(()) };
        let problem =
            if self.expected.is_some() { "is not the expected one" } else { "is unknown" };
        bail!(
            "the host's certificate {problem}: it has the fingerprint {found}; if the host's \
             console shows the same under \"View Support Information\", give it with --fingerprint"
        )
    }
}

impl ServerCertVerifier for Pinned {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let pairs: Vec<String> =
            sha256_bytes(end_entity).iter().map(|it| format!("{it:02X}")).collect();
        if self.expected == Some(pairs.concat()) {
            return Ok(ServerCertVerified::assertion());
        }
        self.refused.get_or_init(|| pairs.join(":"));
        Err(CertificateError::ApplicationVerificationFailure.into())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let known = default_provider().signature_verification_algorithms;
        rustls::crypto::verify_tls12_signature(message, cert, dss, &known)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let known = default_provider().signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, cert, dss, &known)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        default_provider().signature_verification_algorithms.supported_schemes()
    }
}
