//! The roots of the signed metadata (The Update Framework, specification 1.0). A root lists the keys that may sign each
//! kind of metadata. It is signed with the root key of the previous root, so a client that trusts one root can verify
//! all later ones.

use std::collections::HashMap;
use std::error::Error;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, ensure};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::Ed25519KeyPair;
use jiff::{SignedDuration, Timestamp};
use tough::async_trait;
use tough::editor::signed::SignedRole;
use tough::key_source::KeySource;
use tough::schema::decoded::{Decoded, Hex};
use tough::schema::key::Key;
use tough::schema::{KeyHolder, Role, RoleKeys, RoleType, Root, Signed};
use tough::sign::Sign;
use trilith_config::secrets::Secret;
use trilith_types::names;
use zeroize::Zeroizing;

use super::store::{Offline, Online};
use super::write_public;

/// The version of the TUF specification in the metadata.
pub(crate) const SPECIFICATION: &str = "1.0.0";

/// A key in the form that tough expects.
#[derive(Debug)]
pub(crate) struct Signer(pub(crate) Secret);

#[async_trait]
impl KeySource for Signer {
    async fn as_sign(&self) -> Result<Box<dyn Sign>, Box<dyn Error + Send + Sync>> {
        Ok(Box::new(pair(&self.0)?))
    }

    async fn write(&self, _: &str, _: &str) -> Result<(), Box<dyn Error + Send + Sync>> {
        Err("only `trilith keys` writes keys".into())
    }
}

/// Converts keys for tough.
pub(crate) fn signers<'a>(keys: impl IntoIterator<Item = &'a Secret>) -> Vec<Box<dyn KeySource>> {
    keys.into_iter().map(|key| Box::new(Signer(key.clone())) as Box<dyn KeySource>).collect()
}

fn pair(key: &Secret) -> anyhow::Result<Ed25519KeyPair> {
    let (_, der) = pem_rfc7468::decode_vec(key.reveal().as_bytes())
        .map_err(|_| anyhow!("a metadata key is not in PEM format"))?;
    let der = Zeroizing::new(der);
    Ed25519KeyPair::from_pkcs8(&der).map_err(|_| anyhow!("a metadata key is not an ed25519 key"))
}

/// Returns the key ID and the public key.
pub(crate) fn public(key: &Secret) -> anyhow::Result<(Decoded<Hex>, Key)> {
    let key = pair(key)?.tuf_key();
    Ok((key.key_id().context("a metadata key has no ID")?, key))
}

/// Returns the expiry date of a signature that is valid for `days` days from now. It has no fractions of a second: the
/// specification's dates have none, and other clients refuse them.
pub(crate) fn days_from_now(days: u32) -> anyhow::Result<Timestamp> {
    let now = Timestamp::from_second(Timestamp::now().as_second())?;
    let days = SignedDuration::from_hours(24 * i64::from(days));
    now.checked_add(days).context("the number of days is too large")
}

/// Creates and signs the next root. `before` is the key of the previous root.
pub(crate) async fn next_root(
    (online, offline): (&Online, &Offline),
    before: Option<&Secret>,
    version: NonZeroU64,
    days: u32,
) -> anyhow::Result<Vec<u8>> {
    let mut root = Root {
        spec_version: SPECIFICATION.to_owned(),
        consistent_snapshot: true,
        version,
        expires: days_from_now(days)?,
        keys: HashMap::new(),
        roles: HashMap::new(),
        _extra: HashMap::new(),
    };
    let roles = [
        (RoleType::Root, &offline.root),
        (RoleType::Targets, &online.targets),
        (RoleType::Snapshot, &online.snapshot),
        (RoleType::Timestamp, &online.timestamp),
    ];
    for (role, key) in roles {
        let (id, key) = public(key)?;
        root.keys.insert(id.clone(), key);
        let keys =
            RoleKeys { keyids: vec![id], threshold: NonZeroU64::MIN, _extra: HashMap::new() };
        root.roles.insert(role, keys);
    }
    let random = SystemRandom::new();
    let own = KeyHolder::Root(root.clone());
    let mut signed =
        SignedRole::new(root.clone(), &own, &signers([&offline.root]), &random).await?;
    if let Some(before) = before.filter(|before| **before != offline.root) {
        // The specification (6.1) demands signatures with both the previous and the new root key.
        let mut old = root;
        let (id, key) = public(before)?;
        old.keys.insert(id.clone(), key);
        let keys =
            RoleKeys { keyids: vec![id], threshold: NonZeroU64::MIN, _extra: HashMap::new() };
        old.roles.insert(RoleType::Root, keys);
        let (old, signers) = (KeyHolder::Root(old), signers([before]));
        let role = signed.signed().signed.clone();
        let other = SignedRole::new(role, &old, &signers, &random).await?;
        signed = signed.add_old_signatures(other.signed().signatures.clone())?;
    }
    Ok(signed.buffer().clone())
}

/// The roots in a folder of keys, from the first to the newest.
pub(crate) struct Roots {
    folder: PathBuf,
    /// The content of the files, oldest first.
    pub(crate) files: Vec<Vec<u8>>,
    /// The newest root.
    pub(crate) newest: Root,
}

/// Returns the value of `update.trust` for a first root.
pub(crate) fn trust(first: &[u8]) -> String {
    names::sha256_hex(first)
}

impl Roots {
    /// Whether a cluster with this `update.trust` trusts these roots.
    pub(crate) fn have(&self, trusted: &names::Sha256) -> bool {
        self.files.first().is_some_and(|first| trust(first) == trusted.as_str())
    }

    /// Reads all roots in a folder of keys.
    pub(crate) fn read(keys: &Path) -> anyhow::Result<Self> {
        let folder = folder(keys);
        let mut files = Vec::new();
        while let Ok(file) = std::fs::read(folder.join(format!("{}.root.json", files.len() + 1))) {
            files.push(file);
        }
        let missing =
            || format!("there are no keys in {}; `trilith keys init` creates them", keys.display());
        let newest = files.last().with_context(missing)?;
        let newest: Signed<Root> = serde_json::from_slice(newest)
            .with_context(|| format!("cannot read the newest root in {}", folder.display()))?;
        let newest = newest.signed;
        ensure!(
            newest.version().get() == files.len() as u64,
            "the file names of the roots in {} do not match their versions",
            folder.display()
        );
        Ok(Self { folder, files, newest })
    }

    /// Returns the version of the next root.
    pub(crate) fn next(&self) -> NonZeroU64 {
        self.newest.version.saturating_add(1)
    }

    /// Adds a root to the folder.
    pub(crate) fn add(&self, root: &[u8]) -> anyhow::Result<()> {
        write_public(&self.folder.join(format!("{}.root.json", self.next())), root)
    }

    /// Whether the newest root assigns this role to a key.
    pub(crate) fn gives(&self, role: RoleType, key: &Secret) -> anyhow::Result<bool> {
        let (id, _) = public(key)?;
        Ok(self.newest.roles.get(&role).is_some_and(|keys| keys.keyids.contains(&id)))
    }
}

/// Returns the folder of the roots in a folder of keys.
pub(crate) fn folder(keys: &Path) -> PathBuf {
    keys.join("roots")
}
