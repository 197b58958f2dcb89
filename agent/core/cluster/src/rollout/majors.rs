//! Upgrades of Ceph and Postgres to another major version. An operator begins them after a rollout has brought a release
//! with both versions to all nodes ([`trilith_lifecycle::versions`]).
//!
//! Their progress is one record in ZooKeeper, [`Majors`]. Each node derives its own setup from it, and each change of the
//! record checks its version. So the upgrade continues after any crash or power cut.

use std::fmt;

use serde::{Deserialize, Serialize};
use trilith_lifecycle::versions::{Setup, State};
use trilith_types::names::NodeId;

use super::{Member, View};

pub mod ceph; // monitors, managers, OSDs
pub mod command; // commands of operators
pub mod plan; // descriptions for `trilith upgrade --plan`
pub mod postgres; // pg_upgrade on the leader, and the way back
#[cfg(test)]
mod tests;

/// The last upgrade of each service.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Majors {
    /// That of Ceph.
    pub ceph: Option<ceph::Upgrade>,
    /// That of Postgres.
    pub postgresql: Option<postgres::Upgrade>,
}

/// A service whose major version is upgraded apart from the release.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Service {
    /// Ceph.
    Ceph,
    /// Postgres.
    Postgresql,
}

/// One change. Each may be repeated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Request this setup of the node.
    Request(Setup),
    /// Do the action, and if it succeeds, replace the record unless that has changed.
    Advance(Option<Action>, Majors),
}

/// An action that must succeed before an upgrade advances.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Ask Patroni whether this node leads right now. Reports may be seconds old.
    CheckLeader,
    /// Make Patroni accept only the database with this system identifier, and remove its notes about any other.
    Adopt(String),
    /// Make Ceph refuse OSDs that are older than the release of this name.
    RequireOsds(String),
}

/// The state of an upgrade, for people.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Progress {
    /// It is under way.
    Running(String),
    /// It is complete.
    Done(String),
    /// It has ended before that.
    Stopped(String),
}

/// The next step of this node; `None`: it has nothing to do now.
pub fn next(me: NodeId, view: &View) -> Option<Step> {
    let state = state(view.member(me)?)?;
    if let Some(step) = postgres::advance(me, view).or_else(|| ceph::advance(me, view)) {
        return Some(step);
    }
    let wanted = ceph::setup(me, view, state, postgres::setup(me, view, state));
    (wanted != state.setup || state.pending.is_some()).then_some(Step::Request(wanted))
}

/// The state of the last upgrade of a service; `None`: there was none.
pub fn progress(view: &View, service: Service) -> Option<Progress> {
    let progress = match service {
        Service::Ceph => ceph::progress(view, view.majors.ceph?),
        Service::Postgresql => postgres::progress(view, view.majors.postgresql.as_ref()?),
    };
    let Progress::Running(text) = progress else { return Some(progress) };
    let trouble = |member: &Member| {
        let why = state(member)?.failed.as_ref().or(member.report.as_ref()?.trouble.as_ref())?;
        Some(format!("; {}: {why}", member.name))
    };
    Some(Progress::Running(text + &view.nodes.values().filter_map(trouble).collect::<String>()))
}

impl Majors {
    /// The service whose upgrade is under way.
    pub fn under_way(&self) -> Option<Service> {
        let ceph = self.ceph.as_ref().filter(|it| it.phase == ceph::Phase::Running);
        let postgres = self.postgresql.as_ref().filter(|it| it.is_under_way());
        ceph.map(|_| Service::Ceph).or(postgres.map(|_| Service::Postgresql))
    }
}

impl Service {
    /// All services.
    pub const ALL: [Self; 2] = [Self::Postgresql, Self::Ceph];

    /// Its name on the command line and in the manifest of a release.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ceph => "ceph",
            Self::Postgresql => "postgresql",
        }
    }
}

/// The versions in a node's last report; `None`: its release reports none.
fn state(member: &Member) -> Option<&State> {
    member.report.as_ref()?.versions.as_ref()
}

/// The versions that a node runs.
fn setup(member: &Member) -> Setup {
    state(member).map_or(Setup::UNRECORDED, |state| state.setup)
}

fn coordinators(view: &View) -> impl Iterator<Item = (NodeId, &Member)> {
    view.nodes.iter().filter(|(_, it)| it.coordinator).map(|(id, it)| (*id, it))
}

/// The members of Postgres.
fn databases(view: &View) -> impl Iterator<Item = (NodeId, &Member)> {
    coordinators(view).filter(|(_, it)| it.is_full_coordinator())
}

fn name(view: &View, id: NodeId) -> String {
    view.member(id).map_or_else(|| format!("node {id}"), |member| member.name.to_string())
}

impl fmt::Display for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ceph => "Ceph",
            Self::Postgresql => "PostgreSQL",
        })
    }
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Running(text) | Self::Done(text) | Self::Stopped(text)) = self;
        f.write_str(text)
    }
}
