//! Requests and answers of the API for peers and replicas.

use std::fmt::{self, Write as _};

use serde::{Deserialize, Serialize};
use trilith_config::secrets::Secret;
use trilith_types::names::{ClusterName, VmId, VmName};
use trilith_types::status::text::span;
use utoipa::ToSchema;

use super::peers::{Peer, PeerRules};
use super::{Copy, Replica, Role, Stage};
use crate::backups::orders::Progress;
pub use crate::records::stored::replicas::SyncReplica;

/// A peer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PeerView {
    /// Its name in this cluster.
    #[schema(value_type = String)]
    pub name: ClusterName,
    /// Whether it has joined, or this cluster has joined it.
    pub paired: bool,
    /// Its addresses; empty: it opens the connections.
    pub addresses: Vec<String>,
    /// Why it does not answer.
    pub problem: Option<String>,
    /// How this cluster treats it.
    pub rules: PeerRules,
}

/// All peers, sorted by name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PeerList {
    /// The peers.
    pub peers: Vec<PeerView>,
}

/// A request for an invitation.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct InvitePeer {
    /// Up to 16 addresses of this cluster, as `HOST` or `HOST:PORT`; empty: those of the coordinators.
    pub addresses: Vec<String>,
    /// Whether a paired peer with this name loses its key.
    pub replace: bool,
}

/// An invitation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PeerInvitation {
    /// Its text, with which one cluster can join within a day.
    #[schema(value_type = String)]
    pub invitation: Secret,
}

/// A request to use an invitation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JoinPeer {
    /// Its text.
    #[schema(value_type = String)]
    pub invitation: Secret,
    /// Whether a paired peer with this name is replaced.
    #[serde(default)]
    pub replace: bool,
}

/// A request to replicate a VM, or to change its schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReplicateVm {
    /// The name of the peer.
    #[schema(value_type = String)]
    pub to: ClusterName,
    /// Seconds between two rounds, from a minute to a week.
    pub every: u64,
    /// The limit in bytes per second, at least 64 KiB.
    #[serde(default)]
    pub rate: Option<u64>,
}

/// A request to move a VM to its peer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct MoveReplica {
    /// Whether the power of the VM is cut, instead of a shutdown.
    pub now: bool,
    /// Permits the loss of the VM's snapshots, which do not move.
    pub delete_snapshots: bool,
}

/// A request to turn a superseded VM into a standby.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct DemoteReplica {
    /// Whether its present data is given up, instead of kept as the VM `NAME-left-EPOCH`.
    pub discard: bool,
    /// Permits the loss of the VM's snapshots.
    pub delete_snapshots: bool,
}

/// A request to run a replica as the VM.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct PromoteReplica {
    /// The time of one of its `seals`, instead of the newest.
    pub at: Option<u64>,
    /// Another name for the VM.
    #[schema(value_type = Option<String>)]
    pub name: Option<VmName>,
    /// The network for all cards, instead of the mapped ones; `none` removes them.
    pub network: Option<String>,
    /// Whether the VM stays off.
    pub stopped: bool,
}

/// A request to run a copy of a replica without networks, as `NAME-drill`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct DrillReplica {
    /// A time in its `seals` or `kept`, instead of the newest.
    pub at: Option<u64>,
    /// Seconds until the copy is deleted; without this field, an hour.
    pub keep: Option<u32>,
}

/// The state of a replicated VM in this cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ReplicaState {
    /// This cluster has the VM, and the next round is not due.
    Source,
    /// This cluster has the VM, and sends a round.
    Sending,
    /// The VM moves to the peer.
    Moving,
    /// The peer has promoted its replica, and the VM is off here.
    Superseded,
    /// The VM becomes a standby.
    Demoting,
    /// This cluster receives the rounds.
    Standby,
    /// The replica becomes the VM.
    Promoting,
    /// Replication ends.
    Removing,
}

