//! The UKIs on an ESP during an upgrade: staged where no boot loader looks, activated with a boot counter, and renamed
//! without one once the release has passed its health check.
//!
//! Each change consists of a few operations. Each operation is durable before the next begins, and after each the boot
//! loader finds a UKI that boots: a power cut between two of them leaves a node that boots.

use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use aws_lc_rs::digest::{Context, SHA256};
use trilith_lifecycle::boot::Name;
use trilith_lifecycle::update::{Place, System};
use trilith_types::names::{RootHash, Sha256, hex};
use trilith_types::version::Version;

use super::{PIECE, SYSTEMS, UNFINISHED, files, give_name, is_same, is_system, root_of, settle};
use super::{shown, write_beside};

/// Folder of the staged UKIs.
pub(crate) const STAGED: &str = "trilith/staged";

/// One operation on an ESP, durable when it is done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Op {
    /// Copy a file to a temporary name beside its final one, which the boot loader ignores, and verify it.
    Copy {
        /// The file.
        from: PathBuf,
        /// Final path.
        to: PathBuf,
    },
    /// Give a copied file its final name.
    Name(PathBuf),
    /// Rename a file within its folder.
    Rename {
        /// The file.
        from: PathBuf,
        /// The new name.
        to: PathBuf,
    },
    /// Remove a file.
    Remove(PathBuf),
}

/// Reads all UKIs on an ESP, staged ones included.
///
/// # Errors
/// Reading fails.
pub fn systems(esp: &Path) -> Result<Vec<System>> {
    let mut found = Vec::new();
    for (folder, place) in [(SYSTEMS, Place::Boot), (STAGED, Place::Staged)] {
        let mut all = files(&esp.join(folder))?;
        all.sort();
        for path in all.iter().filter(|path| is_system(path)) {
            let (sha256, size) = digest(path)?;
            let file = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            let (file, root) = (file.to_owned(), root_of(path));
            found.push(System { file, place, root, sha256, size });
        }
    }
    Ok(found)
}

/// Stages a UKI: copies it to the ESP without a change to what boots.
///
/// # Errors
/// Writing fails, or the written data differs.
pub fn stage(esp: &Path, version: &Version, from: &Path) -> Result<()> {
    let to = esp.join(STAGED).join(Name::proven(version).to_string());
    carry_out(&[Op::Copy { from: from.into(), to: to.clone() }, Op::Name(to)])
}

/// Plans the activation of the UKI with this digest: under the name of the version with all its tries, and under no
/// other.
///
/// # Errors
/// Reading fails, or there is no such UKI.
pub fn activate(esp: &Path, version: &Version, sha256: &Sha256) -> Result<Vec<Op>> {
    let all = systems(esp)?;
    let ours = |place: Place| all.iter().find(|it| it.place == place && it.sha256 == *sha256);
    let to = esp.join(SYSTEMS).join(Name::fresh(version).to_string());
    let source = ours(Place::Boot).or_else(|| ours(Place::Staged));
    let source = source.with_context(|| format!("{version} is not staged"))?;
    let mut ops = vec![];
    for other in all.iter().filter(|it| it.root == source.root && *it != source) {
        // A UKI with the same root is the same release, and would boot beside it.
        if other.place == Place::Boot {
            ops.push(Op::Remove(path(esp, other)));
        }
    }
    let from = path(esp, source);
    match source.place {
        Place::Boot => {
            if from != to {
                ops.push(Op::Rename { from, to });
            }
            // A copy that was staged for another try.
            let twins = all.iter().filter(|it| it.place == Place::Staged && it.sha256 == *sha256);
            ops.extend(twins.map(|it| Op::Remove(path(esp, it))));
        }
        Place::Staged => {
            ops.extend([Op::Copy { from: from.clone(), to: to.clone() }, Op::Name(to)]);
            ops.push(Op::Remove(from));
        }
    }
    Ok(ops)
}

/// Plans the change that makes the boot loader take the UKI with this root last.
///
/// # Errors
/// Reading fails, or there is no such UKI.
pub fn demote(esp: &Path, version: &Version, root: &RootHash) -> Result<Vec<Op>> {
    called(esp, root, &Name::bad(version))
}

/// Plans the change that leaves a single UKI with this root, under this name.
fn called(esp: &Path, root: &RootHash, name: &Name) -> Result<Vec<Op>> {
    let all = systems(esp)?;
    let is_it = |it: &&System| it.place == Place::Boot && it.root.as_ref() == Some(root);
    let mut of_root: Vec<PathBuf> = all.iter().filter(is_it).map(|it| path(esp, it)).collect();
    let to = esp.join(SYSTEMS).join(name.to_string());
    of_root.sort_by_key(|path| *path != to);
    let mut of_root = of_root.into_iter();
    let kept = of_root.next().with_context(|| format!("no UKI on the ESP boots {root}"))?;
    let mut ops: Vec<Op> = of_root.map(Op::Remove).collect();
    if kept != to {
        ops.push(Op::Rename { from: kept, to });
    }
    Ok(ops)
}

/// Runs operations in order.
///
/// # Errors
/// An operation fails.
pub fn carry_out(ops: &[Op]) -> Result<()> {
    ops.iter().try_for_each(apply)
}

fn apply(op: &Op) -> Result<()> {
    match op {
        Op::Copy { from, to } => {
            let source =
                File::open(from).with_context(|| format!("cannot open {}", shown(from)))?;
            let beside = write_beside(source, to)?;
            ensure!(
                is_same(from, &beside)?,
                "verification failed: {} differs from the data that was written",
                shown(&beside)
            );
            Ok(())
        }
        Op::Name(to) => give_name(&to.with_extension(UNFINISHED), to),
        Op::Rename { from, to } => give_name(from, to),
        Op::Remove(path) => {
            fs::remove_file(path).with_context(|| format!("cannot remove {}", shown(path)))?;
            settle(path.parent().context("no folder")?)
        }
    }
}

fn path(esp: &Path, system: &System) -> PathBuf {
    let folder = match system.place {
        Place::Boot => SYSTEMS,
        Place::Staged => STAGED,
    };
    esp.join(folder).join(&system.file)
}

/// SHA-256 of a file, and its size in bytes.
pub(super) fn digest(path: &Path) -> Result<(Sha256, u64)> {
    let failed = || format!("cannot read {}", shown(path));
    let (mut file, mut context) = (File::open(path).with_context(failed)?, Context::new(&SHA256));
    let (mut piece, mut size) = (vec![0; PIECE], 0);
    loop {
        let length = file.read(&mut piece).with_context(failed)?;
        if length == 0 {
            return Ok((Sha256::try_from(hex(context.finish().as_ref()))?, size));
        }
        context.update(&piece[..length]);
        size += length as u64;
    }
}

#[cfg(test)]
mod tests;
