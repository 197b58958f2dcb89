//! Writes the parts of a backup into files.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use trilith_repository::{Fault, Repository, SECTOR, Seal, is_empty};
use trilith_types::names::size;
use trilith_types::vms::volumes;

use crate::{exit, output};

/// The file that lists the damaged ranges.
const LOST: &str = "lost.txt";

/// Writes all parts into a new folder, which gets its name when it is complete. `salvage`: damaged blocks become zeros.
pub(super) fn run(
    repository: &Repository,
    seal: &Seal,
    folder: &Path,
    salvage: bool,
) -> Result<()> {
    ensure!(!folder.exists(), "{} exists: name a new folder", folder.display());
    let mut new = tempfile::Builder::new();
    let new = new
        .prefix("incomplete-")
        .permissions(fs::Permissions::from_mode(0o700))
        .tempdir_in(output::folder(folder));
    let new = new.with_context(|| format!("cannot create {}", folder.display()))?;
    write_records(seal, new.path())?;
    let mut lost = Vec::new();
    for part in seal.parts.keys() {
        let (reader, name) = (repository.reader(seal, part)?, file_name(seal, part));
        let file = File::create_new(new.path().join(&name))?;
        file.set_len(reader.size())?;
        let write = |at: u64, data: &[u8]| {
            let pieces = (at..).step_by(16 * SECTOR).zip(data.chunks(16 * SECTOR));
            pieces
                .filter(|(_, it)| !is_empty(it))
                .try_for_each(|(at, it)| file.write_all_at(it, at))
        };
        if salvage {
            lost.extend(
                reader
                    .salvage(write)?
                    .into_iter()
                    .map(|it| (name.clone(), it.start, it.end - it.start)),
            );
        } else {
            reader.copy(|_| None, write).map_err(with_advice)?;
        }
        file.sync_all()?;
        exit::note(&format!("{}: {}", folder.join(name).display(), size(reader.size())));
    }
    if !lost.is_empty() {
        let lines = lost.iter().map(|(name, at, length)| format!("{name} {at} {length}\n"));
        let title = "# file, first byte, number of bytes\n".to_owned();
        fs::write(new.path().join(LOST), lines.fold(title, |text, line| text + &line))?;
    }
    fs::rename(new.path(), folder)?;
    let bytes = lost.iter().map(|(_, _, length)| length).sum();
    ensure!(
        lost.is_empty(),
        "{} are damaged and replaced by zeros: see {}",
        size(bytes),
        folder.join(LOST).display()
    );
    Ok(())
}

/// Writes the records of a VM, a volume or an image.
fn write_records(seal: &Seal, folder: &Path) -> Result<()> {
    if let Some(vm) = &seal.header.vm {
        fs::write(folder.join("vm.json"), serde_json::to_string_pretty(vm)? + "\n")?;
    }
    if let Some(object) = &seal.header.object {
        fs::write(folder.join("record.json"), serde_json::to_string_pretty(object)? + "\n")?;
    }
    Ok(())
}

fn with_advice(error: anyhow::Error) -> anyhow::Error {
    if error.is::<Fault>() {
        error.context("the backup is damaged; --salvage writes all that is left")
    } else {
        error
    }
}

/// The name of the file for a part. Disks count from 1, as in all commands.
fn file_name(seal: &Seal, part: &str) -> String {
    let plain = part.replace('/', "_");
    let Some(vm) = &seal.header.vm else {
        return if seal.header.object.is_some() { plain + ".raw" } else { plain };
    };
    let volume = vm
        .volumes
        .iter()
        .find(|it| volumes::separate(&it.id) == part)
        .map(|it| format!("volume-{}", it.name));
    let disk = part
        .strip_prefix("disk")
        .and_then(|it| it.split('-').next()?.parse::<u8>().ok())
        .map(|it| format!("disk{}", u16::from(it) + 1));
    volume.or(disk).unwrap_or(plain) + ".raw"
}