/// A replicated VM. Times are in seconds since 1970-01-01 UTC.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReplicaView {
    /// The ID of the VM.
    #[schema(value_type = String)]
    pub id: VmId,
    /// The name of the VM.
    #[schema(value_type = String)]
    pub name: VmName,
    /// The other cluster.
    #[schema(value_type = String)]
    pub peer: ClusterName,
    /// Its state in this cluster.
    pub state: ReplicaState,
    /// The present work in words.
    pub detail: String,
    /// The number that grows whenever the other cluster becomes the source.
    pub epoch: u64,
    /// Seconds between two rounds.
    pub every: u64,
    /// The limit in bytes per second.
    pub rate: Option<u64>,
    /// The times of the complete copies, the oldest first. A source knows only the newest one.
    pub seals: Vec<u64>,
    /// The times of the copies from before a promotion, which stay until it is confirmed.
    #[serde(default)]
    pub kept: Vec<u64>,
    /// Whether the VM should start, and waits for the answer of the peer.
    #[serde(default)]
    pub waits: bool,
    /// The age of the newest complete copy in seconds; without any, the time since replication began.
    pub age: u64,
    /// The bytes that were sent for the newest one.
    pub sent: u64,
    /// The progress of the present round.
    pub progress: Progress,
    /// The names of the VMs that are being cloned from it.
    #[schema(value_type = Vec<String>)]
    pub cloning: Vec<VmName>,
    /// Why the last step has failed. It is tried again.
    pub problem: Option<String>,
    /// Why the last move was given up.
    pub refusal: Option<String>,
    /// Why it needs a person.
    pub alert: Option<String>,
}

/// All replicated VMs, sorted by name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReplicaList {
    /// The replicated VMs.
    pub replicas: Vec<ReplicaView>,
}

impl fmt::Display for ReplicaState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

impl Peer {
    /// The peer for people.
    pub fn view(&self) -> PeerView {
        let Self { name, key, addresses, problem, rules, .. } = self.clone();
        PeerView { name, paired: key.is_some(), addresses, problem, rules }
    }
}

impl Replica {
    /// The replica for people.
    pub fn view(&self, peer: Option<&Peer>, now: u64) -> ReplicaView {
        let (terms, (state, detail)) = (self.terms.clone(), self.state());
        let age = now.saturating_sub(self.seals.last().map_or(self.since, |it| it.created));
        let name = |it: &Copy| Some(it.plan.vm.as_ref().filter(|_| !it.exists)?.name.clone());
        ReplicaView {
            id: terms.id,
            name: terms.name,
            peer: self.peer.clone(),
            state,
            detail: detail.into(),
            epoch: terms.epoch,
            every: terms.every,
            rate: terms.rate,
            seals: self.seals.iter().map(|it| it.created).collect(),
            kept: self.kept_seals().map(|it| it.created).collect(),
            waits: false,
            age,
            sent: self.seals.last().map_or(0, |it| it.sent),
            progress: self.progress,
            cloning: self.copies.iter().filter_map(name).collect(),
            problem: self.problem.clone(),
            refusal: self.refusal.clone(),
            alert: self
                .alert(peer, age, now)
                .into_iter()
                .chain(self.unconfirmed())
                .reduce(|all, next| all + ". " + &next),
        }
    }

    fn state(&self) -> (ReplicaState, &'static str) {
        match (&self.role, self.stage()) {
            (_, Some(Stage::Last { .. })) => {
                (ReplicaState::Moving, "stopping the VM, and sending the rest")
            }
            (_, Some(_)) => (ReplicaState::Moving, "sending while the VM runs"),
            (Role::Source(it), _) if it.open.is_some() => (ReplicaState::Sending, "sending"),
            (Role::Source(it), _) if it.request.is_some() || self.seals.is_empty() => {
                (ReplicaState::Sending, "preparing a round")
            }
            (Role::Source(_), _) => (ReplicaState::Source, ""),
            (Role::HandingOver { .. }, _) => (ReplicaState::Moving, "handing the VM over"),
            (Role::Superseded { .. }, _) => (ReplicaState::Superseded, ""),
            (Role::Demoting, _) => (ReplicaState::Demoting, "turning the disks into a replica"),
            (Role::Standby, _) => (ReplicaState::Standby, ""),
            (Role::Promoting(_), _) => (ReplicaState::Promoting, "creating the VM"),
            (Role::Removing, _) => (ReplicaState::Removing, "removing its data"),
        }
    }

