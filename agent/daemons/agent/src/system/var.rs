//! The adapter for the free space in `/var`: measures it, lists removable files, and removes them.

use std::fs::{self, DirEntry, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::sys::statvfs::statvfs;
use tokio::time::Instant;
use trilith_lifecycle::mirror;
use trilith_node::var_space::{
    CLEANED, Desired, ENCRYPTION, Entry, FOLDER, Observed, Remove, Var, WATCHED,
};
use trilith_types::yaml;

use super::files::Watched;
use crate::reconcile::{Host, HostError};
use crate::wake;

/// Interval between observations: a file system sends no event when it fills up, and a crash dump grows by a megabyte
/// within seconds.
const AGAIN: Duration = Duration::from_mins(1);

/// The bytes of a block in `st_blocks` (stat(3type)).
const BLOCK: u64 = 512;

/// The folder with a file `NAME.pid` for each running VM.
const RUNNING: &str = "/run/libvirt/qemu";

/// A failed operation on `/var`.
#[derive(Debug, thiserror::Error)]
pub(crate) enum VarError {
    #[error("cannot read the free space of {FOLDER}")]
    Full(#[source] nix::Error),
    #[error("cannot list {path}")]
    List { path: PathBuf, source: io::Error },
    #[error("cannot remove the file or folder")]
    Remove(#[source] io::Error),
}

/// The node's `/var`.
#[derive(Default)]
pub(crate) struct Space {
    /// The time of the next observation.
    again: Option<Instant>,
    files: Watched,
}

/// The size of `/var` in bytes; 0 if it cannot be read.
pub(crate) fn size() -> u64 {
    statvfs(FOLDER).map_or(0, |about| about.blocks() * about.fragment_size())
}

fn look() -> Result<Observed, VarError> {
    let about = statvfs(FOLDER).map_err(VarError::Full)?;
    let mut observed = Observed {
        size: about.blocks() * about.fragment_size(),
        free: about.blocks_available() * about.fragment_size(),
        files: about.files(),
        free_files: about.files_available(),
        encryption: fs::read_to_string(ENCRYPTION).ok().map(|it| it.trim().to_owned()),
        mirror: fs::read_to_string(mirror::STATE).ok().and_then(|it| yaml::from_str(&it).ok()),
        ..Observed::default()
    };
    for cleaned in &CLEANED {
        observed.entries.insert(cleaned.folder.into(), entries(Path::new(cleaned.folder))?);
    }
    if observed.is_low() {
        let taken = |(folder, _): &(&str, &str)| ((*folder).to_owned(), taken(Path::new(folder)));
        observed.taken = WATCHED.iter().map(taken).collect();
    }
    Ok(observed)
}

/// The entries of a cleaned folder, without subfolders that have their own rule. A missing folder has no entries.
fn entries(folder: &Path) -> Result<Vec<Entry>, VarError> {
    let failed = |source| VarError::List { path: folder.into(), source };
    let listed = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        listed => listed.map_err(failed)?,
    };
    let mut entries = Vec::new();
    for entry in listed {
        let entry = entry.map_err(failed)?;
        let path = entry.path();
        let own = CLEANED.iter().any(|cleaned| Path::new(cleaned.folder) == path);
        // An entry that was removed meanwhile needs no space.
        let Ok(about) = entry.metadata() else { continue };
        let Ok(name) = entry.file_name().into_string() else { continue };
        if !own {
            let changed = u64::try_from(about.mtime()).unwrap_or_default();
            let in_use = belongs_to_a_running_vm(&name, Path::new(RUNNING));
            entries.push(Entry { name, bytes: bytes(&entry, &about), changed, in_use });
        }
    }
    Ok(entries)
}

/// Whether the file is `NAME.log` or `NAME.console.log` of a running VM, or an older one with a number behind that.
fn belongs_to_a_running_vm(log: &str, running: &Path) -> bool {
    let vm = log.rsplit_once(".log").map(|(vm, _)| vm.strip_suffix(".console").unwrap_or(vm));
    vm.is_some_and(|vm| running.join(format!("{vm}.pid")).exists())
}

/// The space of an entry with its contents, in bytes. Holes in sparse files do not count.
fn bytes(entry: &DirEntry, about: &Metadata) -> u64 {
    let inside = if about.is_dir() { taken(&entry.path()) } else { 0 };
    about.blocks() * BLOCK + inside
}

/// The space of a folder's contents, in bytes, without unreadable or removed entries. Links are not followed.
fn taken(folder: &Path) -> u64 {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.filter_map(|entry| Some(bytes(&entry, &entry.metadata().ok()?))).sum()
}

fn remove(path: &Path) -> Result<(), VarError> {
    let about = fs::symlink_metadata(path).map_err(VarError::Remove)?;
    let removed = if about.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    removed.map_err(VarError::Remove)
}

impl Host<Var> for Space {
    async fn observe(&mut self, _desired: &Desired) -> Result<Observed, HostError> {
        self.again = Some(Instant::now() + AGAIN);
        self.files.on([ENCRYPTION.into(), mirror::STATE.into()])?;
        Ok(look()?)
    }

    async fn apply(&mut self, step: &Remove) -> Result<(), HostError> {
        Ok(remove(Path::new(&step.path))?)
    }

    async fn changed(&mut self) {
        // Cancel-safe: both are documented as cancel-safe.
        tokio::select! {
            () = wake::at(self.again) => {}
            () = self.files.changed() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_logs_of_a_running_vm_are_in_use() {
        let running = tempfile::tempdir().unwrap();
        fs::write(running.path().join("web.pid"), "").unwrap();
        for log in ["web.log", "web.log.0", "web.console.log", "web.console.log.2"] {
            assert!(belongs_to_a_running_vm(log, running.path()), "{log}");
        }
        for other in ["old.log", "old.console.log", "web2.console.log", "web", "web.core"] {
            assert!(!belongs_to_a_running_vm(other, running.path()), "{other}");
        }
    }
}
