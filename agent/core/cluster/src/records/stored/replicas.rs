//! The stored types of replicas and peers.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use trilith_protocol::volumes::snapshots::Snapshot;
use trilith_types::backups::DAY;
use trilith_types::names::{ClusterName, VmId, VmName};
use trilith_types::vms::{Spec, volumes};
use utoipa::ToSchema;

use super::backups::{Progress, Restore, SavedVm};
use crate::records::format::FORMAT;

pub(crate) mod peers; // peer clusters

/// The record of a replicated VM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    /// The format of the record.
    pub format: u16,
    /// The values that the source sends with each round.
    pub terms: Terms,
    /// The other cluster.
    pub peer: ClusterName,
    /// The part that this cluster has.
    pub role: Role,
    /// When the record was created, or this cluster last became the source.
    pub since: u64,
    /// The time of the data with which this cluster last became the source.
    pub promoted_from: Option<u64>,
    /// The last epoch that began with a move to this cluster; 0: there was none.
    pub moved: u64,
    /// The beginning of the names of the standby's volumes. It is new each time this cluster becomes the standby.
    pub store: String,
    /// The pool of each part in the store.
    pub pools: BTreeMap<String, String>,
    /// The seals, the oldest first. A source has only the newest one that the standby has confirmed.
    pub seals: Vec<Seal>,
    /// The stores from before promotions. They are removed when the VM has its own copy of their data.
    pub former_stores: Vec<String>,
    /// The seals from before promotions, by their former store. They stay until a person confirms the promotion, because the
    /// promoted one may already have had the damage. Needs format 14.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub kept: BTreeMap<String, Vec<Seal>>,
    /// The description with which the VM last ran here. Its rules of placement and its devices apply only here.
    pub former_spec: Option<Spec>,
    /// The VMs that are being cloned from seals, and the drills until their end.
    pub copies: Vec<Copy>,
    /// The number of blocks that checks have found different, since the last whole check without any.
    pub differences: u64,
    /// The progress of the present round.
    pub progress: Progress,
    /// Why the last step has failed.
    pub problem: Option<String>,
    /// Why the last move was given up.
    pub refusal: Option<String>,
}

/// The values that the source decides.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terms {
    /// The ID of the VM, which is the same in both clusters.
    pub id: VmId,
    /// The name of the VM.
    pub name: VmName,
    /// The epoch, from 1.
    pub epoch: u64,
    /// Seconds between two rounds.
    pub every: u64,
    /// The limit of a round, in bytes per second.
    pub rate: Option<u64>,
}

/// The part that a cluster has for a VM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// It runs the VM, and sends rounds.
    Source(Source),
    /// It has given up the VM after the last round of a move, and waits for the confirmation of the peer.
    HandingOver {
        /// Whether the VM starts there.
        start: bool,
    },
    /// The peer has promoted its replica. The VM is off here, with data that the peer lacks, until a person decides.
    Superseded {
        /// The promotion.
        claim: Claim,
        /// When this cluster learned of it.
        since: u64,
    },
    /// The volumes of the VM become the store of a standby.
    Demoting,
    /// It receives rounds.
    Standby,
    /// A seal becomes the VM.
    Promoting(Box<Copy>),
    /// Replication ends. The snapshots and stores are removed, and then the record. A VM stays.
    Removing,
}

/// The state of a source.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// The round whose snapshots exist, and which the standby has not confirmed.
    pub open: Option<Box<Round>>,
    /// A round that a person has requested, and that has not begun.
    pub request: Option<SyncReplica>,
    /// The move to the peer.
    pub moving: Option<Move>,
}

/// A round that has begun.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Round {
    /// The seal that it will be.
    pub seal: Seal,
    /// The snapshot of the VM's group; `None`: the VM was off, so the snapshots of the single volumes show one moment.
    pub group: Option<Snapshot>,
    /// The unchanged blocks that are compared as well.
    pub check: Check,
}

/// A move of the VM to the peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// Whether the power is cut, instead of a shutdown.
    pub now: bool,
    /// Its progress.
    pub stage: Stage,
}

/// The progress of a move.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stage {
    /// The VM runs, and this number of rounds took too long.
    Copying(u8),
    /// The last round was short, so the VM can stop.
    Ready,
    /// The VM stops, and the last round follows.
    Last {
        /// Whether the VM was on.
        start: bool,
    },
}

/// All volumes of a VM at one moment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seal {
    /// The name of its snapshots in both clusters: [`snapshots::REPLICA`](trilith_protocol::volumes::snapshots::REPLICA), and random digits.
    pub name: String,
    /// The moment that it shows, by the clock of this cluster.
    pub created: u64,
    /// The records of the VM.
    pub vm: SavedVm,
    /// The size of each part in bytes.
    pub sizes: BTreeMap<String, u64>,
    /// Whether this cluster has made it, so that its networks need no mapping.
    pub is_own: bool,
    /// The bytes that the last try of its round has sent.
    pub sent: u64,
}

