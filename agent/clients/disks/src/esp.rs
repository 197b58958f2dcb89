//! The files on a node's ESP: the boot loader, the UKIs that it starts, and records of the installation.
//!
//! FAT has no journal. So a file gets its name only once it is complete on the disk and verified, and once everything
//! that it needs is there. A disk without a UKI therefore counts as one without an installation, whatever else is on
//! it.

use std::fs::{self, File};
use std::io::{ErrorKind, Read, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use object::read::pe::PeFile64;
use object::{Object as _, ObjectSection as _, ReadCache};
use trilith_config::edition::Edition;
use trilith_lifecycle::boot::Name;
use trilith_types::architecture::Architecture;
use trilith_types::names::RootHash;

mod loaders; // the boot loader, at both paths
mod mirror; // the copy on a second disk
pub(crate) mod systems; // UKIs: staged and active ones, and the changes between them

pub use loaders::{copy_loader, loaders, place_loader, stage_loader, staged_loader};
pub use mirror::mirror;
pub use systems::{Op, activate, carry_out, demote, stage, systems};

/// Paths of the boot loader: its own, and the default path, where firmware without boot entries looks.
pub(crate) const LOADERS: [&str; 2] = Architecture::NATIVE.loaders();
/// The settings of the boot loader.
const SETTINGS: [&str; 2] = ["loader/loader.conf", "loader/entries.srel"];
/// The Secure Boot keys that the boot loader enrolls in firmware in setup mode, if all of them are there. `db`, which
/// decides what the firmware starts, is last.
const KEYS: [&str; 3] =
    ["loader/keys/auto/PK.auth", "loader/keys/auto/KEK.auth", "loader/keys/auto/db.auth"];
/// Folder of the UKIs.
pub(crate) const SYSTEMS: &str = "EFI/Linux";
/// File with the medium that the node was installed from.
const MEDIUM: &str = "trilith/medium";
/// File with the newest edition of the bundles of such media. It can be read when `/var` cannot.
const EDITION: &str = "trilith/edition";
/// File with the number of requests to the firmware to boot this disk.
const TOLD: &str = "trilith/told";
/// File name extension of an incomplete file. The boot loader ignores such files.
const UNFINISHED: &str = "part";

/// Number of bytes that are compared at a time.
const PIECE: usize = 1 << 20;

/// Copies the boot loader and the UKI of a release to an ESP. The UKI comes last and without a boot counter, because
/// there is no older one to fall back to. Both paths are mount points of ESPs. Files that are identical already are not
/// written again.
///
/// # Errors
/// Reading or writing fails, or the written data differs.
pub fn place(esp: &Path, release_esp: &Path) -> Result<()> {
    for name in LOADERS.iter().filter(|name| release_esp.join(name).exists()) {
        loaders::replace(&release_esp.join(name), &esp.join(name))?;
    }
    for name in SETTINGS.iter().chain(&KEYS).filter(|name| release_esp.join(name).exists()) {
        copy(&release_esp.join(name), &esp.join(name))?;
    }
    let system = system(release_esp)?;
    let name = system.file_name().context("a system without a name")?;
    copy(&system, &esp.join(SYSTEMS).join(name))
}

/// The `db` that the boot loader enrolls in firmware in setup mode; `None`: there is none.
///
/// # Errors
/// Reading fails.
pub fn db_update(esp: &Path) -> Result<Option<Vec<u8>>> {
    let [.., db] = KEYS;
    match fs::read(esp.join(db)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        read => read.map(Some).with_context(|| format!("cannot read {}", shown(&esp.join(db)))),
    }
}

/// Removes the keys for firmware in setup mode. Without the first of them, the boot loader enrolls none.
///
/// # Errors
/// Removing fails.
pub fn remove_keys(esp: &Path) -> Result<()> {
    for path in KEYS.map(|name| esp.join(name)).iter().filter(|path| path.exists()) {
        fs::remove_file(path).with_context(|| format!("cannot remove {}", shown(path)))?;
        settle(path.parent().context("no folder")?)?;
    }
    Ok(())
}

/// Removes every UKI whose root hash is not in `keep`, also staged ones, and incomplete files.
///
/// # Errors
/// Reading or removing fails.
pub fn retire(esp: &Path, keep: &[RootHash]) -> Result<()> {
    for folder in [esp.join(SYSTEMS), esp.join(systems::STAGED)] {
        for system in files(&folder)? {
            let is_kept = || root_of(&system).is_some_and(|root| keep.contains(&root));
            if !is_system(&system) || !is_kept() {
                fs::remove_file(&system)
                    .with_context(|| format!("cannot remove {}", shown(&system)))?;
            }
        }
        if folder.is_dir() {
            settle(&folder)?;
        }
    }
    Ok(())
}

/// Whether the boot loader would use a file with this name.
fn is_system(path: &Path) -> bool {
    path.file_name().and_then(|name| name.to_str()).is_some_and(|name| Name::of(name).is_some())
}

/// The medium that the node was installed from, by the UUID of its disk. Returns `None` if no installation was
/// completed.
///
/// # Errors
/// Reading fails.
pub fn installed_from(esp: &Path) -> Result<Option<String>> {
    word(&esp.join(MEDIUM))
}

/// Reads the newest edition that [`remember`] has recorded.
///
/// # Errors
/// Reading fails.
pub fn edition(esp: &Path) -> Result<Edition> {
    Ok(word(&esp.join(EDITION))?.as_deref().and_then(Edition::parse).unwrap_or_default())
}

/// Records the medium that the node was installed from, and the edition of its bundle: a medium installs and erases a node once.
///
/// # Errors
/// Writing fails.
pub fn remember(esp: &Path, medium: &str, of_bundle: Edition) -> Result<()> {
    put(&esp.join(EDITION), &edition(esp)?.max(of_bundle).to_string())?;
    put(&esp.join(MEDIUM), medium)
}

/// Reads the record of [`tell`].
///
/// # Errors
/// Reading fails.
pub fn told(esp: &Path) -> Result<Option<String>> {
    word(&esp.join(TOLD))
}

/// Records the requests to the firmware to boot this disk.
///
/// # Errors
/// Writing fails.
pub fn tell(esp: &Path, what: &str) -> Result<()> {
    put(&esp.join(TOLD), what)
}

/// Reads a file with one line. Returns `None` if the file does not exist or is empty.
fn word(path: &Path) -> Result<Option<String>> {
    match fs::read_to_string(path) {
        Ok(text) => Ok(Some(text.trim().to_owned()).filter(|text| !text.is_empty())),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("cannot read {}", shown(path))),
    }
}

