//! Issues certificates: the cluster's certificate authority, the nodes' certificates and the operators'.

use anyhow::{Context as _, anyhow};
use pem_rfc7468::LineEnding;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyUsagePurpose, SanType,
};
use time::{Duration, OffsetDateTime};
use trilith_config::secrets::Secret;
use trilith_config::secrets::certificate::Certificate;
use trilith_config::secrets::needs::CertificateNames;

use super::store::KeyPair;

/// Lifetime of a certificate authority. It is long because operators replace the authority by hand, in three steps.
const AUTHORITY_LIFE: Duration = Duration::days(365 * 20);
/// Lifetime of the certificates that the authority signs. They are renewed with the next bundle once half of it is
/// over. It is long, so that a node that gets no new bundle for years stays in its cluster.
pub(crate) const LIFE: Duration = Duration::days(365 * 5);
/// Lifetime of the certificate on a medium for `trilith discover`.
const NEW_SERVER_LIFE: Duration = Duration::days(30);
/// Certificates are valid from a day before their creation. A server whose clock is slow, or was set to local time,
/// must be able to join the cluster to get the right time.
const BACKDATED: Duration = Duration::days(1);

/// The use of a certificate.
pub(crate) enum Purpose {
    /// A node, as server and as client.
    Node,
    /// An operator, as client only, with this lifetime.
    Operator(Duration),
    /// Servers that are not part of the cluster yet, as servers only. The key is on a medium, so
    /// its lifetime is short.
    NewServer,
}

/// Creates a certificate authority. It cannot sign other authorities.
///
/// It has no name constraints: nodes are also reached by their short names and by addresses. The list of permitted
/// names would change with every new node and subnet, and with it the authority on all nodes.
pub(crate) fn new(cluster: &str, now: OffsetDateTime) -> anyhow::Result<KeyPair> {
    let mut params = params(now, AUTHORITY_LIFE);
    // The number distinguishes the old from the new authority while nodes trust both.
    let number = super::make::number()?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, cluster);
    params.distinguished_name.push(DnType::CommonName, format!("authority {number:08x}"));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
        .context("cannot create the key of the certificate authority")?;
    let certificate =
        params.self_signed(&key).context("cannot create the certificate authority")?;
    pair(certificate.der(), &key)
}

/// Creates a key and a certificate for it.
pub(crate) fn issue(
    authority: &KeyPair,
    names: &CertificateNames,
    purpose: &Purpose,
    now: OffsetDateTime,
) -> anyhow::Result<KeyPair> {
    let life = match purpose {
        Purpose::Node => LIFE,
        Purpose::Operator(life) => *life,
        Purpose::NewServer => NEW_SERVER_LIFE,
    };
    let mut params = params(now, life);
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, names.common.as_str());
    params.use_authority_key_identifier_extension = true;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = match purpose {
        Purpose::Node => {
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth]
        }
        Purpose::Operator(_) => vec![ExtendedKeyUsagePurpose::ClientAuth],
        Purpose::NewServer => vec![ExtendedKeyUsagePurpose::ServerAuth],
    };
    let dns = names.dns.iter().map(|name| Ok(SanType::DnsName(name.as_str().try_into()?)));
    let addresses = names.addresses.iter().map(|address| Ok(SanType::IpAddress(*address)));
    let names: Result<Vec<SanType>, rcgen::Error> = dns.chain(addresses).collect();
    params.subject_alt_names = names.context("a name is not allowed in a certificate")?;
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
        .context("cannot create a key")?;
    let certificate =
        params.signed_by(&key, &issuer(authority)?).context("cannot create a certificate")?;
    pair(certificate.der(), &key)
}

/// Whether a certificate can stay: it is signed by `authority`, has exactly these names, and is not past half of its
/// lifetime.
pub(crate) fn serves(
    pair: &KeyPair,
    authority: &KeyPair,
    names: &CertificateNames,
    now: OffsetDateTime,
) -> bool {
    let read = (Certificate::read(&pair.certificate), Certificate::read(&authority.certificate));
    let (Ok(own), Ok(authority)) = read else { return false };
    let half = own.not_before.midpoint(own.not_after);
    own.names == *names && now.unix_timestamp() < half && own.is_signed_by(&authority)
}

fn params(now: OffsetDateTime, life: Duration) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.not_before = now - BACKDATED;
    params.not_after = now + life;
    params
}

fn issuer(authority: &KeyPair) -> anyhow::Result<Issuer<'static, rcgen::KeyPair>> {
    let key = rcgen::KeyPair::try_from(der(authority.key.reveal())?)
        .context("cannot read the key of the certificate authority")?;
    let certificate = der(&authority.certificate)?;
    Issuer::from_ca_cert_der(&certificate.into(), key)
        .context("cannot read the certificate of the certificate authority")
}

fn der(pem: &str) -> anyhow::Result<Vec<u8>> {
    let (_, der) =
        pem_rfc7468::decode_vec(pem.as_bytes()).map_err(|_| anyhow!("it is not in PEM format"))?;
    Ok(der)
}

fn pair(certificate: &[u8], key: &rcgen::KeyPair) -> anyhow::Result<KeyPair> {
    let pem = |label, der| {
        pem_rfc7468::encode_string(label, LineEnding::LF, der).map_err(|error| anyhow!("{error}"))
    };
    Ok(KeyPair {
        certificate: pem("CERTIFICATE", certificate)?,
        key: Secret::from(pem("PRIVATE KEY", key.serialized_der())?),
    })
}