/// A VM from a seal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Copy {
    /// The store.
    pub store: String,
    /// The name of the seal.
    pub seal: String,
    /// The records and volumes.
    pub plan: Restore,
    /// Whether the VM has been created.
    pub exists: bool,
    /// When the VM is deleted; `None`: it stays.
    pub until: Option<u64>,
}

/// The field of a replicated VM's own record. The controller starts the VM only with a permission from the API.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Replicated {
    /// The cluster with the replica.
    #[schema(value_type = String)]
    pub peer: ClusterName,
    /// The number of the last start that is permitted.
    pub permitted: u64,
    /// Whether the VM must neither start nor change, because the peer gets it or has it.
    pub is_locked: bool,
}

/// Why the present state of a replica does not permit a change, with what to do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct WrongState(pub String);

impl Replica {
    /// A new record without seals.
    pub fn new(terms: Terms, peer: ClusterName, role: Role, store: String, now: u64) -> Self {
        Self {
            format: FORMAT,
            terms,
            peer,
            role,
            since: now,
            promoted_from: None,
            moved: 0,
            store,
            pools: BTreeMap::new(),
            seals: Vec::new(),
            former_stores: Vec::new(),
            kept: BTreeMap::new(),
            former_spec: None,
            copies: Vec::new(),
            differences: 0,
            progress: Progress::default(),
            problem: None,
            refusal: None,
        }
    }

    /// The state of the source, if this cluster is the source.
    pub fn source(&self) -> Option<&Source> {
        if let Role::Source(source) = &self.role { Some(source) } else { None }
    }

    /// The same for a change.
    ///
    /// # Errors
    /// This cluster is not the source.
    pub fn source_mut(&mut self) -> Result<&mut Source, WrongState> {
        match &mut self.role {
            Role::Source(source) => Ok(source),
            _ => Err(WrongState(format!(
                "this cluster is not the source of {}: see `trilith replica list`",
                self.terms.name
            ))),
        }
    }

    /// The progress of the move to the peer, until the last round is confirmed.
    pub fn stage(&self) -> Option<Stage> {
        Some(self.source()?.moving?.stage)
    }

    /// Whether the time of a copy is over. `passed`: a time that has certainly passed.
    pub fn ends(&self, copy: &Copy, passed: u64) -> bool {
        self.role == Role::Removing || copy.until.is_some_and(|until| until <= passed)
    }

    /// The seals from before promotions that are not confirmed, the oldest first.
    pub fn kept_seals(&self) -> impl DoubleEndedIterator<Item = &Seal> {
        let mut seals: Vec<&Seal> = self.kept.values().flatten().collect();
        seals.sort_by_key(|seal| seal.created);
        seals.into_iter()
    }

    /// The store with the snapshots of a seal.
    pub fn store_of(&self, seal: &Seal) -> &str {
        let kept = self.kept.iter().find(|(_, seals)| seals.contains(seal));
        kept.map_or(&self.store, |(store, _)| store)
    }

    /// Whether a copy still needs its seal.
    pub fn is_cloning(&self) -> bool {
        self.copies.iter().any(|it| !it.exists)
    }

    /// Whether work that began with another version of the record may go on.
    pub fn continues(&self, other: &Self) -> bool {
        let key = |it: &Self| {
            (it.terms.epoch, it.terms.rate, std::mem::discriminant(&it.role), it.store.clone())
        };
        key(self) == key(other)
    }
}

impl Seal {
    /// A seal of this cluster. The small parts have the size 0 until their snapshots are taken.
    pub fn new(vm: SavedVm, name: String, created: u64) -> Self {
        let mut sizes: BTreeMap<String, u64> =
            vm.parts().into_keys().map(|part| (part, 0)).collect();
        sizes.extend(vm.record.spec.numbered_disks().map(|(at, it)| (it.part(at), it.size)));
        sizes.extend(vm.volumes.iter().map(|it| (volumes::separate(&it.id), it.size)));
        Self { name, created, vm, sizes, is_own: true, sent: 0 }
    }
}

/// A request for a round now.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct SyncReplica {
    /// Whether all blocks are compared, also the unchanged ones.
    pub check: bool,
}

/// The time in which each block is compared once, in seconds.
const WEEK: u64 = 7 * DAY;

/// The unchanged blocks that a round compares: those whose turn in the week lies between two times. So each block is compared
/// once a week, and no round takes much longer than the others.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check(pub u64, pub u64);

impl Check {
    /// All blocks.
    pub const WHOLE: Self = Self(0, WEEK);

    /// Whether it includes a block of a volume with this number of blocks.
    pub fn includes(self, block: u64, blocks: u64) -> bool {
        let turn = block * WEEK / blocks.max(1);
        (turn + WEEK - self.0 % WEEK) % WEEK < self.1.saturating_sub(self.0)
    }
}

/// A cluster has become the source of a VM.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// The epoch.
    pub epoch: u64,
    /// When that happened.
    pub promoted: u64,
    /// The time of the data with which the VM began there.
    pub data: u64,
}
