//! The agent's state on the disk: the cluster and node this machine is enrolled as, the last valid bundle (encrypted),
//! the newest edition that was used, the pending bundles of other nodes, and the releases that operators have sent.

use std::path::{Path, PathBuf};

use trilith_config::credential;
use trilith_config::edition::Edition;
use trilith_lifecycle::efi::entries::NETWORK_FIRST;

use super::credentials::{CredentialError, Credentials};
use super::files::{self, FileError, Ids, Staged};
use super::pending::PendingBundles;
use super::releases::Store;
use crate::boot;

/// The default state folder: the unit's `StateDirectory`.
pub(crate) const FOLDER: &str = "/var/lib/trilith";

/// The name under which the bundle is encrypted; systemd-creds decrypts it only under the same name.
const NAME: &str = "trilith.bundle";

/// A failed read or write of the agent's state.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MemoryError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Credential(#[from] CredentialError),
    #[error(
        "an earlier release bound the encryption to the firmware and the Secure Boot keys, and they have changed"
    )]
    Bound(#[source] CredentialError),
    #[error("systemd-creds cannot decrypt its own result")]
    Spoiled,
}

/// How the bundle in force is stored for the next boot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kept {
    /// The bundle is not stored.
    No,
    /// Encrypted by an earlier release, which makes it unreadable after a firmware update or with new Secure Boot keys.
    Bound,
    /// Encrypted, and readable after any update.
    Lasting,
}

/// The files in the agent's state folder.
#[derive(Debug, Clone)]
pub(crate) struct Memory {
    belonging: PathBuf,
    bundle: PathBuf,
    newest: PathBuf,
    accepted: PathBuf,
    tried: PathBuf,
    pending: PathBuf,
    credentials: Credentials,
}

impl Memory {
    pub(crate) fn new(folder: &Path) -> std::io::Result<Self> {
        let folder = std::path::absolute(folder)?;
        let [belonging, bundle, newest, accepted] =
            ["belonging.yaml", "bundle.cred", "bundle.newest", "bundle.accepted"]
                .map(|name| folder.join(name));
        let [tried, pending] = ["bundle.tried", "pending"].map(|name| folder.join(name));
        let credentials = Credentials::here();
        Ok(Self { belonging, bundle, newest, accepted, tried, pending, credentials })
    }

    /// The path of this machine's enrollment.
    pub(crate) fn belonging_path(&self) -> &Path {
        &self.belonging
    }

    /// Reads this machine's enrollment, as text.
    pub(crate) fn belonging(&self) -> Result<Option<String>, MemoryError> {
        Ok(files::read(&self.belonging)?.map(|found| found.text))
    }

    /// Stores this machine's enrollment.
    pub(crate) fn join(&self, belonging: &str) -> Result<(), MemoryError> {
        Ok(Staged::new(&self.belonging, belonging, 0o600, Ids::us())?.replace()?)
    }

    /// Records `network_boot_first` for the programs that maintain the boot entries.
    pub(crate) fn set_network_first(&self, is_first: bool) -> Result<(), FileError> {
        let path = self.belonging.with_file_name(NETWORK_FIRST);
        match (is_first, files::read(&path)?.is_some()) {
            (true, false) => Staged::new(&path, "", 0o600, Ids::us())?.replace(),
            (false, true) => files::remove(&path),
            (true, true) | (false, false) => Ok(()),
        }
    }

    /// The path of the file in which an operator accepts an older bundle, by its edition.
    pub(crate) fn accepted_path(&self) -> &Path {
        &self.accepted
    }

    /// Reads the newest edition that was used, and the older one that an operator has accepted.
    pub(crate) fn editions(&self) -> Result<(Edition, Option<Edition>), MemoryError> {
        let read = |path| Ok::<_, FileError>(files::read(path)?.map(|found| found.text));
        let newest = read(&self.newest)?.and_then(|text| Edition::parse(&text));
        let accepted = read(&self.accepted)?.and_then(|text| Edition::parse(&text));
        Ok((newest.unwrap_or_default(), accepted))
    }

    /// Records that this edition was used. If it is the newest so far, an accepted older edition is forgotten.
    pub(crate) fn took(&self, edition: Edition) -> Result<(), MemoryError> {
        let (newest, accepted) = self.editions()?;
        if edition > newest {
            Staged::new(&self.newest, &format!("{edition}\n"), 0o600, Ids::us())?.replace()?;
            if accepted.is_some() {
                files::remove(&self.accepted)?;
            }
        }
        Ok(())
    }

    /// Reads the newest edition of a pending bundle that this node has tried in this boot.
    pub(crate) fn tried(&self) -> Result<Edition, MemoryError> {
        let found = files::read(&self.tried)?;
        let tried = found.and_then(|it| Edition::parse(it.text.strip_prefix(&boot::id())?));
        Ok(tried.unwrap_or_default())
    }

    /// Records that this node tries a pending bundle in this boot. The file is on the disk, and so
    /// stays if the bundle makes the agent fail.
    pub(crate) fn tries(&self, edition: Edition) -> Result<(), MemoryError> {
        let text = format!("{} {edition}\n", boot::id());
        Ok(Staged::new(&self.tried, &text, 0o600, Ids::us())?.replace()?)
    }

    /// The pending bundles that this node stores for others.
    pub(crate) fn pending(&self) -> PendingBundles {
        PendingBundles::new(&self.pending)
    }

    /// The releases that this node stores for the cluster.
    pub(crate) fn releases(&self) -> Store {
        Store::new(&self.pending.with_file_name("releases"))
    }

    /// The path of the encrypted bundle.
    pub(crate) fn bundle_path(&self) -> &Path {
        &self.bundle
    }

    /// Reads and decrypts the stored bundle.
    pub(crate) async fn bundle(&self) -> Result<Option<String>, MemoryError> {
        let Some(found) = files::read(&self.bundle)? else { return Ok(None) };
        match self.credentials.decrypt(NAME, &found.text).await {
            Ok(bundle) => Ok(Some(bundle)),
            Err(error @ CredentialError::Refused(_)) if credential::is_bound(&found.text) => {
                Err(MemoryError::Bound(error))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// How the stored bundle is encrypted. Determined from the file itself, so that a power failure cannot make the two
    /// differ.
    pub(crate) fn kept(&self) -> Kept {
        match files::read(&self.bundle) {
            Ok(Some(found)) if credential::is_bound(&found.text) => Kept::Bound,
            Ok(Some(_)) => Kept::Lasting,
            Ok(None) | Err(_) => Kept::No,
        }
    }

    /// Encrypts and stores a bundle. The previous one is replaced only after the new file was read back and decrypted.
    pub(crate) async fn keep(&self, bundle: &str) -> Result<(), MemoryError> {
        let blob = self.credentials.encrypt(NAME, bundle).await?;
        let staged = Staged::new(&self.bundle, &format!("{blob}\n"), 0o600, Ids::us())?;
        let written = files::read(staged.beside())?.ok_or(MemoryError::Spoiled)?;
        if self.credentials.decrypt(NAME, &written.text).await? != bundle {
            return Err(MemoryError::Spoiled);
        }
        Ok(staged.replace()?)
    }
}

#[cfg(test)]
mod tests;
