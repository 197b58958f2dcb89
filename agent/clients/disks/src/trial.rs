//! The trial of a release on the ESP: the boot loader counts tries in the file name of a UKI, and a UKI that has passed
//! its health check gets a name without a counter.
//!
//! systemd-bless-boot does the same on an ESP that is mounted. The ESP of a node is mounted only while something
//! changes there, so that a power cut rarely finds it open. So this module renames the UKI itself.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use nix::fcntl::{AT_FDCWD, RenameFlags, renameat2};
use trilith_lifecycle::boot::Name;
use trilith_lifecycle::slots::ESP;
use trilith_lifecycle::update::loaders;
use trilith_types::names::RootHash;

use crate::block::Devices;
use crate::esp::systems::STAGED;
use crate::esp::{LOADERS, SYSTEMS, copy_loader, files, root_of};
use crate::mounted::{Mounted, Way};
use crate::{booted, efi};

/// A UKI on an ESP.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct System {
    /// The name of the file.
    pub name: Name,
    /// Root hash of the UKI, if the file is intact enough to read it.
    pub root: Option<RootHash>,
    /// Whether the UKI is staged, and not active yet.
    pub staged: bool,
}

/// The UKI of this boot as the boot loader names it, if it is on trial: `EFI/Linux/trilith_2.0+2-1.efi`.
///
/// # Errors
/// The firmware's variables cannot be read.
pub fn counted() -> Result<Option<String>> {
    Ok(efi::counted()?.map(|path| path.replace('\\', "/").trim_start_matches('/').to_owned()))
}

/// Mounts the ESP of the disk that was booted, and runs `work` on it.
///
/// # Errors
/// The ESP is unknown, it cannot be mounted (also while another program has it mounted read-only), or `work` fails.
pub fn with_esp<T>(work: impl FnOnce(&Path) -> Result<T>) -> Result<T> {
    // Mounted for writing even if it is only read: the kernel refuses two mounts with different modes, and another
    // program may be writing.
    let esp = Mounted::esp(&device()?, Way::Write)?;
    let done = work(esp.path())?;
    esp.close()?;
    Ok(done)
}

/// The device of the ESP on the system disk.
fn device() -> Result<String> {
    let disk = booted::record()?.disk;
    Devices::here().once_seen(|devices| {
        let esp = devices.partitions()?.into_iter().find(|it| it.disk == disk && it.kind == ESP);
        Ok(format!("/dev/{}", esp.with_context(|| format!("{disk} has no ESP"))?.name))
    })
}

/// Marks a UKI as healthy, by the path from [`counted`]: renames it to its name without a boot counter, durably. If
/// that name exists already, it stays.
///
/// # Errors
/// There is no such UKI, or the file system refuses the change.
pub fn bless(esp: &Path, counted: &str) -> Result<()> {
    let path = esp.join(counted);
    let folder = path.parent().context("a system without a folder")?;
    let name = name_of(&path).with_context(|| format!("{counted} is not the name of a UKI"))?;
    let proven = folder.join(name.blessed().to_string());
    // A power cut may have left two names for the same file. If one of them were replaced or removed, FAT would lose
    // the file. The boot loader uses up the tries of the other name, and then takes this one.
    if proven.exists() {
        return settle(&proven, folder);
    }
    let from = if path.exists() { path.clone() } else { renamed(folder, &name)? };
    let failed = || format!("cannot mark {} as proven", from.display());
    renameat2(AT_FDCWD, &from, AT_FDCWD, &proven, RenameFlags::RENAME_NOREPLACE)
        .map_err(io::Error::from)
        .with_context(failed)?;
    settle(&proven, folder)
}

/// Replaces the second boot loader with the first, which came with the release, now that the release has passed its
/// health check ([`loaders::follows`]).
///
/// # Errors
/// Writing fails, or the written data differs. The second boot loader stays as it was.
pub fn settle_loader(esp: &Path) -> Result<()> {
    let follows = loaders::follows(efi::booted_loader().as_deref(), efi::booted_entry().as_ref());
    if follows && esp.join(LOADERS[0]).exists() { copy_loader(esp) } else { Ok(()) }
}

fn name_of(path: &Path) -> Option<Name> {
    Name::of(path.file_name()?.to_str()?)
}

