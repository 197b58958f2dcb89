//! Runs programs in the tools tree, with bubblewrap. The tree is a Debian root that `trilith build` creates.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::kernel::Kernel;
use crate::{folders, sources};

/// A tools tree in which programs can run.
#[derive(Clone)]
pub struct Tools {
    /// The root folder of the tree.
    root: PathBuf,
    /// The folder that is visible at its own path inside the tree and is the working directory there: the repository,
    /// for a build.
    top: PathBuf,
    /// Other folders that are visible at their own paths inside the tree: (path, writable).
    bound: Vec<(PathBuf, bool)>,
    /// The cache key of the tree. It is part of the keys of everything that is built in the tree.
    pub key: String,
}

impl Tools {
    /// Describes the tree in `root`, which has this cache key. Its programs work in the folder `top`.
    pub fn new(root: PathBuf, top: PathBuf, key: String) -> Self {
        Self { root, top, bound: Vec::new(), key }
    }

    /// Opens an existing tools tree to work in `folder`. Without `root` it is `target/tools` of the current repository.
    pub fn existing(root: Option<&Path>, folder: &Path) -> Result<Self> {
        let root = match root {
            Some(root) => root.to_owned(),
            None => folders::target()?.join("tools"),
        };
        let root = root.canonicalize().with_context(|| {
            format!("there is no tools tree in {}; `trilith build` creates one", root.display())
        })?;
        Ok(Self::new(root, folder.to_owned(), String::new()))
    }

    /// Returns the root folder of the tree.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Returns the apt sources of an image, from the mirror that the tree was created with.
    pub fn sources(&self, kernel: Kernel, point_release: bool) -> Result<String> {
        let list = self.root.join("etc/apt/sources.list");
        let list =
            fs::read_to_string(&list).with_context(|| format!("cannot read {}", list.display()))?;
        let list = if kernel == Kernel::Backports { sources::with_backports(&list) } else { list };
        sources::deb822(&list, point_release, sources::checks_expiry()?)
    }

    /// Makes another folder visible at its own path inside the tree.
    pub fn bind(&mut self, path: &Path, writable: bool) {
        self.bound.push((path.to_owned(), writable));
    }

    /// Returns a command that runs a program in the tools tree. The working directory is the repository, and the
    /// environment is the same for every user.
    ///
    /// bubblewrap and not chroot, because mkosi's own sandbox needs `/` to be a mount point.
    pub fn command(&self, program: &str) -> Command {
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
