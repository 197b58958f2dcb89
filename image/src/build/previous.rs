//! Builds the tree with Ceph's daemons from the previous release of Debian. They run on an upgraded node until the operator
//! upgrades Ceph itself.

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

/// A small root with the previous Ceph.
pub(crate) struct Previous {
    /// The release that it is from.
    pub(crate) debian: Debian,
    /// Its folder, whose name contains its cache key.
    pub(crate) root: PathBuf,
}

/// Builds the tree, or reuses the one of an earlier build. `None`: the image needs none.
pub(crate) fn make(
    place: &Place,
    progress: &Progress,
    tools: &Tools,
    wanted: &Wanted<'_>,
) -> Result<Option<Previous>> {
    let Some(debian) = wanted.debian.previous() else { return Ok(None) };
    let folder = place.overlay(&wanted.debian.own("previous"));
    let key = Key::new("previous 1").text(&tools.key).tree(&folder)?;
    let key = key.tree(&place.overlay("rootfs/usr/share/ceph"))?.finish();
    let root = place.keyed("previous", &key);
    if root.exists() && !wanted.refresh {
        progress.kept("previous Ceph");
        return Ok(Some(Previous { debian, root }));
    }
    progress.step(&format!("Ceph of Debian {}: mkosi (about two minutes)", debian.number()));
    mkosi::write_sources(place, tools, debian, Kernel::Stable, false)?;
    let output = place.fresh("previous")?;
    let mut command = mkosi::command(place, tools, debian, &folder);
    command.arg("--output-dir").arg(&output).args(["--output=root", "--force", "build"]);
    exec::run(&mut command, &place.log("previous"), mkosi::SHOWN)?;
    place::remove(&root)?;
    fs::rename(output.join("root"), &root).context("cannot put the previous Ceph in place")?;
    place::remove(&output)?;
    place.forget_others("previous", &key)?;
    Ok(Some(Previous { debian, root }))
}
