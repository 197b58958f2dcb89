//! `trilith release check`: compares the packages of a release with Debian's archive.

mod archive; // downloads and verifies with apt
mod changelog; // the CVE names of each version
mod known; // vulnerabilities that Debian has not fixed
mod report; // the result, as text and JSON
mod sources; // decides which packages are newer

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::Args;
use trilith_core::lifecycle::packages::Packages;
use trilith_core::types::version::Version;

use self::archive::Archive;
use self::changelog::Changelog;
use self::report::Report;
use self::sources::Source;
use super::package_list;
use crate::build::Tools;
use crate::cluster::{Access, Cluster, ClusterOption, config};
use crate::exit::{self, Exit};
use crate::progress::Progress;
use crate::remote::node::credential;
use crate::remote::upgrade;

/// List the fixes that Debian has published since a release was built.
///
/// The packages of the release are compared with Debian's signed indexes, and
/// the CVE names come from the changelogs of the newer packages. The exit code
/// is 5 if `trilith build --refresh` would install newer packages.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Version to check, without the cluster and its options [default: the oldest one that a node runs]
    version: Option<String>,
    #[arg(hide = true)]
    one_more: Option<String>,
    #[command(flatten)]
    cluster: ClusterOption,
    /// Folder of the releases, or with the output of `trilith build`
    #[arg(long, value_name = "DIR", default_value = "target/image")]
    releases: PathBuf,
    /// Tools tree, which has Debian's keys and the mirror of the build
    /// [default: target/tools of the repository]
    #[arg(long, value_name = "DIR")]
    tools: Option<PathBuf>,
    /// Print JSON, with all packages and CVE names.
    #[arg(long)]
    json: bool,
    /// File with the operator certificate and its key [default: operator.pem
    /// beside the cluster file, else the read-only certificate in the secrets
    /// file]
    #[arg(long, value_name = "FILE")]
    operator: Option<PathBuf>,
    /// IP address of a coordinator, if it differs from the one in the cluster
    /// file.
    #[arg(long, value_name = "IP")]
    address: Option<IpAddr>,
    #[command(flatten)]
    access: Access,
}

/// Runs the command.
pub(super) fn run(options: &Options) -> Result<Exit> {
    let version = match options.version()? {
        Ok(version) => version,
        Err(exit) => return Ok(exit),
    };
    let report = check(&options.releases, &version, options.tools.as_deref())?;
    let text = if options.json {
        serde_json::to_string_pretty(&report)?
    } else if report.is_outdated() {
        format!("{}\nto install them, run `trilith upgrade --build`", report.text())
    } else {
        report.text()
    };
    config::print(&format!("{text}\n"))?;
    Ok(if report.is_outdated() { Exit::Outdated } else { Exit::Ok })
}

impl Options {
    /// Returns the version to check. Only without an argument does it ask the cluster.
    fn version(&self) -> Result<Result<Version, Exit>> {
        let given = self.cluster.with_optional(self.version.as_ref(), self.one_more.as_ref());
        let file = match given {
            Ok((file, None)) => file,
            Ok((_, Some(text))) => {
                return Ok(text.parse::<Version>().map_err(|it| exit::usage(&it.to_string())));
            }
            Err(reason) => return Ok(Err(exit::usage(&reason))),
        };
        let cluster = match Cluster::read(&file)? {
            Ok(cluster) => cluster,
            Err(exit) => return Ok(Err(exit)),
        };
        let operator = credential(&file, self.operator.as_deref(), (&cluster, &self.access))?;
        let running = upgrade::oldest_running(&cluster, operator, self.address);
        let (version, hashes) =
            running.context("cannot ask for the running release; name a version instead")?;
        package_list::ensure_build(&self.releases, &version, &hashes)?;
        Ok(Ok(version))
    }
}

/// Compares a version in a folder of releases or builds with the archive of a tools tree.
pub(crate) fn check(folder: &Path, version: &Version, tools: Option<&Path>) -> Result<Report> {
    let packages = package_list::read(folder, version, Packages::parse)
        .context("cannot read the packages of the release; --releases names their folder")?;
    let variant = package_list::variant(folder, version)?;
    let tools = Tools::existing(tools, folder)?;

    let progress = Progress::start();
    progress.step("Debian's indexes");
    let archive = Archive::open(&tools, variant)?;
    let indexes = archive.indexes(variant.debian).context("cannot read Debian's indexes")?;
    let (sources, unchecked) = sources::compare(&packages, &indexes);
    let sources = sources.into_iter().filter(|it| it.is_outdated() || known::concerns(it));
    let sources: Vec<_> = sources.collect();
    progress.step(&format!("changelogs of {} source packages", sources.len()));
    let with_changelog = |source| (changelog(&archive, &source), source);
    let sources: Vec<_> = sources.into_iter().map(with_changelog).collect();
    Ok(Report::new((version.clone(), &packages), &sources, unchecked))
}

/// Reads the changelog of a source package. Without it, the update is reported without CVE names.
fn changelog(archive: &Archive, source: &Source<'_>) -> Option<Changelog> {
    match source.carriers().find_map(|offer| archive.changelog(offer).transpose())? {
        Ok(text) => Some(Changelog::parse(&text)),
        Err(error) => {
            exit::note(&format!("cannot read the changelog of {}: {error:#}", source.name));
            None
        }
    }
}

#[cfg(test)]
mod tests;
