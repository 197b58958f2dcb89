//! The paths that a build reads and writes: the sources, and the folders below `target/`.

use std::env;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
pub(crate) use trilith_common::folders::remove;
use trilith_common::folders::{repository, target};
use trilith_types::architecture::Architecture;

use super::debian::Debian;
use super::{embedded, modes};

/// The folders of one build, locked for it.
pub(crate) struct Place {
    /// The sources: the repository, or outside of it the ones that this program contains.
    pub(crate) top: PathBuf,
    /// The folder for all results.
    pub(crate) target: PathBuf,
    /// The folder for everything that is kept between builds: `target/build`, or `target/build-arm64`.
    pub(crate) kept: PathBuf,
    /// The architecture of the image.
    pub(crate) architecture: Architecture,
    /// The lock is held while a build runs. Two builds at once would write into each other's layers.
    _lock: fs::File,
}

impl Place {
    /// Finds the sources and the folder for results, and locks that for this build.
    ///
    /// # Errors
    /// There are no sources, or another build runs here.
    pub(crate) fn find(architecture: Architecture) -> Result<Self> {
        let repository = repository()?;
        if repository.is_none() {
            embedded::check()?;
        }
        let target = target()?;
        let kept = target.join(match architecture {
            Architecture::Amd64 => "build",
            Architecture::Arm64 => "build-arm64",
        });
        fs::create_dir_all(kept.join("log"))
            .with_context(|| format!("cannot create {}", kept.display()))?;
        let lock = fs::File::create(kept.join("lock")).context("cannot create the lock")?;
        if lock.try_lock().is_err() {
            bail!("another `trilith build` is running in {}: wait for its end", target.display());
        }
        let top = repository.clone().unwrap_or_default();
        let mut place = Self { top, target, kept, architecture, _lock: lock };
        if repository.is_none() {
            place.top = embedded::unpack(&place)?;
        }
        // New folders would inherit the set-group-ID bit of a shared checkout.
        let mode = place.kept.metadata()?.permissions().mode();
        fs::set_permissions(&place.kept, fs::Permissions::from_mode(mode & 0o777))?;
        let copy = place.fresh("config")?;
        for name in ["mkosi.conf", "overlays"] {
            modes::copy(&place.top.join(name), &copy.join(name))?;
        }
        remove(&place.config())?;
        fs::rename(copy, place.config()).context("cannot put the overlays in place")?;
        Ok(place)
    }

    /// Returns the folder with this build's copy of `mkosi.conf` and `overlays/`, which has the modes for the image.
    pub(crate) fn config(&self) -> PathBuf {
        self.kept.join("config")
    }

    /// Returns the folder with compiled programs of the nodes, which the Debian package has, for builds outside the
    /// repository.
    pub(crate) fn programs(&self) -> Option<PathBuf> {
        let folder = env::current_exe().ok()?.with_file_name("programs");
        (self.top.starts_with(&self.kept) && folder.is_dir()).then_some(folder)
    }

    /// Returns a path below the copy of `overlays/`.
    pub(crate) fn overlay(&self, name: &str) -> PathBuf {
        self.config().join("overlays").join(name)
    }

    /// Whether the image is for other processors than that of the host.
    pub(crate) fn is_cross(&self) -> bool {
        self.architecture != Architecture::Amd64
    }

    /// Returns the path of a file that only this architecture uses. It need not exist.
    pub(crate) fn of_architecture(&self, name: &str) -> PathBuf {
        self.overlay(&format!("{}/{name}", self.architecture))
    }

    /// Reads a list below `overlays/`, with the lines that the release of Debian and the architecture add to it.
    ///
    /// # Errors
    /// A file exists and cannot be read.
    pub(crate) fn list(&self, debian: Debian, name: &str) -> Result<String> {
        let paths =
            [self.overlay(name), self.overlay(&debian.own(name)), self.of_architecture(name)];
        let read = |path: &PathBuf| {
            fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
        };
        paths.iter().filter(|path| path.exists()).map(read).collect()
    }

    /// Returns the path of the log file of a build step.
    pub(crate) fn log(&self, step: &str) -> PathBuf {
        self.kept.join("log").join(format!("{step}.log"))
    }

    /// Returns the path of a cached result: `NAME-KEY`.
    pub(crate) fn keyed(&self, name: &str, key: &str) -> PathBuf {
        self.kept.join(format!("{name}-{key}"))
    }

    /// Creates an empty folder for a result under construction.
    ///
    /// # Errors
    /// The folder cannot be emptied or created.
    pub(crate) fn fresh(&self, name: &str) -> Result<PathBuf> {
        let path = self.kept.join(format!("{name}.new"));
        remove(&path)?;
        fs::create_dir_all(&path).with_context(|| format!("cannot create {}", path.display()))?;
        Ok(path)
    }

    /// Removes cached results with the same name and other keys.
    ///
    /// # Errors
    /// The folder of cached results cannot be read, or a result cannot be removed.
    pub(crate) fn forget_others(&self, name: &str, key: &str) -> Result<()> {
        for entry in fs::read_dir(&self.kept)? {
            let entry = entry?;
            let file = entry.file_name();
            let other = file.to_str().and_then(|file| file.strip_prefix(name)?.strip_prefix('-'));
            if other.is_some_and(|other| other.len() == key.len() && other != key) {
                remove(&entry.path())?;
            }
        }
        Ok(())
    }
}

/// Writes a text file and creates the folders above it.
///
/// # Errors
/// A folder or the file cannot be written.
pub(crate) fn write(path: &Path, text: &str) -> Result<()> {
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder)
            .with_context(|| format!("cannot create {}", folder.display()))?;
    }
    fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}
