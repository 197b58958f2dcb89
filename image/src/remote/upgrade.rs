//! `trilith upgrade`: starts, changes and follows a rollout.

mod majors; // upgrades of Ceph and Postgres to another major version
mod news; // the lines that follow a rollout
mod oldest; // refuses a cluster whose release is too old
mod packages; // packages that change between two releases
mod routine; // `--build` and `--download`
mod upload; // sends a release to the coordinators
mod way; // the connection to the coordinators

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow};
use clap::Args;
use trilith_cluster::rollout::command::{Command, Operator, command};
use trilith_cluster::rollout::majors::Service;
use trilith_cluster::rollout::node_report::Work;
use trilith_cluster::rollout::{Next, Request, RequestState, View, next, order};
use trilith_config::cluster_file::Config;
use trilith_config::secrets::Secret;
use trilith_lifecycle::update::fixes::{self, Fixes};
use trilith_lifecycle::update::source::TIMESTAMP;
use trilith_node::render::rollout::settings::PATH;
use trilith_types::names::{NodeId, RootHash, Source};
use trilith_types::version::Version;

use self::upload::Upload;
use self::way::Way;
use super::node::credential;
use crate::cluster::{Access, Cluster, ClusterOption, config, nodes};
use crate::exit::{self, Exit};
use crate::release::download::Publication;
use crate::release::{RELEASES, channel, package_list};

/// The word for the newest release in the cluster's channel, in place of a version.
const LATEST: &str = "latest";

/// The state that was printed last for the rollout and for each node, by name.
type Shown = BTreeMap<String, String>;

/// Upgrade all nodes to a release, one at a time, or show the rollout.
///
/// A rollout copies the release to the free slot of every node. Then the nodes
/// restart one after the other: hypervisors first, then coordinators, and those
/// that lead a service last. A node restarts only while ZooKeeper, Ceph and
/// Patroni stay safe without it, and after its VMs have moved to other nodes. If
/// the release fails on a node, the rollout stops.
///
/// With --build, the command first looks for Debian's fixes, and builds and
/// publishes a release with them; a new version is built in any case. Run it as
/// root where you have run `trilith build`, and again after an interruption.
/// With --download, it downloads the newest release instead, and needs no root.
/// Your own keys sign the release in both cases.
///
/// Starting or changing a rollout needs a certificate of `trilith cluster
/// operator --admin`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Version to upgrade to; `latest` is the newest release in the channel of
    /// the cluster (`update.channel`) [default: none, show the rollout]
    version: Option<String>,
    #[arg(hide = true)]
    one_more: Option<String>,
    #[command(flatten)]
    cluster: ClusterOption,
    #[command(flatten)]
    what: What,
    /// Upgrade `ceph` or `postgresql` to the newer major version in the running
    /// release (see docs/guides/major-versions.md).
    #[arg(long, value_name = "SERVICE", value_parser = majors::service)]
    #[arg(conflicts_with_all = ["pause", "resume", "releases", "build", "download"])]
    major: Option<Service>,
    /// With --major: do not ask before a step that cannot be undone.
    #[arg(long, requires = "major")]
    yes: bool,
    /// Try again on nodes where this version has failed.
    #[arg(long, requires = "version", conflicts_with_all = ["build", "download"])]
    again: bool,
    /// Leave out the node with this ID or name, and do not wait for it; may be
    /// repeated.
    #[arg(long, value_name = "NODE", value_delimiter = ',')]
    without: Vec<String>,
    /// Folder of the releases: --build and --download add to it, --plan lists the major
    /// versions and the packages that change, and a cluster without a web server
    /// gets the release from there [default: releases beside the cluster file]
    #[arg(long, value_name = "DIR")]
    releases: Option<PathBuf>,
    #[command(flatten)]
    routine: routine::BuildOptions,
    #[command(flatten)]
    publication: Publication,
    /// Return at once instead of following the rollout to its end.
    #[arg(long)]
    detach: bool,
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

