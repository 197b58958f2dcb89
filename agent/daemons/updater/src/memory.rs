//! The saved progress of a download, in `/var`. The data itself is in the slot. This file records which data to expect
//! there, and how to continue. All of it is verified against the slot before use.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};
use trilith_types::names::{RootHash, Sha256};
use trilith_types::yaml;

/// The folder of the updater's files.
pub(crate) const FOLDER: &str = "/var/lib/trilith-update";
/// The file with the saved progress, in that folder.
const FILE: &str = "fetch.yaml";

/// The progress of a download.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Memory {
    /// The root hash of the release.
    pub(crate) root_hash: RootHash,
    /// The progress of its parts, by their names.
    #[serde(default)]
    pub(crate) parts: BTreeMap<String, Begun>,
}

/// The progress of a part.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Begun {
    /// A delta is being applied.
    Delta {
        /// The name of the delta's target.
        target: String,
        /// The SHA-256 of each range that was written.
        made: Vec<Sha256>,
    },
    /// An archive of chunks is being downloaded.
    Chunks {
        /// The name of the archive's target.
        target: String,
    },
    /// The whole compressed part is being downloaded. It is stored behind the part's place.
    Whole {
        /// The path of the target.
        target: String,
        /// The number of bytes that have been downloaded.
        come: u64,
    },
    /// Blocks are being downloaded from other nodes. The slot shows which blocks are complete.
    Blocks,
    /// The part is complete.
    Done,
}

impl Memory {
    /// Reads the saved progress, if there is any.
    pub(crate) fn read(folder: &Path) -> Result<Option<Self>> {
        let path = folder.join(FILE);
        match fs::read_to_string(&path) {
            // A file that cannot be parsed counts as missing: the download begins again.
            Ok(text) => Ok(yaml::from_str(&text).ok()),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
        }
    }

    /// Reads the saved progress of this release. That of another release is ignored.
    pub(crate) fn of(folder: &Path, root_hash: &RootHash) -> Result<Self> {
        let found = Self::read(folder)?.filter(|memory| memory.root_hash == *root_hash);
        let none = || Self { root_hash: root_hash.clone(), parts: BTreeMap::new() };
        Ok(found.unwrap_or_else(none))
    }

    /// Saves the progress of a part. The data that it refers to must already be on the disk.
    pub(crate) fn put(&mut self, folder: &Path, part: &str, begun: Begun) -> Result<()> {
        self.parts.insert(part.to_owned(), begun);
        self.write(folder)
    }

    /// Removes the progress of a part.
    pub(crate) fn lose(&mut self, folder: &Path, part: &str) -> Result<()> {
        if self.parts.remove(part).is_none() {
            return Ok(());
        }
        self.write(folder)
    }

    fn write(&self, folder: &Path) -> Result<()> {
        write(&folder.join(FILE), yaml::to_string(self)?.as_bytes())
    }

    /// Removes all saved progress.
    pub(crate) fn forget(folder: &Path) -> Result<()> {
        remove(&folder.join(FILE))
    }
}

/// Writes a file atomically and durably.
pub(crate) fn write(path: &Path, content: &[u8]) -> Result<()> {
    trilith_host::fs::replace_durably(path, content)
        .with_context(|| format!("cannot write {}", path.display()))
}

/// Removes a file, if it exists.
pub(crate) fn remove(path: &Path) -> Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(error).with_context(|| format!("cannot remove {}", path.display()))
        }
        _ => Ok(()),
    }
}

/// Makes the entries of a folder durable.
pub(crate) fn settle(folder: &Path) -> Result<()> {
    let settled = File::open(folder).and_then(|folder| folder.sync_all());
    settled.with_context(|| format!("cannot make {} durable", folder.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash(digit: &str) -> RootHash {
        digit.repeat(64).try_into().unwrap()
    }

    #[test]
    fn a_download_continues_only_for_the_same_release() {
        let folder = tempfile::tempdir().unwrap();
        let mut memory = Memory::of(folder.path(), &hash("1")).unwrap();
        let begun = Begun::Whole { target: "root.zst".into(), come: 5 };
        memory.put(folder.path(), "root", begun.clone()).unwrap();
        let again = Memory::of(folder.path(), &hash("1")).unwrap();
        assert_eq!(again.parts.get("root"), Some(&begun));
        assert!(Memory::of(folder.path(), &hash("2")).unwrap().parts.is_empty());
        fs::write(folder.path().join(FILE), "root_hash: 7\n").unwrap();
        assert_eq!(Memory::read(folder.path()).unwrap(), None);
        Memory::forget(folder.path()).unwrap();
        Memory::forget(folder.path()).unwrap();
    }
}
