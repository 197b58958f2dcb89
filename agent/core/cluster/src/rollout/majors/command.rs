//! Commands of operators about major versions, and the record that follows from each.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};
use trilith_lifecycle::versions::{Daemon, Major};
use trilith_types::names::{NodeId, NodeName};

use super::postgres::{self, Phase};
use super::{Majors, Service, ceph, databases, setup, state};
use crate::rollout::health::Database;
use crate::rollout::{Member, RequestState, View};

/// The route for these commands, of the agent and of the controller.
pub const PATH: &str = "/v1/upgrade/major";

/// A command of an operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Command {
    /// Upgrade a service to the newest version in the running release.
    Upgrade(Service),
    /// End the upgrade of a service.
    Abort(Service),
    /// Return to the database from before the upgrade of Postgres.
    Back,
    /// Remove the databases from before the upgrade of Postgres.
    Confirm,
}

/// Why a command is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum Refusal {
    #[error("a rollout is under way: wait for its end, or abort it")]
    Rollout,
    #[error("the upgrade of {0} is under way: `trilith upgrade` shows it")]
    UnderWay(Service),
    #[error("{0} already runs the newest major version that the nodes have")]
    Newest(Service),
    #[error("the release on {0} does not have {1} {2}: upgrade all nodes to one that has it")]
    Lacks(NodeName, Service, Major),
    #[error(
        "{0} does not answer, or its release is on trial: repair it, or remove it from the cluster file"
    )]
    Absent(NodeName),
    #[error("PostgreSQL on {0} neither leads nor streams: see `trilith node {0} status`")]
    Away(NodeName),
    #[error("Patroni is paused, or has no leader: see `trilith status`")]
    NoLeader,
    #[error("no upgrade of {0} is under way")]
    Nothing(Service),
    #[error("PostgreSQL is too far to abort: wait for the end, or go back with --back")]
    TooFar,
    #[error("PostgreSQL has no upgrade that waits for a confirmation")]
    NothingToConfirm,
    #[error("no coordinator has the database from before the upgrade any more")]
    NoOldDatabase,
}

/// The record after this command.
///
/// # Errors
/// The command is not possible in the present state of the cluster.
pub fn command(view: &View, command: Command) -> Result<Majors, Refusal> {
    let majors = view.majors.clone();
    match command {
        Command::Upgrade(Service::Ceph) => {
            let upgrade =
                ceph::Upgrade { to: target(view, Service::Ceph)?, phase: ceph::Phase::Running };
            Ok(Majors { ceph: Some(upgrade), ..majors })
        }
        Command::Upgrade(Service::Postgresql) => {
            let to = target(view, Service::Postgresql)?;
            let (source, from) = healthy_leader(view)?;
            Ok(attempt(view, (from, to), source))
        }
        Command::Abort(service) if majors.under_way() != Some(service) => {
            Err(Refusal::Nothing(service))
        }
        Command::Abort(Service::Ceph) => {
            let ceph = majors.ceph.map(|it| ceph::Upgrade { phase: ceph::Phase::Aborted, ..it });
            Ok(Majors { ceph, ..majors })
        }
        Command::Abort(Service::Postgresql) => {
            let upgrade =
                majors.postgresql.filter(postgres::Upgrade::can_cancel).ok_or(Refusal::TooFar)?;
            Ok(upgrade.in_phase(view, Phase::Cancelled("an operator has aborted it".into())))
        }
        Command::Back => back(view),
        Command::Confirm => {
            let upgrade = unconfirmed(view)?;
            if upgrade.is_under_way() {
                return Err(Refusal::UnderWay(Service::Postgresql));
            }
            healthy_leader(view)?;
            Ok(upgrade.in_phase(view, Phase::Confirmed))
        }
    }
}

/// The oldest version of a service that runs, and the newest in any node's release, if that is newer.
pub fn available(view: &View, service: Service) -> Option<(Major, Major)> {
    let from = in_use(view, service)?;
    let to = view.nodes.values().filter_map(|it| installed(it, service)?.last().copied()).max()?;
    (from < to).then_some((from, to))
}

/// The oldest version of a service that runs; `None`: no node has reported.
pub(super) fn in_use(view: &View, service: Service) -> Option<Major> {
    let oldest = |member: &Member| match service {
        Service::Ceph => Daemon::ALL.into_iter().map(|it| setup(member).ceph(it)).min(),
        Service::Postgresql => member.is_full_coordinator().then(|| setup(member).postgresql),
    };
    view.nodes.values().filter(|it| it.report.is_some()).filter_map(oldest).min()
}

