//! Finds the repository and the folder for results, and removes results.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// Returns the top folder of the repository, if it contains the working directory.
pub fn repository() -> Result<Option<PathBuf>> {
    let start = env::current_dir().context("cannot read the working directory")?;
    let mut folders = start.ancestors();
    let top = folders.find(|it| it.join("mkosi.conf").is_file() && it.join("overlays").is_dir());
    Ok(top.map(Path::canonicalize).transpose()?)
}

/// Returns the folder for the results of builds: `target` in the repository, or in the working directory outside of it.
///
/// # Errors
/// The working directory cannot be read.
pub fn target() -> Result<PathBuf> {
    let top = repository()?.map_or_else(env::current_dir, Ok);
    Ok(top.context("cannot read the working directory")?.join("target"))
}

/// Removes a file or a whole folder, if it exists.
///
/// # Errors
/// The file or folder exists and cannot be removed.
pub fn remove(path: &Path) -> Result<()> {
    let gone = match path.symlink_metadata() {
        Ok(meta) if meta.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(_) => return Ok(()),
    };
    gone.with_context(|| format!("cannot remove {}", path.display()))
}
