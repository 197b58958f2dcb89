//! Builds the tree with Ceph's daemons from the other release of Debian. So each image has two major versions: new clusters run
//! the newer one, and the others keep theirs until the operator upgrades Ceph itself.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};

use super::debian::Debian;
use super::kernel::Kernel;
use super::key::Key;
use super::mkosi;
use super::packages::Wanted;
use super::place::{self, Place};
use super::tools::Tools;
use crate::exec;
use crate::progress::Progress;

/// The name of its folder in `overlays/`, of its log, and of its cached results.
const NAME: &str = "other-ceph";

/// A small root with Ceph's daemons.
pub(crate) struct OtherCeph {
    /// The release that it is from.
    pub(crate) debian: Debian,
    /// Its folder, whose name contains its cache key.
    pub(crate) root: PathBuf,
}

/// Builds the tree, or reuses the one of an earlier build.
pub(crate) fn make(
    place: &Place,
    progress: &Progress,
    tools: &Tools,
    wanted: &Wanted<'_>,
) -> Result<OtherCeph> {
    let (debian, folder) = (wanted.debian.other(), place.overlay(NAME));
    let mut key = Key::new("other Ceph 1").text(&tools.key).tree(&folder)?;
    for input in ["rootfs/usr/share/ceph", "packages/byte-code"] {
        key = key.tree(&place.overlay(input))?;
    }
    let key = wanted.debian.prefix() + &key.finish();
    let root = place.keyed(NAME, &key);
    if root.exists() && !wanted.refresh {
        progress.kept(&format!("Ceph {}", debian.ceph()));
        return Ok(OtherCeph { debian, root });
    }
    progress.step(&format!("Ceph {}: mkosi (about two minutes)", debian.ceph()));
    mkosi::limit_cache(place, debian)?;
    mkosi::write_sources(place, tools, debian, Kernel::Stable, false)?;
    let output = place.fresh(NAME)?;
    let mut command = mkosi::command(place, tools, debian, &folder);
    command.arg("--output-dir").arg(&output).args(["--output=root", "--force", "build"]);
    exec::run(&mut command, &place.log(NAME), mkosi::SHOWN)?;
    place::remove(&root)?;
    fs::rename(output.join("root"), &root).context("cannot put the other Ceph in place")?;
    place::remove(&output)?;
    place.forget_others(NAME, &key)?;
    Ok(OtherCeph { debian, root })
}
