//! The sources of the image inside this program, for builds outside the repository.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result, bail};

use super::key::Key;
use super::place::Place;

/// A tar archive of the sources, which `build.rs` creates. It is empty in a debug build.
const ARCHIVE: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/sources.tar"));
/// The time of the last commit of the sources, in seconds since 1970-01-01 UTC. It is empty if it is not known.
pub(super) const EPOCH: &str = env!("TRILITH_EPOCH");

/// Whether this program contains sources.
///
/// # Errors
/// It does not.
pub(super) fn check() -> Result<()> {
    if ARCHIVE.is_empty() {
        bail!(
            "there is no Trilith repository here, and this development build of trilith has no sources of its own: run \
             it in the repository, or install a release build"
        );
    }
    Ok(())
}

/// Unpacks the sources, unless an earlier build has done so, and returns their folder.
///
/// # Errors
/// They cannot be written.
pub(super) fn unpack(place: &Place) -> Result<PathBuf> {
    let key = Key::new("sources 1").bytes(ARCHIVE).finish();
    let folder = place.keyed("source", &key);
    if !folder.exists() {
        let new = place.fresh("source")?;
        tar::Archive::new(ARCHIVE)
            .unpack(&new)
            .with_context(|| format!("cannot unpack the sources to {}", new.display()))?;
        fs::rename(&new, &folder).context("cannot put the sources in place")?;
        place.forget_others("source", &key)?;
    }
    Ok(folder)
}
