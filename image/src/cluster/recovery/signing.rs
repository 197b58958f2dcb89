//! The signing keys in the kit. Each file is sealed for the code once, and stored so in the secrets file. The kit thus keeps an
//! offline key that has left the folder, and the keys that a colleague's folder lacks, and the secrets file does not open them.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::{Deserialize, Serialize};
use trilith_config::cluster_file::Config;
use trilith_config::recovery::Code;
use trilith_types::yaml;
use zeroize::Zeroizing;

use super::{Recovery, decrypt};
use crate::cluster::store::ClusterSecrets;
use crate::cluster::vault::{Lock, Unlock};
use crate::cluster::{Access, Cluster, file};
use crate::exit;
use crate::output::{self, NewFiles};
use crate::release::keys::{self, tuf};
use crate::remote::apply::kit::spread;

/// The folders beside the cluster file that may have signing keys.
const FOLDERS: [&str; 2] = [keys::FIRST, "keys"];
/// The file with the offline keys.
pub(super) const OFFLINE: &str = "offline.age";

/// Returns the content of an encrypted file, if it is encrypted like the secrets file.
type Open<'a> = &'a dyn Fn(&Path) -> Option<Zeroizing<Vec<u8>>>;

/// A file that is encrypted for the code.
#[derive(Serialize, Deserialize)]
pub(super) struct SealedFile {
    /// A keyed hash of the file in the folder, which shows whether it has changed.
    digest: String,
    /// Whether its own encryption was removed, so that it gets that of the new secrets file.
    is_opened: bool,
    /// Its content in base64.
    sealed: String,
}

/// Seals the files of the signing keys that have changed.
pub(in crate::cluster) fn follow(
    cluster: &Path,
    open: Open<'_>,
    secrets: &mut ClusterSecrets,
) -> Result<()> {
    let Some(mut recovery) = Recovery::of(secrets)? else { return Ok(()) };
    let top = output::folder(cluster);
    for folder in FOLDERS.into_iter().filter(|it| keys::online(&top.join(it)).exists()) {
        let found = files(top, folder)?;
        recovery.files.retain(|name, _| {
            let path = Path::new(name);
            !path.starts_with(folder) || path.ends_with(OFFLINE) || found.contains(name)
        });
        for name in found {
            recovery.add(&top.join(&name), name, open)?;
        }
    }
    recovery.store(secrets)
}

/// The paths of the files with signing keys that a kit gets.
pub(in crate::cluster) fn kept(secrets: &ClusterSecrets) -> Result<Vec<String>> {
    let names = Recovery::of(secrets)?.into_iter().flat_map(|recovery| recovery.files.into_keys());
    Ok(names.filter(|name| Path::new(name).extension().is_some_and(|it| it == "age")).collect())
}

/// Reports the signing keys that a cluster needs and that are not among these files of a kit.
pub(super) fn note_missing(config: &Config, kept: &[String]) {
    let lacks = |name: &&str| !kept.iter().any(|path| Path::new(path).ends_with(name));
    let missing: Vec<&str> = ["online.age", OFFLINE].into_iter().filter(lacks).collect();
    if config.settings.update.is_some() && !missing.is_empty() {
        exit::note(&format!(
            "the recovery kit lacks {} of the signing keys. To add a file, put it into the folder `signing` or `keys` beside the \
             cluster file for one `trilith apply`",
            missing.join(" and ")
        ));
    }
}

/// The keys, certificates and roots in a folder of keys, by their paths from `top`.
fn files(top: &Path, folder: &str) -> Result<Vec<String>> {
    let mut all = Vec::new();
    for place in [PathBuf::from(folder), tuf::folder(Path::new(folder))] {
        let listing = || format!("cannot list {}", top.join(&place).display());
        for entry in fs::read_dir(top.join(&place)).with_context(listing)? {
            let path = place.join(entry.with_context(listing)?.file_name());
            let is_ours =
                path.extension().is_some_and(|it| it == "age" || it == "pem" || it == "json");
            all.extend(path.to_str().filter(|_| is_ours).map(str::to_owned));
        }
    }
    Ok(all)
}

impl Recovery {
    /// Seals a file under a name, unless it is unchanged.
    fn add(&mut self, path: &Path, name: String, open: Open<'_>) -> Result<()> {
        let bytes = fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
        let digest = self.hash("trilith recovery 1 file", &bytes).to_string();
        if self.files.get(&name).is_some_and(|known| known.digest == digest) {
            return Ok(());
        }
        let opened = open(path);
        if opened.is_none() && path.extension().is_some_and(|it| it == "age") {
            exit::note(&format!(
                "{} is not encrypted like the secrets file: after a recovery it still needs its own passphrase or key",
                path.display()
            ));
        }
        let sealed = BASE64_STANDARD.encode(self.encrypt(opened.as_deref().unwrap_or(&bytes))?);
        self.files.insert(name, SealedFile { digest, is_opened: opened.is_some(), sealed });
        Ok(())
    }

    /// Writes the files into the folder `top`, with this encryption for the keys.
    pub(super) fn write_files(
        &mut self,
        code: &Code,
        top: &Path,
        lock: &Lock,
        new: &mut NewFiles,
    ) -> Result<()> {
        for (name, mut file) in std::mem::take(&mut self.files) {
            let (path, mut bytes) =
                (top.join(&name), decrypt(code, &BASE64_STANDARD.decode(&file.sealed)?)?);
            new.folder(output::folder(&path))?;
            if file.is_opened {
                let mut keys: yaml::Mapping =
                    yaml::from_slice(&bytes).map_err(|_| anyhow!("{name} has no keys"))?;
                keys.insert("recipients".into(), lock.recipients().into());
                bytes = lock.encrypt(Zeroizing::new(yaml::to_string(&keys)?).as_bytes())?.into();
                new.private(&path, &bytes)?;
            } else {
                new.public(&path, &bytes)?;
            }
            file.digest = self.hash("trilith recovery 1 file", &bytes).to_string();
            self.files.insert(name, file);
        }
        Ok(())
    }
}

/// Gives the nodes a kit with the new keys in the folder `keys`, if they are those of the cluster file beside it. `offline` is the
/// file with the offline keys. The keys are replaced already, so a failure is only reported.
pub(crate) fn after_rotation(keys: &Path, offline: &Path, unlock: &Unlock) {
    let Ok(keys) = std::path::absolute(keys) else { return };
    let Some(folder) = FOLDERS.into_iter().find(|it| keys.ends_with(it)) else { return };
    let Some(cluster) = Cluster::read_quietly(&keys.with_file_name(file::NAME)) else { return };
    let trust = cluster.config.settings.update.as_ref().map(|update| &update.trust);
    if !trust.is_some_and(|trust| tuf::Roots::read(&keys).is_ok_and(|roots| roots.have(trust))) {
        return;
    }
    let send = || {
        let access = Access::beside(unlock.clone());
        let (vault, mut secrets) = cluster.open(&access)?;
        let Some(mut recovery) = Recovery::of(&secrets)? else { return Ok(()) };
        recovery.add(offline, format!("{folder}/{OFFLINE}"), &|path| vault.decrypt_other(path))?;
        recovery.store(&mut secrets)?;
        spread(&cluster, &mut cluster.save_for_kit(vault, secrets)?)
    };
    if let Err(error) = send() {
        exit::note(&format!(
            "the recovery kit lacks the new key, so run `trilith apply`: {error:#}"
        ));
    }
}
