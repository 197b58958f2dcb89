//! Generates keys: RSA with X.509 certificates for firmware, ed25519 for the metadata of releases.

use anyhow::{Context as _, anyhow};
use aws_lc_rs::encoding::{AsDer as _, Pkcs8V1Der};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::KeySize;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _, RSA_PKCS1_SHA256, RsaKeyPair};
use pem_rfc7468::LineEnding;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, PKCS_RSA_SHA256,
    PublicKeyData, SignatureAlgorithm, SigningKey,
};
use time::{Duration, OffsetDateTime};
use trilith_config::secrets::Secret;

use crate::cluster::KeyPair;

/// Lifetime of a certificate for firmware. It can be as long as that of a server, because firmware ignores the dates.
const LIFE: Duration = Duration::days(365 * 20);

/// Generates a key for firmware, with a self-signed certificate.
///
/// The key is RSA with 2048 bits, which all firmware supports (UEFI 2.10, 32.5.3.1; other kinds are optional). The
/// certificate does not restrict the use of the key, like those of other Secure Boot tools.
pub(crate) fn firmware_key(
    owner: &str,
    role: &str,
    now: OffsetDateTime,
) -> anyhow::Result<KeyPair> {
    let pair = RsaKeyPair::generate(KeySize::Rsa2048).context("cannot create an RSA key")?;
    let public = pair.public_key().as_ref().to_vec();
    let key = Rsa { pair, public };
    let mut params = CertificateParams::default();
    params.not_before = now - Duration::days(1);
    params.not_after = now + LIFE;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, format!("{owner} {role}"));
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let certificate = params.self_signed(&key).context("cannot create a certificate")?;
    let der: Pkcs8V1Der<'_> = key.pair.as_der().context("cannot encode an RSA key")?;
    Ok(KeyPair {
        certificate: pem("CERTIFICATE", certificate.der())?,
        key: Secret::from(pem("PRIVATE KEY", der.as_ref())?),
    })
}

/// Generates a key for a role of the metadata.
pub(crate) fn role_key() -> anyhow::Result<Secret> {
    let pair = Ed25519KeyPair::generate().context("cannot create an ed25519 key")?;
    let der: Pkcs8V1Der<'_> = pair.as_der().context("cannot encode an ed25519 key")?;
    Ok(Secret::from(pem("PRIVATE KEY", der.as_ref())?))
}

fn pem(label: &str, der: &[u8]) -> anyhow::Result<String> {
    pem_rfc7468::encode_string(label, LineEnding::LF, der).map_err(|error| anyhow!("{error}"))
}

/// An RSA key for rcgen, which cannot generate RSA keys with ring but can sign with existing ones.
struct Rsa {
    pair: RsaKeyPair,
    public: Vec<u8>,
}

impl PublicKeyData for Rsa {
    fn der_bytes(&self) -> &[u8] {
        &self.public
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_RSA_SHA256
    }
}

impl SigningKey for Rsa {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        let mut signature = vec![0; self.pair.public_modulus_len()];
        let random = SystemRandom::new();
        let signed = self.pair.sign(&RSA_PKCS1_SHA256, &random, message, &mut signature);
        signed.map(|()| signature).map_err(|_| rcgen::Error::RemoteKeyError)
    }
}
