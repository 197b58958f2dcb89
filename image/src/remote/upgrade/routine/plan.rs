//! The decisions of `trilith upgrade --build` and `--download`. They follow from the cluster and the folder of releases
//! alone, so the command continues after any interruption.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail, ensure};
use trilith_cluster::rollout::command::Refusal;
use trilith_cluster::rollout::node_report::NodeReport;
use trilith_cluster::rollout::{RequestState, View};
use trilith_common::builds::{Origin, Variant};
use trilith_lifecycle::packages::{Change, Packages, compare};
use trilith_types::names::{Channel, NodeId, NodeName, RootHash};
use trilith_types::utc;
use trilith_types::version::Version;

use crate::release::publisher::Published;

/// The state of the cluster and of its releases.
pub(super) struct Facts<'a> {
    pub(super) view: &'a View,
    /// The nodes that are left out.
    pub(super) without: &'a BTreeSet<NodeId>,
    pub(super) channel: &'a Channel,
    pub(super) published: Vec<Published>,
}

/// A running build: its version, and its root hash if the node reports that.
pub(super) type Build<'a> = (&'a Version, Option<&'a RootHash>);

/// The first step of the command.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Course {
    /// Follow the unfinished rollout to this release.
    Follow(Version),
    /// Start a rollout to this published release.
    RollOut(Version),
    /// Build or download this version.
    Build(Version),
    /// Compare this release with Debian's archive, or with the download.
    Check(Version),
}

/// The inputs of a build, as far as its package list and its SBOM show them.
#[derive(Debug, Clone)]
pub(super) struct Recipe {
    pub(super) version: Version,
    pub(super) variant: Variant,
    pub(super) origin: Origin,
    pub(super) packages: Packages,
}

impl<'a> Facts<'a> {
    /// Returns the last reports of the nodes that are not left out.
    fn reports(&self) -> impl Iterator<Item = (&'a NodeName, &'a NodeReport)> + use<'a> {
        let without = self.without;
        let members = self.view.nodes.iter().filter(move |(id, _)| !without.contains(id));
        members.filter_map(|(_, member)| Some((&member.name, member.report.as_ref()?)))
    }

    /// Returns the builds that these nodes run, each with its nodes.
    pub(super) fn builds(&self) -> Vec<(Build<'a>, Vec<&'a NodeName>)> {
        let mut builds: Vec<(Build<'a>, Vec<_>)> = Vec::new();
        for (name, report) in self.reports() {
            let build = (&report.running, report.root_hash.as_ref());
            match builds.iter_mut().find(|(other, _)| *other == build) {
                Some((_, nodes)) => nodes.push(name),
                None => builds.push((build, vec![name])),
            }
        }
        builds
    }

    /// Returns the oldest and the newest release that these nodes run.
    pub(super) fn running(&self) -> Result<[&'a Version; 2]> {
        let all = || self.reports().map(|(_, report)| &report.running);
        let both = all().min().zip(all().max()).context("no node has reported its release yet")?;
        Ok(both.into())
    }

    /// Decides what to do first. `wanted` is the version on the command line.
    pub(super) fn course(&self, wanted: Option<&Version>) -> Result<Course> {
        let unfinished = self.view.request.as_ref().filter(|it| !self.view.is_over(it));
        if let Some(request) = unfinished.filter(|it| it.state != RequestState::Aborted) {
            let version = request.version.clone();
            ensure!(request.state == RequestState::Running, Refusal::Paused(version));
            ensure!(wanted.is_none_or(|it| *it == version), Refusal::UnderWay(version));
            ensure!(
                self.without.is_subset(&request.without),
                "the rollout to {version} is under way: to leave out nodes, run `trilith upgrade {version} --without NODE`"
            );
            return Ok(Course::Follow(version));
        }
        if let Some(service) = self.view.majors.under_way() {
            bail!(Refusal::Major(service));
        }
        let [oldest, newest] = self.running()?;
        let Some(wanted) = wanted else {
            let is_foreign =
                |it: &Published| it.version == *newest && !it.channels.contains(self.channel);
            ensure!(
                oldest == newest || !self.published.iter().any(is_foreign),
                "some nodes run {newest} from another channel: upgrade the others to it by its version, or use --without"
            );
            let offered = self
                .published
                .iter()
                .filter(|it| it.is_whole && it.channels.contains(self.channel));
            return Ok(Course::Check(offered.map(|it| &it.version).fold(newest, Ord::max).clone()));
        };
        if let Some(release) = self.published.iter().find(|it| it.version == *wanted) {
            ensure!(release.is_whole, "the images of {wanted} are deleted: name a new version");
            return Ok(Course::RollOut(wanted.clone()));
        }
        ensure!(
            wanted > newest,
            "a node runs {newest} already: name a newer version than {wanted}"
        );
        Ok(Course::Build(wanted.clone()))
    }

    /// Whether a release that has Debian's newest packages needs a rollout. One that a person has aborted is not repeated.
    pub(super) fn needs_rollout(&self, version: &Version) -> Result<bool> {
        let [oldest, _] = self.running()?;
        let aborted = self.view.request.as_ref().filter(|it| it.state == RequestState::Aborted);
        ensure!(
            oldest >= version || aborted.is_none_or(|it| it.version != *version),
            "the rollout to {version} was aborted, and is not repeated by itself: `trilith upgrade {version}` starts it again"
        );
        Ok(oldest < version)
    }

    /// Whether to download the offered version. `base` is the newest release of the nodes and of their channel.
    pub(super) fn needs_download(&self, base: &Version, offered: &Version) -> Result<bool> {
        ensure!(
            offered >= base,
            "the download {offered} is older than this cluster's release {base}: wait for a newer one, or use --build"
        );
        // A server may have been installed from this download, on another computer.
        let is_published = self.published.iter().any(|it| it.version == *offered);
        Ok(offered > base || (!is_published && self.needs_rollout(base)?))
    }

    /// Checks that the oldest running release is published with its image.
    pub(super) fn check_rehearsal(&self) -> Result<()> {
        let [oldest, _] = self.running()?;
        ensure!(
            self.published.iter().any(|it| it.version == *oldest && it.is_whole),
            "the folder of releases has no image of the running release {oldest}: leave out --rehearse"
        );
        Ok(())
    }

    /// Returns the newest version that is in use, on a node or in any channel. Nodes also remember those of a lost folder.
    pub(super) fn newest(&self) -> Result<Version> {
        let [_, running] = self.running()?;
        let tried = self.reports().flat_map(|(_, report)| {
            report.failed.iter().map(|it| &it.version).chain(&report.staged)
        });
        let published = self.published.iter().map(|it| &it.version);
        Ok(tried.fold(running, Ord::max).max(published.fold(running, Ord::max)).clone())
    }

    /// Returns the releases whose large files are no longer needed: those of the cluster's channel except the newest `keep`,
    /// unless a node runs them or they are in another channel as well.
    pub(super) fn surplus(&self, keep: usize) -> BTreeSet<Version> {
        let reports = self.view.nodes.values().filter_map(|it| it.report.as_ref());
        let running: BTreeSet<_> = reports.map(|it| &it.running).collect();
        let own = self
            .published
            .iter()
            .rev()
            .filter(|it| it.is_whole && it.channels.contains(self.channel));
        let unused =
            own.skip(keep).filter(|it| it.channels.len() == 1 && !running.contains(&it.version));
        unused.map(|it| it.version.clone()).collect()
    }
}

