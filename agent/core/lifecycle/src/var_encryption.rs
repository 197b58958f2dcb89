//! Decides the steps of `/usr/lib/trilith/var-encryption`, which shrinks and encrypts an existing `/var`.
//!
//! The LUKS header replaces the first 16 MiB, which cryptsetup moves to the last 32 MiB, and a power failure at that time
//! would lose them. So they are first saved 64 MiB before the end. A mark follows that copy for as long as it is needed.

use serde::Deserialize;

/// The unit of a [`Layout`], in bytes.
pub const MIB: u64 = 1 << 20;

/// The length of the start of a device that contains the superblock of ext4, in bytes.
pub const HEAD: usize = 2048;

/// The length of the mark in bytes: a SHA-256 digest in hexadecimal digits.
pub const MARK: usize = 64;

/// The space that the file system gives up, in MiB.
const RESERVE: u64 = 64;

/// The size of the LUKS header and of the copy, in MiB.
const HEADER: u64 = 16;

/// The offset of `s_magic` of ext4 on a device, and its value.
const EXT4_MAGIC: (usize, [u8; 2]) = (1080, [0x53, 0xef]);

/// Why the device is left as it is.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The copy would overlap its original.
    #[error("/var is too small to be encrypted")]
    TooSmall,
    /// The expected mark is no digest, so that it could match by chance.
    #[error("the mark of the saved start of /var is no SHA-256 digest")]
    BadMark,
    /// The device may have a damaged LUKS header, which a repair of the file system would overwrite.
    #[error("/var has neither a valid LUKS header nor an ext4 file system")]
    UnknownContent,
    /// The metadata is invalid, or requires something other than an encryption.
    #[error("the LUKS metadata of /var is not as expected: {0}")]
    Metadata(String),
}

/// The positions on a device, in MiB.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Layout {
    /// The start of the copy, which is also the new size of the file system.
    pub copy: u64,
    /// The start of the mark.
    pub mark: u64,
}

impl Layout {
    /// The layout of a device with this size in bytes.
    pub fn of(size: u64) -> Result<Self, Refusal> {
        let copy = (size / MIB).checked_sub(RESERVE).filter(|copy| *copy >= HEADER);
        copy.map(|copy| Self { copy, mark: copy + HEADER }).ok_or(Refusal::TooSmall)
    }
}

/// The content of a device at boot. Bytes that cannot be read are empty.
#[derive(Debug, Clone, Default)]
pub struct Observed {
    /// The first [`HEAD`] bytes of the device.
    pub head: Vec<u8>,
    /// The first [`HEAD`] bytes of the copy.
    pub saved_head: Vec<u8>,
    /// The [`MARK`] bytes at the position of the mark.
    pub mark: Vec<u8>,
    /// The mark that belongs to the node's key.
    pub own_mark: Vec<u8>,
    /// The `TYPE` that `blkid` finds.
    pub kind: Option<String>,
}

/// The next step at boot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// The header is complete: write nothing.
    Open,
    /// Write the copy back, and then the header.
    Restore,
    /// Shrink the file system, save its start, and write the header.
    Shrink,
}

impl Observed {
    /// Whether the header was being written when the node stopped, so that only the copy is reliable.
    pub fn is_interrupted(&self) -> bool {
        // A node whose TPM fails boots with its plain /var. The superblock then differs from that of the outdated copy.
        let was_mounted = self.kind.as_deref() == Some("ext4") && self.head != self.saved_head;
        self.mark == self.own_mark && !was_mounted
    }

    /// Decides the next step. `is_luks` is the answer of `cryptsetup isLuks`, and is ignored after an interruption.
    pub fn step(&self, is_luks: bool) -> Result<Step, Refusal> {
        let (offset, magic) = EXT4_MAGIC;
        let is_ext4 = self.head.get(offset..).is_some_and(|it| it.starts_with(&magic));
        if self.own_mark.len() != MARK || !self.own_mark.iter().all(u8::is_ascii_hexdigit) {
            Err(Refusal::BadMark)
        } else if self.is_interrupted() {
            Ok(Step::Restore)
        } else if is_luks {
            Ok(Step::Open)
        } else if is_ext4 && !self.head.starts_with(b"LUKS\xba\xbe") {
            Ok(Step::Shrink)
        } else {
            Err(Refusal::UnknownContent)
        }
    }
}

#[derive(Deserialize)]
struct Metadata {
    config: Config,
}

#[derive(Deserialize)]
struct Config {
    #[serde(default)]
    requirements: Requirements,
}

