//! The content of the two encrypted files of keys.

use serde::{Deserialize, Serialize};
use trilith_config::secrets::Secret;

use crate::cluster::KeyPair;
use crate::cluster::vault::Kept;

/// The keys that sign each release.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Online {
    pub(crate) version: u32,
    /// See [`Kept::recipients`].
    pub(crate) recipients: Vec<String>,
    /// Keys in `db` of Secure Boot, newest last. All of them sign each release, so that firmware that has only an older
    /// one can start it.
    pub(crate) db: Vec<KeyPair>,
    /// The key that signs root hashes.
    pub(crate) verity: KeyPair,
    /// The keys of TUF's online roles: ed25519, PKCS #8 in PEM format.
    pub(crate) targets: Secret,
    pub(crate) snapshot: Secret,
    pub(crate) timestamp: Secret,
}

/// The keys that sign the list of valid keys.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Offline {
    pub(crate) version: u32,
    /// See [`Kept::recipients`].
    pub(crate) recipients: Vec<String>,
    /// The key of TUF's root role.
    pub(crate) root: Secret,
    /// The previous root key. It signs the root that replaces it, and is stored so that an interrupted rotation can be
    /// repeated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) root_before: Option<Secret>,
    /// Platform key of Secure Boot.
    pub(crate) pk: KeyPair,
    /// Key exchange key of Secure Boot.
    pub(crate) kek: KeyPair,
    /// UUID of the owner of these certificates in Secure Boot variables.
    pub(crate) owner: String,
}

/// The only version of both formats that this program reads and writes.
pub(crate) const VERSION: u32 = 1;

impl Kept for Online {
    const WHAT: &'static str = "online key file";
    const IF_MISSING: &'static str = "`trilith keys init` creates it";
    const VERSION: u32 = VERSION;

    fn recipients(&self) -> &[String] {
        &self.recipients
    }
}

impl Kept for Offline {
    const WHAT: &'static str = "offline key file";
    // The message first suggests --root-keys: nodes do not trust new keys until they have new bundles.
    const IF_MISSING: &'static str =
        "name its folder with --root-keys, or create new keys with `trilith keys init`";
    const VERSION: u32 = VERSION;

    fn recipients(&self) -> &[String] {
        &self.recipients
    }
}
