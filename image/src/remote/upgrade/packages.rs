//! The packages that change between two releases, from the package lists beside them.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use trilith_core::cluster::rollout::View;
use trilith_core::cluster::rollout::majors::plan;
use trilith_core::lifecycle::packages::Packages;
use trilith_core::lifecycle::release::formats;
use trilith_core::lifecycle::versions::Major;
use trilith_core::types::version::Version;

/// Lists the packages that change, those that matter for security first.
pub(super) fn changes(folder: &Path, from: &Version, to: &Version) -> Result<String> {
    let (before, after) =
        (read(folder, from, Packages::parse)?, read(folder, to, Packages::parse)?);
    let changes = before.changes(&after);
    let relevant = changes.iter().filter(|change| change.relevant.is_some()).count();
    let mut text = format!(
        "packages that change from {from} to {to}: {}, CVE-relevant: {relevant}\n",
        changes.len()
    );
    for change in &changes {
        writeln!(text, "   {change}")?;
    }
    Ok(text)
}

/// Describes the major versions that change.
pub(super) fn majors(view: &View, folder: &Path, from: &Version, to: &Version) -> Result<String> {
    let (old, new) = (read(folder, from, debian)?, read(folder, to, debian)?);
    let system = if old == new { String::new() } else { plan::debian(old, new) };
    Ok(system + &plan::release(view, &read(folder, from, formats)?, &read(folder, to, formats)?))
}

/// The number of the release of Debian that a package list is from.
fn debian(packages: &str) -> Result<Major> {
    let version = packages.lines().find_map(|line| line.strip_prefix("base-files "));
    let number = version
        .and_then(|it| it.split(|letter: char| !letter.is_ascii_digit()).next()?.parse().ok());
    number.context("the list has no version of base-files")
}

/// Reads the package list of a release, from the output of `trilith build` or from a folder of `trilith release`, where
/// the file name begins with a digest. The list is only displayed, so its signature is not verified.
fn read<T, E: Into<anyhow::Error>>(
    folder: &Path,
    version: &Version,
    parse: fn(&str) -> Result<T, E>,
) -> Result<T> {
    let path = find(folder, &format!("{}.packages.txt", version.label()))?;
    let text = fs::read_to_string(&path);
    let text = text.with_context(|| format!("cannot read {}", path.display()))?;
    parse(&text).map_err(E::into).with_context(|| path.display().to_string())
}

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
    fn package_lists_are_found_in_both_kinds_of_folders() {
        let folder = tempfile::TempDir::new().unwrap();
        let targets = folder.path().join("targets");
        fs::create_dir(&targets).unwrap();
        fs::write(targets.join("abc.trilith_1.packages.txt"), "openssl 3.5.1-1 amd64\n").unwrap();
        fs::write(folder.path().join("trilith_2.packages.txt"), "openssl 3.5.4-1 amd64\n").unwrap();
        let version = |text: &str| text.parse::<Version>().unwrap();
        let text = changes(folder.path(), &version("1"), &version("2")).unwrap();
        assert_eq!(
            text,
            "packages that change from 1 to 2: 1, CVE-relevant: 1\n   openssl 3.5.1-1 -> 3.5.4-1 [CVE-relevant: openssl]\n"
        );
        let error = changes(folder.path(), &version("1"), &version("3")).unwrap_err();
        assert!(error.to_string().ends_with("has no trilith_3.packages.txt"), "{error}");
    }
}
