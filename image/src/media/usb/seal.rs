//! Encrypts a bundle for the TPM of its node. Only the public endorsement key of the TPM is needed. The result contains
//! an object that this TPM can import (TPM 2.0 Library, part 1: 11.4.10 key derivation, 23.3.2.3 outer duplication
//! wrapper, C.6.1 seeds by ECDH; part 2: structures).

use std::io::Write as _;

use age::secrecy::ExposeSecret as _;
use age::x25519::Identity;
use age::{Encryptor, Recipient};
use anyhow::{Context as _, Result, anyhow};
use aws_lc_rs::agreement::{ECDH_P256, EphemeralPrivateKey, UnparsedPublicKey, agree_ephemeral};
use aws_lc_rs::cipher::{AES_128, EncryptingKey, EncryptionContext, UnboundCipherKey};
use aws_lc_rs::error::Unspecified;
use aws_lc_rs::iv::FixedLength;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::{digest, hmac};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use trilith_config::cluster_file::Node;
use trilith_config::sealed_bundle::Sealed;
use trilith_types::names::EndorsementKey;

use crate::cluster::random;

/// `TPM_ALG_KEYEDHASH`: an object that contains data.
const KEYEDHASH: u16 = 0x0008;
/// `TPM_ALG_SHA256`.
const SHA256: u16 = 0x000b;
/// `TPM_ALG_NULL`.
const NONE: u16 = 0x0010;
/// `TPMA_OBJECT`: `userWithAuth` and `noDA`. A TPM imports no object with `fixedTPM` or `fixedParent`.
const ATTRIBUTES: u32 = 1 << 6 | 1 << 10;
/// Size of a coordinate of P-256, of a SHA-256 digest and of a seed, in bytes.
const SIZE: usize = 32;

/// Encrypts the bundle of a node for the TPM that its `match` names.
pub(super) fn seal(node: &Node, tpm: &EndorsementKey, bundle: &str) -> Result<Sealed> {
    #[expect(deprecated, reason = "nodes of release 0.3 open only X25519")]
    let identity = Identity::generate();
    let secret = identity.to_string();
    let object = Object::new(secret.expose_secret().as_bytes())?;
    let wrapped = object.wrap(&BASE64_STANDARD.decode(tpm.as_str())?)?;
    Ok(Sealed {
        node: node.id,
        name: node.name.clone(),
        tpm: tpm.clone(),
        public: BASE64_STANDARD.encode(sized(&object.public)),
        duplicate: BASE64_STANDARD.encode(wrapped.duplicate),
        seed: BASE64_STANDARD.encode(wrapped.seed),
        bundle: BASE64_STANDARD.encode(encrypt(bundle, &identity)?),
    })
}

fn encrypt(bundle: &str, identity: &Identity) -> Result<Vec<u8>> {
    let recipient = identity.to_public();
    let recipients = std::iter::once::<&dyn Recipient>(&recipient);
    let mut writer = Encryptor::with_recipients(recipients)?.wrap_output(Vec::new())?;
    writer.write_all(bundle.as_bytes())?;
    Ok(writer.finish()?)
}

/// An object that contains data, before it is encrypted for a TPM.
struct Object {
    /// `TPMT_PUBLIC`.
    public: Vec<u8>,
    /// `TPMT_SENSITIVE`.
    sensitive: Vec<u8>,
}

/// An encrypted object that a TPM can import.
struct Wrapped {
    /// `TPM2B_PRIVATE`.
    duplicate: Vec<u8>,
    /// `TPM2B_ENCRYPTED_SECRET`.
    seed: Vec<u8>,
}

impl Object {
    fn new(data: &[u8]) -> Result<Self> {
        let blinding: [u8; SIZE] = random()?;
        let unique = sha256(&[&blinding, data]);
        let public = [
            &KEYEDHASH.to_be_bytes()[..],
            &SHA256.to_be_bytes(),
            &ATTRIBUTES.to_be_bytes(),
            &sized(&[]), // no policy
            &NONE.to_be_bytes(),
            &sized(&unique),
        ]
        .concat();
        let no_authorization = sized(&[]);
        let sensitive =
            [&KEYEDHASH.to_be_bytes()[..], &no_authorization, &sized(&blinding), &sized(data)]
                .concat();
        Ok(Self { public, sensitive })
    }

