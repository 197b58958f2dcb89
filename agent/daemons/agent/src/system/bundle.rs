//! The places where node bundles are searched, and other files that the initrd leaves for the agent.

use std::path::{Path, PathBuf};

use trilith_config::sealed_bundle;
use trilith_config::secrets::Identity;
use trilith_lifecycle::boot;
use trilith_lifecycle::var_disk::Outcome;
use trilith_node::identity::Offer;
use trilith_protocol::discover;
use trilith_types::names::EndorsementKey;

use super::files::{self, ANYTHING, FileError};

/// The folder of the unit's credentials. A fixed path, so that `trilithd plan` finds the same bundle as the agent.
const CREDENTIALS: &str = "/run/credentials/trilithd.service";

/// The file name suffix of a bundle in a folder. Bundles that are sealed to a TPM have [`sealed_bundle::ENDING`].
const ENDING: &str = ".yaml";

/// The names of the sources by which an operator gives the running agent a bundle.
const BY_HAND: &str = "by hand";
const FILE: &str = "file";

/// A source: a place for one or several bundles.
#[derive(Debug, Clone)]
pub(crate) struct Source {
    /// The name on the console.
    pub(crate) name: &'static str,
    /// The place.
    pub(crate) place: Place,
}

impl Source {
    /// Whether an operator puts bundles there for immediate use. Other sources keep their bundles for long, so an
    /// outdated one there is normal.
    pub(crate) fn is_request(&self) -> bool {
        [BY_HAND, FILE].contains(&self.name)
    }
}

/// The kind of a place.
#[derive(Debug, Clone)]
pub(crate) enum Place {
    /// A file with the bundle of this machine.
    File(PathBuf),
    /// A folder with the bundles of many machines.
    Folder(PathBuf),
    /// The encrypted bundle in the agent's state folder.
    Kept,
}

/// The sources, in the order in which they count.
#[derive(Debug, Clone)]
pub(crate) struct Places {
    sources: Vec<Source>,
    /// The path of an unencrypted bundle on the disk.
    plain: Option<PathBuf>,
}

impl Places {
    /// With `only`, this file is the single source. Otherwise the default sources, in this order: a file that an
    /// operator has provided since the boot, a credential of systemd for this boot (from SMBIOS or the ESP), the boot
    /// medium, the file that the installation left in the agent's folder, the agent's stored bundle, and the netboot
    /// server.
    pub(crate) fn new(only: Option<&Path>, folder: &Path) -> std::io::Result<Self> {
        if let Some(path) = only {
            let place = Place::File(std::path::absolute(path)?);
            return Ok(Self { sources: vec![Source { name: FILE, place }], plain: None });
        }
        let credentials = std::env::var_os("CREDENTIALS_DIRECTORY");
        let credentials = credentials.map_or_else(|| PathBuf::from(CREDENTIALS), PathBuf::from);
        let here = std::path::absolute(folder)?.join("bundle.yaml");
        let told = Path::new(boot::FOLDER);
        let sources = [
            (BY_HAND, Place::File("/run/trilith/bundle.yaml".into())),
            ("credential", Place::File(credentials.join("trilith.bundle"))),
            // Written by the initrd; missing on a node that was booted from its own disk.
            ("medium", Place::Folder(told.join(boot::MEDIUM))),
            ("installation", Place::File(here.clone())),
            ("disk", Place::Kept),
            ("network", Place::Folder(told.join(boot::NETWORK))),
        ];
        let sources = sources.map(|(name, place)| Source { name, place }).into();
        Ok(Self { sources, plain: Some(here) })
    }

    /// Whether a single file is the only source: then the agent stores no bundle.
    pub(crate) fn is_only(&self) -> bool {
        self.plain.is_none()
    }

    /// Whether this path is the unencrypted bundle in the agent's own folder.
    pub(crate) fn is_plain_on_disk(&self, path: &Path) -> bool {
        self.plain.as_deref() == Some(path)
    }

    /// The sources, in the order in which they count.
    pub(crate) fn sources(&self) -> &[Source] {
        &self.sources
    }

    /// The file in which a running agent finds a bundle from an operator. `None`: there is no such source.
    pub(crate) fn by_hand(&self) -> Option<&Path> {
        let source = self.sources.iter().find(|source| source.is_request())?;
        match &source.place {
            Place::File(path) => Some(path),
            Place::Folder(_) | Place::Kept => None,
        }
    }

    /// The paths to watch for new bundles.
    pub(crate) fn watched(&self) -> Vec<PathBuf> {
        let path = |source: &Source| match &source.place {
            Place::File(path) => Some(path.clone()),
            Place::Folder(folder) => Some(folder.join(ANYTHING)),
            Place::Kept => None,
        };
        self.sources.iter().filter_map(path).collect()
    }
}

/// Whether `/var` is in memory in this boot, according to the initrd.
pub(crate) fn in_memory() -> bool {
    Path::new(boot::FOLDER).join(boot::RAM).exists()
}

/// The place of `/var` in a boot from a medium or the network, which stays unchanged, according to the initrd. `None`
/// in other boots.
pub(crate) fn kept() -> Option<Outcome> {
    let text = std::fs::read_to_string(Path::new(boot::FOLDER).join(boot::KEEP)).ok()?;
    Outcome::parse(&text).ok()
}

/// Whether the system was booted over the network.
pub(crate) fn is_fetched() -> bool {
    Path::new(boot::FOLDER).join(boot::FETCHED).exists()
}

/// The endorsement key of this machine's TPM, if `trilith-tpm` has read it in this boot.
pub(crate) fn endorsement() -> Option<EndorsementKey> {
    let text =
        std::fs::read_to_string(Path::new(boot::FOLDER).join(sealed_bundle::ENDORSEMENT)).ok()?;
    text.trim().to_owned().try_into().ok()
}

/// The key and certificate of a server that waits to be found by `trilith discover`. `None`: it was
/// not booted from a medium for that.
pub(crate) fn discover_key() -> Option<Identity> {
    let path = Path::new(boot::FOLDER).join(boot::MEDIUM).join(discover::FILE);
    discover::identity(&std::fs::read_to_string(path).ok()?)
}

/// All bundles in a folder, sorted by name.
pub(crate) fn offers(folder: &Path) -> Result<Vec<Offer>, FileError> {
    let mut offers = Vec::new();
    for (name, _) in files::list(folder)? {
        if ![ENDING, sealed_bundle::ENDING].iter().any(|ending| name.ends_with(ending)) {
            continue;
        }
        if let Some(found) = files::read(&folder.join(&name))? {
            offers.push(Offer { name, text: found.text });
        }
    }
    offers.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(offers)
}