/// The same UKI with another number of tries.
fn renamed(folder: &Path, name: &Name) -> Result<PathBuf> {
    let is_it = |path: &PathBuf| {
        name_of(path).is_some_and(|other| other.stem == name.stem && other.tries.is_some())
    };
    let found = files(folder)?.into_iter().find(is_it);
    found.with_context(|| format!("there is no {name} in {}", folder.display()))
}

/// Syncs a new name. The file is synced first, because its start cluster is written together with the new name; then
/// the folder, which removes the old name.
fn settle(file: &Path, folder: &Path) -> Result<()> {
    let sync = |path: &Path| File::open(path).and_then(|it| it.sync_all());
    let done = sync(file).and_then(|()| sync(folder));
    done.with_context(|| format!("cannot make {} durable", file.display()))
}

/// Reads all UKIs that the boot loader may start, also those of other systems, and all staged ones.
///
/// # Errors
/// Reading fails.
pub fn all(esp: &Path) -> Result<Vec<System>> {
    let mut all = Vec::new();
    for (folder, staged) in [(SYSTEMS, false), (STAGED, true)] {
        for path in files(&esp.join(folder))? {
            let Some(name) = name_of(&path) else { continue };
            all.push(System { name, root: root_of(&path), staged });
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use std::path::Path;

    use super::*;

    fn put(esp: &Path, name: &str, content: &str) {
        let path = esp.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    fn names(esp: &Path) -> Vec<String> {
        let all = fs::read_dir(esp.join("EFI/Linux")).unwrap();
        let mut names: Vec<_> =
            all.map(|it| it.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    #[test]
    fn a_healthy_uki_gets_a_name_without_tries() {
        let folder = tempfile::tempdir().unwrap();
        let esp = folder.path();
        put(esp, "EFI/Linux/trilith_1.0.efi", "old");
        put(esp, "EFI/Linux/trilith_2.0+2-1.efi", "new");
        for _ in 0..2 {
            bless(esp, "EFI/Linux/trilith_2.0+2-1.efi").unwrap();
            assert_eq!(names(esp), ["trilith_1.0.efi", "trilith_2.0.efi"]);
            assert_eq!(fs::read(esp.join("EFI/Linux/trilith_2.0.efi")).unwrap(), b"new");
        }
    }

    #[test]
    fn a_uki_is_found_under_another_number_of_tries() {
        let folder = tempfile::tempdir().unwrap();
        let esp = folder.path();
        put(esp, "EFI/Linux/trilith_2.0+1-2.efi", "new");
        put(esp, "EFI/Linux/trilith_2.0.1+1-2.efi", "newer");
        bless(esp, "EFI/Linux/trilith_2.0+2-1.efi").unwrap();
        assert_eq!(names(esp), ["trilith_2.0.1+1-2.efi", "trilith_2.0.efi"]);
        let error = bless(esp, "EFI/Linux/trilith_3.0+2-1.efi").unwrap_err().to_string();
        assert!(error.starts_with("there is no trilith_3.0+2-1.efi in "), "{error}");
        assert!(bless(esp, "EFI/Linux/readme").is_err());
    }

    /// Both names are one file on FAT: neither may be replaced or removed.
    #[test]
    fn two_names_that_a_power_cut_left_both_stay() {
        let folder = tempfile::tempdir().unwrap();
        let esp = folder.path();
        put(esp, "EFI/Linux/trilith_2.0+2-1.efi", "new");
        put(esp, "EFI/Linux/trilith_2.0.efi", "new");
        bless(esp, "EFI/Linux/trilith_2.0+2-1.efi").unwrap();
        assert_eq!(names(esp), ["trilith_2.0+2-1.efi", "trilith_2.0.efi"]);
    }

    #[test]
    fn active_and_staged_ukis_are_listed() {
        let folder = tempfile::tempdir().unwrap();
        let esp = folder.path();
        assert_eq!(all(esp).unwrap(), []);
        put(esp, "EFI/Linux/trilith_2.0+0-3.efi", "broken");
        put(esp, "EFI/Linux/trilith_2.0.part", "not whole");
        put(esp, "trilith/staged/trilith_3.0.efi", "broken");
        let found = all(esp).unwrap();
        let shown: Vec<_> =
            found.iter().map(|it| (it.name.to_string(), it.staged, it.root.is_some())).collect();
        let expected = [
            ("trilith_2.0+0-3.efi".to_owned(), false, false),
            ("trilith_3.0.efi".to_owned(), true, false),
        ];
        assert_eq!(shown, expected);
    }
}