fn put(to: &Path, line: &str) -> Result<()> {
    give_name(&write_beside(format!("{line}\n").as_bytes(), to)?, to)
}

/// The only UKI on the ESP of a release.
fn system(release_esp: &Path) -> Result<PathBuf> {
    let mut all = files(&release_esp.join(SYSTEMS))?;
    let system = all.pop().with_context(|| format!("no UKI in {}", shown(release_esp)))?;
    ensure!(all.is_empty(), "more than one UKI in {}", shown(release_esp));
    Ok(system)
}

/// The files in a folder. If there is no folder, the list is empty.
pub(crate) fn files(folder: &Path) -> Result<Vec<PathBuf>> {
    let failed = || format!("cannot read {}", shown(folder));
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.with_context(failed)?,
    };
    let mut files = Vec::new();
    for entry in entries {
        let path = entry.with_context(failed)?.path();
        if path.is_file() {
            files.push(path);
        }
    }
    Ok(files)
}

/// The root hash on the command line in a UKI. Returns `None` if there is none, or if the file is not a UKI.
pub(crate) fn root_of(system: &Path) -> Option<RootHash> {
    let cache = ReadCache::new(File::open(system).ok()?);
    let file = PeFile64::parse(&cache).ok()?;
    let text = file.section_by_name(".cmdline")?.data().ok()?;
    RootHash::of_command_line(String::from_utf8_lossy(text).trim_end_matches('\0'))
}

/// Copies a file, unless an identical one is there.
fn copy(from: &Path, to: &Path) -> Result<()> {
    if is_same(from, to)? {
        return Ok(());
    }
    let source = File::open(from).with_context(|| format!("cannot open {}", shown(from)))?;
    let beside = write_beside(source, to)?;
    ensure!(
        is_same(from, &beside)?,
        "verification failed: {} differs from the data that was written",
        shown(&beside)
    );
    give_name(&beside, to)
}

/// Writes a file under a temporary name beside its final one, and syncs its contents.
fn write_beside(from: impl Read, to: &Path) -> Result<PathBuf> {
    let failed = || format!("cannot write {}", shown(to));
    let folder = to.parent().with_context(failed)?;
    make_folder(folder).with_context(failed)?;
    let beside = to.with_extension(UNFINISHED);
    let mut file = File::create(&beside).with_context(failed)?;
    fill(from, &mut file).with_context(failed)?;
    Ok(beside)
}

/// Writes the contents of a file, and syncs them.
fn fill(mut from: impl Read, file: &mut File) -> Result<()> {
    std::io::copy(&mut from, file)?;
    file.flush()?;
    file.sync_all()?;
    // Drops the cached pages, so that a later comparison reads from the disk.
    posix_fadvise(&*file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED)?;
    Ok(())
}

/// Gives a file its final name, and syncs that. The file is synced first, because its start cluster is written together
/// with the new name (`vfat_rename` of Linux creates an entry for an empty file). Then the folder is synced, which
/// removes the old name.
fn give_name(beside: &Path, to: &Path) -> Result<()> {
    let failed = || format!("cannot give {} its name", shown(to));
    // FAT frees the clusters of a replaced file once it is closed. It must stay open until the new name is on the disk.
    let _replaced = File::open(to);
    fs::rename(beside, to).with_context(failed)?;
    File::open(to).and_then(|file| file.sync_all()).with_context(failed)?;
    settle(to.parent().with_context(failed)?)
}

/// Creates a folder and its parents, and syncs each of them.
fn make_folder(folder: &Path) -> Result<()> {
    if folder.is_dir() {
        return Ok(());
    }
    let above = folder.parent().context("it has no parent folder")?;
    make_folder(above)?;
    fs::create_dir(folder)?;
    settle(above)
}

/// Syncs a folder, and so the names in it.
fn settle(folder: &Path) -> Result<()> {
    let settled = File::open(folder).and_then(|folder| folder.sync_all());
    settled.with_context(|| format!("cannot make {} durable", shown(folder)))
}

/// Whether two files have the same contents. A missing file differs from all others.
fn is_same(one: &Path, other: &Path) -> Result<bool> {
    let other = match File::open(other) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
        file => file.with_context(|| format!("cannot open {}", shown(other)))?,
    };
    let one = File::open(one).with_context(|| format!("cannot open {}", shown(one)))?;
    if one.metadata()?.len() != other.metadata()?.len() {
        return Ok(false);
    }
    loop {
        let [mut left, mut right] = [Vec::new(), Vec::new()];
        (&one).take(PIECE as u64).read_to_end(&mut left)?;
        (&other).take(PIECE as u64).read_to_end(&mut right)?;
        if left != right {
            return Ok(false);
        }
        if left.is_empty() {
            return Ok(true);
        }
    }
}

fn shown(path: &Path) -> std::path::Display<'_> {
    path.display()
}

#[cfg(test)]
pub(super) mod tests;
