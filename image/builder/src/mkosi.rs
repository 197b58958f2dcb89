//! The common mkosi command line of package layer, initrd and image.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use super::cross;
use super::debian::Debian;
use super::kernel::Kernel;
use super::place::{self, Place};
use super::tools::Tools;

/// Prefixes of the lines of mkosi's output that are shown on the terminal.
pub(crate) const SHOWN: &[&str] = &[
    "‣ Installing",
    "‣  Installing",
    "‣  Running",
    "‣  Copying",
    "‣  Generating",
    "‣  Creating",
    "‣ \"",
    "E: ",
];

/// The most bytes of downloaded packages to keep. One image needs a third of it.
const CACHE: u64 = 2 << 30;

/// Returns a mkosi command with the configuration in `folder`. The caller adds settings and, last, the verb.
pub(crate) fn command(place: &Place, tools: &Tools, debian: Debian, folder: &Path) -> Command {
    let mut command = tools.command("mkosi");
    command.arg("--directory").arg(folder).args(["--release", debian.suite()]);
    command.arg("--sandbox-tree").arg(kept(place, debian, "sandbox"));
    command.arg("--cache-dir").arg(kept(place, debian, "cache"));
    command.arg("--package-cache-dir").arg(kept(place, debian, "packages"));
    command.arg("--workspace-dir").arg(place.kept.join("work"));
    if place.is_cross() {
        let (name, value) = cross::PROCESSOR;
        command.arg(format!("--architecture={}", place.architecture));
        command.arg(format!("--environment={name}={value}"));
    }
    command
}

/// Removes the downloaded packages if they take more than [`CACHE`]. Each update adds to them, and nothing else removes one.
pub(crate) fn limit_cache(place: &Place, debian: Debian) -> Result<()> {
    let folder = kept(place, debian, "packages").join("cache/apt/archives");
    let entries = fs::read_dir(&folder).into_iter().flatten().filter_map(Result::ok);
    let size: u64 = entries.filter_map(|it| it.metadata().ok()).map(|it| it.len()).sum();
    if size > CACHE { place::remove(&folder) } else { Ok(()) }
}

/// Writes the apt sources for mkosi, which replace mkosi's default ones.
pub(crate) fn write_sources(
    place: &Place,
    tools: &Tools,
    debian: Debian,
    kernel: Kernel,
    point_release: bool,
) -> Result<()> {
    let apt = kept(place, debian, "sandbox").join("etc/apt");
    place::write(&apt.join("preferences.d/kernel.pref"), &kernel.preferences(place.architecture))?;
    place::write(&apt.join("preferences.d/release.pref"), &debian.preferences())?;
    let path = apt.join("sources.list.d/mkosi.sources");
    place::write(&path, &tools.sources(kernel, point_release)?)
}

/// A folder that each release of Debian has for itself.
fn kept(place: &Place, debian: Debian, name: &str) -> PathBuf {
    place.kept.join(debian.prefix() + name)
}
