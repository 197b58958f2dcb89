//! Downloads from Debian's archive with the apt of this computer, which verifies signatures, dates and digests. It gets
//! a folder and settings of its own, so it needs no root and changes nothing.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use tempfile::TempDir;
use trilith_common::builds::Variant;
use trilith_common::debian::Debian;
use trilith_common::sources::KEYRING;
use trilith_common::tools::Tools;
use trilith_types::architecture::Architecture;

use super::sources::{Index, Offer};
use crate::exec;

/// The folder in which apt may write after it has given up root.
const DOWNLOADS: &str = "var/lib/apt/lists/partial";

/// The verified indexes of the archives from which a build installs.
pub(super) struct Archive {
    root: TempDir,
}

impl Archive {
    /// Downloads the indexes. Fails unless all archives answer: without one of them, fixes would be missing.
    pub(super) fn open(tools: &Tools, variant: Variant) -> Result<Self> {
        let Variant { kernel, architecture, .. } = variant;
        let root = TempDir::new().context("cannot create a temporary folder")?;
        let sources = tools.sources(kernel, false)?;
        let keys = tools.root().join(KEYRING.trim_start_matches('/'));
        let keys = fs::read(&keys).with_context(|| format!("cannot read {}", keys.display()))?;
        prepare(root.path(), (&sources, &keys), architecture)
            .with_context(|| format!("cannot write to {}", root.path().display()))?;
        let archive = Self { root };
        exec::output(archive.apt().arg("update")).context("cannot read Debian's indexes")?;
        Ok(archive)
    }

    /// Reads the indexes of binary packages. apt only warns about one that is missing, or belongs to another suite.
    pub(super) fn indexes(&self, debian: Debian) -> Result<Vec<Index>> {
        let format = "--format=$(RELEASE) $(CODENAME) $(COMPONENT) $(FILENAME)";
        let list = exec::output(self.apt().args(["indextargets", format, "Created-By: Packages"]))?;
        // Each image has packages of both releases. The security archive of Debian's testing is empty, and so has no index.
        let security = [Debian::Trixie, debian].map(|it| format!("{}-security", it.suite()));
        let main = [debian, debian.other()].map(|it| it.suite().to_owned());
        let mut missing: BTreeSet<_> = security.into_iter().chain(main).collect();
        let mut indexes = Vec::new();
        for line in list.lines() {
            let [suite, signed, component, path] = line.splitn(4, ' ').collect::<Vec<_>>()[..]
            else {
                bail!("apt-get has listed an index in an unknown form: {line}");
            };
            ensure!(signed == suite, "the mirror serves the index of {signed} as {suite}");
            missing.retain(|it| (it.as_str(), "main") != (suite, component));
            let text = fs::read_to_string(path).with_context(|| format!("cannot read {path}"))?;
            indexes.push(Index { suite: suite.to_owned(), text });
        }
        ensure!(
            missing.is_empty(),
            "the mirror has no index of {}",
            Vec::from_iter(missing).join(" and ")
        );
        Ok(indexes)
    }

    /// Downloads a package, and returns its changelog; `None`: it only links to that of another package.
    pub(super) fn changelog(&self, offer: &Offer<'_>) -> Result<Option<String>> {
        let folder = self.root.path().join(DOWNLOADS);
        let wanted = format!("{}={}", offer.name, offer.version);
        exec::output(self.apt().current_dir(&folder).args(["download", &wanted]))?;
        let version = offer.version.replace(':', "%3a");
        let file = folder.join(format!("{}_{version}_{}.deb", offer.name, offer.architecture));
        let tree = TempDir::new_in(self.root.path())?;
        exec::output(Command::new("dpkg-deb").arg("--extract").arg(&file).arg(tree.path()))?;
        let folder = tree.path().canonicalize()?.join("usr/share/doc").join(offer.name);
        // A package without an upstream has only the second file.
        let paths = ["changelog.Debian.gz", "changelog.gz"].map(|name| folder.join(name));
        let Some(path) = paths.iter().find(|it| it.symlink_metadata().is_ok()) else {
            return Ok(None);
        };
        if !path.canonicalize().is_ok_and(|real| real == *path) {
            return Ok(None);
        }
        exec::output(Command::new("zcat").arg(path)).map(Some)
    }

    fn apt(&self) -> Command {
        let mut command = Command::new("apt-get");
        command.env("APT_CONFIG", self.root.path().join("apt.conf")).env("LC_ALL", "C");
        command
    }
}

/// Writes the files of an empty system with these sources and keys.
fn prepare(root: &Path, (sources, keys): (&str, &[u8]), architecture: Architecture) -> Result<()> {
    for folder in ["etc/apt/sources.list.d", "etc/apt/apt.conf.d", "etc/apt/preferences.d"] {
        fs::create_dir_all(root.join(folder))?;
    }
    for folder in [DOWNLOADS, "var/cache/apt"] {
        fs::create_dir_all(root.join(folder))?;
    }
    let (keyring, top) = (root.join("keys.gpg"), root.display());
    fs::write(&keyring, keys)?;
    let sources = sources.replace(KEYRING, &keyring.to_string_lossy());
    fs::write(root.join("etc/apt/sources.list.d/debian.sources"), sources)?;
    let settings = format!(
        "Dir \"{top}\";\nDir::State::status \"/dev/null\";\nAPT::Architecture \"{architecture}\";\n\
         APT::Architectures \"{architecture}\";\nAPT::Update::Error-Mode \"any\";\nAcquire::Languages \"none\";\n"
    );
    fs::write(root.join("apt.conf"), settings)?;
    // Under root, apt downloads and verifies as another user, whatever the umask is.
    fs::set_permissions(&keyring, Permissions::from_mode(0o644))?;
    for folder in root.join(DOWNLOADS).ancestors().take_while(|it| it.starts_with(root)) {
        fs::set_permissions(folder, Permissions::from_mode(0o755))?;
    }
    Ok(())
}
