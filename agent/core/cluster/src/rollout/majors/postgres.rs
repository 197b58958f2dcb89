//! Changes the major version of Postgres, in the order of Patroni's documentation.
//!
//! The replicas stop first, so that none takes over. The leader converts a copy of its database and starts with that, and the
//! replicas copy it. The old databases stay as they are until the operator confirms. The way back has the same phases without
//! a conversion.

use serde::{Deserialize, Serialize};
use trilith_lifecycle::versions::{Hold, Major, Setup, State};
use trilith_types::names::NodeId;

use super::{Action, Majors, Progress, Step, databases, name, state};
use crate::rollout::health::Database;
use crate::rollout::{LOST, View};

/// Patroni's entry in ZooKeeper with the system identifier of the database. A member with another database does not start.
pub const IDENTIFIER: &str = "initialize";
/// Patroni's entries with positions, timelines and roles, which are wrong for another database.
pub const OUTDATED: [&str; 6] =
    ["leader", "sync", "status", "history", "failover", "optime/leader"];

/// A change of the version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Upgrade {
    /// The number of this attempt. Nodes name it when they report that they have stopped.
    pub attempt: u64,
    /// The version before.
    pub from: Major,
    /// The version afterwards, which is the older one on the way back.
    pub to: Major,
    /// The node whose database the cluster continues with.
    pub source: NodeId,
    /// The progress.
    pub phase: Phase,
}

/// The progress of an [`Upgrade`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// All members except the source stop.
    StopReplicas,
    /// The source stops and converts its database.
    Convert,
    /// Patroni learns of the other database. From here on, the attempt cannot be cancelled.
    Adopt,
    /// The source starts.
    StartLeader,
    /// The other members start, and copy the database if they lack it.
    StartReplicas,
    /// All members run the version.
    Done,
    /// The old databases are removed.
    Confirmed,
    /// All members run the previous version again, for this reason.
    Cancelled(String),
}

impl Upgrade {
    /// Whether this is the way back.
    pub fn goes_back(&self) -> bool {
        self.to < self.from
    }

    pub(super) fn is_under_way(&self) -> bool {
        !matches!(self.phase, Phase::Done | Phase::Confirmed | Phase::Cancelled(_))
    }

    /// Whether nothing has changed yet that the previous version needs.
    pub(super) fn can_cancel(&self) -> bool {
        !self.goes_back() && matches!(self.phase, Phase::StopReplicas | Phase::Convert)
    }

    /// The record with this upgrade in another phase.
    pub(super) fn in_phase(&self, view: &View, phase: Phase) -> Majors {
        Majors { postgresql: Some(Self { phase, ..self.clone() }), ..view.majors.clone() }
    }

    /// The hold of a node while all are stopped.
    fn hold(&self, node: NodeId) -> Hold {
        let converts = node == self.source && !self.goes_back();
        Hold { attempt: self.attempt, converted: converts.then_some(self.to) }
    }

    fn has_stopped(&self, view: &View, node: NodeId) -> bool {
        view.member(node).and_then(state).and_then(State::hold) == Some(self.hold(node))
    }

    /// The coordinators that the present phase waits for.
    fn awaited(&self, view: &View) -> Vec<NodeId> {
        let serves = |id: NodeId| {
            let setup = view.member(id).map(super::setup);
            let runs = setup.is_some_and(|it| it.postgresql == self.to && it.hold.is_none());
            runs && role(view, id) != Database::Away
        };
        let is_awaited = |id: &NodeId| match self.phase {
            Phase::StopReplicas => *id != self.source && !self.has_stopped(view, *id),
            Phase::Convert | Phase::Adopt => !self.has_stopped(view, *id),
            Phase::StartLeader => *id == self.source && !serves(*id),
            Phase::StartReplicas => !serves(*id),
            Phase::Done | Phase::Confirmed | Phase::Cancelled(_) => false,
        };
        databases(view).map(|(id, _)| id).filter(is_awaited).collect()
    }

    /// Why the attempt cannot succeed.
    fn obstacle(&self, view: &View) -> Option<String> {
        let failure = databases(view).find_map(|(id, member)| {
            let lost = member.silent_for(LOST).map(|_| "it does not answer");
            let tried = |it: &&State| it.pending.and_then(|it| it.hold) == Some(self.hold(id));
            let failed = state(member).filter(tried).and_then(|it| it.failed.as_deref());
            Some(format!("{}: {}", member.name, failed.or(lost)?))
        });
        let other = leader(view).filter(|id| *id != self.source);
        failure.or(other.map(|id| format!("{} has become the leader", name(view, id))))
    }
}

/// The role of a member in the last reports.
pub(super) fn role(view: &View, id: NodeId) -> Database {
    let patroni = view.health.patroni.as_ref();
    patroni.and_then(|it| it.members.get(&id).copied()).unwrap_or(Database::Away)
}

