//! Creates the files beside the image (compressed download, package list, SBOM, checksums) and checks their size
//! budgets.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use trilith_common::builds::{SUMS, marker, root_hash};
use trilith_lifecycle::release::description::Description;
use trilith_types::version::Version;

use super::debian::Debian;
use super::disk::Parts;
use super::packages::Packages;
use super::place::{self, Place};
use super::tools::Tools;
use super::{sbom, sizes};
use crate::exec;
use crate::progress::Progress;

const MIB: u64 = 1 << 20;

/// A size limit for a file. A file that exceeds it fails the build.
struct Budget {
    what: &'static str,
    ending: &'static str,
    limit: u64,
    /// The limit for an image of Debian 14, which has two versions of Postgres, and a larger kernel.
    debian14: u64,
}

const BUDGETS: &[Budget] = &[
    // Some firmware loads no larger programs, and downloads them slowly.
    Budget { what: "UKI", ending: "efi", limit: 100 * MIB, debian14: 100 * MIB },
    // A slot has 3 GiB; a third of it stays free for years of growth.
    Budget { what: "root, uncompressed", ending: "root", limit: 1950 * MIB, debian14: 2560 * MIB },
    // The disk image with root, hash tree and UKI, as users download it.
    Budget {
        what: "compressed download",
        ending: "raw.zst",
        limit: 750 * MIB,
        debian14: 950 * MIB,
    },
];

/// The files of one build.
pub(crate) struct Artifacts {
    /// The folder with the files.
    pub(crate) folder: PathBuf,
    /// The version in the names of the files.
    pub(crate) version: Version,
}

impl Artifacts {
    /// The path of the file with this name ending.
    pub(crate) fn path(&self, ending: &str) -> PathBuf {
        self.folder.join(format!("{}.{ending}", self.version.label()))
    }

    /// Whether a build with this key has completed, and all its files exist: only the root, unless the image `boots`.
    pub(crate) fn are_made_with(&self, key: &str, boots: bool) -> bool {
        let endings = if boots { ENDINGS } else { &["root"] };
        let noted = fs::read_to_string(self.note()).unwrap_or_default();
        noted.trim() == key && endings.iter().all(|ending| self.path(ending).is_file())
    }

    /// Records the key of the build. This is the last step of a build.
    pub(crate) fn note_key(&self, key: &str) -> Result<()> {
        place::write(&self.note(), key)
    }

    /// Removes the key before the files are replaced, so that an interrupted build does not count as complete.
    pub(crate) fn forget_key(&self) -> Result<()> {
        place::remove(&self.note())
    }

    /// Whether the folder has a disk image of this version.
    pub(crate) fn has_disk(&self) -> bool {
        self.path("raw").is_file()
    }

    fn note(&self) -> PathBuf {
        marker(&self.folder, &self.version)
    }
}

/// The name endings of all files of a build.
const ENDINGS: &[&str] =
    &["raw", "raw.zst", "efi", "root", "verity", "roothash", "packages.txt", "spdx.json", SUMS];

/// Creates all files that are derived from the image.
pub(crate) fn complete(
    place: &Place,
    progress: &Progress,
    tools: &Tools,
    parts: &Parts<'_>,
    artifacts: &Artifacts,
) -> Result<()> {
    progress.step("package list, SBOM");
    let description = describe(parts)?;
    place::write(&artifacts.path("packages.txt"), &description.packages)?;
    place::write(&artifacts.path("spdx.json"), &description.sbom)?;
    let hash = root_hash(&artifacts.path("efi"))?;
    place::write(&artifacts.path("roothash"), &format!("{hash}\n"))?;
    progress.step("compressed download");
    let mut command = tools.command("zstd");
    // Higher levels take several times as long for a few percent. Every zstd decompresses a window of 128 MiB without
    // extra options.
    command.args(["--quiet", "--force", "-T0", "-3", "--long=27", "-o"]);
    command.arg(artifacts.path("raw.zst")).arg(artifacts.path("raw"));
    exec::run(&mut command, &place.log("compress"), &[])?;
    progress.step("checksums");
    check_sums(tools, artifacts)
}