fn installed(member: &Member, service: Service) -> Option<&BTreeSet<Major>> {
    state(member).map(|state| match service {
        Service::Ceph => &state.installed.ceph,
        Service::Postgresql => &state.installed.postgresql,
    })
}

/// The version that a service can be upgraded to now.
fn target(view: &View, service: Service) -> Result<Major, Refusal> {
    if let Some(busy) = view.majors.under_way() {
        return Err(Refusal::UnderWay(busy));
    }
    // After an abort, only the last step may be missing.
    let aborted =
        view.majors.ceph.filter(|it| service == Service::Ceph && it.phase == ceph::Phase::Aborted);
    let to = aborted.map(|it| it.to).or(available(view, service).map(|(_, to)| to));
    let to = to.ok_or(Refusal::Newest(service))?;
    can_run(view, service, to).map(|()| to)
}

/// Checks that all nodes that may run a service have a version of it, in a release that stays.
fn can_run(view: &View, service: Service, version: Major) -> Result<(), Refusal> {
    let request = view.request.as_ref().filter(|it| it.state != RequestState::Aborted);
    if view.upgrading.is_some() || request.is_some_and(|it| !view.is_over(it)) {
        return Err(Refusal::Rollout);
    }
    for member in view.nodes.values().filter(|it| it.coordinator || service == Service::Ceph) {
        if !member.is_sound() {
            return Err(Refusal::Absent(member.name.clone()));
        }
        if !installed(member, service).is_some_and(|all| all.contains(&version)) {
            return Err(Refusal::Lacks(member.name.clone(), service, version));
        }
    }
    Ok(())
}

/// The leader of Postgres and its version, if all other members stream from it.
fn healthy_leader(view: &View) -> Result<(NodeId, Major), Refusal> {
    let is_away = |(id, member): &(NodeId, &Member)| {
        postgres::role(view, *id) == Database::Away || setup(member).hold.is_some()
    };
    if let Some((_, member)) = databases(view).find(is_away) {
        return Err(Refusal::Away(member.name.clone()));
    }
    let is_paused = view.health.patroni.as_ref().is_some_and(|it| it.paused);
    let leader = postgres::leader(view).filter(|_| !is_paused);
    leader.and_then(|id| Some((id, setup(view.member(id)?).postgresql))).ok_or(Refusal::NoLeader)
}

/// The upgrade of Postgres that can be confirmed or taken back.
fn unconfirmed(view: &View) -> Result<&postgres::Upgrade, Refusal> {
    match &view.majors.postgresql {
        Some(it) if it.can_cancel() => Err(Refusal::UnderWay(Service::Postgresql)),
        Some(it) if !it.goes_back() && (it.is_under_way() || it.phase == Phase::Done) => Ok(it),
        _ => Err(Refusal::NothingToConfirm),
    }
}

fn back(view: &View) -> Result<Majors, Refusal> {
    if view.majors.under_way() == Some(Service::Ceph) {
        return Err(Refusal::UnderWay(Service::Ceph));
    }
    let upgrade = unconfirmed(view)?;
    can_run(view, Service::Postgresql, upgrade.from)?;
    let has_old =
        |member: &Member| state(member).is_some_and(|it| it.databases.contains_key(&upgrade.from));
    // The replicas lack the last seconds before the conversion.
    let holders = databases(view).filter(|(_, member)| has_old(member)).map(|(id, _)| id);
    let source = holders.min_by_key(|id| *id != upgrade.source).ok_or(Refusal::NoOldDatabase)?;
    Ok(attempt(view, (upgrade.to, upgrade.from), source))
}

fn attempt(view: &View, (from, to): (Major, Major), source: NodeId) -> Majors {
    let attempt = view.majors.postgresql.as_ref().map_or(1, |it| it.attempt.saturating_add(1));
    let upgrade = postgres::Upgrade { attempt, from, to, source, phase: Phase::StopReplicas };
    Majors { postgresql: Some(upgrade), ..view.majors.clone() }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Upgrade(service) => write!(f, "upgrade {service}"),
            Self::Abort(service) => write!(f, "abort the upgrade of {service}"),
            Self::Back => f.write_str("take back the upgrade of PostgreSQL"),
            Self::Confirm => f.write_str("confirm the upgrade of PostgreSQL"),
        }
    }
}
