//! Hashes and encryption.
//!
//! A file is a random salt, the compressed content encrypted with AES-256-GCM, and its tag. Each file has its own key, so the
//! nonce is constant. The tag also covers the path, so no file can take the place of another one.
//!
//! A replacement adds a word to the backup key. So each beginning of its text is a former key, which still reads its files.

use anyhow::{Context as _, Result, ensure};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::rand::{SystemRandom, generate};

use crate::frame;

/// The length of the salt in bytes.
const SALT: usize = 24;
/// The random bytes of the salt after a replacement. The others are the *mark*, which identifies the key.
const RANDOM: usize = 16;
/// The bytes of salt and tag, which each file has.
pub(crate) const SMALLEST: u64 = SALT as u64 + 16;
/// The largest content of a file in bytes.
pub(crate) const LARGEST: u64 = 64 << 20;

/// A backup key with those that it has replaced.
pub(crate) struct Cipher {
    /// The key of all new files and hashes.
    pub(crate) present: Key,
    /// The oldest one is the first.
    pub(crate) former: Vec<Key>,
}

/// The keys that follow from one text.
pub(crate) struct Key {
    hashes: [u8; 32],
    files: [u8; 32],
    marks: [u8; 32],
}

impl Key {
    /// The words are random, so they need no slow derivation.
    fn new(words: &[&str]) -> Self {
        let text = words.join(" ");
        Self {
            hashes: blake3::derive_key("trilith backup 1 hashes", text.as_bytes()),
            files: blake3::derive_key("trilith backup 1 files", text.as_bytes()),
            marks: blake3::derive_key("trilith backup 2 marks", text.as_bytes()),
        }
    }

    /// The path of the file that exists once this key is replaced.
    pub(crate) fn notice(&self) -> String {
        format!("replaced/{}", blake3::keyed_hash(&self.marks, &[]))
    }

    pub(crate) fn hash(&self, data: &[u8]) -> String {
        blake3::keyed_hash(&self.hashes, data).to_string()
    }

    fn marked(&self, mut salt: [u8; SALT]) -> [u8; SALT] {
        let mark = blake3::keyed_hash(&self.marks, &salt[..RANDOM]);
        salt[RANDOM..].copy_from_slice(&mark.as_bytes()[..SALT - RANDOM]);
        salt
    }

    /// Whether a file has the mark of this key.
    pub(crate) fn has_marked(&self, file: &[u8]) -> bool {
        file.first_chunk::<SALT>().is_some_and(|salt| self.marked(*salt) == *salt)
    }

    fn of_file(&self, salt: &[u8]) -> Option<(LessSafeKey, Nonce)> {
        let key =
            UnboundKey::new(&AES_256_GCM, blake3::keyed_hash(&self.files, salt).as_bytes()).ok()?;
        Some((LessSafeKey::new(key), Nonce::assume_unique_for_key([0; 12])))
    }

    fn decrypt(&self, path: &str, mut file: Vec<u8>) -> Option<Vec<u8>> {
        let (salt, rest) = file.split_at_mut_checked(SALT)?;
        let (key, nonce) = self.of_file(salt)?;
        frame::unpack(key.open_in_place(nonce, Aad::from(path), rest).ok()?, LARGEST)
    }
}

impl Cipher {
    pub(crate) fn new(key: &str) -> Self {
        let words: Vec<&str> = key.split_whitespace().collect();
        let former = (1..words.len()).map(|count| Key::new(&words[..count])).collect();
        Self { present: Key::new(&words), former }
    }

    /// Whether the backup key was ever replaced.
    pub(crate) fn has_former(&self) -> bool {
        !self.former.is_empty()
    }

    /// The hash in hexadecimal. It has a key, because the names of files show it.
    pub(crate) fn hash(&self, data: &[u8]) -> String {
        self.present.hash(data)
    }

    /// Whether data has this hash with any of the keys.
    pub(crate) fn matches(&self, data: &[u8], hash: &str) -> bool {
        self.hash(data) == hash || self.matches_former(data, hash)
    }

    /// Whether data has this hash with a former key.
    pub(crate) fn matches_former(&self, data: &[u8], hash: &str) -> bool {
        self.former.iter().any(|key| key.hash(data) == hash)
    }

    /// Makes the file whose content is these slices, one after the other.
    pub(crate) fn encrypt(&self, path: &str, content: &[&[u8]]) -> Result<Vec<u8>> {
        let random: [u8; SALT] = generate(&SystemRandom::new())
            .ok()
            .context("the system gives no random numbers")?
            .expose();
        let salt = if self.has_former() { self.present.marked(random) } else { random };
        let room = SALT + frame::bound(content) + AES_256_GCM.tag_len();
        ensure!(room as u64 <= LARGEST, "{path} would have more than 64 MiB");
        let mut file = Vec::with_capacity(room);
        file.extend_from_slice(&salt);
        let mut file = frame::append(file, content)?;
        let (key, nonce) = self.present.of_file(&salt).context("cannot derive a key")?;
        let tag = key.seal_in_place_separate_tag(nonce, Aad::from(path), &mut file[SALT..]);
        file.extend_from_slice(tag.ok().context("cannot encrypt")?.as_ref());
        Ok(file)
    }

    /// `None`: the file is damaged, or has another key or path.
    pub(crate) fn decrypt(&self, path: &str, file: Vec<u8>) -> Option<Vec<u8>> {
        let marked = self.former.iter().chain([&self.present]).find(|key| key.has_marked(&file));
        if let Some(key) = marked {
            return key.decrypt(path, file);
        }
        // Format 1 has no marks. An earlier release writes it with any key, if the target is empty.
        let old = self.former.iter().find_map(|key| key.decrypt(path, file.clone()));
        old.or_else(|| self.present.decrypt(path, file))
    }
}
