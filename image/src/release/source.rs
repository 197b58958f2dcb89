//! Finds and verifies the build to publish.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use aws_lc_rs::digest::{Context, SHA256};
use trilith_common::builds::{SUMS, newest, root_hash};
use trilith_types::names::{RootHash, hex};
use trilith_types::version::Version;

use super::files;

/// The files of one build.
pub(super) struct Source {
    pub(super) folder: PathBuf,
    pub(super) version: Version,
    pub(super) root_hash: RootHash,
}

/// The name endings of the files that are published.
const PARTS: [&str; 5] = ["efi", "root", "verity", "packages.txt", "spdx.json"];

impl Source {
    /// Finds the newest build in a folder.
    pub(super) fn find(folder: &Path) -> Result<Self> {
        let (shown, advice) =
            (folder.display(), "`trilith build` or `trilith release get` creates one");
        let uki = newest(folder, "efi")
            .with_context(|| format!("cannot read the build in {shown}; {advice}"))?;
        let uki = uki.with_context(|| format!("there is no build in {shown}; {advice}"))?;
        let name = uki.file_stem().and_then(|name| name.to_str()).unwrap_or_default();
        let version = Version::of_label(name);
        let version = version.with_context(|| {
            format!("{} is not named like a build, trilith_VERSION.efi", uki.display())
        })?;
        Self::of(folder, version)
    }

    /// Finds the build of this version in a folder.
    pub(super) fn of(folder: &Path, version: Version) -> Result<Self> {
        let uki = folder.join(format!("{}.efi", version.label()));
        let root_hash = RootHash::try_from(root_hash(&uki)?)?;
        let source = Self { folder: folder.to_owned(), version, root_hash };
        if let Some(missing) = PARTS.map(|end| source.path(end)).iter().find(|path| !path.is_file())
        {
            bail!("the build is incomplete: there is no {}", missing.display());
        }
        Ok(source)
    }

    /// Returns the path of the file with this name ending.
    pub(super) fn path(&self, ending: &str) -> PathBuf {
        self.folder.join(format!("{}.{ending}", self.version.label()))
    }

    /// Returns a digest of the build before it is signed. It distinguishes two builds of the same version.
    ///
    /// # Errors
    /// The files do not match their checksums, because a build was interrupted. Such a mixture of two builds would not
    /// boot.
    pub(super) fn fingerprint(&self) -> Result<String> {
        let path = self.path(SUMS);
        let sums = fs::read_to_string(&path);
        let sums = sums.with_context(|| format!("cannot read {}", path.display()))?;
        let mut all = Context::new(&SHA256);
        for part in PARTS {
            let path = self.path(part);
            let digest = files::digest(&path)?.0;
            let line = format!("{}  {}.{part}", hex(&digest), self.version.label());
            ensure!(
                sums.lines().any(|it| it == line),
                "the checksum of {} does not match {SUMS}: the build was interrupted; build {} again",
                path.display(),
                self.version
            );
            all.update(&digest);
        }
        Ok(hex(all.finish().as_ref()))
    }
}
