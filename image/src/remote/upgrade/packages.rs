//! The packages that change between two releases, from the package lists beside them.

use std::fmt::Write as _;
use std::path::Path;

use anyhow::Result;
use trilith_cluster::rollout::View;
use trilith_cluster::rollout::majors::plan;
use trilith_lifecycle::packages::Packages;
use trilith_lifecycle::release::formats;
use trilith_types::version::Version;

use crate::release::package_list::{debian, read};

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

#[cfg(test)]
mod tests {
    use std::fs;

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
