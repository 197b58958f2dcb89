//! Keeps the operator's umask out of the image. mkosi copies files with their modes, and services that do not run as
//! root must be able to read them.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use nix::sys::stat::{Mode, umask};

/// The process has the umask 022 until this is dropped.
pub(super) struct Umask(Mode);

impl Umask {
    /// Sets the umask.
    pub(super) fn set() -> Self {
        Self(umask(Mode::S_IWGRP | Mode::S_IWOTH))
    }
}

impl Drop for Umask {
    fn drop(&mut self) {
        umask(self.0);
    }
}

/// Copies a file or a whole folder to a new path. Folders and programs get the mode 755, and other files 644.
pub(super) fn copy(from: &Path, to: &Path) -> Result<()> {
    copy_entry(from, to)
        .with_context(|| format!("cannot copy {} to {}", from.display(), to.display()))
}

fn copy_entry(from: &Path, to: &Path) -> io::Result<()> {
    let meta = from.symlink_metadata()?;
    if meta.is_symlink() {
        return symlink(from.read_link()?, to);
    }
    if meta.is_dir() {
        fs::create_dir(to)?;
        for entry in fs::read_dir(from)? {
            let name = entry?.file_name();
            copy_entry(&from.join(&name), &to.join(&name))?;
        }
    } else {
        fs::copy(from, to)?;
    }
    let mode = if meta.permissions().mode() & 0o111 == 0 { 0o644 } else { 0o755 };
    fs::set_permissions(to, Permissions::from_mode(mode))
}

/// Finds a file or folder below `folder` that not all users can read.
pub(super) fn private(folder: &Path) -> Option<PathBuf> {
    fs::read_dir(folder).ok()?.flatten().find_map(|entry| {
        let meta = entry.metadata().ok()?;
        if meta.permissions().mode() & 0o004 == 0 {
            return Some(entry.path());
        }
        meta.is_dir().then(|| private(&entry.path()))?
    })
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn a_copy_has_the_same_modes_with_any_umask_of_the_checkout() {
        for mask in ["002", "027", "077"] {
            let top = tempfile::tempdir().unwrap();
            let shell = |script: &str| {
                let output = Command::new("sh").args(["-ec", script]).current_dir(&top).output();
                String::from_utf8(output.unwrap().stdout).unwrap()
            };
            shell(&format!("umask {mask}; mkdir -p a/d; cd a/d; touch f p; chmod +x p; ln -s x l"));
            copy(&top.path().join("a"), &top.path().join("b")).unwrap();
            let found = shell("find b -printf '%p %m%l\n' | LC_ALL=C sort");
            assert_eq!(found, "b 755\nb/d 755\nb/d/f 644\nb/d/l 777x\nb/d/p 755\n", "{mask}");
            assert_eq!(private(&top.path().join("a")).is_some(), mask != "002");
            assert_eq!(private(&top.path().join("b")), None);
        }
    }
}