/// What to do instead of starting a rollout at once.
#[expect(
    clippy::struct_excessive_bools,
    reason = "flags of a command line, of which one at most is given"
)]
#[derive(Debug, Args)]
#[group(multiple = false)]
struct What {
    /// Build and publish a release with Debian's newest packages, and upgrade to it.
    #[arg(long, group = "new_release")]
    build: bool,
    /// Download and publish the newest release, and upgrade to it.
    #[arg(long, group = "new_release")]
    download: bool,
    /// Show the order of the nodes and the reasons why they cannot restart now;
    /// change nothing.
    #[arg(long)]
    plan: bool,
    /// Pause the rollout. A node that is restarting completes its upgrade.
    #[arg(long)]
    pause: bool,
    /// Continue a rollout that is paused, or that VMs have stopped.
    #[arg(long)]
    resume: bool,
    /// End the rollout. Nodes that run the new release keep it.
    #[arg(long)]
    abort: bool,
    /// With --major postgresql: return to the database from before its upgrade.
    #[arg(long, requires = "major")]
    back: bool,
    /// With --major postgresql: remove the database from before its upgrade.
    #[arg(long, requires = "major")]
    confirm: bool,
}

/// Runs the command.
pub(crate) fn run(options: &Options) -> Result<Exit> {
    let (file, said) = match options.command() {
        Ok(given) => given,
        Err(reason) => return Ok(exit::usage(&reason)),
    };
    let cluster = match Cluster::read(&file)? {
        Ok(cluster) => cluster,
        Err(exit) => return Ok(exit),
    };
    let without = match left_out(&options.without, &cluster.config, &file) {
        Ok(without) => without,
        Err(reason) => return Ok(exit::usage(&reason)),
    };
    if options.what.build || options.what.download {
        let wanted = match &said {
            Some(Command::Upgrade { version, .. }) if version.as_str() != LATEST => Some(version),
            _ => None,
        };
        return routine::run(options, (&file, &cluster), wanted, &without);
    }
    let told = options.operator.as_deref();
    let operator = credential(&file, told, (&cluster, &options.access))?;
    let releases = options.releases(&file);
    let said = said.map(|said| resolved(said, without, (&cluster, &releases))).transpose()?;
    let mut way = Way::new(&cluster, operator, options.address);
    if let Some(service) = options.major {
        return majors::run(&mut way, service, options);
    }
    if matches!(said, Some(Command::Upgrade { .. })) {
        let view = way.view()?;
        oldest::check(&way, &view)?;
    }
    if options.what.plan {
        let Some(said) = said else { return Ok(exit::usage("--plan needs a version")) };
        let is_used = options.releases.is_some() || (is_own_source(&cluster) && releases.is_dir());
        return plan(&way.view()?, &said, is_used.then_some(&releases));
    }
    let shows_once = options.detach && said.is_none();
    let mut shown = Shown::new();
    if let Some(said) = said {
        provide(&mut way, &said, &releases)?;
        send(&mut way, &said, &mut shown)?;
    }
    if shows_once {
        show(&way.view()?, &mut shown)?;
    }
    if options.detach { Ok(Exit::Ok) } else { follow(&mut way, shown) }
}

/// Whether the nodes get their releases from the coordinators.
fn is_own_source(cluster: &Cluster) -> bool {
    cluster.config.settings.update.as_ref().is_some_and(|it| it.source == Source::Cluster)
}

/// Sends the release that a command needs to a cluster that is its own source. A rollout can be continued from a computer
/// without the folder, because the cluster has its release.
fn provide(way: &mut Way<'_>, said: &Command, releases: &Path) -> Result<()> {
    if !is_own_source(way.cluster) || matches!(said, Command::Pause | Command::Abort) {
        return Ok(());
    }
    let view = way.view()?;
    // Before the upload, which would replace the release of a rollout that is under way.
    let version = requested(&view, said)?.version;
    let is_known = view.request.as_ref().is_some_and(|it| it.version == version);
    if is_known && !releases.join(TIMESTAMP).exists() {
        return Ok(());
    }
    Upload::new(way, &view, releases, &version)?.send(way)
}

/// Returns the request that a command would make, or the cluster's refusal.
fn requested(view: &View, said: &Command) -> Result<Request> {
    command(view, said, Operator { who: "you".into(), at: 0 })
        .map_err(|refusal| anyhow!("{refusal}"))
}