/// Whether a rollout to this release has begun between two states of the cluster.
pub(super) fn has_begun(before: &View, after: &View, version: &Version) -> bool {
    let last = before.request.as_ref().map(|it| it.number);
    after.request.as_ref().is_some_and(|it| it.version == *version && Some(it.number) != last)
}

/// Returns the version after `newest`. It is `TODAY-1` if the site's versions are dates; else the last number grows.
pub(super) fn next_version(newest: &Version, today: &str) -> Result<Version> {
    let dated: Version = format!("{today}-1").parse()?;
    let year = newest
        .as_str()
        .split_once('.')
        .filter(|(it, _)| it.len() == 4 && it.parse::<u16>().is_ok());
    if year.is_some() && dated > *newest {
        return Ok(dated);
    }
    let counted = newest.as_str().rsplit_once('-');
    let counted = counted
        .and_then(|(start, number)| Some((start, number.parse::<u64>().ok()?.checked_add(1)?)));
    let (start, number) = counted.unwrap_or((newest.as_str(), 1));
    let next = format!("{start}-{number}").parse();
    next.with_context(|| format!("cannot derive a version from {newest}: name one"))
}

/// Checks that a build does not lose the operator's additions by mistake. `has_site` describes the release before it, and
/// `is_decided` means that the command line has --site or --no-site.
pub(super) fn check_site(base: &Version, has_site: Option<bool>, is_decided: bool) -> Result<()> {
    match has_site {
        _ if is_decided => Ok(()),
        Some(false) => Ok(()),
        Some(true) => bail!(
            "{base} has your own additions: name their folder with --site, or drop them with --no-site"
        ),
        None => bail!(
            "{base} does not record whether it was built with --site: add --site DIR or --no-site"
        ),
    }
}

/// Checks that a download does not give the version of a running build to another one. Rollouts compare only versions,
/// so the nodes would go on running different builds.
pub(super) fn check_one_build(running: Build<'_>, offered: (&Version, &RootHash)) -> Result<()> {
    let (version, hash) = running;
    ensure!(
        version != offered.0 || hash.is_none_or(|it| it == offered.1),
        "a node runs another build of {version} than the download: wait for a newer one, or use --build"
    );
    Ok(())
}

/// Checks that a download keeps what a build would keep of the present release. `drops_site` stands for --no-site.
pub(super) fn check_download(present: &Recipe, offered: &Recipe, drops_site: bool) -> Result<()> {
    let Recipe { version, variant, origin, packages } = present;
    match origin.has_site {
        _ if drops_site => {}
        Some(false) => {}
        Some(true) => bail!(
            "{version} has your own additions: keep them with --build and --site, or drop them with --no-site"
        ),
        None => bail!(
            "{version} does not record whether it was built with --site: use --build, or add --no-site"
        ),
    }
    let new = offered.variant;
    for (differs, what) in [
        (new.architecture != variant.architecture, "architecture"),
        (new.debian != variant.debian, "release of Debian"),
        (new.kernel != variant.kernel, "kind of kernel"),
    ] {
        ensure!(
            !differs,
            "the download has another {what} than {version}: use --build, or name another address with --from"
        );
    }
    ensure!(
        offered.origin.epoch >= origin.epoch,
        "Trilith's sources in the download are from {}, and those of {version} from {}: wait for a newer download, because \
         older programs may be unable to read the cluster's data",
        utc::format(offered.origin.epoch),
        utc::format(origin.epoch)
    );
    // A removed package does not count: no later download would bring it back.
    let is_older = |it: &Change| {
        it.from.as_ref().zip(it.to.as_ref()).is_some_and(|(from, to)| compare(from, to).is_gt())
    };
    if let Some(change) = packages.changes(&offered.packages).into_iter().find(is_older) {
        bail!(
            "the download has older packages than {version} and may lack its security fixes, such as {change}: wait for a \
             newer download, or use --build"
        );
    }
    Ok(())
}
