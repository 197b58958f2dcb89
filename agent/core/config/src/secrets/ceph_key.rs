//! The format of Ceph's keys: the type, the time of creation in seconds and nanoseconds, the length and the key, little endian, in
//! base64 (`CryptoKey::encode` in Ceph's `src/auth/Crypto.cc`).

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

use super::{Ceph, Secret};

/// The cipher that a key is for. Newer ones are greater.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyType {
    /// The only type of Ceph 18. Ceph 20 reports it as insecure.
    #[default]
    Aes,
    /// The type of Ceph 20.
    Aes256k,
}

/// The types of a cluster's keys. QEMU and Trilith use the libraries of Debian's own Ceph, which may be older than the daemons.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct KeyTypes {
    /// That of monitors, managers and OSDs, and of the tickets for them.
    pub daemons: KeyType,
    /// That of all entities `client.…`.
    pub clients: KeyType,
}

impl KeyTypes {
    /// The newest types among these keys, which have the names of their entities.
    pub fn in_use(keys: &BTreeMap<String, Secret>) -> Self {
        let newest = |of_clients: bool| {
            let own = keys.iter().filter(|(entity, _)| is_client(entity) == of_clients);
            own.filter_map(|(_, key)| KeyType::of(key)).max().unwrap_or_default()
        };
        Self { daemons: newest(false), clients: newest(true) }
    }

    /// The type for an entity.
    pub fn of(self, entity: &str) -> KeyType {
        if is_client(entity) { self.clients } else { self.daemons }
    }
}

fn is_client(entity: &str) -> bool {
    entity.starts_with("client.")
}

impl KeyType {
    /// The major version of Ceph that has added it; `None`: all know it.
    pub fn needs(self) -> Option<u16> {
        (self == Self::Aes256k).then_some(20)
    }

    /// The type of the first key in a keyring.
    pub fn in_keyring(text: &str) -> Option<Self> {
        let key = text.lines().find_map(|line| line.trim().strip_prefix("key = "))?;
        Self::of(&key.to_owned().into())
    }

    /// Its number in Ceph, and the length of a key in bytes.
    fn format(self) -> (u8, u8) {
        match self {
            Self::Aes => (1, 16),
            Self::Aes256k => (2, 32),
        }
    }

    /// The type of a key; `None`: the text is no key.
    pub fn of(key: &Secret) -> Option<Self> {
        let bytes = BASE64_STANDARD.decode(key.reveal()).ok()?;
        let (head, key) = bytes.split_first_chunk::<12>()?;
        [Self::Aes, Self::Aes256k].into_iter().find(|it| {
            let (number, length) = it.format();
            head.starts_with(&[number, 0])
                && head.ends_with(&[length, 0])
                && key.len() == usize::from(length)
        })
    }

    /// Creates a key from random bytes and the time in seconds since 1970-01-01 UTC.
    pub fn key(self, random: &[u8; 32], seconds: u32) -> Secret {
        let (number, length) = self.format();
        let parts: [&[u8]; 5] =
            [&[number, 0], &seconds.to_le_bytes(), &[0; 4], &[length, 0], &random[..length.into()]];
        BASE64_STANDARD.encode(parts.concat()).into()
    }
}

impl Ceph {
    /// The type for a further key of this entity.
    pub fn key_type(&self, entity: &str) -> KeyType {
        KeyTypes::in_use(&self.keys).of(entity)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_has_its_type_only_while_it_is_complete() {
        for (kind, head, length) in
            [(KeyType::Aes, "AQABAAAAAAAAABAA", 40), (KeyType::Aes256k, "AgABAAAAAAAAACAA", 60)]
        {
            let key = kind.key(&[7; 32], 1);
            assert_eq!((&key.reveal()[..16], key.reveal().len()), (head, length));
            assert_eq!(KeyType::of(&key), Some(kind));
            assert_eq!(
                KeyType::in_keyring(&format!("[mon.]\n\tkey = {}\n", key.reveal())),
                Some(kind)
            );
            assert_eq!(KeyType::of(&key.reveal()[..length - 4].to_owned().into()), None);
        }
    }
}