    /// Returns `TPM2B_NAME` without its size.
    fn name(&self) -> Vec<u8> {
        [&SHA256.to_be_bytes()[..], &sha256(&[&self.public])].concat()
    }

    /// Encrypts the object for an endorsement key, given as an uncompressed point of P-256.
    fn wrap(&self, endorsement: &[u8]) -> Result<Wrapped> {
        let (seed, encrypted_seed) = agree(endorsement)?;
        let name = self.name();
        let key = derive(&seed, "STORAGE", &name, 128);
        let mut content = sized(&self.sensitive);
        let zero = EncryptionContext::Iv128(FixedLength::from([0_u8; 16]));
        UnboundCipherKey::new(&AES_128, &key)
            .and_then(EncryptingKey::cfb128)
            .and_then(|cipher| cipher.less_safe_encrypt(&mut content, zero))
            .context("cannot encrypt with AES")?;
        let key = hmac::Key::new(hmac::HMAC_SHA256, &derive(&seed, "INTEGRITY", &[], 256));
        let integrity = hmac::sign(&key, &[&content[..], &name].concat());
        let duplicate = sized(&[&sized(integrity.as_ref())[..], &content].concat());
        Ok(Wrapped { duplicate, seed: encrypted_seed })
    }
}

/// Creates a seed by ECDH. Also returns the public point from which only the TPM with the endorsement key can derive
/// the same seed.
fn agree(endorsement: &[u8]) -> Result<(Vec<u8>, Vec<u8>)> {
    let failed = |_| anyhow!("the endorsement key is not a point of NIST P-256");
    let own = EphemeralPrivateKey::generate(&ECDH_P256, &SystemRandom::new()).map_err(failed)?;
    let public = own.compute_public_key().map_err(failed)?;
    let (x, y) = coordinates(public.as_ref())?;
    let (x_endorsement, _) = coordinates(endorsement)?;
    let theirs = UnparsedPublicKey::new(&ECDH_P256, endorsement);
    let seed = agree_ephemeral(own, theirs, Unspecified, |shared| {
        // `KDFe`; one round gives enough bytes.
        let bytes: [&[u8]; 5] = [&1_u32.to_be_bytes(), shared, b"DUPLICATE\0", x, x_endorsement];
        Ok(sha256(&bytes))
    });
    let point = sized(&[sized(x), sized(y)].concat());
    Ok((seed.map_err(failed)?, point))
}

fn coordinates(point: &[u8]) -> Result<(&[u8], &[u8])> {
    let both = point.strip_prefix(&[4]).filter(|it| it.len() == 2 * SIZE);
    Ok(both.context("not an uncompressed point of NIST P-256")?.split_at(SIZE))
}

/// `KDFa`; one round gives enough bytes.
fn derive(seed: &[u8], label: &str, context: &[u8], bits: u32) -> Vec<u8> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, seed);
    let message =
        [&1_u32.to_be_bytes()[..], label.as_bytes(), &[0], context, &bits.to_be_bytes()].concat();
    let mut derived = hmac::sign(&key, &message).as_ref().to_vec();
    derived.truncate(bits as usize / 8);
    derived
}

fn sha256(parts: &[&[u8]]) -> Vec<u8> {
    digest::digest(&digest::SHA256, &parts.concat()).as_ref().to_vec()
}

/// Returns a `TPM2B_…` structure: the size in 16 bits, then the bytes. All structures here are far smaller than 64 KiB.
fn sized(bytes: &[u8]) -> Vec<u8> {
    let size = u16::try_from(bytes.len()).unwrap_or(u16::MAX);
    [&size.to_be_bytes()[..], bytes].concat()
}
