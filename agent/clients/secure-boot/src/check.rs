//! Verifies signatures of programs (Authenticode; Microsoft's "Windows Authenticode Portable Executable Signature
//! Format") by the rules of the firmware (UEFI specification 2.10, 32.5.3.3): the program or a certificate in its
//! signer's chain must be in `db`, and none of them may be in `dbx`. Firmware ignores the expiry of certificates.

use std::fs::File;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use authenticode::AuthenticodeSignature;
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::signature::{RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey};
use cms::cert::CertificateChoices;
use cms::cert::x509::Certificate;
use cms::cert::x509::der::asn1::OctetString;
use cms::cert::x509::der::{Encode as _, Reader as _, SliceReader};
use cms::content_info::ContentInfo;
use cms::signed_data::{SignedData, SignerIdentifier};
use trilith_lifecycle::efi::signatures::Database;
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer as _;

use crate::pkcs7::MESSAGE_DIGEST;
use crate::program::Program;

/// The largest number of certificates in a chain.
const LONGEST: usize = 8;

/// Checks a program against the firmware's lists.
///
/// # Errors
/// The reason why the firmware would refuse the program.
pub fn check(path: &Path, db: &Database, dbx: &Database) -> Result<()> {
    let reading = || format!("cannot read {}", path.display());
    let program = Program::read(File::open(path).with_context(reading)?).with_context(reading)?;
    check_program(&program, db, dbx)
}

/// Like [`check`], for a program that has been read.
pub(crate) fn check_program(program: &Program, db: &Database, dbx: &Database) -> Result<()> {
    ensure!(!dbx.programs.contains(&program.digest), "it is in the firmware's dbx");
    if db.programs.contains(&program.digest) {
        return Ok(());
    }
    ensure!(!program.signatures.is_empty(), "it is not signed");
    let mut reasons = Vec::new();
    let mut trusted = false;
    for signature in &program.signatures {
        match judge(signature, &program.digest, db, dbx)? {
            Ok(()) => trusted = true,
            Err(reason) => reasons.push(reason),
        }
    }
    if trusted { Ok(()) } else { bail!("{}", reasons.join("; ")) }
}

/// Checks one signature. The inner error is the reason why it does not count.
///
/// # Errors
/// A certificate in the signer's chain is in `dbx`, so no other signature counts either.
fn judge(
    signature: &[u8],
    program: &[u8; 32],
    db: &Database,
    dbx: &Database,
) -> Result<Result<(), String>> {
    let (signer, others) = match signed(signature, program) {
        Ok(found) => found,
        Err(error) => return Ok(Err(format!("{error:#}"))),
    };
    let mut certificate = signer;
    for _ in 0..LONGEST {
        match stand(&certificate, &others, db, dbx)? {
            Stand::Trusted => return Ok(Ok(())),
            Stand::Nobody(reason) => return Ok(Err(reason)),
            Stand::Under(above) => certificate = above,
        }
    }
    Ok(Err("the certificate chain of its signer is too long".into()))
}

/// The trust that the firmware has in a certificate.
enum Stand {
    /// It is in `db`, or signed by a certificate in `db`.
    Trusted,
    /// It is signed by this certificate, which came with the signature.
    Under(Vec<u8>),
    /// Neither, for this reason.
    Nobody(String),
}

fn stand(der: &[u8], others: &[Vec<u8>], db: &Database, dbx: &Database) -> Result<Stand> {
    let certificate = parse(der)?;
    let who = certificate.subject().to_string();
    let tbs: [u8; 32] = digest(&SHA256, certificate.tbs_certificate.as_ref())
        .as_ref()
        .try_into()
        .context("the digest has the wrong length")?;
    let is_in = |list: &Database| list.certificates.iter().any(|it| it == der);
    ensure!(
        !is_in(dbx) && !dbx.signed.contains(&tbs),
        "it is signed by {who}, which is in the firmware's dbx"
    );
    let above = |list: &[Vec<u8>]| list.iter().find(|it| signs(it, &certificate)).cloned();
    if is_in(db) || above(&db.certificates).is_some() {
        return Ok(Stand::Trusted);
    }
    let nobody =
        || Stand::Nobody(format!("it is signed by {who}, which is not in the firmware's db"));
    Ok(above(others).filter(|next| next != der).map_or_else(nobody, Stand::Under))
}

