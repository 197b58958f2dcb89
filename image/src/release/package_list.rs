//! Reads the package list of a release, from the output of `trilith build` or from a folder of `trilith release`. No decision
//! of a node depends on the list, so its signature is not verified.

use std::fs;
use std::path::{Path, PathBuf};
use std::str::FromStr as _;

use anyhow::{Context as _, Result, bail, ensure};
use clap::ValueEnum as _;
use trilith_common::builds::{Origin, Variant};
use trilith_common::debian::Debian;
use trilith_common::folders::remove;
use trilith_common::kernel::Kernel;
use trilith_lifecycle::packages::Packages;
use trilith_lifecycle::release::description::Description;
use trilith_lifecycle::versions::Major;
use trilith_types::names::RootHash;
use trilith_types::version::Version;

use crate::output::write_served;

/// Reads the list of this version, and parses it.
pub(crate) fn read<T, E: Into<anyhow::Error>>(
    folder: &Path,
    version: &Version,
    parse: fn(&str) -> Result<T, E>,
) -> Result<T> {
    read_file(folder, &format!("{}.packages.txt", version.label()), parse)
}

/// Whether a folder has the list of this version.
pub(crate) fn has(folder: &Path, version: &Version) -> bool {
    find(folder, &format!("{}.packages.txt", version.label())).is_ok()
}

/// Stores the description of a build that nodes run and a folder of releases lacks. The functions here then read it instead of
/// that of a published build with the same version.
pub(crate) fn store(folder: &Path, version: &Version, description: &Description) -> Result<()> {
    for (path, text) in
        stored(folder, version).iter().zip([&description.packages, &description.sbom])
    {
        write_served(path, text.as_bytes())
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(())
}

/// Removes the description that [`store`] has written, if there is one. The files of a build in the same folder stay.
pub(crate) fn forget(folder: &Path, version: &Version) -> Result<()> {
    if folder.join(format!("{}.efi", version.label())).exists() {
        return Ok(());
    }
    stored(folder, version).iter().try_for_each(|path| remove(path))
}

fn stored(folder: &Path, version: &Version) -> [PathBuf; 2] {
    ["packages.txt", "spdx.json"].map(|end| folder.join(format!("{}.{end}", version.label())))
}

/// Reads the origin of this version from its SBOM.
pub(crate) fn origin(folder: &Path, version: &Version) -> Result<Origin> {
    read_file(folder, &format!("{}.spdx.json", version.label()), Origin::parse)
}

/// Reads the list and the SBOM of this version.
pub(crate) fn description(folder: &Path, version: &Version) -> Result<Description> {
    let sbom = read_file(folder, &format!("{}.spdx.json", version.label()), String::from_str)?;
    Ok(Description {
        version: version.to_string(),
        packages: read(folder, version, String::from_str)?,
        sbom,
    })
}

/// Returns the options with which this version was built, as far as its list shows them.
pub(crate) fn variant(folder: &Path, version: &Version) -> Result<Variant> {
    variant_of(version, &read(folder, version, String::from_str)?)
}

/// Like [`variant`], for the text of the list.
pub(crate) fn variant_of(version: &Version, list: &str) -> Result<Variant> {
    let reading = || format!("cannot read the package list of {version}");
    let packages = Packages::parse(list).with_context(reading)?;
    let number = debian(list).with_context(reading)?;
    let debian = Debian::value_variants().iter().find(|it| number == u16::from(it.number()));
    let debian = *debian.with_context(|| {
        format!("{version} is built from Debian {number}: use a `trilith` of that release")
    })?;
    let has_backports = packages.all().any(|(_, version, _)| is_backport(version));
    let kernel = if has_backports { Kernel::Backports } else { Kernel::Stable };
    let architecture = packages.all().find_map(|it| it.2.parse().ok());
    let architecture = architecture.context("the package list names no known architecture")?;
    Ok(Variant { debian, kernel, architecture })
}

/// Whether the version of a package is from Debian's backports.
pub(super) fn is_backport(version: &str) -> bool {
    version.contains("~bpo")
}

fn read_file<T, E: Into<anyhow::Error>>(
    folder: &Path,
    name: &str,
    parse: fn(&str) -> Result<T, E>,
) -> Result<T> {
    let path = find(folder, name)?;
    let text = fs::read_to_string(&path);
    let text = text.with_context(|| format!("cannot read {}", path.display()))?;
    parse(&text).map_err(E::into).with_context(|| path.display().to_string())
}

/// Checks that the list is that of the build with these root hashes. A second build of a version replaces the files of the
/// first. A folder of releases has no file with the root hash, and a published version never changes.
pub(crate) fn ensure_build(folder: &Path, version: &Version, hashes: &[RootHash]) -> Result<()> {
    let path = folder.join(format!("{}.roothash", version.label()));
    if !path.exists() {
        return Ok(());
    }
    let own =
        fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
    ensure!(
        hashes.iter().all(|it| it.to_string() == own.trim()),
        "a node runs another build of {version} than the one in {}: name the folder of the releases with --releases",
        folder.display()
    );
    Ok(())
}

/// The number of the release of Debian that a package list is from.
pub(crate) fn debian(packages: &str) -> Result<Major> {
    let version = packages.lines().find_map(|line| line.strip_prefix("base-files "));
    let number = version
        .and_then(|it| it.split(|letter: char| !letter.is_ascii_digit()).next()?.parse().ok());
    number.context("the list has no version of base-files")
}

/// Finds a file. In a folder of releases, its name begins with a digest.
fn find(folder: &Path, name: &str) -> Result<PathBuf> {
    let plain = folder.join(name);
    if plain.exists() {
        return Ok(plain);
    }
    let targets = folder.join("targets");
    let entries = fs::read_dir(&targets);
    let entries = entries.with_context(|| format!("{} has no {name}", folder.display()))?;
    for entry in entries {
        let path = entry?.path();
        let found = path.file_name().and_then(|it| it.to_str()).and_then(|it| it.split_once('.'));
        if found.is_some_and(|(_, rest)| rest == name) {
            return Ok(path);
        }
    }
    bail!("{} has no {name}", targets.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_description_from_a_node_is_enough_to_build_a_successor() {
        let (folder, version) = (tempfile::tempdir().unwrap(), Version::number(1));
        let folder = folder.path();
        fs::create_dir(folder.join("targets")).unwrap();
        let published = folder.join("targets/abc.trilith_1.packages.txt");
        fs::write(published, "base-files 13.8 amd64\n").unwrap();
        let description = Description {
            version: "1".into(),
            packages: "base-files 14.0 amd64\n".into(),
            sbom: r#"{"creationInfo": {"created": "1970-01-02T00:00:00Z"}}"#.into(),
        };
        store(folder, &version, &description).unwrap();
        assert_eq!(variant(folder, &version).unwrap().debian, Debian::Forky);
        assert_eq!(origin(folder, &version).unwrap().epoch, 86400);
        forget(folder, &version).unwrap();
        assert_eq!(variant(folder, &version).unwrap().debian, Debian::Trixie);
    }
}
