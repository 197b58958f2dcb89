//! Creates signatures of PKCS #7 (RFC 2315) with RSA and SHA-256, which every firmware supports. They contain no time, so
//! the same key and content give the same bytes.

use anyhow::{Context as _, Result, anyhow, ensure};
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{RSA_PKCS1_SHA256, RsaKeyPair};
use cms::cert::x509::Certificate;
use cms::cert::x509::attr::{Attribute, Attributes};
use cms::cert::x509::der::asn1::{ObjectIdentifier, OctetString, SetOfVec};
use cms::cert::x509::der::{self, Any, Decode as _, Encode as _, Tag};
use cms::cert::x509::spki::AlgorithmIdentifierOwned;
use cms::cert::{CertificateChoices, IssuerAndSerialNumber};
use cms::content_info::{CmsVersion, ContentInfo};
use cms::signed_data::{
    CertificateSet, EncapsulatedContentInfo, SignedData, SignerIdentifier, SignerInfo, SignerInfos,
};
use zeroize::Zeroizing;

use crate::check::is_signed_by;

const DATA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.7.1");
const SIGNED_DATA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.7.2");
const RSA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.1");
pub(crate) const SHA_256: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.2.1");
/// The attribute with the content's type (RFC 5652, 11.1).
const CONTENT_TYPE: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.9.3");
/// The attribute with the content's digest (RFC 5652, 11.2).
pub(crate) const MESSAGE_DIGEST: ObjectIdentifier =
    ObjectIdentifier::new_unwrap("1.2.840.113549.1.9.4");

/// An RSA key with its certificate.
pub struct Signer {
    key: RsaKeyPair,
    certificate: Certificate,
}

impl Signer {
    /// Reads a key (PKCS #8) and its certificate, both in PEM format.
    pub fn new(key: &str, certificate: &str) -> Result<Self> {
        let key = Zeroizing::new(from_pem(key).context("cannot read the key")?);
        let key = RsaKeyPair::from_pkcs8(&key);
        let key = key.map_err(|error| anyhow!("the key is not an RSA key in PKCS #8: {error}"))?;
        let certificate = from_pem(certificate).context("cannot read the certificate")?;
        let certificate = Certificate::from_der(&certificate)
            .map_err(|error| anyhow!("cannot parse the certificate: {error}"))?;
        Ok(Self { key, certificate })
    }

    /// Returns the certificate in DER.
    pub(crate) fn certificate(&self) -> Result<Vec<u8>> {
        self.certificate.to_der().map_err(unencodable)
    }

    /// Signs data that the signature does not contain, without attributes.
    pub(crate) fn sign_detached(&self, data: &[u8]) -> Result<SignedData> {
        let content = EncapsulatedContentInfo { econtent_type: DATA, econtent: None };
        self.signed_data(content, None, self.sign(data)?).map_err(unencodable)
    }

    /// Signs content of this type, which the signature contains.
    pub(crate) fn sign_content(&self, kind: ObjectIdentifier, content: Any) -> Result<SignedData> {
        let attributes = attributes(kind, &content).map_err(unencodable)?;
        let signature = self.sign(&attributes.to_der().map_err(unencodable)?)?;
        let content = EncapsulatedContentInfo { econtent_type: kind, econtent: Some(content) };
        self.signed_data(content, Some(attributes), signature).map_err(unencodable)
    }

    /// Signs a message, and verifies the signature with the certificate.
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>> {
        let mut signature = vec![0; self.key.public_modulus_len()];
        let signed =
            self.key.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), message, &mut signature);
        signed.map_err(|_| anyhow!("the RSA key cannot sign"))?;
        ensure!(
            is_signed_by(&self.certificate, message, &signature),
            "the key does not belong to the certificate of {}",
            self.certificate.tbs_certificate.subject
        );
        Ok(signature)
    }

    fn signed_data(
        &self,
        content: EncapsulatedContentInfo,
        attributes: Option<Attributes>,
        signature: Vec<u8>,
    ) -> der::Result<SignedData> {
        let signer = SignerInfo {
            version: CmsVersion::V1,
            sid: SignerIdentifier::IssuerAndSerialNumber(IssuerAndSerialNumber {
                issuer: self.certificate.tbs_certificate.issuer.clone(),
                serial_number: self.certificate.tbs_certificate.serial_number.clone(),
            }),
            digest_alg: algorithm(SHA_256),
            signed_attrs: attributes,
            signature_algorithm: algorithm(RSA),
            signature: OctetString::new(signature)?,
            unsigned_attrs: None,
        };
        let certificate = CertificateChoices::Certificate(self.certificate.clone());
        Ok(SignedData {
            version: CmsVersion::V1,
            digest_algorithms: SetOfVec::try_from([algorithm(SHA_256)])?,
            encap_content_info: content,
            certificates: Some(CertificateSet(SetOfVec::try_from([certificate])?)),
            crls: None,
            signer_infos: SignerInfos(SetOfVec::try_from([signer])?),
        })
    }
}

/// Returns the attributes that are signed in place of the content. The digest leaves out its tag and length (RFC 2315,
/// 9.3).
fn attributes(kind: ObjectIdentifier, content: &Any) -> der::Result<Attributes> {
    let kind = Any::encode_from(&kind)?;
    let hash = Any::new(Tag::OctetString, digest(&SHA256, content.value()).as_ref())?;
    SetOfVec::try_from([
        Attribute { oid: CONTENT_TYPE, values: SetOfVec::try_from([kind])? },
        Attribute { oid: MESSAGE_DIGEST, values: SetOfVec::try_from([hash])? },
    ])
}

/// Names an algorithm with the parameter NULL. EDK II expects the identifier of the digest at a fixed position.
pub(crate) fn algorithm(oid: ObjectIdentifier) -> AlgorithmIdentifierOwned {
    AlgorithmIdentifierOwned { oid, parameters: Some(Any::null()) }
}

/// Encodes a signature in DER, inside a `ContentInfo`.
pub(crate) fn wrap(signature: &SignedData) -> Result<Vec<u8>> {
    let content = Any::encode_from(signature).map_err(unencodable)?;
    ContentInfo { content_type: SIGNED_DATA, content }.to_der().map_err(unencodable)
}

pub(crate) fn from_pem(text: &str) -> Result<Vec<u8>> {
    let decoded = pem_rfc7468::decode_vec(text.as_bytes());
    decoded.map(|(_, bytes)| bytes).map_err(|error| anyhow!("it is not in PEM format: {error}"))
}

pub(crate) fn unencodable(error: der::Error) -> anyhow::Error {
    anyhow!("cannot encode the signature: {error}")
}
