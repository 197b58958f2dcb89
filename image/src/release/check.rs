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
use trilith_common::tools::Tools;
use trilith_lifecycle::packages::Packages;
use trilith_types::version::Version;

use self::archive::Archive;
use self::changelog::Changelog;
use self::report::Report;
use self::sources::Source;
use super::{RELEASES, package_list};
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
///
/// Without a version and with an admin certificate, the cluster keeps the result,
/// and reports security fixes in its status and as an alert.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Version to check, without the cluster and its options [default: the oldest one that a node runs]
    version: Option<String>,
    #[arg(hide = true)]
    one_more: Option<String>,
    #[command(flatten)]
    cluster: ClusterOption,
    /// Folder of the releases, or with the output of `trilith build`
    /// [default: releases beside the cluster file if it has the version, else
    /// target/image]
    #[arg(long, value_name = "DIR")]
    releases: Option<PathBuf>,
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
    let given = options.cluster.with_optional(options.version.as_ref(), options.one_more.as_ref());
    let report = match given.map(|(file, text)| (file, text.map(|it| it.parse::<Version>()))) {
        Err(reason) => return Ok(exit::usage(&reason)),
        Ok((_, Some(Err(reason)))) => return Ok(exit::usage(&reason.to_string())),
        Ok((file, Some(Ok(version)))) => {
            check(&options.folder(&file, &version), &version, options.tools.as_deref())?
        }
        Ok((file, None)) => match Cluster::read(&file)? {
            Ok(cluster) => options.check_cluster(&file, &cluster)?,
            Err(exit) => return Ok(exit),
        },
    };
    let text = if options.json {
        serde_json::to_string_pretty(&report)?
    } else if report.is_outdated() {
        format!(
            "{}\nto install them, run `trilith upgrade` with --build or --download",
            report.text()
        )
    } else {
        report.text()
    };
    config::print(&format!("{text}\n"))?;
    Ok(if report.is_outdated() { Exit::Outdated } else { Exit::Ok })
}

impl Options {
    /// Checks the oldest release that a node runs, and gives the result to the cluster.
    fn check_cluster(&self, file: &Path, cluster: &Cluster) -> Result<Report> {
        let operator = credential(file, self.operator.as_deref(), (cluster, &self.access))?;
        let running = upgrade::oldest_running(cluster, operator.clone(), self.address);
        let (version, hashes) =
            running.context("cannot ask for the running release; name a version instead")?;
        let folder = self.folder(file, &version);
        package_list::ensure_build(&folder, &version, &hashes)?;
        let report = check(&folder, &version, self.tools.as_deref())?;
        upgrade::tell_fixes(cluster, operator, self.address, &report.fixes());
        Ok(report)
    }

    /// Returns the folder with the package list of a version.
    fn folder(&self, file: &Path, version: &Version) -> PathBuf {
        let published = file.with_file_name(RELEASES);
        let has_it = package_list::read(&published, version, Packages::parse).is_ok();
        self.releases
            .clone()
            .or(has_it.then_some(published))
            .unwrap_or_else(|| "target/image".into())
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
    let (sources, unchecked) = sources::compare(&packages, variant.debian, &indexes);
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
