//! Lists the files in an archive, such as an OVA or a Vagrant box, and chooses the disk among them.

use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use trilith_cluster::vms::image_file::{Kind, raw};

use super::Beside;
use super::vmdk::Descriptor;
use crate::remote::image::part::{DAMAGED, Part, Scratch};
use crate::remote::packed::decompressed;

/// A file with its path in the archive.
type Member = (PathBuf, Part);

/// All regular files of an archive.
pub(crate) fn members(part: &Part, format: &str, scratch: &Scratch) -> Result<Vec<Member>> {
    let file = scratch.link(part)?;
    if format == "tar"
        && let Some(all) = in_place(&Part::whole(&file)?).context(DAMAGED)?
    {
        return Ok(all);
    }
    // None of these writes outside of its folder.
    let (program, options): (_, &[&str]) = match format {
        "tar" => ("tar", &["--no-same-owner", "-xf"]),
        "zip" => ("unzip", &["-qo"]),
        _ => ("bsdtar", &["--no-same-owner", "-xSf"]),
    };
    let root = scratch.path();
    fs::create_dir(&root)?;
    let done = Command::new(program).args(options).arg(file).current_dir(&root).output();
    let done =
        done.with_context(|| format!("the file is a {format} archive: install {program}"))?;
    // unzip warns of the backslashes that Windows writes.
    let is_done = done.status.success() || (program, done.status.code()) == ("unzip", Some(1));
    let said = String::from_utf8_lossy(&done.stderr);
    ensure!(is_done, "{DAMAGED}, or TMPDIR has no room: {}", said.trim());
    let (mut all, mut left) = (Vec::new(), vec![root.clone()]);
    while let Some(path) = left.pop() {
        let metadata = path.symlink_metadata()?;
        if metadata.is_file() {
            all.push((path.strip_prefix(&root)?.to_owned(), Part::whole(&path)?));
        } else if metadata.is_dir() {
            fs::read_dir(&path)?.try_for_each(|entry| entry.map(|it| left.push(it.path())))?;
        }
    }
    Ok(all)
}

/// The files of a tar archive as sections of it; `None`: one of them is sparse.
fn in_place(whole: &Part) -> Result<Option<Vec<Member>>> {
    let (mut archive, mut all) = (tar::Archive::new(fs::File::open(&whole.path)?), Vec::new());
    for entry in archive.entries_with_seek()? {
        let mut entry = entry?;
        let kind = entry.header().entry_type();
        let mut keys = entry.pax_extensions()?.into_iter().flatten().flatten();
        if kind.is_gnu_sparse() || keys.any(|it| it.key_bytes().starts_with(b"GNU.sparse.")) {
            return Ok(None);
        }
        let (start, size, name) = (entry.raw_file_position(), entry.size(), entry.path()?);
        ensure!(start.saturating_add(size) <= whole.size, "the archive ends within a file");
        if kind.is_file() {
            let name = name.strip_prefix(".").unwrap_or(&name).to_owned();
            all.push((name, Part { path: whole.path.clone(), start, size }));
        }
    }
    Ok(Some(all))
}

/// Returns the only disk or the wanted one, with the files beside it. The name stays in `wanted` for an inner archive.
pub(super) fn choose(all: &[Member], wanted: &mut Option<&str>) -> Result<(Part, Beside)> {
    let name = wanted.map(|it| Path::new(it.trim_start_matches("./")));
    if let Some(member) = all.iter().find(|it| Some(it.0.as_path()) == name) {
        *wanted = None;
        return Ok((member.1.clone(), beside(all, &member.0)));
    }
    let disks = disks(all)?;
    ensure!(!disks.is_empty(), "the archive has no disk");
    if let [(name, part)] = disks[..]
        && (wanted.is_none() || matches!(part.kind()?, Kind::Archive(_) | Kind::Compressed(_)))
    {
        return Ok((part.clone(), beside(all, name)));
    }
    let mut names: Vec<String> =
        disks.iter().map(|it| format!("{:?}", it.0.to_string_lossy())).collect();
    names.sort();
    bail!("choose one of its disks with --disk: {}", names.join(", "))
}

/// The files in and below the folder of this one.
pub(crate) fn beside(all: &[Member], name: &Path) -> Beside {
    let folder = name.parent().unwrap_or(name);
    let below = |it: &Member| Some((it.0.strip_prefix(folder).ok()?.to_owned(), it.1.clone()));
    Beside::Members(all.iter().filter_map(below).collect())
}

/// The files that are most likely disks, without the extents of a VMDK.
fn disks(all: &[Member]) -> Result<Vec<&Member>> {
    let (mut ranked, mut extents) = (Vec::new(), Vec::new());
    for member @ (name, part) in all {
        if part.kind()? == Kind::Descriptor {
            let named = Descriptor::read(part)?.extents;
            extents.extend(named.iter().map(|it| name.with_file_name(&it.file)));
        }
        ranked.extend(is_certain(name, part)?.map(|rank| (rank, member)));
    }
    ranked.retain(|(_, member)| !extents.contains(&member.0));
    let has_certain = ranked.iter().any(|it| it.0);
    Ok(ranked.into_iter().filter(|it| it.0 == has_certain).map(|it| it.1).collect())
}

/// `None`: the file is no disk. `false`: it counts only if there is no other, like a CD.
fn is_certain(name: &Path, part: &Part) -> Result<Option<bool>> {
    // macOS adds a hidden file with attributes for each file.
    if name.file_name().is_some_and(|it| it.as_encoded_bytes().starts_with(b"._")) {
        return Ok(None);
    }
    let mut head = Vec::new();
    if !matches!(part.kind()?, Kind::Disk(_)) {
        decompressed(part.reader(0)?)?.take(68 << 10).read_to_end(&mut head).context(DAMAGED)?;
    }
    let is_named = name.extension().is_some_and(|it| it == "img" || it == "raw");
    Ok(match (part.kind()?, Kind::of(&head)) {
        (Kind::Disk(_), _) | (_, Kind::Disk(_) | Kind::Descriptor) => Some(true),
        (_, Kind::Other(_)) => None,
        (_, Kind::Unknown) if raw::least(&head).is_some() => Some(raw::iso(&head).is_none()),
        (Kind::Unknown, _) => part.size.is_multiple_of(512).then_some(is_named),
        _ => Some(false),
    })
}
