//! Verifies signatures of programs (Authenticode; Microsoft's "Windows Authenticode Portable Executable Signature
//! Format") by the rules of the firmware (UEFI specification 2.10, 32.5.3.3): the program or a certificate in its
//! signer's chain must be in `db`, and none of them may be in `dbx`. Firmware ignores the expiry of certificates.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use authenticode::AuthenticodeSignature;
use aws_lc_rs::digest::{Context, SHA256, digest};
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

/// The number of bytes to read at a time.
const STEP: usize = 1 << 20;
/// The largest number of certificates in a chain.
const LONGEST: usize = 8;
/// The object identifier of the attribute with the content's digest (RFC 5652, 11.2).
const MESSAGE_DIGEST: &str = "1.2.840.113549.1.9.4";

/// A program's digest and signatures.
#[derive(Debug)]
struct Program {
    digest: [u8; 32],
    signatures: Vec<Vec<u8>>,
}

/// Checks a program against the firmware's lists.
///
/// # Errors
/// The reason why the firmware would refuse the program.
pub(crate) fn check(path: &Path, db: &Database, dbx: &Database) -> Result<()> {
    let program = Program::read(path).with_context(|| format!("cannot read {}", path.display()))?;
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
            let found = attributes.iter().find(|it| it.oid.to_string() == MESSAGE_DIGEST);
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
    let signer = signer.to_der().map_err(broken)?;
    let key = parse(&signer)?;
    let key = key.public_key().subject_public_key.data.to_vec();
    let key = UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, key);
    let verified = key.verify(&message, info.signature.as_bytes());
    verified.map_err(|_| anyhow::anyhow!("its signature is invalid"))?;
    let others: Result<Vec<Vec<u8>>, _> = all.iter().map(Certificate::to_der).collect();
    Ok((signer, others.map_err(broken)?))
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

impl Program {
    fn read(path: &Path) -> Result<Self> {
        let file = File::open(path)?;
        let size = file.metadata()?.len();
        let head = Head::read(&file, size)?;
        Ok(Self { digest: head.digest(&file, size)?, signatures: head.signatures(&file)? })
    }
}

/// The positions in a PE file that its digest depends on.
#[derive(Debug)]
struct Head {
    /// The position of the checksum: four bytes.
    checksum: u64,
    /// The position of the directory entry for the signatures: eight bytes.
    entry: u64,
    /// The end of the headers.
    end: u64,
    /// The position and size of each section, in the order of their positions.
    sections: Vec<(u64, u64)>,
    /// The position and size of the signatures.
    table: (u64, u64),
}

impl Head {
    fn read(file: &File, size: u64) -> Result<Self> {
        let number = |at: u64| -> Result<u64> {
            let mut bytes = [0; 4];
            file.read_exact_at(&mut bytes, at).context("it ends within its headers")?;
            Ok(u32::from_le_bytes(bytes).into())
        };
        let short = |at: u64| Ok::<u64, anyhow::Error>(number(at)? & 0xffff);
        ensure!(short(0)? == 0x5a4d, "it is not a PE file");
        let head = number(0x3c)?;
        let optional = head + 24;
        ensure!(number(head)? == 0x4550 && short(optional)? == 0x20b, "it is not a PE32+ file");
        // PE32+: the checksum is at 64. The data directories begin at 112, and the fifth refers to the signatures.
        let entry = optional + 112 + 4 * 8;
        ensure!(number(optional + 108)? > 4, "its headers have no entry for signatures");
        let table = (number(entry)?, number(entry + 4)?);
        let (count, length) = (short(head + 6)?, short(head + 20)?);
        let mut sections = Vec::new();
        for section in 0..count {
            let at = optional + length + section * 40;
            sections.push((number(at + 20)?, number(at + 16)?));
        }
        sections.retain(|(_, length)| *length > 0);
        sections.sort_unstable();
        let end = number(optional + 60)?;
        let signatures_fit = table.0.checked_add(table.1).is_some_and(|end| end <= size);
        ensure!(
            signatures_fit && end <= size && entry + 8 <= end,
            "its headers do not fit its size"
        );
        Ok(Self { checksum: optional + 64, entry, end, sections, table })
    }

    /// Calculates the digest that is signed.
    fn digest(&self, file: &File, size: u64) -> Result<[u8; 32]> {
        let mut context = Context::new(&SHA256);
        let mut step = vec![0; STEP];
        let mut add = |from: u64, to: u64| -> Result<()> {
            let mut at = from;
            while at < to {
                let length = usize::try_from((to - at).min(STEP as u64))?;
                file.read_exact_at(&mut step[..length], at).context("it is incomplete")?;
                context.update(&step[..length]);
                at += length as u64;
            }
            Ok(())
        };
        add(0, self.checksum)?;
        add(self.checksum + 4, self.entry)?;
        add(self.entry + 8, self.end)?;
        let mut hashed = self.end;
        for (from, length) in &self.sections {
            add(*from, from + length)?;
            hashed += length;
        }
        // The data behind the sections, except the signatures, which come last.
        let rest = size.checked_sub(self.table.1).context("its headers do not fit its size")?;
        add(hashed, rest)?;
        context.finish().as_ref().try_into().context("the digest has the wrong length")
    }

    /// Returns every signature (PKCS #7, DER).
    fn signatures(&self, file: &File) -> Result<Vec<Vec<u8>>> {
        let mut table = vec![0; usize::try_from(self.table.1)?];
        file.read_exact_at(&mut table, self.table.0).context("its signatures are incomplete")?;
        let (mut rest, mut all) = (table.as_slice(), Vec::new());
        // `WIN_CERTIFICATE`: length, revision 2.0, type PKCS #7. Each entry begins at a multiple of eight.
        while let Some((head, _)) = rest.split_first_chunk::<8>() {
            let length = usize::try_from(u32::from_le_bytes([head[0], head[1], head[2], head[3]]))?;
            if length < 8 || length > rest.len() {
                break;
            }
            if head[4..] == [0, 2, 2, 0] {
                all.push(rest[8..length].to_vec());
            }
            rest = rest.get(length.next_multiple_of(8)..).unwrap_or_default();
        }
        Ok(all)
    }
}

#[cfg(test)]
mod tests;
