//! The boot loader on an ESP. It is at two paths, and at least one of them is intact whenever the power fails.
//!
//! A boot loader is replaced by one change of its directory entry. FAT has no journal, so a power cut may leave two
//! names for the same file: the temporary one, under which the new file was written, and the final one. A change
//! through one name then damages the other. So an existing temporary name is neither written to nor removed. Such
//! leftovers are small and rare.

use std::fs::{self, File, OpenOptions};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use trilith_lifecycle::update::{Loader, Loaders};
use trilith_types::names::Sha256;

use super::systems::{STAGED, digest};
use super::{LOADERS, UNFINISHED, fill, give_name, is_same, make_folder, settle, shown};

/// Name of the staged boot loader in [`STAGED`]. The boot loader does not take it for a UKI.
const NAME: &str = "loader";

/// Observes the boot loaders. `refused`: whether the firmware would refuse to start a file.
///
/// # Errors
/// Reading fails.
pub fn loaders(esp: &Path, refused: impl Fn(&Path) -> bool) -> Result<Loaders> {
    let place = |name: &str| -> Result<Option<Loader>> {
        let path = esp.join(name);
        let refused = || refused(&path);
        Ok(sha256(&path)?.map(|sha256| Loader { sha256, refused: refused() }))
    };
    let [first, second] = LOADERS;
    let places = [place(first)?, place(second)?];
    Ok(Loaders { places, staged: sha256(&staged_loader(esp))? })
}

fn sha256(path: &Path) -> Result<Option<Sha256>> {
    if path.is_file() { digest(path).map(|(sha256, _)| Some(sha256)) } else { Ok(None) }
}

/// Stages a boot loader: copies it to the ESP, where nothing starts it.
///
/// # Errors
/// Writing fails, or the written data differs.
pub fn stage_loader(esp: &Path, from: &Path) -> Result<()> {
    replace(from, &staged_loader(esp))
}

/// Path of the staged boot loader.
pub fn staged_loader(esp: &Path) -> PathBuf {
    esp.join(STAGED).join(NAME)
}

/// Replaces the first boot loader with the staged one.
///
/// # Errors
/// Nothing is staged, writing fails, or the written data differs. The previous boot loader stays then.
pub fn place_loader(esp: &Path) -> Result<()> {
    replace(&staged_loader(esp), &esp.join(LOADERS[0]))
}

/// Replaces the second boot loader with the first.
///
/// # Errors
/// There is no first one, writing fails, or the written data differs. The previous boot loader stays then.
pub fn copy_loader(esp: &Path) -> Result<()> {
    replace(&esp.join(LOADERS[0]), &esp.join(LOADERS[1]))
}

/// Replaces a file with a copy of another, unless they are identical.
pub(super) fn replace(from: &Path, to: &Path) -> Result<()> {
    if is_same(from, to)? {
        return Ok(());
    }
    let source = File::open(from).with_context(|| format!("cannot open {}", shown(from)))?;
    let (mut file, beside) = new_beside(to)?;
    let written = fill(source, &mut file).with_context(|| format!("cannot write {}", shown(to)));
    let done = written.and_then(|()| {
        ensure!(
            is_same(from, &beside)?,
            "verification failed: {} differs from the data that was written",
            shown(&beside)
        );
        give_name(&beside, to)
    });
    if done.is_err() && beside.exists() {
        // This name is safe to remove: it was created just now, so it is not a second name of another file.
        fs::remove_file(&beside).with_context(|| format!("cannot remove {}", shown(&beside)))?;
        settle(beside.parent().context("no folder")?)?;
    }
    done
}

/// Creates a new file beside `to`, under an unused name.
fn new_beside(to: &Path) -> Result<(File, PathBuf)> {
    let failed = || format!("cannot write {}", shown(to));
    make_folder(to.parent().with_context(failed)?).with_context(failed)?;
    for number in 0..u32::MAX {
        let beside = to.with_extension(format!("{UNFINISHED}{number}"));
        match OpenOptions::new().write(true).create_new(true).open(&beside) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            file => return Ok((file.with_context(failed)?, beside)),
        }
    }
    anyhow::bail!("all temporary names beside {} are in use", shown(to))
}

#[cfg(test)]
mod tests;
