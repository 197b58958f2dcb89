//! Seals and opens the recovery kit: the cluster file, the secrets and the signing keys, without the passphrase.
//!
//! Two keys follow from the recovery code. The kit is encrypted with age for the first, an SSH key of which the secrets file has
//! only the public half. So every command can seal a kit, and only the code opens one. The second key authenticates the kit,
//! because neither the node nor the target that hands it out is trusted.

pub(crate) mod code; // `cluster recovery-code`
pub(super) mod rebuild; // `cluster recover`
mod signing; // the signing keys in the kit
mod source; // gets kits from a node or a target
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, anyhow, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use pem_rfc7468::LineEnding;
use serde::{Deserialize, Serialize};
use ssh_key::private::Ed25519Keypair;
use trilith_config::edition::Edition;
use trilith_config::recovery::{Code, Kit, Label};
use trilith_config::secrets::Secret;
use trilith_config::secrets::services::Entry;
use trilith_types::yaml;
use zeroize::Zeroizing;

use super::store::ClusterSecrets;
use super::vault::Lock;

pub(crate) use signing::after_rotation;

/// The file beside the cluster file with the SSH keys of a lost computer, until `trilith apply` has replaced them in the VMs.
pub(crate) const LOST_KEYS: &str = "lost-keys.pub";
pub(super) use signing::{follow, kept};

/// The only version of a kit's content that this program reads and writes.
const VERSION: u32 = 1;
/// The purposes of the keys that follow from the code. Printed codes depend on them.
const ENCRYPTION: &str = "trilith recovery 1 encryption";
const AUTHENTICATION: &str = "trilith recovery 1 authentication";
/// The length above which a kit leaves out the keys of single nodes, in bytes. systemd stores no bundle above 1 MiB.
const LARGE: usize = 256 << 10;

/// The entry of the secrets file with which kits are sealed.
#[derive(Serialize, Deserialize)]
struct Recovery {
    /// The public key for which kits are encrypted.
    recipient: String,
    /// The key that authenticates them, in base64.
    key: Secret,
    /// Whether the owner has typed the code back.
    confirmed: bool,
    /// The files of the signing keys, by their paths from the folder of the cluster file.
    files: BTreeMap<String, signing::SealedFile>,
}

/// The content of a kit.
#[derive(Serialize, Deserialize)]
struct Content {
    version: u32,
    edition: Edition,
    /// The text of the cluster file.
    cluster: String,
    secrets: ClusterSecrets,
}

impl Recovery {
    fn new(code: &Code) -> Result<Self> {
        Ok(Self {
            recipient: private_key(code).public_key().to_openssh()?,
            key: BASE64_STANDARD.encode(&code.key(AUTHENTICATION)[..]).into(),
            confirmed: false,
            files: BTreeMap::new(),
        })
    }

    /// Reads the entry. `None`: the cluster has no recovery code.
    fn of(secrets: &ClusterSecrets) -> Result<Option<Self>> {
        let entry = secrets.named.get(&Entry::Recovery.name());
        // The message of serde could quote a key.
        let unreadable = |_| anyhow!("the recovery code is from a newer `trilith`: use that one");
        entry.map(|text| serde_json::from_str(text.reveal()).map_err(unreadable)).transpose()
    }

    fn store(&self, secrets: &mut ClusterSecrets) -> Result<()> {
        secrets.named.insert(Entry::Recovery.name(), serde_json::to_string(self)?.into());
        Ok(())
    }

    /// A keyed hash. Each purpose has its own key.
    fn hash(&self, purpose: &str, data: &[u8]) -> blake3::Hash {
        blake3::keyed_hash(&blake3::derive_key(purpose, self.key.reveal().as_bytes()), data)
    }

    /// The tag that authenticates an encrypted kit.
    fn tag(&self, encrypted: &[u8]) -> blake3::Hash {
        self.hash("trilith recovery 1 tag", encrypted)
    }

    /// Compresses data, and encrypts it for the code.
    fn encrypt(&self, data: &[u8]) -> Result<Vec<u8>> {
        let packed = Zeroizing::new(zstd::encode_all(data, 0)?);
        Lock::Recipients(vec![self.recipient.clone()]).encrypt(&packed)
    }

    /// Returns the tag and the encrypted content in base64.
    fn seal(&self, content: &Content) -> Result<String> {
        let encrypted = self.encrypt(Zeroizing::new(yaml::to_string(content)?).as_bytes())?;
        Ok(BASE64_STANDARD.encode([&self.tag(&encrypted).as_bytes()[..], &encrypted].concat()))
    }
}

