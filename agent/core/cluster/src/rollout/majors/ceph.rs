//! Upgrades Ceph to another major version: all monitors, all managers, the OSDs of one node after the other, and then
//! `require-osd-release`.
//!
//! A daemon counts as upgraded when the monitors have seen it start with the new version. Only the first one that is not may
//! restart, so no lock is needed, and a daemon that fails with the new version stops the upgrade.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use trilith_lifecycle::versions::{Daemon, Major, Setup, State};
use trilith_node::ceph::pools::answer::Reply;
use trilith_types::names::{NodeId, NodeName};
use trilith_types::problem::{Problem, problem};

use super::{Action, Majors, Progress, Step, coordinators, name};
use crate::rollout::monitors::{AnswerError, answer};
use crate::rollout::{Hours, View, safety};

/// An upgrade of Ceph.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Upgrade {
    /// The new version.
    pub to: Major,
    /// The progress.
    pub phase: Phase,
}

/// The progress of an [`Upgrade`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// Daemons restart.
    Running,
    /// No further daemon restarts.
    Aborted,
    /// Ceph accepts no older OSDs.
    Done,
}

/// The versions with which the daemons have last started, from the monitors.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Versions {
    /// The oldest version of each kind of daemon on each node that has one.
    pub daemons: BTreeMap<Daemon, BTreeMap<NodeId, Major>>,
    /// The names of these versions, such as `reef`.
    pub names: BTreeMap<Major, String>,
}

/// An entry in an answer to `… metadata`. An OSD that has never started has only its number.
#[derive(Deserialize)]
struct Metadata {
    name: Option<String>,
    id: Option<u64>,
    ceph_version_short: Option<String>,
    ceph_release: Option<String>,
}

impl Versions {
    /// The questions to the monitors.
    pub fn questions() -> [Value; 3] {
        Daemon::ALL
            .map(|it| json!({ "prefix": format!("{} metadata", it.name()), "format": "json" }))
    }

    /// Reads the answers, given the IDs of the nodes and their OSDs.
    ///
    /// # Errors
    /// An answer is missing, refused or unreadable.
    pub fn read(
        replies: Vec<Reply>,
        names: &BTreeMap<NodeName, NodeId>,
        osds: &BTreeMap<NodeId, BTreeSet<u64>>,
    ) -> Result<Self, AnswerError> {
        let hosts = osds.iter().flat_map(|(node, own)| own.iter().map(move |osd| (*osd, *node)));
        let hosts: BTreeMap<u64, NodeId> = hosts.collect();
        let facts = |it: Metadata| {
            let node = match it.id {
                Some(osd) => hosts.get(&osd),
                None => names.get(&NodeName::try_from(it.name?).ok()?),
            };
            let version: Major = it.ceph_version_short?.split('.').next()?.parse().ok()?;
            Some((*node?, version, it.ceph_release?))
        };
        let (mut versions, mut replies) = (Self::default(), replies.into_iter());
        for daemon in Daemon::ALL {
            let entries: Vec<Metadata> = answer(replies.next())?;
            for (node, version, name) in entries.into_iter().filter_map(facts) {
                let oldest =
                    versions.daemons.entry(daemon).or_default().entry(node).or_insert(version);
                *oldest = version.min(*oldest);
                versions.names.insert(version, name);
            }
        }
        Ok(versions)
    }

    /// The daemons that do not run a version yet, in the order of their restarts. A monitor or manager that is missing may have
    /// failed with the new version.
    fn behind(&self, view: &View, to: Major) -> Vec<(Daemon, NodeId)> {
        let is_behind = |(daemon, id): &(Daemon, NodeId)| {
            let is_expected = view.member(*id).is_some_and(|it| match daemon {
                Daemon::Mon => it.coordinator,
                Daemon::Mgr => it.is_full_coordinator(),
                Daemon::Osd => false,
            });
            let version = self.daemons.get(daemon).and_then(|nodes| nodes.get(id));
            version.map_or(is_expected, |version| *version < to)
        };
        let on_all_nodes = |daemon| view.nodes.keys().map(move |id| (daemon, *id));
        Daemon::ALL.into_iter().flat_map(on_all_nodes).filter(is_behind).collect()
    }
}

