//! The signature of a bundle. The first line contains it as a YAML comment, over all text after that line, so that
//! every YAML tool can still read the bundle.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

use crate::secrets::Secret;
use crate::secrets::certificate::{self, Certificate, CertificateError};

/// The beginning of the line.
const MARK: &str = "# signature: ";

/// The prefix of the signed bytes. The authority's key also signs certificates, which begin with 0x30 (DER), so that a
/// signature for one can never be used for the other.
const PURPOSE: &str = "trilith bundle\0";

/// Signs the text of a bundle with the key of the cluster's authority (PKCS #8 in PEM).
pub fn sign(body: &str, authority: &Secret) -> Result<String, CertificateError> {
    let signature = certificate::sign(&signed(body), authority)?;
    Ok(format!("{MARK}{}\n{body}", BASE64_STANDARD.encode(signature)))
}

/// Splits a bundle into its signature and the signed text. `None` if there is no signature.
pub(super) fn split(text: &str) -> Option<(Vec<u8>, &str)> {
    let (line, body) = text.strip_prefix(MARK)?.split_once('\n')?;
    Some((BASE64_STANDARD.decode(line.trim_end()).ok()?, body))
}

/// Whether this authority has signed the body.
pub(super) fn is_by(authority: &Certificate, body: &str, signature: &[u8]) -> bool {
    authority.authority && authority.has_signed(&signed(body), signature)
}

fn signed(body: &str) -> Vec<u8> {
    [PURPOSE, body].concat().into_bytes()
}