/// Gives the result of a check for Debian's fixes to the coordinators, for the status. A failure is only noted.
fn note_fixes(way: &Way<'_>, fixes: &Fixes) {
    if let Err(error) = way.tell_all(|_, agent| agent.say(fixes::PATH, fixes).map(drop)) {
        exit::note(&format!("the status of the cluster will not show this result: {error:#}"));
    }
}

/// Like [`note_fixes`], for other commands.
pub(crate) fn tell_fixes(
    cluster: &Cluster,
    operator: Secret,
    address: Option<IpAddr>,
    fixes: &Fixes,
) {
    note_fixes(&Way::new(cluster, operator, address), fixes);
}

/// Sends a command to the cluster, and prints its result.
fn send(way: &mut Way<'_>, said: &Command, shown: &mut Shown) -> Result<()> {
    let request: Request = serde_json::from_slice(&way.ask(|agent| agent.say(PATH, said))?)?;
    config::print(&accepted(&request, shown))
}

/// The line for a request that the cluster has accepted. Following the rollout does not repeat it.
fn accepted(request: &Request, shown: &mut Shown) -> String {
    shown.insert("rollout".into(), describe(request));
    format!("rollout: {}\n", describe(request))
}

/// Adds what follows from the cluster file to an upgrade: the nodes to leave out, and the version that `latest` stands
/// for.
fn resolved(
    said: Command,
    without: BTreeSet<NodeId>,
    places: (&Cluster, &Path),
) -> Result<Command> {
    match said {
        Command::Upgrade { version, again, without: _ } => {
            let version = if version.as_str() == LATEST { newest(places)? } else { version };
            Ok(Command::Upgrade { version, again, without })
        }
        said => Ok(said),
    }
}

/// Returns the newest release in the cluster's channel, and prints which one that is.
fn newest((cluster, releases): (&Cluster, &Path)) -> Result<Version> {
    let update = cluster.config.settings.update.as_ref();
    let update = update
        .context("the cluster file has no `update`, which names the source of the releases")?;
    let version = channel::newest(update, releases)?;
    exit::note(&format!("the newest release in {} is {version}", update.channel));
    Ok(version)
}

/// Returns the oldest release that a node runs, or has run when it last reported, and its root hashes on these nodes.
pub(crate) fn oldest_running(
    cluster: &Cluster,
    operator: Secret,
    address: Option<IpAddr>,
) -> Result<(Version, Vec<RootHash>)> {
    let view = Way::new(cluster, operator, address).view()?;
    for node in view.nodes.values().filter(|node| node.report.is_none()) {
        exit::note(&format!("{} has never reported its release, and is left out", node.name));
    }
    let reports = || view.nodes.values().filter_map(|node| node.report.as_ref());
    let oldest = reports().map(|it| &it.running).min();
    let oldest = oldest.context("no node has reported its release yet")?;
    let hashes = reports().filter(|it| it.running == *oldest).filter_map(|it| it.root_hash.clone());
    Ok((oldest.clone(), hashes.collect()))
}

/// Returns the IDs of the nodes that `--without` names. An ID need not be in the cluster file: the cluster may still
/// have a node that was removed there.
fn left_out(given: &[String], config: &Config, file: &Path) -> Result<BTreeSet<NodeId>, String> {
    let id = |node: &String| match node.trim().parse::<u16>() {
        Ok(id) => NodeId::try_from(id).map_err(|error| error.to_string()),
        Err(_) => nodes::find(config, file, node).map(|node| node.id),
    };
    given.iter().map(id).collect()
}

impl Options {
    /// Returns the folder of the releases for this cluster file.
    fn releases(&self, file: &Path) -> PathBuf {
        self.releases.clone().unwrap_or_else(|| file.with_file_name(RELEASES))
    }