    fn unconfirmed(&self) -> Option<String> {
        let name = &self.terms.name;
        (!self.kept.is_empty() && self.role != Role::Removing).then(|| format!(
            "the copies of {name} from before its promotion still take space: if its data is good, run `trilith replica confirm {name}`"
        ))
    }

    fn alert(&self, peer: Option<&Peer>, age: u64, now: u64) -> Option<String> {
        let (name, other, ago) =
            (&self.terms.name, &self.peer, |time| span(now.saturating_sub(time)));
        let reason = self
            .problem
            .clone()
            .or_else(|| Some(format!("{other} does not answer: {}", peer?.problem.as_ref()?)));
        let reason = reason.map_or_default(|it| format!(": {it}"));
        match &self.role {
            Role::Superseded { claim, since } => Some(format!(
                "{name} is off here, because {other} promoted its replica {} ago, with the data from {} ago. The disks here can have \
                 changes until {} ago. `trilith replica demote {name}` keeps them as a copy, and lets {other} replicate here",
                ago(claim.promoted), ago(claim.data), ago(*since)
            )),
            Role::Source(_) | Role::Standby if age > 2 * self.terms.every => Some(match self.seals.last() {
                Some(_) => format!("the replica of {name} is {} old{reason}", span(age)),
                None => format!("{name} has no complete replica after {}{reason}", span(age)),
            }),
            Role::Source(_) => (self.differences > 0).then(|| format!(
                "the replica of {name} had wrong data in {} of its blocks, which were sent again: check the storage of {other}, \
                 and run `trilith replica sync {name} --check`",
                self.differences
            )),
            Role::Standby => self.mapped(peer?, self.seals.last()?, None).err().map(|it| format!("{name} could not start here: {it}")),
            _ => self.problem.is_some().then(|| format!("{name}: {} has failed{reason}", self.state().1)),
        }
    }
}

impl ReplicaView {
    /// A name for its alert that stays while the text changes.
    pub fn finding(&self) -> Option<String> {
        let kind = match self.state {
            ReplicaState::Superseded => "promotion",
            _ if self.age > 2 * self.every => "age",
            _ => "fault",
        };
        self.alert.as_ref().map(|_| format!("{kind} of {}", self.name))
    }
}

impl ReplicaList {
    /// The metrics in the text format of Prometheus. No value of a label needs an escape.
    pub fn metrics(&self) -> String {
        type Metric = (&'static str, &'static str, fn(&ReplicaView) -> u64);
        let all: [Metric; 5] = [
            (
                "age_seconds",
                "Age of the newest complete copy, or the time since replication began.",
                |it| it.age,
            ),
            ("interval_seconds", "Planned time between two copies.", |it| it.every),
            ("sent_bytes", "Bytes that were sent for the newest copy.", |it| it.sent),
            ("epoch", "Grows whenever the other cluster becomes the source.", |it| it.epoch),
            ("alert", "1 if the replica needs a person.", |it| it.alert.is_some().into()),
        ];
        let mut text = String::new();
        for (metric, help, value) in all {
            let _ = writeln!(
                text,
                "# HELP trilith_replica_{metric} {help}\n# TYPE trilith_replica_{metric} gauge"
            );
            for it @ ReplicaView { id, name, peer, .. } in &self.replicas {
                let _ = writeln!(
                    text,
                    "trilith_replica_{metric}{{vm=\"{name}\",id=\"{id}\",peer=\"{peer}\"}} {}",
                    value(it)
                );
            }
        }
        text
    }
}