/// Creates the package list and the SBOM, which are in the root and beside the image.
pub(crate) fn describe(parts: &Parts<'_>) -> Result<Description> {
    let Parts { release, packages, agent, site, .. } = parts;
    let installed = packages.installed()?;
    let version = release.version.to_string();
    let sbom = sbom::spdx(&sbom::Inputs {
        name: &release.name(),
        version: &version,
        epoch: release.epoch,
        packages: &installed,
        crates: &agent.crates,
        npm: &agent.npm,
        has_site: site.is_some(),
    });
    Ok(Description { version, packages: sbom::package_list(&installed, packages.debian), sbom })
}

fn check_sums(tools: &Tools, artifacts: &Artifacts) -> Result<()> {
    let mut command = tools.command("sha256sum");
    command.args(ENDINGS.iter().filter(|e| **e != SUMS).map(|e| artifacts.path(e)));
    // Relative names, because users run `sha256sum --check` in their download folder.
    let folder = format!("{}/", artifacts.folder.display());
    let sums = exec::output(&mut command)?.replace(&folder, "");
    place::write(&artifacts.path(SUMS), &sums)
}

/// The report at the end of a build: sizes against budgets, and the largest packages in the root.
pub(crate) struct Report {
    /// The text of the report.
    pub(crate) text: String,
    /// Whether all files are within their budgets.
    pub(crate) within: bool,
}

/// Measures the files and writes the report.
pub(crate) fn report(artifacts: &Artifacts, packages: &Packages) -> Result<Report> {
    let mut text = String::from("sizes in MiB, and their budgets:\n");
    let mut within = true;
    for Budget { what, ending, limit, debian14 } in BUDGETS {
        let limit = if packages.debian == Debian::Forky { debian14 } else { limit };
        let size = size(&artifacts.path(ending))?;
        let over = if size > *limit { "  OVER BUDGET" } else { "" };
        within &= size <= *limit;
        let (size, limit) = (mib(size), limit / MIB);
        writeln!(text, "  {what:<22} {size:>7} of {limit:>5}{over}")?;
    }
    writeln!(text, "  {:<22} {:>7}", "hash tree", mib(size(&artifacts.path("verity"))?))?;
    writeln!(text, "largest packages in the root, MiB:")?;
    for (package, bytes) in sizes::largest(&packages.root, 15)? {
        writeln!(text, "  {package:<40} {:>7}", mib(bytes))?;
    }
    writeln!(text, "root hash {}", fs::read_to_string(artifacts.path("roothash"))?.trim())?;
    write!(text, "{}", artifacts.path("raw").display())?;
    Ok(Report { text, within })
}

fn size(path: &Path) -> Result<u64> {
    Ok(fs::metadata(path)
        .with_context(|| format!("cannot read the size of {}", path.display()))?
        .len())
}

/// Formats a size in MiB with one decimal place, rounded up, without floating-point arithmetic.
fn mib(bytes: u64) -> String {
    let tenths = (bytes * 10).div_ceil(MIB);
    format!("{}.{}", tenths / 10, tenths % 10)
}

#[cfg(test)]
mod tests {
    use trilith_common::builds::complete_in;

    use super::*;

    #[test]
    fn an_interrupted_build_is_not_complete() {
        let folder = tempfile::tempdir().unwrap();
        let build = Artifacts { folder: folder.path().into(), version: Version::number(1) };
        fs::write(build.path(SUMS), "").unwrap();
        assert!(complete_in(folder.path()).is_empty());
        build.note_key("key").unwrap();
        assert_eq!(complete_in(folder.path()), [Version::number(1)].into());
    }

    #[test]
    fn sizes_are_rounded_up() {
        assert_eq!(mib(0), "0.0");
        assert_eq!(mib(1), "0.1");
        assert_eq!(mib(100 * MIB), "100.0");
        assert_eq!(mib(100 * MIB + 1), "100.1");
    }
}