/// The command for [`Action::RequireOsds`].
pub fn require(release: &str) -> Value {
    // Without this, Ceph refuses the command in a cluster without OSDs.
    json!({ "prefix": "osd require-osd-release", "release": release, "yes_i_really_mean_it": true })
}

fn versions(view: &View) -> Option<&Versions> {
    view.health.ceph.as_ref()?.versions.as_ref()
}

/// The reasons against the restart of a daemon.
fn against(view: &View, (daemon, node): (Daemon, NodeId)) -> Vec<Problem> {
    let mut reasons = safety::against_daemon(view, daemon, node);
    if let Hours::Closed(why) = &view.hours {
        reasons.push(problem("window", why.clone()));
    }
    if let Some(upgrading) = &view.upgrading {
        reasons.push(problem(&name(view, upgrading.node), "gets a new release".into()));
    }
    if view.silence(node).is_some() {
        reasons.push(problem(&name(view, node), "does not answer".into()));
    }
    reasons
}

/// The last step, on a coordinator.
pub(super) fn advance(me: NodeId, view: &View) -> Option<Step> {
    let upgrade = view.majors.ceph.filter(|it| it.phase == Phase::Running)?;
    coordinators(view).find(|(id, _)| *id == me)?;
    let versions = versions(view).filter(|it| it.behind(view, upgrade.to).is_empty())?;
    let action = Action::RequireOsds(versions.names.get(&upgrade.to)?.clone());
    let ceph = Some(Upgrade { phase: Phase::Done, ..upgrade });
    Some(Step::Advance(Some(action), Majors { ceph, ..view.majors.clone() }))
}

/// This setup with the versions of Ceph that the node should run now.
pub(super) fn setup(me: NodeId, view: &View, own: &State, setup: Setup) -> Setup {
    // A restart that has begun may have changed the data.
    let begun = own.pending.unwrap_or(setup);
    let setup =
        Daemon::ALL.into_iter().fold(setup, |it, daemon| it.with(daemon, begun.ceph(daemon)));
    let upgrade = view.majors.ceph.filter(|it| own.installed.ceph.contains(&it.to));
    match upgrade {
        // Also for the daemons that this node may get later.
        Some(Upgrade { to, phase: Phase::Done }) => {
            Daemon::ALL.into_iter().fold(setup, |it, daemon| it.with(daemon, to))
        }
        Some(Upgrade { to, phase: Phase::Running }) => {
            let first = versions(view).and_then(|it| it.behind(view, to).first().copied());
            let due = first.filter(|first| first.1 == me && against(view, *first).is_empty());
            due.map_or(setup, |(daemon, _)| setup.with(daemon, to))
        }
        Some(Upgrade { phase: Phase::Aborted, .. }) | None => setup,
    }
}

pub(super) fn progress(view: &View, upgrade: Upgrade) -> Progress {
    let to = upgrade.to;
    let behind = versions(view).map(|it| it.behind(view, to));
    let doing = match (upgrade.phase, behind.as_deref()) {
        (Phase::Done, _) => return Progress::Done(format!("runs {to}")),
        (Phase::Aborted, _) => {
            return Progress::Stopped(format!(
                "the upgrade to {to} is aborted; `trilith upgrade --major ceph` continues it"
            ));
        }
        (Phase::Running, None) => "waits for an answer of the monitors".into(),
        (Phase::Running, Some([])) => "sets require-osd-release".into(),
        (Phase::Running, Some([first @ (daemon, node), rest @ ..])) => {
            let has_begun =
                view.member(*node).is_some_and(|it| super::setup(it).ceph(*daemon) >= to);
            let reasons: Vec<String> =
                against(view, *first).iter().map(Problem::to_string).collect();
            let object =
                format!("the {daemon} on {} ({} more to follow)", name(view, *node), rest.len());
            if has_begun || reasons.is_empty() {
                format!("waits for the start of {object}")
            } else {
                format!("cannot restart {object} yet: {}", reasons.join("; "))
            }
        }
    };
    Progress::Running(format!("to {to}: {doing}"))
}
