//! Hashes, compression and encryption.
//!
//! A file is a random salt, the compressed content encrypted with AES-256-GCM, and its tag. Each file has its own key, so the
//! nonce is constant. The tag also covers the path, so no file can take the place of another one.

use std::io::{Cursor, Write as _};

use anyhow::{Context as _, Result};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::rand::{SystemRandom, generate};

/// The length of the salt in bytes.
const SALT: usize = 24;
/// zstd's level. Higher ones are slower than the networks of most targets.
const LEVEL: i32 = 1;
/// The largest content of a file in bytes.
pub(crate) const LARGEST: u64 = 64 << 20;

/// The keys that follow from a backup key.
pub(crate) struct Cipher {
    hashes: [u8; 32],
    files: [u8; 32],
}

impl Cipher {
    /// `key` is random, so it needs no slow derivation.
    pub(crate) fn new(key: &str) -> Self {
        Self {
            hashes: blake3::derive_key("trilith backup 1 hashes", key.as_bytes()),
            files: blake3::derive_key("trilith backup 1 files", key.as_bytes()),
        }
    }

    /// The hash in hexadecimal. It has a key, because the names of files show it.
    pub(crate) fn hash(&self, data: &[u8]) -> String {
        blake3::keyed_hash(&self.hashes, data).to_string()
    }

    fn key(&self, salt: &[u8]) -> Option<(LessSafeKey, Nonce)> {
        let key =
            UnboundKey::new(&AES_256_GCM, blake3::keyed_hash(&self.files, salt).as_bytes()).ok()?;
        Some((LessSafeKey::new(key), Nonce::assume_unique_for_key([0; 12])))
    }

    pub(crate) fn encrypt(&self, path: &str, content: &[u8]) -> Result<Vec<u8>> {
        let salt: [u8; SALT] = generate(&SystemRandom::new())
            .ok()
            .context("the system gives no random numbers")?
            .expose();
        let room = SALT + zstd::zstd_safe::compress_bound(content.len()) + AES_256_GCM.tag_len();
        anyhow::ensure!(room as u64 <= LARGEST, "{path} would have more than 64 MiB");
        let mut file = Cursor::new(Vec::with_capacity(room));
        file.write_all(&salt)?;
        zstd::bulk::Compressor::new(LEVEL)?.compress_to_buffer(content, &mut file)?;
        let (mut file, (key, nonce)) =
            (file.into_inner(), self.key(&salt).context("cannot derive a key")?);
        let tag = key.seal_in_place_separate_tag(nonce, Aad::from(path), &mut file[SALT..]);
        file.extend_from_slice(tag.ok().context("cannot encrypt")?.as_ref());
        Ok(file)
    }

    /// `None`: the file is damaged, or has another key or path.
    pub(crate) fn decrypt(&self, path: &str, mut file: Vec<u8>) -> Option<Vec<u8>> {
        let (salt, rest) = file.split_at_mut_checked(SALT)?;
        let (key, nonce) = self.key(salt)?;
        let packed = key.open_in_place(nonce, Aad::from(path), rest).ok()?;
        let size = zstd::zstd_safe::get_frame_content_size(packed).ok()??.min(LARGEST);
        zstd::bulk::decompress(packed, size.try_into().ok()?).ok()
    }
}
