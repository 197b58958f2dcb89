//! Encrypts secrets for the records in ZooKeeper, which every node can read. Only coordinators can decrypt them.
//!
//! The keys are derived from [`Entry::PeerKey`], which never leaves the coordinators. So an upgraded cluster needs no new
//! bundles, and two copies of the secrets file cannot get different keys. Its replacement keeps the former ones.

use std::fmt;

use aws_lc_rs::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use trilith_types::names::hex;

use super::services::Entry;
use super::{NodeSecrets, Secret};

/// An encrypted text: nonce, ciphertext and tag in base64url. This is a stored format.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Sealed(String);

impl Sealed {
    /// The stored form.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl From<String> for Sealed {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl fmt::Debug for Sealed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Sealed(…)")
    }
}

/// Why a text cannot be encrypted or decrypted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SealError {
    /// The cipher refuses the text.
    #[error("the secret is too long to be encrypted")]
    TooLong,
    /// The text has another key or purpose, or was changed.
    #[error(
        "no key of this node decrypts the stored secret: run `trilith apply` with the newest secrets.age"
    )]
    NoKey,
}

/// The keys for secrets in records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sealer {
    key: Secret,
    /// These only decrypt.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    former: Vec<Secret>,
}

impl Sealer {
    /// Uses one key, a random text.
    pub fn new(key: Secret) -> Self {
        Self { key, former: Vec::new() }
    }

    /// The keys of a node; `None`: it is no coordinator, or its bundle is from an older release.
    pub fn of(secrets: &NodeSecrets) -> Option<Self> {
        let former = secrets.further(Entry::FormerPeerKeys).map_or("", Secret::reveal);
        let former = former.lines().map(|key| Secret::from(key.to_owned())).collect();
        Some(Self { key: secrets.further(Entry::PeerKey)?.clone(), former })
    }

    /// Encrypts a text. It opens only with the same `purpose`, so it cannot be moved to another record.
    ///
    /// The nonce is a keyed hash of the text, so that decisions stay repeatable. A reader only learns whether two texts
    /// with the same purpose are equal.
    pub fn seal(&self, purpose: &str, plain: &str) -> Result<Sealed, SealError> {
        encrypt(&self.key, purpose, plain).ok_or(SealError::TooLong)
    }

    /// A keyed hash of a text, in hexadecimal digits. A reader cannot test guesses of the text against it.
    pub fn digest(&self, purpose: &str, text: &str) -> String {
        let key =
            keyed_hash(self.key.reveal().as_bytes(), &format!("trilith digest key {purpose}"));
        hex(keyed_hash(key.as_ref(), text).as_ref())
    }

    /// Decrypts a text.
    pub fn open(&self, purpose: &str, sealed: &Sealed) -> Result<Secret, SealError> {
        let mut keys = std::iter::once(&self.key).chain(&self.former);
        keys.find_map(|key| decrypt(key, purpose, sealed)).ok_or(SealError::NoKey)
    }
}

fn keyed_hash(key: &[u8], text: &str) -> hmac::Tag {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes())
}

fn cipher(key: &Secret, purpose: &str) -> Option<LessSafeKey> {
    let derived = keyed_hash(key.reveal().as_bytes(), &format!("trilith sealing key {purpose}"));
    UnboundKey::new(&CHACHA20_POLY1305, derived.as_ref()).ok().map(LessSafeKey::new)
}

fn encrypt(key: &Secret, purpose: &str, plain: &str) -> Option<Sealed> {
    let derived = keyed_hash(key.reveal().as_bytes(), &format!("trilith sealing nonce {purpose}"));
    let first = *keyed_hash(derived.as_ref(), plain).as_ref().first_chunk::<NONCE_LEN>()?;
    let (nonce, mut data) = (Nonce::assume_unique_for_key(first), plain.as_bytes().to_vec());
    cipher(key, purpose)?.seal_in_place_append_tag(nonce, Aad::empty(), &mut data).ok()?;
    Some(Sealed(BASE64_URL_SAFE_NO_PAD.encode([first.as_slice(), data.as_slice()].concat())))
}

fn decrypt(key: &Secret, purpose: &str, sealed: &Sealed) -> Option<Secret> {
    let mut bytes = zeroize::Zeroizing::new(BASE64_URL_SAFE_NO_PAD.decode(&sealed.0).ok()?);
    let (first, data) = bytes.split_first_chunk_mut::<NONCE_LEN>()?;
    let nonce = Nonce::assume_unique_for_key(*first);
    let plain = cipher(key, purpose)?.open_in_place(nonce, Aad::empty(), data).ok()?;
    String::from_utf8(plain.to_vec()).ok().map(Secret::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Computed with another implementation of the cipher.
    const STORED: &str = "h80mQF6MI96j22L7uiUTZ_NTqaHyVKugIJTvfzh_lR7vBbPOmg";

    #[test]
    fn a_stored_secret_opens_only_with_its_key_and_purpose() {
        let [own, other] = ["key", "other"].map(|key| Sealer::new(key.to_owned().into()));
        let stored = Sealed::from(STORED.to_owned());
        assert_eq!(own.seal("alice", "swordfish").unwrap().as_str(), STORED);
        assert_eq!(own.open("alice", &stored).unwrap().reveal(), "swordfish");
        assert_eq!(own.open("bob", &stored), Err(SealError::NoKey));
        assert_eq!(other.open("alice", &stored), Err(SealError::NoKey));
        for length in 0..STORED.len() {
            assert!(own.open("alice", &Sealed::from(STORED[..length].to_owned())).is_err());
        }
    }
}
