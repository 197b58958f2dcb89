//! Digests: SHA-256 values, and the root hash of a release.

use std::fmt::{self, Write as _};

use aws_lc_rs::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use super::{BadValue, require, text_value};

text_value! {
    /// A SHA-256 digest in hexadecimal digits.
    Sha256: "string" like r"^[0-9A-Fa-f]{64}$",
    str::to_ascii_lowercase,
    |hex| require(is_sha256(hex), "a SHA-256 digest has 64 digits of 0-9 and a-f")
}

text_value! {
    /// The SHA-256 fingerprint of a certificate in hexadecimal digits, with or without colons.
    Fingerprint: "string" like r"^([0-9A-Fa-f]{2}:?){32}$",
    |text: &str| text.replace(':', "").to_ascii_lowercase(),
    |hex| require(is_sha256(hex), "a SHA-256 fingerprint has 64 digits of 0-9 and a-f")
}

/// Formats bytes as hex digits.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        // Writing to a `String` cannot fail.
        let _ = write!(text, "{byte:02x}");
        text
    })
}

/// The SHA-256 digest of `data`.
pub fn sha256_bytes(data: &[u8]) -> [u8; 32] {
    let mut bytes = [0; 32];
    bytes.copy_from_slice(digest(&SHA256, data).as_ref());
    bytes
}

/// The SHA-256 digest of `data` in hex digits.
pub fn sha256_hex(data: &[u8]) -> String {
    hex(digest(&SHA256, data).as_ref())
}

/// Whether a text is 256 bits in lower-case hexadecimal digits.
pub(crate) fn is_sha256(hex: &str) -> bool {
    hex.len() == 64 && hex.bytes().all(|c| matches!(c, b'0'..=b'9' | b'a'..=b'f'))
}

/// The dm-verity root hash of a release: 256 bits in hex.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct RootHash(String);

impl RootHash {
    /// Reads the root hash from the kernel's command line. `None`: it has none, or an invalid one.
    pub fn of_command_line(text: &str) -> Option<Self> {
        let hash = text.split_ascii_whitespace().find_map(|word| word.strip_prefix("roothash="))?;
        Self::try_from(hash.to_owned()).ok()
    }

    /// Makes the root hash from the UUIDs of the data and hash tree partitions, in lower case. `None`: the UUIDs are
    /// not valid.
    pub fn of_partitions(data: &str, tree: &str) -> Option<Self> {
        Self::of_command_line(&format!("roothash={data}{tree}").replace('-', ""))
    }

    /// The UUID of the data partition: the first half of the hash (Discoverable Partitions Specification).
    pub fn data(&self) -> String {
        uuid(&self.0[..32])
    }

    /// The UUID of the hash tree partition: the second half of the hash.
    pub fn tree(&self) -> String {
        uuid(&self.0[32..])
    }
}

impl TryFrom<String> for RootHash {
    type Error = BadValue;

    fn try_from(hash: String) -> Result<Self, BadValue> {
        let rule = || BadValue("a root hash has 64 digits of 0-9 and a-f".into());
        if is_sha256(&hash) { Ok(Self(hash)) } else { Err(rule()) }
    }
}

impl From<RootHash> for String {
    fn from(hash: RootHash) -> Self {
        hash.0
    }
}

/// Writes 32 hexadecimal digits as a UUID.
pub fn uuid(hex: &str) -> String {
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}

impl fmt::Display for RootHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
