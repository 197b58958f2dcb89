//! The tools tree: a Debian root with mkosi, the compilers, QEMU and OVMF, so that every host builds the same image.
//! mmdebstrap creates it once below `target/`; bubblewrap runs programs in it.

use std::env;
use std::fs::{self, File};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

use super::cross;
use super::debian::Debian;
use super::kernel::Kernel;
use super::key::Key;
use super::place::{self, Place};
use super::{sbom, sources};
use crate::exec;
use crate::progress::Progress;

/// The package from which the Java of the nodes is made.
pub(crate) const JDK: &str = "openjdk-21-jdk-headless";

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
    // for signing, tests and the lab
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

/// A tools tree in which programs can run.
#[derive(Clone)]
pub(crate) struct Tools {
    /// The root folder of the tree.
    root: PathBuf,
    /// The folder that is visible at its own path inside the tree and is the working directory there: the repository,
    /// for a build.
    top: PathBuf,
    /// Other folders that are visible at their own paths inside the tree: (path, writable).
    bound: Vec<(PathBuf, bool)>,
    /// The cache key of the tree. It is part of the keys of everything that is built in the tree.
    pub(crate) key: String,
}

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
    // Outside the repository, the results do not lie below the sources.
    let bound = vec![(place.target.clone(), true)];
    Ok(Tools { root, top: place.top.clone(), bound, key })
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

impl Tools {
    /// Opens an existing tools tree to work in `folder`. Without `root` it is `target/tools` of the current repository.
    pub(crate) fn existing(root: Option<&Path>, folder: &Path) -> Result<Self> {
        let root = match root {
            Some(root) => root.to_owned(),
            None => place::target()?.join("tools"),
        };
        let root = root.canonicalize().with_context(|| {
            format!("there is no tools tree in {}; `trilith build` creates one", root.display())
        })?;
        Ok(Self { root, top: folder.to_owned(), bound: Vec::new(), key: String::new() })
    }

    /// Returns the root folder of the tree.
    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// Returns the version of a package in the tree.
    pub(crate) fn version_of(&self, name: &str) -> Result<String> {
        let packages = sbom::installed(&self.root, Debian::Trixie)?;
        let package = packages.into_iter().find(|it| it.name == name);
        Ok(package.with_context(|| format!("the tools tree lacks {name}"))?.version)
    }

    /// Returns the apt sources of an image, from the mirror that the tree was created with.
    pub(crate) fn sources(&self, kernel: Kernel, point_release: bool) -> Result<String> {
        let list = self.root.join("etc/apt/sources.list");
        let list =
            fs::read_to_string(&list).with_context(|| format!("cannot read {}", list.display()))?;
        let list = if kernel == Kernel::Backports { sources::with_backports(&list) } else { list };
        sources::deb822(&list, point_release, sources::checks_expiry()?)
    }

    /// Makes another folder visible at its own path inside the tree.
    pub(crate) fn bind(&mut self, path: &Path, writable: bool) {
        self.bound.push((path.to_owned(), writable));
    }

    /// Returns a command that runs a program in the tools tree. The working directory is the repository, and the
    /// environment is the same for every user.
    ///
    /// bubblewrap and not chroot, because mkosi's own sandbox needs `/` to be a mount point.
    pub(crate) fn command(&self, program: &str) -> Command {
        self.command_with(program, &[])
    }

    /// Like [`Tools::command`], and makes the contents of open files visible at the given paths. The program inherits
    /// the files, and its copies are in memory only.
    pub(crate) fn command_with(&self, program: &str, shown: &[(&str, File)]) -> Command {
        let mut command = Command::new("bwrap");
        command.arg("--bind").arg(&self.root).arg("/");
        command.args([
            "--dev-bind",
            "/dev",
            "/dev",
            "--proc",
            "/proc",
            "--ro-bind",
            "/sys",
            "/sys",
        ]);
        // apt's helper programs run as another user and create files here.
        command.args(["--perms", "1777", "--tmpfs", "/tmp", "--tmpfs", "/run"]);
        for host in ["/etc/resolv.conf", "/etc/hosts", "/etc/ssl/certs/ca-certificates.crt"] {
            command.args(["--ro-bind-try", host, host]);
        }
        command.arg("--bind").arg(&self.top).arg(&self.top);
        for (path, file) in shown {
            command.args(["--perms", "0400", "--ro-bind-data"]);
            command.arg(file.as_raw_fd().to_string()).arg(path);
        }
        for (path, writable) in &self.bound {
            command.arg(if *writable { "--bind" } else { "--ro-bind" }).arg(path).arg(path);
        }
        // If the build is interrupted, the kernel ends all programs that it has started.
        command.args(["--cap-add", "ALL", "--unshare-pid", "--die-with-parent"]);
        command.arg("--chdir").arg(&self.top);
        command.arg("--").arg(program);
        environment(&mut command);
        command
    }
}

fn environment(command: &mut Command) {
    command.env_clear();
    command.env("PATH", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin");
    command.env("HOME", "/root").env("LC_ALL", "C.UTF-8").env("TZ", "UTC");
    // The proxy settings of the host also apply to downloads in the tree.
    for name in ["http_proxy", "https_proxy", "no_proxy"] {
        for name in [name.to_owned(), name.to_uppercase()] {
            if let Some(value) = env::var_os(&name) {
                command.env(name, value);
            }
        }
    }
}
