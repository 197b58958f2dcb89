//! The options of a build, and the files that it leaves for the commands that publish or boot it.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use serde_json::Value;
use trilith_lifecycle::release::description::date_of_sources;
use trilith_types::architecture::Architecture;
use trilith_types::version::Version;

use crate::debian::Debian;
use crate::kernel::Kernel;

/// The folder in which commands look for a build by default.
pub const FOLDER: &str = "target/image";

/// The file with the SHA-256 digests of the other files, in the format of `sha256sum`. It is written last.
pub const SUMS: &str = "SHA256SUMS";

/// The options of a build that its package list shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Variant {
    /// The release of Debian.
    pub debian: Debian,
    /// The archive of the kernel.
    pub kernel: Kernel,
    /// The processors of the servers.
    pub architecture: Architecture,
}

/// The build of the release that follows another one.
#[derive(Debug)]
pub struct Successor {
    /// The version of the new release.
    pub version: Version,
    /// The options that stay those of the other release.
    pub variant: Variant,
    /// The date of the other release's sources. Older programs may be unable to read its data.
    pub not_before: u64,
    /// The folder for the image and the files beside it.
    pub output: PathBuf,
    /// The Debian archive to download from.
    pub mirror: Option<String>,
    /// The folder with the operator's own additions.
    pub site: Option<PathBuf>,
    /// The folder with compiled programs of the nodes.
    pub programs: Option<PathBuf>,
    /// Whether to install the newest packages of Debian's archive.
    pub refresh: bool,
}

/// The comments in an SBOM on an image without and with additions.
pub const SITE: [&str; 2] = ["built without --site", "built with --site"];

/// The facts in an SBOM that the next build must respect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Origin {
    /// The date of Trilith's sources, in seconds since 1970-01-01 UTC.
    pub epoch: u64,
    /// Whether the image has the operator's own additions; `None`: the SBOM of an earlier release does not show it.
    pub has_site: Option<bool>,
}

impl Origin {
    /// Reads an SBOM that `trilith build` has written.
    pub fn parse(text: &str) -> Result<Self> {
        let document: Value = serde_json::from_str(text)?;
        let epoch = date_of_sources(&document).context("it has no date")?;
        let comment = &document["packages"][0]["comment"];
        let has_site = [false, true].into_iter().find(|it| *comment == SITE[usize::from(*it)]);
        Ok(Self { epoch, has_site })
    }
}

/// Returns the file with this name ending that was written last in a folder, if there is one.
pub fn newest(folder: &Path, ending: &str) -> io::Result<Option<PathBuf>> {
    let paths = fs::read_dir(folder)?.filter_map(|entry| Some(entry.ok()?.path()));
    let files = paths.filter(|path| path.extension().is_some_and(|it| it == ending));
    Ok(files.max_by_key(|path| path.metadata().and_then(|it| it.modified()).ok()))
}

/// Returns the file that marks a build as complete. It contains the key of the build's inputs.
pub fn marker(folder: &Path, version: &Version) -> PathBuf {
    folder.join(format!(".{}.key", version.label()))
}

/// Returns the versions of the complete builds in a folder.
pub fn complete_in(folder: &Path) -> BTreeSet<Version> {
    let version = |entry: fs::DirEntry| {
        Version::of_label(entry.file_name().to_str()?.strip_prefix('.')?.strip_suffix(".key")?)
    };
    let entries = fs::read_dir(folder).into_iter().flatten().filter_map(Result::ok);
    let boots = |it: &Version| folder.join(format!("{}.{SUMS}", it.label())).is_file();
    entries.filter_map(version).filter(boots).collect()
}

/// Reads the root hash from the command line in the UKI.
///
/// # Errors
/// The UKI cannot be read or has no root hash. Without one it would boot any root.
pub fn root_hash(uki: &Path) -> Result<String> {
    let bytes = fs::read(uki).with_context(|| format!("cannot read {}", uki.display()))?;
    find_root_hash(&bytes).with_context(|| format!("there is no root hash in {}", uki.display()))
}

fn find_root_hash(uki: &[u8]) -> Option<String> {
    const MARK: &[u8] = b"roothash=";
    let mut rest = uki;
    while let Some(at) = rest.windows(MARK.len()).position(|window| window == MARK) {
        rest = &rest[at + MARK.len()..];
        let hash: String = rest.iter().take(64).map(|byte| char::from(*byte)).collect();
        // The kernel and the initrd also contain the name of the parameter, without a hash after it.
        if hash.len() == 64 && hash.bytes().all(|c| matches!(c, b'0'..=b'9' | b'a'..=b'f')) {
            return Some(hash);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_root_hash_is_the_one_with_digits() {
        let hash = "0123456789abcdef".repeat(4);
        let uki = format!("roothash=%s\0roothash=\0..roothash={hash} ro");
        assert_eq!(find_root_hash(uki.as_bytes()), Some(hash));
        assert_eq!(find_root_hash(b"roothash=12"), None);
    }
}