    /// Returns the cluster file and the command for the cluster. Without a command, `trilith upgrade` only shows the
    /// rollout.
    fn command(&self) -> Result<(PathBuf, Option<Command>), String> {
        let (version, one_more) = (self.version.as_ref(), self.one_more.as_ref());
        let (file, version) = self.cluster.with_optional(version, one_more)?;
        let version = version.map(|text| text.parse::<Version>());
        let version = version.transpose().map_err(|error| error.to_string())?;
        Ok((file, self.change(version)?))
    }

    fn change(&self, version: Option<Version>) -> Result<Option<Command>, String> {
        let What { build, download, plan, pause, resume, abort, .. } = self.what;
        let is_routine = build || download;
        if self.publication.is_named() && !download {
            return Err("--from and --trust need --download".to_owned());
        }
        if self.releases.is_some() && version.is_none() && !(plan || is_routine || resume) {
            return Err("--releases needs a version, --build, --download or --resume".to_owned());
        }
        if self.major.is_some() && version.is_some() {
            return Err("--major uses the running release: leave out the version".to_owned());
        }
        let other = [(pause, Command::Pause), (resume, Command::Resume), (abort, Command::Abort)];
        let other = other.into_iter().find(|(given, _)| *given).map(|(_, said)| said);
        match (version, other) {
            (Some(_), Some(said)) => {
                Err(format!("--{said} changes the present rollout: leave out the version"))
            }
            (None, _) if self.again || !(self.without.is_empty() || is_routine) => {
                Err("--again and --without need a version".to_owned())
            }
            (None, other) => Ok(other),
            // `resolved` adds the nodes to leave out.
            (Some(version), None) => {
                let without = BTreeSet::new();
                Ok(Some(Command::Upgrade { version, again: self.again, without }))
            }
        }
    }
}

/// Prints the order of the nodes with the reasons, and the packages that change.
fn plan(view: &View, said: &Command, releases: Option<&Path>) -> Result<Exit> {
    let request = requested(view, said)?;
    let mut text = String::new();
    let view = View { request: Some(request.clone()), ..view.clone() };
    for (number, place) in order(&view).iter().enumerate() {
        let name = view.nodes.get(&place.node).map(|member| member.name.to_string());
        let name = name.unwrap_or_else(|| place.node.to_string());
        writeln!(text, "{}. {name}: {}", number + 1, place.why)?;
        for reason in &place.against {
            writeln!(text, "   cannot restart now: {reason}")?;
        }
        let vms = || view.health.vms.get(&place.node).into_iter();
        for (name, why) in vms().flat_map(|vms| &vms.restarts) {
            writeln!(text, "   restarts {name}, which cannot move: {why}")?;
        }
        for rule in vms().flat_map(|vms| &vms.broken) {
            writeln!(text, "   breaks a rule: {rule}")?;
        }
    }
    if let Some(folder) = releases {
        let meant = view.nodes.iter().filter(|(id, _)| !request.without.contains(id));
        let reports = meant.filter_map(|(_, member)| member.report.as_ref());
        let running: BTreeSet<&Version> = reports
            .map(|report| &report.running)
            .filter(|version| **version != request.version)
            .collect();
        for from in running {
            if !package_list::has(folder, from) {
                exit::note(&format!("{} has no package list of {from}", folder.display()));
                continue;
            }
            text += &packages::changes(folder, from, &request.version)?;
            text += &packages::majors(&view, folder, from, &request.version)?;
        }
    } else {
        exit::note("--releases DIR adds the major versions and the packages that change");
    }
    config::print(&text)?;
    Ok(Exit::Ok)
}

fn describe(request: &Request) -> String {
    let state = match request.state {
        RequestState::Running => "is running",
        RequestState::Paused => "is paused",
        RequestState::Aborted => "is aborted",
    };
    format!("the upgrade to {} {state} ({})", request.version, request.who)
}

/// Prints changes until the rollout is complete, has failed, or was paused or aborted.
fn follow(way: &mut Way<'_>, mut shown: Shown) -> Result<Exit> {
    let mut major = None;
    let exit = way.watch(|view| {
        major = view.majors.under_way();
        if major.is_some() { Ok(Some(Exit::Ok)) } else { show(view, &mut shown) }
    })?;
    major.map_or(Ok(exit), |service| majors::follow(way, service))
}

