//! Recognises the kind of a file by its content.

use trilith_cluster::access::tokens::PREFIX;
use trilith_config::operators::{self, Operator};
use trilith_config::secrets::certificate::Certificate;

/// The kind of a file. A file is only replaced by one of the same kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Encrypted with age.
    Encrypted,
    NodeBundle,
    OperatorCertificate,
    Token,
    ClusterFile,
    /// Compressed with zstd, as a support bundle is.
    Archive,
    Other,
}

/// The marks of a certificate in PEM format (RFC 7468, 2).
const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
const END: &str = "-----END CERTIFICATE-----";

/// The first bytes of a file that is compressed with zstd (RFC 8878, 3.1.1).
const ZSTD: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];

impl Kind {
    /// Returns the kind of a file with this content.
    pub(super) fn of(content: &[u8]) -> Self {
        if content.starts_with(ZSTD) {
            return Self::Archive;
        }
        let text = String::from_utf8_lossy(content);
        let has_key = |key: &str| text.lines().any(|line| line.starts_with(key));
        if text.starts_with("age-encryption.org/") || text.starts_with("-----BEGIN AGE ENCRYPTED") {
            Self::Encrypted
        } else if text.starts_with("# signature: ") {
            Self::NodeBundle
        } else if text.starts_with(PREFIX) {
            Self::Token
        } else if operator(content).is_some() {
            Self::OperatorCertificate
        } else if has_key("cluster:") && has_key("nodes:") {
            Self::ClusterFile
        } else {
            Self::Other
        }
    }

    /// Returns the name of the kind in messages, with its article.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Encrypted => "an encrypted file with secrets",
            Self::NodeBundle => "a node bundle",
            Self::OperatorCertificate => "an operator certificate",
            Self::Token => "a file with a token",
            Self::ClusterFile => "a cluster file",
            Self::Archive => "a compressed archive",
            Self::Other => "a file of another kind",
        }
    }
}

/// Returns the operator whose certificate is the first one in a file.
pub(crate) fn operator(content: &[u8]) -> Option<Operator> {
    operators::who(&first_certificate(content)?)
}

/// Returns the first certificate in a file.
pub(crate) fn first_certificate(content: &[u8]) -> Option<Certificate> {
    let text = String::from_utf8_lossy(content);
    let (_, after) = text.split_once(BEGIN)?;
    let (body, _) = after.split_once(END)?;
    Certificate::read(&format!("{BEGIN}{body}{END}\n")).ok()
}
