//! Signs UEFI programs for the firmware (Authenticode), and root hashes for the kernel.

use std::io::Cursor;

use anyhow::{Context as _, Result, ensure};
use authenticode::{
    DigestInfo, SPC_INDIRECT_DATA_OBJID, SpcAttributeTypeAndOptionalValue, SpcIndirectDataContent,
};
use cms::cert::x509::der::asn1::{ObjectIdentifier, OctetString};
use cms::cert::x509::der::{self, Any, Tag};
use trilith_lifecycle::efi::signatures::Database;

use crate::check::check_program;
use crate::pkcs7::{SHA_256, Signer, algorithm, unencodable, wrap};
use crate::program::{self, Program};

/// The type `SpcPeImageData`.
const PE_IMAGE_DATA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.4.1.311.2.1.15");
/// The fields of `SpcPeImageData` in DER, up to the text of its link to a file. They have no flags.
const PE_IMAGE_FIELDS: [u8; 9] = [0x03, 0x01, 0x00, 0xa0, 0x20, 0xa2, 0x1e, 0x80, 0x1c];
/// The text that Authenticode prescribes for that link.
const LINK: &str = "<<<Obsolete>>>";

/// Adds a signature of each signer to a program, and verifies that firmware with any one of their certificates starts it.
pub fn sign_program(mut bytes: Vec<u8>, signers: &[Signer]) -> Result<Vec<u8>> {
    ensure!(!signers.is_empty(), "there is no key to sign with");
    program::pad(&mut bytes);
    let digest = Program::read(Cursor::new(&bytes))?.digest;
    let content = content(&digest).map_err(unencodable)?;
    let mut signatures = Vec::new();
    for signer in signers {
        signatures.push(wrap(&signer.sign_content(SPC_INDIRECT_DATA_OBJID, content.clone())?)?);
    }
    program::append(&mut bytes, &signatures)?;

    let result = Program::read(Cursor::new(&bytes))?;
    for signer in signers {
        let db = Database { certificates: vec![signer.certificate()?], ..Database::default() };
        check_program(&result, &db, &Database::default())
            .context("firmware would refuse the signed program")?;
    }
    Ok(bytes)
}

/// Returns the content of a program's signature.
fn content(digest: &[u8]) -> der::Result<Any> {
    let mut fields = PE_IMAGE_FIELDS.to_vec();
    fields.extend(LINK.encode_utf16().flat_map(u16::to_be_bytes));
    Any::encode_from(&SpcIndirectDataContent {
        data: SpcAttributeTypeAndOptionalValue {
            value_type: PE_IMAGE_DATA,
            value: Any::new(Tag::Sequence, fields)?,
        },
        message_digest: DigestInfo {
            digest_algorithm: algorithm(SHA_256),
            digest: OctetString::new(digest)?,
        },
    })
}

/// Signs a root hash of dm-verity in the form that the kernel expects: PKCS #7 over its hexadecimal text, without
/// certificates and attributes.
pub fn sign_root_hash(hash: &str, signer: &Signer) -> Result<Vec<u8>> {
    let mut signature = signer.sign_detached(hash.as_bytes())?;
    signature.certificates = None;
    wrap(&signature)
}
