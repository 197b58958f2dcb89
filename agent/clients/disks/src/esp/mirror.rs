//! The ESP of the second disk of a mirror: a copy of the files that boot the running release.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use trilith_types::names::RootHash;

use super::{EDITION, KEYS, LOADERS, MEDIUM, SETTINGS, SYSTEMS, copy, files, is_same};
use crate::mounted::{Mounted, Way};
use crate::{exec, trial};

/// The sealed key of an encrypted `/var`.
const SEALED: &str = "loader/credentials/trilith-var.cred";

/// Makes the ESP on `device` boot the release with this root, as the mounted one in `from` does. If anything differs, it gets
/// a new file system, which also repairs the damage of a power cut.
///
/// # Errors
/// Reading or writing fails.
pub fn mirror(from: &Path, device: &str, root: &RootHash) -> Result<()> {
    let pairs = pairs(from, root)?;
    if is_copy(&pairs, device).unwrap_or(false) {
        return Ok(());
    }
    exec::output("mkfs.vfat", &["-F", "32", "-n", "TRILITH-ESP", device])?;
    let to = Mounted::esp(device, Way::Write)?;
    for (source, name) in pairs.iter().filter(|(source, _)| source.exists()) {
        copy(source, &to.path().join(name))?;
    }
    to.close()
}

/// The files that may exist, and the names of their copies. The boot loaders are last, so that firmware skips an incomplete copy.
fn pairs(from: &Path, root: &RootHash) -> Result<Vec<(PathBuf, String)>> {
    let mut systems = trial::all(from)?.into_iter();
    let system = systems.find(|it| !it.staged && it.root.as_ref() == Some(root));
    let name = system.context("the primary disk has no kernel for this release")?.name;
    let uki = (from.join(format!("{SYSTEMS}/{name}")), format!("{SYSTEMS}/{}", name.blessed()));
    let others =
        SETTINGS.into_iter().chain(KEYS).chain([SEALED]).chain(LOADERS).chain([EDITION, MEDIUM]);
    Ok([uki].into_iter().chain(others.map(|it| (from.join(it), it.to_owned()))).collect())
}

fn is_copy(pairs: &[(PathBuf, String)], device: &str) -> Result<bool> {
    let to = Mounted::esp(device, Way::Read)?;
    let mut is_copy = files(&to.path().join(SYSTEMS))?.len() == 1;
    for (source, name) in pairs {
        let target = to.path().join(name);
        is_copy &= if source.exists() { is_same(source, &target)? } else { !target.exists() };
    }
    to.close().map(|()| is_copy)
}
