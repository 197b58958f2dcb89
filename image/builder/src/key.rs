//! Cache keys for the results of build steps: digests of all inputs.

use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context, Result};
use aws_lc_rs::digest::{self, SHA256};
use trilith_types::names::hex;

/// A key under construction. Every part is written with its length, so that two different lists of parts never give the
/// same bytes.
pub(crate) struct Key(digest::Context);

impl Key {
    /// Starts a key for one kind of result. `kind` ends in a number: increase it when a change of the code changes the
    /// result.
    pub(crate) fn new(kind: &str) -> Self {
        Self(digest::Context::new(&SHA256)).text(kind)
    }

    /// Adds a string.
    pub(crate) fn text(mut self, text: &str) -> Self {
        self.part(text.as_bytes());
        self
    }

    /// Adds data.
    pub(crate) fn bytes(mut self, data: &[u8]) -> Self {
        self.part(data);
        self
    }

    /// Adds a file, a symbolic link, or a folder with everything below it: names, modes, contents. A missing path is
    /// allowed and changes the key as well.
    ///
    /// # Errors
    /// A file or folder cannot be read.
    pub(crate) fn tree(mut self, path: &Path) -> Result<Self> {
        self.add(path).with_context(|| format!("cannot read {}", path.display()))?;
        Ok(self)
    }

    /// Returns the key: 16 hexadecimal digits, enough to distinguish the builds on one machine.
    pub(crate) fn finish(self) -> String {
        let mut hex = hex(self.0.finish().as_ref());
        hex.truncate(16);
        hex
    }

    fn part(&mut self, bytes: &[u8]) {
        self.0.update(&(bytes.len() as u64).to_le_bytes());
        self.0.update(bytes);
    }

    fn add(&mut self, path: &Path) -> std::io::Result<()> {
        let Ok(meta) = path.symlink_metadata() else {
            self.part(b"absent");
            return Ok(());
        };
        // The mode includes the kind of the entry.
        self.part(&meta.permissions().mode().to_le_bytes());
        if meta.is_symlink() {
            self.part(path.read_link()?.as_os_str().as_bytes());
        } else if meta.is_dir() {
            let mut names = fs::read_dir(path)?
                .map(|entry| entry.map(|entry| entry.file_name()))
                .collect::<Result<Vec<_>, _>>()?;
            names.sort();
            self.part(&(names.len() as u64).to_le_bytes());
            for name in names {
                self.part(name.as_bytes());
                self.add(&path.join(name))?;
            }
        } else {
            self.part(&fs::read(path)?);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_with_the_same_concatenation_give_different_keys() {
        let key =
            |parts: &[&str]| parts.iter().fold(Key::new("k"), |key, part| key.text(part)).finish();
        assert_ne!(key(&["ab", "c"]), key(&["a", "bc"]));
        assert_eq!(key(&["ab", "c"]), key(&["ab", "c"]));
        assert_eq!(key(&[]).len(), 16);
    }

    #[test]
    fn the_key_changes_with_names_contents_and_modes_of_a_tree() {
        let folder = std::env::temp_dir().join(format!("trilith-key-{}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        let key = || Key::new("k").tree(&folder).unwrap().finish();
        let empty = key();
        fs::write(folder.join("a"), "1").unwrap();
        let one = key();
        fs::set_permissions(folder.join("a"), fs::Permissions::from_mode(0o755)).unwrap();
        let program = key();
        fs::set_permissions(folder.join("a"), fs::Permissions::from_mode(0o700)).unwrap();
        let private = key();
        fs::rename(folder.join("a"), folder.join("b")).unwrap();
        let renamed = key();
        fs::remove_dir_all(&folder).unwrap();
        let keys = [empty, one, program, private, renamed, key()];
        let distinct: std::collections::BTreeSet<_> = keys.iter().collect();
        assert_eq!(distinct.len(), keys.len());
    }
}
