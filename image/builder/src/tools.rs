//! Creates the tools tree: a Debian root with mkosi, the compilers, QEMU and OVMF, so that every host builds the same
//! image. mmdebstrap creates it once below `target/`.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail};
pub(crate) use trilith_common::tools::Tools;

use super::cross;
use super::debian::{Debian, JDK};
use super::key::Key;
use super::place::{self, Place};
use super::{sbom, sources};
use crate::exec;
use crate::progress::Progress;

/// The packages in the tools tree, grouped by their use.
const PACKAGES: &[&str] = &[
    // mkosi and the programs that it runs
    "mkosi",
    "apt",
    "cpio",
    "cryptsetup-bin",
    "debian-archive-keyring",
    "dosfstools",
    "e2fsprogs",
    "erofs-utils",
    "kmod",
    "mtools",
    "reprepro",
    "systemd-boot",
    "systemd-boot-efi",
    "systemd-container",
    "systemd-cryptsetup",
    "systemd-repart",
    "systemd-ukify",
    "uidmap",
    "xz-utils",
    "zstd",
    "bubblewrap",
    "ca-certificates",
    // for building the agent: Rust comes from the host, the libraries come from Debian
    "gcc",
    "libc6-dev",
    "libvirt-dev",
    "librados-dev",
    "librbd-dev",
    "pkg-config",
    // for ZooKeeper's JRE: jlink creates it, objcopy strips it
    JDK,
    "binutils",
    // for tests and the lab
    "diffutils",
    "fdisk",
    "iproute2",
    "iputils-ping",
    "lvm2",
    "ntfs-3g",
    "openssl",
    "ovmf",
    "qemu-system-x86",
    "qemu-utils",
    "sbsigntool",
    "swtpm",
    "swtpm-tools",
];

/// Creates the tools tree, or reuses the existing one. With `refresh` it is always created again.
pub(crate) fn make(
    place: &Place,
    progress: &Progress,
    mirror: Option<&str>,
    refresh: bool,
) -> Result<Tools> {
    let key = packages(place).iter().fold(Key::new("tools 1"), |key, package| key.text(package));
    let key = key.text(mirror.unwrap_or_default()).finish();
    let root = place.keyed("tools", &key);
    if refresh || !root.exists() {
        progress.step("tools tree: mmdebstrap (about a minute)");
        let new = place.fresh("tools")?;
        debootstrap(place, &new, mirror)?;
        place::remove(&root)?;
        fs::rename(&new, &root).context("cannot put the tools tree in place")?;
        place.forget_others("tools", &key)?;
    } else {
        progress.kept("tools tree");
    }
    // `trilith release` can use the tree of any architecture.
    let link = place.target.join("tools");
    if !place.is_cross() || !link.exists() {
        publish(&link, &root)?;
    }
    if place.is_cross() {
        publish(&place.target.join("tools-arm64"), &root)?;
    }
    let mut tools = Tools::new(root, place.top.clone(), key);
    // Outside the repository, the results do not lie below the sources.
    tools.bind(&place.target, true);
    Ok(tools)
}

/// The packages of the tree, with the libraries for the architecture of the image.
fn packages(place: &Place) -> Vec<String> {
    let more = if place.is_cross() { cross::PACKAGES } else { &[] };
    let name = |name: &&str| match *name {
        "libvirt-dev" | "librados-dev" | "librbd-dev" if place.is_cross() => {
            format!("{name}:{}", place.architecture)
        }
        _ => (*name).to_owned(),
    };
    PACKAGES.iter().chain(more).map(name).collect()
}

fn debootstrap(place: &Place, root: &Path, mirror: Option<&str>) -> Result<()> {
    let mut command = Command::new("mmdebstrap");
    command.args(["--variant=apt", &format!("--include={}", packages(place).join(","))]);
    if place.is_cross() {
        cross::extend_bootstrap(&mut command);
    }
    command.arg(sources::RELEASE).arg(root);
    if let Some(mirror) = mirror {
        command.args(sources::one_line(mirror));
    }
    exec::run(&mut command, &place.log("tools"), &["I: ", "E: "])
        .context("cannot create the tools tree, which needs root and mmdebstrap")
}

/// Creates a link to the tree, for tests and for use by hand.
fn publish(link: &Path, root: &Path) -> Result<()> {
    if link.is_dir() && !link.is_symlink() {
        bail!(
            "{} must be a link to the tools tree, which is created here: remove it",
            link.display()
        );
    }
    place::remove(link)?;
    symlink(root, link).with_context(|| format!("cannot create {}", link.display()))
}

/// Returns the version of a package in the tree.
pub(crate) fn version_of(tools: &Tools, name: &str) -> Result<String> {
    let packages = sbom::installed(tools.root(), Debian::Trixie)?;
    let package = packages.into_iter().find(|it| it.name == name);
    Ok(package.with_context(|| format!("the tools tree lacks {name}"))?.version)
}