/// Prints what has changed since the last time. Returns the exit code if the rollout has ended.
fn show(view: &View, shown: &mut Shown) -> Result<Option<Exit>> {
    let (mut text, ended) = changes(view, shown);
    for service in Service::ALL.into_iter().filter(|_| ended.is_some()) {
        text.extend(majors::summary(view, service).map(|it| format!("{service}: {it}\n")));
    }
    config::print(&text)?;
    Ok(ended)
}

fn changes(view: &View, shown: &mut Shown) -> (String, Option<Exit>) {
    let Some(request) = &view.request else {
        return ("there is no rollout\n".into(), Some(Exit::Ok));
    };
    let mut changed = Vec::new();
    let mut say = |name: &str, what: String| {
        if shown.get(name) != Some(&what) {
            changed.push((name.to_owned(), what.clone()));
        }
        shown.insert(name.to_owned(), what);
    };
    say("rollout", describe(request));
    for (id, member) in &view.nodes {
        let what = match (&member.silent, &member.report) {
            (Some(silent), _) => format!("does not report: {}", silent.why),
            (None, Some(report)) => {
                let trouble = report.trouble.as_ref().map(|it| format!("; trouble: {it}"));
                let trouble = trouble.unwrap_or_default();
                let far = match &report.moving {
                    Work::Busy(how_far) => format!(" ({how_far})"),
                    Work::Idle | Work::Refused(_) => String::new(),
                };
                format!("runs {}, {}{far}{trouble}", report.running, next(*id, view))
            }
            (None, None) => "has not reported yet".into(),
        };
        say(member.name.as_str(), what);
    }
    if view.is_over(request) {
        say("rollout", format!("all nodes run {}", request.version));
        return (news::text(&changed), Some(Exit::Ok));
    }
    let halted = view.nodes.keys().any(|id| matches!(next(*id, view), Next::Halted(_)));
    let ended = halted || request.state != RequestState::Running;
    let exit = if halted { Exit::Failed } else { Exit::Ok };
    (news::text(&changed), (ended && view.upgrading.is_none()).then_some(exit))
}

#[cfg(test)]
mod tests {
    use trilith_config::cluster_file;
    use trilith_types::yaml;

    use super::*;

    #[test]
    fn nodes_are_left_out_by_id_or_name() {
        let homelab = include_str!("../../../tests/clusters/valid/homelab.yaml");
        let config = cluster_file::load(homelab).unwrap();
        let left_out = |node: &str| {
            let nodes = left_out(&[node.to_owned()], &config, Path::new("cluster.yaml"))?;
            Ok::<Vec<u16>, String>(nodes.into_iter().map(Into::into).collect())
        };
        assert_eq!(left_out("hv3"), Ok(vec![3]));
        assert_eq!(left_out("2"), Ok(vec![2]));
        // The cluster can have a node that is no longer in the file.
        assert_eq!(left_out("9"), Ok(vec![9]));
        assert!(left_out("0").is_err() && left_out("hv9").is_err());
    }

    #[test]
    fn the_rollout_is_shown_once_and_then_its_changes() {
        let mut view: View = yaml::from_str(
            "wish: {number: 1, version: '2', state: paused, who: 'admin:alice', at: 0}\n\
             nodes:\n  1: {name: n1, silent: {why: its session is over, seconds: 9}}\n  2: {name: n2}\n",
        )
        .unwrap();
        let mut shown = BTreeMap::new();
        let expected = "rollout: the upgrade to 2 is paused (admin:alice)\n\
                        n1: does not report: its session is over\nn2: has not reported yet\n";
        assert_eq!(changes(&view, &mut shown), (expected.into(), Some(Exit::Ok)));
        view.nodes.values_mut().for_each(|member| member.silent = None);
        assert_eq!(changes(&view, &mut shown).0, "n1: has not reported yet\n");

        let mut shown = Shown::new();
        let first = accepted(view.request.as_ref().unwrap(), &mut shown);
        assert_eq!(first, "rollout: the upgrade to 2 is paused (admin:alice)\n");
        assert!(changes(&view, &mut shown).0.starts_with("n1: "));
    }
}