fn private_key(code: &Code) -> ssh_key::PrivateKey {
    Ed25519Keypair::from_seed(&code.key(ENCRYPTION)).into()
}

/// Reverses [`Recovery::encrypt`].
fn decrypt(code: &Code, encrypted: &[u8]) -> Result<Zeroizing<Vec<u8>>> {
    let key = private_key(code).to_openssh(LineEnding::LF)?;
    let identity = age::ssh::Identity::from_buffer(key.as_bytes(), None)?;
    let packed = Zeroizing::new(age::decrypt(&identity, encrypted)?);
    Ok(Zeroizing::new(zstd::decode_all(packed.as_slice())?))
}

/// Gives the secrets a new code in place of any other, and returns it.
pub(super) fn create(secrets: &mut ClusterSecrets) -> Result<Code> {
    let code = Code::new(super::random()?);
    Recovery::new(&code)?.store(secrets)?;
    Ok(code)
}

/// Records that the owner has the code. Fails for the code of another cluster, and for a replaced one.
fn confirm(secrets: &mut ClusterSecrets, code: &Code) -> Result<()> {
    let recovery = Recovery::of(secrets)?
        .context("the cluster has no recovery code: `trilith cluster recovery-code` makes one")?;
    ensure!(
        recovery.recipient == Recovery::new(code)?.recipient,
        "this is not the code of this cluster: if that one is lost, make a new one with --replace"
    );
    Recovery { confirmed: true, ..recovery }.store(secrets)
}

/// Whether the cluster has a recovery code.
pub(super) fn has_code(secrets: &ClusterSecrets) -> bool {
    secrets.named.contains_key(&Entry::Recovery.name())
}

/// The label of the kit for this text of the cluster file. `None`: the cluster has no recovery code.
pub(super) fn label(cluster: &str, secrets: &ClusterSecrets) -> Result<Option<Label>> {
    let Some(recovery) = Recovery::of(secrets)? else { return Ok(None) };
    // These change with each bundle and each rebuilt folder, and make no kit outdated.
    let mut lasting = ClusterSecrets { recipients: Vec::new(), ..secrets.clone() };
    for entry in [Entry::Edition, Entry::Editions] {
        lasting.named.remove(&entry.name());
    }
    let text = Zeroizing::new(yaml::to_string(&(cluster, lasting))?);
    let digest = recovery.hash("trilith recovery 1 label", text.as_bytes()).to_string();
    Ok(Some(Label { digest, confirmed: recovery.confirmed }))
}

/// Seals the kit for bundles of this edition. `None`: the cluster has no recovery code.
pub(super) fn kit(
    cluster: &str,
    secrets: &ClusterSecrets,
    edition: Edition,
) -> Result<Option<Kit>> {
    let Some((recovery, label)) = Recovery::of(secrets)?.zip(label(cluster, secrets)?) else {
        return Ok(None);
    };
    let mut content = Content {
        version: VERSION,
        edition,
        cluster: cluster.to_owned(),
        secrets: secrets.clone(),
    };
    let mut sealed = recovery.seal(&content)?;
    if sealed.len() > LARGE {
        // The next `trilith apply` issues these again.
        for node in std::mem::take(&mut content.secrets.nodes).into_keys() {
            content.secrets.named.remove(&Entry::Libvirt.of_node(node));
            content.secrets.named.remove(&Entry::Api.of_node(node));
        }
        sealed = recovery.seal(&content)?;
    }
    Ok(Some(Kit { edition, label, sealed }))
}

/// Opens a kit in JSON. Nothing in it is decrypted before its tag is checked.
fn open(code: &Code, kit: &[u8]) -> Result<Content> {
    let kit: Kit = serde_json::from_slice(kit).ok().context("this is no recovery kit")?;
    let (sealed, recovery) =
        (BASE64_STANDARD.decode(kit.sealed).unwrap_or_default(), Recovery::new(code)?);
    // The comparison of hashes takes constant time.
    let parts = sealed.split_first_chunk::<{ blake3::OUT_LEN }>();
    let (_, encrypted) = parts.filter(|(tag, encrypted)| recovery.tag(encrypted) == **tag).context(
        "the code does not open this kit: it is the code of another cluster, or a replaced one, or the kit is damaged or forged",
    )?;
    let content = yaml::from_slice::<Content>(&decrypt(code, encrypted)?).ok();
    content
        .filter(|it| it.version == VERSION)
        .context("the kit is from a newer `trilith`: use that one")
}
