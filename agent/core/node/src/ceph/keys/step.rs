//! One change of Ceph's keys, as a command for `trilith-rados`.

use std::fmt;

use serde_json::{Value, json};
use trilith_config::secrets::Secret;
use trilith_config::secrets::ceph_key::KeyType;

use super::ciphers::NEW;
use super::{Old, RECORD, entity};
use crate::ceph::keyrings::section;
use crate::ceph::pools::{self, Capabilities};

/// One change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Record which keys are old.
    Record(Old),
    /// Remove an entity.
    Remove(String),
    /// Create an entity, or replace its key.
    Import {
        /// Its name.
        entity: String,
        /// Its new key.
        key: Secret,
        /// Its capabilities.
        may: Capabilities,
    },
    /// Change this setting of the monitors to the new cipher.
    Cipher(&'static str),
    /// Let the monitors create a second key for an OSD, of at least this type.
    Propose(u64, KeyType),
    /// Let the OSD write this key to its disk.
    Store(u64, Secret),
    /// Let the running OSD use this key.
    Use(u64, Secret),
    /// Remove the first key of the OSD.
    Commit(u64),
    /// Mark an OSD without a key `out`, so that its copies are recreated on other OSDs.
    Out(u64),
    /// Purge an OSD without a key.
    Purge(u64),
}

impl Step {
    /// The command, which has no secret, and its input.
    pub fn command(&self) -> (Value, Option<Secret>) {
        let about = |prefix, entity: &str| (json!({"prefix": prefix, "entity": entity}), None);
        let tell = |prefix, osd, key: &Secret| {
            (json!({"prefix": prefix, "to_osd": osd, "has_input": true}), Some(key.clone()))
        };
        match self {
            Self::Record(old) => (
                json!({"prefix": "config-key set", "key": RECORD, "has_input": true}),
                Some(json!(old).to_string().into()),
            ),
            Self::Remove(entity) => about("auth rm", entity),
            Self::Import { entity, key, may } => (
                json!({"prefix": "auth import", "has_input": true}),
                Some(section(entity, key, may).into()),
            ),
            Self::Cipher(setting) => {
                (json!({"prefix": "mon set", "name": setting, "value": NEW}), None)
            }
            Self::Propose(osd, kind) => {
                let (mut command, input) = about("auth get-or-create-pending", &entity(*osd));
                if *kind == KeyType::Aes256k {
                    command["key_type"] = NEW.into();
                }
                (command, input)
            }
            Self::Store(osd, key) => tell("rotate-stored-key", osd, key),
            Self::Use(osd, key) => tell("rotate-key", osd, key),
            Self::Commit(osd) => about("auth commit-pending", &entity(*osd)),
            Self::Out(osd) => (pools::Step::Out(*osd).command(), None),
            Self::Purge(osd) => (pools::Step::Forget(*osd).command(), None),
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Record(Old { is_type_forbidden: true, .. }) => {
                write!(f, "record that the old type of keys is forbidden")
            }
            Self::Record(Old { generation, hashes, .. }) => {
                write!(f, "record {} keys as older than generation {generation}", hashes.len())
            }
            Self::Remove(entity) => write!(f, "remove the key of {entity}"),
            Self::Import { entity, key: _, may } => {
                write!(f, "import the new key of {entity}, with the capabilities {may:?}")
            }
            Self::Cipher(setting) => write!(f, "set {setting} to {NEW}"),
            Self::Propose(osd, _) => write!(f, "create a new key for OSD {osd}"),
            Self::Store(osd, _) => write!(f, "let OSD {osd} write its new key to its disk"),
            Self::Use(osd, _) => write!(f, "let OSD {osd} use its new key"),
            Self::Commit(osd) => write!(f, "remove the old key of OSD {osd}"),
            Self::Out(osd) => write!(f, "mark OSD {osd} out: it has no key any more"),
            Self::Purge(osd) => {
                write!(f, "purge OSD {osd}: it has no key, and no data depends on it")
            }
        }
    }
}
