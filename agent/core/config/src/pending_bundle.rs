//! A pending bundle: the new node bundle of a node that did not answer the operator. The
//! coordinators store it, encrypted, until the node returns.
//!
//! The key is derived from the node's SSH host key, which only this node and the secrets file have,
//! and which stays the same in a new bundle. So other nodes can store the bundle and pass it on,
//! but not read it. The node checks the signature of the decrypted bundle, as with every other one.

use aws_lc_rs::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::error::Unspecified;
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};
use trilith_types::names::NodeId;

use crate::bundle::{Bundle, BundleError};
use crate::edition::Edition;
use crate::secrets::Secret;

/// The length of a nonce, in bytes.
pub const NONCE: usize = aws_lc_rs::aead::NONCE_LEN;

/// The purpose of the derived key (`info` in RFC 5869): no other use of the SSH host key gives the
/// same key.
const PURPOSE: &[&[u8]] = &[b"trilith pending bundle"];

/// An encrypted node bundle.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingBundle {
    /// The ID of the node.
    pub node: NodeId,
    /// The edition of the bundle.
    pub edition: Edition,
    /// The nonce and the encrypted text (ChaCha20-Poly1305), in base64. Node ID and edition are
    /// authenticated as well.
    pub sealed: String,
}

/// Why a bundle cannot be encrypted or decrypted.
#[derive(Debug, thiserror::Error)]
pub enum PendingError {
    /// The bundle that contains the SSH host key is not valid.
    #[error(transparent)]
    Bundle(#[from] BundleError),
    /// The bundle is too long for the cipher.
    #[error("cannot encrypt the bundle")]
    Seal,
    /// The bundle was changed, or encrypted with another key.
    #[error("cannot decrypt the bundle: it was changed, or the node's SSH host key was replaced")]
    Open,
}

impl PendingBundle {
    /// Encrypts the text of a new bundle for its node. `nonce` must be random.
    pub fn seal(bundle: &Secret, nonce: [u8; NONCE]) -> Result<Self, PendingError> {
        let Bundle { node, edition, secrets, .. } = Bundle::parse(bundle.reveal())?;
        let mut text = bundle.reveal().as_bytes().to_vec();
        let unique = Nonce::assume_unique_for_key(nonce);
        key(&secrets.ssh_host_key)
            .and_then(|it| it.seal_in_place_append_tag(unique, header(node, edition), &mut text))
            .map_err(|Unspecified| PendingError::Seal)?;
        let sealed = BASE64_STANDARD.encode([&nonce[..], &text].concat());
        Ok(Self { node, edition, sealed })
    }

    /// Decrypts the bundle. `present` is the text of the bundle that the node has.
    pub fn open(&self, present: &Secret) -> Result<Secret, PendingError> {
        let present = Bundle::parse(present.reveal())?;
        self.decrypt(&present.secrets.ssh_host_key).ok_or(PendingError::Open)
    }

    fn decrypt(&self, host_key: &Secret) -> Option<Secret> {
        let mut bytes = BASE64_STANDARD.decode(&self.sealed).ok()?;
        let nonce = Nonce::assume_unique_for_key(*bytes.first_chunk::<NONCE>()?);
        let mut text = bytes.split_off(NONCE);
        let header = header(self.node, self.edition);
        let length = key(host_key).ok()?.open_in_place(nonce, header, &mut text).ok()?.len();
        text.truncate(length);
        String::from_utf8(text).ok().map(Secret::from)
    }
}

/// The key for the bundles of a node (HKDF-SHA256).
fn key(host_key: &Secret) -> Result<LessSafeKey, Unspecified> {
    let secret = Salt::new(HKDF_SHA256, &[]).extract(host_key.reveal().as_bytes());
    let key = secret.expand(PURPOSE, &CHACHA20_POLY1305)?;
    Ok(LessSafeKey::new(UnboundKey::from(key)))
}

/// The authenticated values that are not encrypted.
fn header(node: NodeId, edition: Edition) -> Aad<String> {
    Aad::from(format!("{node} {edition}"))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use pem_rfc7468::LineEnding;
    use ssh_key::PrivateKey;
    use ssh_key::private::Ed25519Keypair;

    use super::*;
    use crate::bundle::sample as signed;
    use crate::cluster_file::load;
    use crate::secrets::sample;

    const HOMELAB: &str = include_str!("../../../../tests/clusters/valid/homelab.yaml");

    /// A bundle of node 1 with new certificates and this SSH host key.
    fn bundle(host_key: u8) -> Secret {
        let node = NodeId::try_from(1_u16).unwrap();
        let mut secrets = sample::secrets(&load(HOMELAB).unwrap(), node);
        let key = PrivateKey::from(Ed25519Keypair::from_seed(&[host_key; 32]));
        secrets.ssh_host_key = Secret::from(key.to_openssh(LineEnding::LF).unwrap().to_string());
        Secret::from(signed::bundle(node, HOMELAB, &secrets).unwrap())
    }

    #[test]
    fn only_the_node_with_the_same_host_key_can_decrypt_a_pending_bundle() {
        let (present, new) = (bundle(1), bundle(1));
        assert_ne!(present, new);
        let pending = PendingBundle::seal(&new, [3; NONCE]).unwrap();
        assert_eq!(u16::from(pending.node), 1);
        assert_eq!(pending.edition, Bundle::parse(new.reveal()).unwrap().edition);
        assert_eq!(pending.open(&present).unwrap(), new);
        assert_matches!(pending.open(&bundle(2)), Err(PendingError::Open));
    }

    #[test]
    fn a_changed_pending_bundle_is_refused() {
        let present = bundle(1);
        let pending = PendingBundle::seal(&present, [3; NONCE]).unwrap();
        let node = NodeId::try_from(2_u16).unwrap();
        for changed in [
            PendingBundle { node, ..pending.clone() },
            PendingBundle { edition: Edition::default(), ..pending.clone() },
            PendingBundle { sealed: pending.sealed.replacen('A', "B", 1), ..pending.clone() },
            PendingBundle { sealed: pending.sealed[..8].to_owned(), ..pending.clone() },
            PendingBundle { sealed: String::new(), ..pending },
        ] {
            assert_matches!(changed.open(&present), Err(PendingError::Open), "{changed:?}");
        }
    }
}
