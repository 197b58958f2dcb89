//! Checks the free disk space at the start of a build. Without enough of it, the build would fail minutes later, with the
//! error of another program.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use nix::sys::statvfs::statvfs;

use super::artifacts::Artifacts;
use super::place::Place;

/// The results that stay in `target/build`: the beginnings of their names, and the space for each in MiB.
const KEPT: [(&str, u64); 3] = [("tools-", 1000), ("agent-tree", 2000), ("layer-", 2000)];
/// The space in MiB for an image with the files beside it, and for the copies that mkosi makes meanwhile.
const IMAGE: u64 = 6000;

/// Checks that there is room for all results that are still missing.
///
/// # Errors
/// There is too little free space, or it cannot be read.
pub(crate) fn check(place: &Place, artifacts: &Artifacts) -> Result<()> {
    let needed = needed(&names(&place.kept)?, artifacts.path("root").is_file());
    let about = statvfs(&place.target)
        .with_context(|| format!("cannot read the free space of {}", place.target.display()))?;
    let free = (about.blocks_available() * about.fragment_size()) >> 20;
    ensure!(
        needed <= free,
        "this build needs about {needed} MiB of disk space in {}, and {free} MiB are free",
        place.target.display()
    );
    Ok(())
}

/// The space for the results that are not in this list, in MiB.
fn needed(kept: &[String], has_image: bool) -> u64 {
    let missing = KEPT.iter().filter(|(name, _)| !kept.iter().any(|it| it.starts_with(name)));
    missing.map(|(_, size)| size).sum::<u64>() + if has_image { 0 } else { IMAGE }
}

/// The names of all files and folders in a folder.
fn names(folder: &Path) -> Result<Vec<String>> {
    let entries =
        fs::read_dir(folder).with_context(|| format!("cannot read {}", folder.display()))?;
    entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_missing_results_need_space() {
        let kept = ["agent-tree", "layer-0123", "log", "tools-4567"].map(String::from);
        assert_eq!(needed(&[], false), 11_000);
        assert_eq!(needed(&kept, false), IMAGE);
        assert_eq!(needed(&kept, true), 0);
        assert_eq!(needed(&kept[1..], true), 2000);
    }
}
