//! The version and file name of a build, and the timestamps and UUIDs that depend on them.

use std::env;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use trilith_types::utc;
use trilith_types::version::Version;

use super::embedded;
use crate::exec;

/// The UUID from which mkosi derives all random values of an image (RFC 9562, version 8). It is the same in all
/// releases: the hash tree of an unchanged block is then unchanged as well, and nodes need not download it again. The
/// salt of a hash tree is not secret.
pub(crate) const SEED: &str = "7472696c-6974-8868-a000-6e6f6465206f";

/// The version of a build and the timestamp of its files.
pub(crate) struct Release {
    pub(crate) version: Version,
    /// The modification time of all files in the image, in seconds since 1970-01-01 UTC (`SOURCE_DATE_EPOCH`).
    pub(crate) epoch: u64,
}

impl Release {
    /// Returns the release to build. Its timestamp is that of the last commit. Without a version it is a development
    /// build: its version is the date of that commit with the number 0.
    ///
    /// # Errors
    /// `SOURCE_DATE_EPOCH` is not a number, or is not set and there is no git history. Or the timestamp is before `not_before`.
    pub(crate) fn of(top: &Path, version: Option<Version>, not_before: u64) -> Result<Self> {
        let epoch = match env::var("SOURCE_DATE_EPOCH") {
            Ok(text) => text,
            // Outside the repository, the sources come from this program and have no history.
            Err(_) if !embedded::EPOCH.is_empty() && !top.join(".git").exists() => {
                embedded::EPOCH.to_owned()
            }
            Err(_) => exec::output(
                // The folder may belong to another user than the one who runs the build, as in CI.
                Command::new("git")
                    .arg("-c")
                    .arg(format!("safe.directory={}", top.display()))
                    .arg("-C")
                    .arg(top)
                    .args(["log", "-1", "--format=%ct"]),
            )
            .context(
                "cannot date the build: there is no git history here; set SOURCE_DATE_EPOCH",
            )?,
        };
        let epoch: u64 =
            epoch.trim().parse().context("SOURCE_DATE_EPOCH is not a number of seconds")?;
        ensure!(
            epoch >= not_before,
            "Trilith's sources here are from {}, and those of the present release from {}: update `trilith`, because \
             older programs may be unable to read the cluster's data",
            date(epoch),
            date(not_before)
        );
        let version = match version {
            Some(version) => version,
            None => development_version(epoch).parse()?,
        };
        Ok(Self { version, epoch })
    }

    /// Returns the common prefix of the file names of this release.
    pub(crate) fn name(&self) -> String {
        self.version.label()
    }
}

fn development_version(epoch: u64) -> String {
    format!("{}-0", date(epoch)[..10].replace('-', "."))
}

fn date(epoch: u64) -> String {
    utc::format(epoch)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_development_build_has_the_date_of_its_commit() {
        assert_eq!(development_version(1_795_229_349), "2026.11.21-0");
    }
}