/// Verifies a signature, and returns the signer's certificate and all certificates that came with it, in DER.
fn signed(bytes: &[u8], program: &[u8; 32]) -> Result<(Vec<u8>, Vec<Vec<u8>>)> {
    let signature = AuthenticodeSignature::from_bytes(bytes);
    let signature =
        signature.map_err(|error| anyhow::anyhow!("cannot parse its signature: {error}"))?;
    ensure!(signature.digest() == program, "its signature belongs to another program");
    let content = signature.encapsulated_content().context("its signature has no content")?;
    let info = signature.signer_info();
    let message = match &info.signed_attrs {
        None => content.to_vec(),
        Some(attributes) => {
            let found = attributes.iter().find(|it| it.oid == MESSAGE_DIGEST);
            let value = found
                .and_then(|it| it.values.get(0))
                .context("its signature has no message digest")?;
            let said = value.decode_as::<OctetString>().map_err(broken)?;
            let is = digest(&SHA256, content);
            ensure!(said.as_bytes() == is.as_ref(), "the message digest in its signature is wrong");
            attributes.to_der().map_err(broken)?
        }
    };
    let all = certificates(bytes)?;
    let SignerIdentifier::IssuerAndSerialNumber(id) = &info.sid else {
        bail!("its signature does not name the signer by issuer and serial number")
    };
    let is_signer = |it: &&Certificate| {
        let signed = &it.tbs_certificate;
        signed.issuer == id.issuer && signed.serial_number == id.serial_number
    };
    let signer =
        all.iter().find(is_signer).context("its signature lacks the signer's certificate")?;
    ensure!(is_signed_by(signer, &message, info.signature.as_bytes()), "its signature is invalid");
    let signer = signer.to_der().map_err(broken)?;
    let others: Result<Vec<Vec<u8>>, _> = all.iter().map(Certificate::to_der).collect();
    Ok((signer, others.map_err(broken)?))
}

/// Whether the key of a certificate has made this signature of a message.
pub(crate) fn is_signed_by(certificate: &Certificate, message: &[u8], signature: &[u8]) -> bool {
    let key = certificate.tbs_certificate.subject_public_key_info.subject_public_key.raw_bytes();
    UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, key).verify(message, signature).is_ok()
}

/// Returns all certificates of a signature, which may have padding behind it.
fn certificates(bytes: &[u8]) -> Result<Vec<Certificate>> {
    let mut reader = SliceReader::new(bytes).map_err(broken)?;
    let info: ContentInfo = reader.decode().map_err(broken)?;
    let data = info.content.decode_as::<SignedData>().map_err(broken)?;
    let choices = data.certificates.into_iter().flat_map(|set| set.0.into_vec());
    let certificate = |choice| match choice {
        CertificateChoices::Certificate(certificate) => Some(certificate),
        CertificateChoices::Other(_) => None,
    };
    Ok(choices.filter_map(certificate).collect())
}

fn broken(error: cms::cert::x509::der::Error) -> anyhow::Error {
    anyhow::anyhow!("cannot parse its signature: {error}")
}

fn parse(der: &[u8]) -> Result<X509Certificate<'_>> {
    let parsed = X509Certificate::from_der(der);
    parsed.map(|(_, it)| it).map_err(|error| anyhow::anyhow!("cannot parse a certificate: {error}"))
}

/// Whether the key of the first certificate (DER) has signed the second one.
fn signs(der: &[u8], other: &X509Certificate<'_>) -> bool {
    parse(der).is_ok_and(|it| {
        it.subject().as_raw() == other.issuer().as_raw()
            && other.verify_signature(Some(it.public_key())).is_ok()
    })
}