#[derive(Default, Deserialize)]
struct Requirements {
    #[serde(default)]
    mandatory: Vec<String>,
}

/// Whether data is left to encrypt, from the output of `cryptsetup luksDump --dump-json-metadata`.
pub fn is_under_way(json: &str) -> Result<bool, Refusal> {
    let metadata: Metadata =
        serde_json::from_str(json).map_err(|error| Refusal::Metadata(error.to_string()))?;
    let required = metadata.config.requirements.mandatory;
    // The name ends with the version of the format, such as `-v2`.
    match required.iter().find(|it| !it.starts_with("online-reencrypt")) {
        Some(other) => Err(Refusal::Metadata(format!("it requires {other}"))),
        None => Ok(!required.is_empty()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: [u8; MARK] = [b'a'; MARK];

    fn ext4(mounts: u8) -> Vec<u8> {
        let mut head = vec![0; HEAD];
        head[1076..1082].copy_from_slice(&[mounts, 0, 0xff, 0xff, 0x53, 0xef]);
        head
    }

    fn luks(mut head: Vec<u8>) -> Vec<u8> {
        head[..8].copy_from_slice(b"LUKS\xba\xbe\0\x02");
        head
    }

    #[test]
    fn the_copy_and_the_mark_lie_before_the_space_that_cryptsetup_uses() {
        for (size, expected) in [
            (160 * MIB, Ok(Layout { copy: 96, mark: 112 })),
            (161 * MIB - 512, Ok(Layout { copy: 96, mark: 112 })),
            (80 * MIB, Ok(Layout { copy: 16, mark: 32 })),
            (80 * MIB - 512, Err(Refusal::TooSmall)),
            (0, Err(Refusal::TooSmall)),
        ] {
            assert_eq!(Layout::of(size), expected, "{size}");
        }
    }

    #[test]
    fn each_state_after_a_power_cut_has_its_step() {
        use Step::{Open, Restore, Shrink};
        let (plain, crypt) = (Some("ext4"), Some("crypto_LUKS"));
        let (header, zeros) = (luks(vec![0; HEAD]), vec![0; HEAD]);
        let (own, none, other) = (OWN.to_vec(), vec![0; MARK], vec![b'b'; MARK]);
        for (case, head, mark, kind, is_luks, expected) in [
            ("not marked yet", &ext4(0), &none, plain, false, Some(Shrink)),
            ("marked", &ext4(0), &own, plain, false, Some(Restore)),
            ("start wiped", &zeros, &own, None, false, Some(Restore)),
            ("header torn", &luks(ext4(0)), &own, crypt, false, Some(Restore)),
            ("header written", &header, &own, crypt, true, Some(Restore)),
            ("mark removed", &header, &none, crypt, true, Some(Open)),
            ("mark unreadable", &header, &Vec::new(), crypt, true, Some(Open)),
            ("mounted since the copy", &ext4(1), &own, plain, false, Some(Shrink)),
            ("mark of another key", &ext4(0), &other, plain, false, Some(Shrink)),
            ("header damaged", &header, &none, crypt, false, None),
            ("both signatures", &luks(ext4(0)), &none, None, false, None),
            ("empty", &zeros, &none, None, false, None),
            ("start unreadable", &Vec::new(), &none, None, false, None),
        ] {
            let observed = Observed {
                head: head.clone(),
                saved_head: ext4(0),
                mark: mark.clone(),
                own_mark: OWN.to_vec(),
                kind: kind.map(str::to_owned),
            };
            assert_eq!(observed.step(is_luks), expected.ok_or(Refusal::UnknownContent), "{case}");
        }
    }

    #[test]
    fn a_mark_that_is_no_digest_restores_nothing() {
        for mark in [Vec::new(), vec![0; MARK]] {
            let observed = Observed { own_mark: mark.clone(), mark, ..Observed::default() };
            assert_eq!(observed.step(true), Err(Refusal::BadMark));
        }
    }

    /// The files are from cryptsetup 2.7.5, after `reencrypt --encrypt --init-only` and after `luksFormat`.
    #[test]
    fn only_known_metadata_tells_the_progress() {
        let begun = include_str!("var_encryption/begun.json");
        let other = begun.replace("online-reencrypt-v2", "offline-reencrypt");
        for (json, expected) in [
            (begun, Some(true)),
            (include_str!("var_encryption/formatted.json"), Some(false)),
            (other.as_str(), None),
            ("{}", None),
            ("", None),
        ] {
            assert_eq!(is_under_way(json).ok(), expected, "{json}");
        }
    }
}
