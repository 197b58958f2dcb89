//! Builds the disk image. Package layer, overlays, agent and initrd become a root file system with its hash tree, a UKI
//! with the root hash, and a disk that holds all three.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use trilith_lifecycle::release::description::{PACKAGES, SBOM};
use trilith_lifecycle::versions::OTHER_CEPH;

use super::agent::Agent;
use super::artifacts;
use super::initrd;
use super::key::Key;
use super::mkosi;
use super::packages::Packages;
use super::place::{self, Place};
use super::release::{Release, SEED};
use super::site::Site;
use super::tools::Tools;
use super::uki;
use crate::exec;
use crate::progress::Progress;

/// The inputs of the image.
pub(crate) struct Parts<'a> {
    /// Name, version and timestamps.
    pub(crate) release: &'a Release,
    /// The package layer.
    pub(crate) packages: &'a Packages,
    /// The folder with the kernel modules of the initrd.
    pub(crate) drivers: &'a Path,
    /// The initrd. Without it, the result is a root file system alone.
    pub(crate) initrd: Option<&'a Path>,
    /// The agent's programs.
    pub(crate) agent: &'a Agent,
    /// The operator's own files and settings.
    pub(crate) site: Option<&'a Site>,
}

impl Parts<'_> {
    /// The key of the image: a digest of all its inputs.
    pub(crate) fn key(&self, place: &Place) -> Result<String> {
        let Self { release, packages, drivers: _, initrd, agent, site } = self;
        let mut key = Key::new("image 4").text(&packages.key);
        key = key.text(&release.name()).text(&release.epoch.to_string());
        if let Some(initrd) = initrd {
            key = key.tree(initrd)?;
        }
        key = key
            .tree(&agent.initrd)?
            .tree(&agent.tree)?
            .tree(&place.config().join("mkosi.conf"))?
            .tree(&place.of_architecture("mkosi.conf"))?;
        for overlay in ["rootfs", "both", "repart", "install", "seal", "drivers"] {
            key = key.tree(&place.overlay(overlay))?;
        }
        let other = &packages.other_ceph.root;
        key = key.tree(&other.join("var/lib/dpkg/status"))?.tree(&place.overlay("other-ceph"))?;
        key = key.tree(&place.overlay(&packages.debian.own("")))?;
        if let Some(site) = site {
            key = key.tree(site.folder())?;
        }
        Ok(key.finish())
    }
}

/// Builds the image. Returns the folder with mkosi's output, under mkosi's file names.
pub(crate) fn make(
    place: &Place,
    progress: &Progress,
    tools: &Tools,
    parts: &Parts<'_>,
) -> Result<PathBuf> {
    let output = place.fresh("image")?;
    let Parts { release, packages, drivers, initrd: base, agent, site } = parts;
    let mut command = mkosi::command(place, tools, packages.debian, &place.config());
    command.arg("--include").arg(place.of_architecture("mkosi.conf"));
    command.arg("--base-tree").arg(&packages.root);
    if let Some(base) = base {
        progress.step("image: mkosi (root, hash tree, UKI, disk)");
        command.arg("--initrd").arg(base);
        for archive in ["disks.cpio.zst", "cards.cpio.zst"] {
            command.arg("--initrd").arg(drivers.join(archive));
        }
        // Last, because a delta pairs compressed archives by their position, and older releases do not compress this one.
        command.arg("--initrd").arg(initrd::programs(place, tools, agent)?);
    } else {
        progress.step("image: mkosi (root)");
        command.arg("--bootable=no");
    }
    command.arg("--extra-tree").arg(drivers.join("rootfs"));
    command.arg("--extra-tree").arg(&agent.tree);
    command.arg("--extra-tree").arg(description(place, parts)?);
    if let Some(own) = Some(place.overlay(&packages.debian.own("rootfs"))).filter(|it| it.exists())
    {
        command.arg("--extra-tree").arg(own);
    }
    command.arg(format!("--extra-tree={}/usr:{OTHER_CEPH}", packages.other_ceph.root.display()));
    if let Some(site) = site {
        if let Some(rootfs) = site.rootfs() {
            command.arg("--extra-tree").arg(rootfs);
        }
        for argument in site.kernel_arguments(place, tools, packages.debian)? {
            command.arg(format!("--kernel-command-line={argument}"));
        }
    }
    command.arg(format!("--image-version={}", release.version));
    command.arg(format!("--source-date-epoch={}", release.epoch));
    command.arg(format!("--seed={SEED}"));
    // All packages are in the cache: this step downloads nothing.
    command.args(["--cache-only=always", "--output-dir"]).arg(&output).args(["--force", "build"]);
    exec::run(&mut command, &place.log("image"), mkosi::SHOWN)?;
    if base.is_some() {
        uki::check(tools, &packages.root, &output.join(format!("{}.efi", release.name())))?;
    }
    Ok(output)
}

/// Creates a tree with the package list and the SBOM.
fn description(place: &Place, parts: &Parts<'_>) -> Result<PathBuf> {
    let (tree, description) = (place.fresh("description")?, artifacts::describe(parts)?);
    for (path, text) in [(PACKAGES, description.packages), (SBOM, description.sbom)] {
        place::write(&tree.join(path.trim_start_matches('/')), &text)?;
    }
    Ok(tree)
}

/// Moves mkosi's output to the output folder. Only the disk image has the ending `.raw`, because the other files are
/// not disk images.
pub(crate) fn publish(made: &Path, parts: &Parts<'_>, output: &Path) -> Result<()> {
    let name = parts.release.name();
    let files = [("root.raw", "root"), ("verity.raw", "verity"), ("efi", "efi"), ("raw", "raw")];
    for (from, to) in if parts.initrd.is_some() { &files[..] } else { &files[..1] } {
        let from = made.join(format!("{name}.{from}"));
        let to = output.join(format!("{name}.{to}"));
        // A file cannot be renamed to another file system, so copy it there.
        if fs::rename(&from, &to).is_err() {
            fs::copy(&from, &to).with_context(|| format!("cannot write {}", to.display()))?;
        }
    }
    place::remove(made)
}