/// The member that reports that it leads.
pub(super) fn leader(view: &View) -> Option<NodeId> {
    databases(view).map(|(id, _)| id).find(|id| role(view, *id) == Database::Leader)
}

/// The step of this node to the next phase, if that is due.
pub(super) fn advance(me: NodeId, view: &View) -> Option<Step> {
    let upgrade = view.majors.postgresql.as_ref()?;
    if let Some(why) = upgrade.obstacle(view).filter(|_| upgrade.can_cancel()) {
        return Some(Step::Advance(None, upgrade.in_phase(view, Phase::Cancelled(why))));
    }
    let acts = me == upgrade.source || upgrade.phase == Phase::StartReplicas;
    if !acts || !upgrade.awaited(view).is_empty() {
        return None;
    }
    let (action, phase) = match upgrade.phase {
        Phase::StopReplicas if upgrade.goes_back() => (None, Phase::Convert),
        Phase::StopReplicas => (Some(Action::CheckLeader), Phase::Convert),
        Phase::Convert => (None, Phase::Adopt),
        Phase::Adopt => {
            let identifier = state(view.member(me)?)?.databases.get(&upgrade.to)?;
            (Some(Action::Adopt(identifier.clone())), Phase::StartLeader)
        }
        Phase::StartLeader => (Some(Action::CheckLeader), Phase::StartReplicas),
        Phase::StartReplicas => (None, Phase::Done),
        Phase::Done | Phase::Confirmed | Phase::Cancelled(_) => return None,
    };
    let is_possible = action != Some(Action::CheckLeader) || leader(view) == Some(me);
    is_possible.then(|| Step::Advance(action, upgrade.in_phase(view, phase)))
}

/// The setup of this node with the Postgres that it should run now. Nodes that are no coordinators follow as well, because they
/// may become one.
pub(super) fn setup(me: NodeId, view: &View, own: &State) -> Setup {
    let is = own.setup;
    let running = |version: Major| {
        // A leader has the only complete database.
        let leads = is.hold.is_none() && role(view, me) == Database::Leader;
        let stays = leads || !own.installed.postgresql.contains(&version);
        Setup { postgresql: if stays { is.postgresql } else { version }, hold: None, ..is }
    };
    let Some(upgrade) = &view.majors.postgresql else {
        // A new node begins with the newest version.
        let leader = leader(view).and_then(|id| view.member(id));
        return running(leader.map_or(is, super::setup).postgresql);
    };
    let held = Setup { hold: Some(upgrade.hold(me)), ..is };
    let source = view.member(upgrade.source).filter(|it| it.silent.is_none()).and_then(state);
    let source_rests = source.is_some_and(|it| it.setup.hold.is_some() || it.pending.is_some());
    let source_leads = leader(view) == Some(upgrade.source);
    match (&upgrade.phase, me == upgrade.source) {
        (Phase::StopReplicas, false) if upgrade.goes_back() || source_leads => held,
        (Phase::StopReplicas, _) => is,
        (Phase::Convert | Phase::Adopt, _) | (Phase::StartLeader, false) => held,
        (Phase::StartLeader | Phase::StartReplicas | Phase::Done, _) => running(upgrade.to),
        (Phase::Confirmed, _) => Setup { oldest_database: upgrade.to, ..running(upgrade.to) },
        // The source has the last writes, so it starts first.
        (Phase::Cancelled(_), false) if source_rests => is,
        (Phase::Cancelled(_), _) => running(upgrade.from),
    }
}

pub(super) fn progress(view: &View, upgrade: &Upgrade) -> Progress {
    let Upgrade { from, to, source, phase, attempt: _ } = upgrade;
    let source = name(view, *source);
    let doing = match phase {
        Phase::StopReplicas => format!("all members except {source} stop"),
        Phase::Convert if upgrade.goes_back() => format!("{source} stops"),
        Phase::Convert => format!("{source} converts the database; no writes are possible"),
        Phase::Adopt | Phase::StartLeader => format!("{source} starts; no writes are possible"),
        Phase::StartReplicas => "writes are possible, and the replicas start".into(),
        Phase::Done if upgrade.goes_back() => return Progress::Done(format!("runs {to} again")),
        Phase::Done => {
            return Progress::Done(format!(
                "runs {to}, and keeps the data of {from} until `trilith upgrade --major postgresql --confirm`"
            ));
        }
        Phase::Confirmed => return Progress::Done(format!("runs {to}")),
        Phase::Cancelled(why) => {
            return Progress::Stopped(format!(
                "stays at {from}, the upgrade to {to} is cancelled: {why}"
            ));
        }
    };
    let awaited: Vec<String> = upgrade.awaited(view).into_iter().map(|id| name(view, id)).collect();
    let awaited = if awaited.is_empty() { source } else { awaited.join(", ") };
    Progress::Running(format!("from {from} to {to}: {doing} (waits for {awaited})"))
}
