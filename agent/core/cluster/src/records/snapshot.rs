//! All records at one moment.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;
use trilith_protocol::keeper::Handover;
use trilith_types::names::{ImageName, NodeId, TokenName, VmId};
use trilith_types::networks;

use super::part::Summary;
use super::stored::access::{RevokedOperator, SignIn, Token, User};
use super::stored::backups::Installation;
use super::stored::backups::inventory::Inventory;
use super::stored::backups::jobs::{Job, JobView};
use super::stored::certificate::Renewal;
use super::stored::fencing::{Fence, Hold, Problems};
use super::stored::networks::Published;
use super::stored::replicas::Replica;
use super::stored::replicas::peers::Peer;
use super::stored::shutdown::{Absences, Reading, Shutdown};
use super::stored::vms::snapshots::Results;
use super::stored::vms::tasks::Task;
use super::stored::vms::volume::Volume;
use super::stored::vms::{Common, Image, Measures, NodeVms, Repaired, Rollbacks, Template, Vm};
use super::transaction::data;
use super::{Key, Kind, Location, Record, Refusal, Table};

/// The kinds that [`Snapshot::unreadable`] leaves out.
const UNLISTED: [Kind; 10] = [
    Kind::Name,
    Kind::Freezes,
    Kind::Inventory,
    Kind::Rollbacks,
    Kind::Absences,
    Kind::Bmcs,
    Kind::Lock,
    Kind::Share,
    Kind::Summary,
    Kind::Counter,
];

/// A value with the version that a change of it must name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Versioned<T> {
    /// The value.
    pub value: T,
    /// The number of changes since the entry was created.
    pub version: i32,
    /// The number of the transaction that created the entry (`czxid`). An entry that was removed and created again has
    /// a higher one.
    pub created: i64,
}

/// An entry as ZooKeeper stores it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// Its content, which the copy of the tree shares.
    pub data: Arc<[u8]>,
    /// See [`Versioned::version`].
    pub version: i32,
    /// See [`Versioned::created`].
    pub created: i64,
    /// The number of the last transaction that has changed it, or the list of entries below it.
    pub changed: i64,
}

/// The content of an entry is not what this release expects.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot parse {path} in ZooKeeper, perhaps because a newer release wrote it: {reason}")]
pub struct Unreadable {
    /// The entry.
    pub path: String,
    /// The error of the parser.
    pub reason: String,
}

/// The entries behind the records of a [`Snapshot`], also those that cannot be parsed.
#[derive(Debug, Clone, Default)]
pub struct Entries {
    stored: BTreeMap<Kind, Table<String, Entry>>,
    unreadable: BTreeMap<Location, Unreadable>,
}

/// All records at one moment. Clones share them. An entry that cannot be parsed is missing from the typed fields, but counts
/// for [`Self::contains`], [`Self::names_of`] and [`Self::version`].
#[derive(Debug, Clone, Default)]
pub struct Snapshot {
    /// The number of the last transaction that has changed the tree. Snapshots with the same number are equal.
    pub transaction: i64,
    /// Whether it has only the [part](super::part) that concerns one node.
    pub is_part: bool,
    /// The VMs, without those in the trash.
    pub vms: Table<VmId, Versioned<Vm>>,
    /// The VMs in the trash.
    pub trash: Table<VmId, Versioned<Vm>>,
    /// The IDs of VMs, by their names.
    pub names: Table<String, Versioned<VmId>>,
    /// The tasks, by their IDs.
    pub tasks: Table<String, Versioned<Task>>,
    /// The progress of rollbacks.
    pub rollbacks: Rollbacks,
    /// The results of freezes, by the IDs of the VMs.
    pub freezes: Table<String, Versioned<Results>>,
    /// The jobs of backups, by their IDs.
    pub jobs: Table<String, Versioned<Job>>,
    /// The targets of backups, by their names.
    pub inventories: Table<String, Versioned<Inventory>>,
    /// The identity by which this cluster owns targets.
    pub installation: Option<Versioned<Installation>>,
    /// Whether a controller has the lock.
    pub has_controller: bool,
    /// The node whose controller has the lock.
    pub lock: Option<Versioned<NodeId>>,
    /// The VMs that each hypervisor of a large cluster follows.
    pub shares: Table<NodeId, Versioned<BTreeSet<VmId>>>,
    /// The summary of the reports in a large cluster.
    pub summary: Option<Versioned<Summary>>,
    /// The peers, by their names.
    pub peers: Table<String, Versioned<Peer>>,
    /// The replicated VMs, by their IDs.
    pub replicas: Table<String, Versioned<Replica>>,
    /// The templates, by their names.
    pub templates: Table<String, Versioned<Template>>,
    /// The images.
    pub images: Table<ImageName, Versioned<Image>>,
    /// The volumes, by their names.
    pub volumes: Table<String, Versioned<Volume>>,
    /// The tokens.
    pub tokens: Table<TokenName, Versioned<Token>>,
    /// The people with a password or an invitation, by their names.
    pub users: Table<String, Versioned<User>>,
    /// The sign-ins, by their IDs.
    pub sign_ins: Table<String, Versioned<SignIn>>,
    /// The people whose certificates are revoked, by their names.
    pub revoked: Table<String, Versioned<RevokedOperator>>,
    /// The reports of the nodes. That of a node that has never reported has no boot.
    pub nodes: Table<NodeId, NodeVms>,
    /// Those of [`Self::nodes`] that have a session and are not fenced.
    pub alive: BTreeSet<NodeId>,
    /// The number that changes whenever places are chosen; `None`: it has no entry yet.
    pub places: Option<Versioned<u64>>,
    /// The last rollout after which VMs have returned to the nodes that their rules want.
    pub repaired: Repaired,
    /// The nodes that are drained; `None`: no node has ever been.
    pub drained: Option<Versioned<BTreeSet<NodeId>>>,
    /// The CPU features that VMs get.
    pub cpus: Common,
    /// The nodes that are away on purpose.
    pub absences: Option<Versioned<Absences>>,
    /// The paused VMs and the held rebuilds of pools without room.
    pub space: Measures,
    /// The fenced nodes.
    pub fences: Table<NodeId, Versioned<Fence>>,
    /// The nodes whose BMC cannot be used.
    pub bmcs: Problems,
    /// The state of the names of VMs in the site's DNS.
    pub dns: Published,
    /// The certificate for `api.name`, and its orders.
    pub certificate: Renewal,
    /// The last hold, which may be over.
    pub hold: Option<Versioned<Hold>>,
    /// The shutdown of the whole cluster, until it is back.
    pub shutdown: Option<Versioned<Shutdown>>,
    /// The state of the UPS, by the coordinators that watch it.
    pub ups: Table<NodeId, Versioned<Reading>>,
    /// The last request for another primary.
    pub handover: Option<Versioned<Handover>>,
    /// The networks, with their tenants, groups, public addresses and ports. Clones share them as a whole.
    pub networks: Arc<networks::Records>,
    /// The entries behind the other fields.
    pub entries: Entries,
}

impl Entry {
    pub(super) fn parse<T: DeserializeOwned>(&self) -> Result<Versioned<T>, String> {
        let value = serde_json::from_slice(&self.data).map_err(|error| error.to_string())?;
        Ok(Versioned { value, version: self.version, created: self.created })
    }
}

impl Entries {
    fn of(&self, kind: Kind) -> Table<String, Entry> {
        self.stored.get(&kind).cloned().unwrap_or_default()
    }

    fn note(&mut self, at: &Location, reason: Option<String>) {
        match reason {
            Some(reason) => {
                self.unreadable.insert(at.clone(), Unreadable { path: at.path(), reason })
            }
            None => self.unreadable.remove(at),
        };
    }
}

impl Snapshot {
    /// Takes over the new state of any entry or folder; `None`: it was removed. Only this entry is parsed.
    ///
    /// # Errors
    /// The entry cannot be parsed. The snapshot has it nevertheless.
    pub fn apply(&mut self, path: &str, entry: Option<Entry>) -> Result<(), Unreadable> {
        self.transaction = self.transaction.max(entry.as_ref().map_or(0, |it| it.changed));
        let Some(at) = Location::of(path) else { return Ok(()) };
        self.store(&at, entry);
        self.readable(&at)
    }

    /// Adds or replaces an entry, with this version and this transaction of its creation. For tests.
    pub fn set<T: Serialize>(&mut self, key: &Key<T>, value: &T, version: i32, created: i64) {
        let data = data(value).into();
        self.store(key, Some(Entry { data, version, created, changed: created }));
    }

    /// Adds or replaces an entry with one that cannot be parsed. For tests.
    pub fn set_unreadable(&mut self, at: &Location) {
        let data = "?".as_bytes().into();
        self.store(at, Some(Entry { data, version: 3, created: 1, changed: 1 }));
    }

    pub(super) fn store(&mut self, at: &Location, entry: Option<Entry>) {
        let reason = self.parse(at, entry.as_ref()).err().filter(|_| entry.is_some());
        self.entries.note(at, reason);
        let stored = self.entries.stored.entry(at.kind).or_default();
        match entry {
            Some(entry) => stored.insert(at.name.clone(), entry),
            None => stored.remove(&at.name),
        }
        self.update_alive(at);
    }

    /// Updates the records of a kind that another crate defines, from their state in an earlier snapshot that has passed
    /// this function. Returns those of the changed entries that cannot be parsed.
    pub fn follow<T: Record + DeserializeOwned>(
        &mut self,
        earlier: &Self,
        records: &mut Table<String, Versioned<T>>,
    ) -> Vec<Unreadable> {
        let (old, new) = (earlier.entries.of(T::KIND), self.entries.of(T::KIND));
        let known = earlier.entries.unreadable.iter().filter(|(at, _)| at.kind == T::KIND);
        self.entries.unreadable.extend(known.map(|(at, it)| (at.clone(), it.clone())));
        let mut found = Vec::new();
        if old.is_same(&new) {
            return found;
        }
        let names: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
        for name in names.into_iter().filter(|name| old.get(*name) != new.get(*name)) {
            records.remove(name);
            let parsed =
                new.get(name).map(|it| it.parse().map(|it| records.insert(name.clone(), it)));
            let at = Location { kind: T::KIND, name: name.clone() };
            self.entries.note(&at, parsed.and_then(Result::err));
            found.extend(self.readable(&at).err());
        }
        found
    }

    /// An entry as it is stored.
    pub fn entry(&self, at: &Location) -> Option<&Entry> {
        self.entries.stored.get(&at.kind)?.get(&at.name)
    }

    /// Whether an entry exists.
    pub fn contains(&self, at: &Location) -> bool {
        self.entry(at).is_some()
    }

    /// The version of an entry; `None`: it does not exist.
    pub fn version(&self, at: &Location) -> Option<i32> {
        self.entry(at).map(|entry| entry.version)
    }

    /// The names of all entries of a kind.
    pub fn names_of(&self, kind: Kind) -> Vec<&str> {
        let names = self.entries.stored.get(&kind).into_iter().flat_map(Table::keys);
        names.map(String::as_str).collect()
    }

    /// Whether an entry of this kind contains a text, also one that cannot be parsed.
    pub fn mentions(&self, kind: Kind, text: &str) -> bool {
        let mut entries = self.entries.stored.get(&kind).into_iter().flat_map(Table::iter);
        entries.any(|(name, it)| name == text || String::from_utf8_lossy(&it.data).contains(text))
    }

    /// Tells a missing record from one that cannot be parsed.
    ///
    /// # Errors
    /// The entry exists, and cannot be parsed.
    pub fn readable(&self, at: &Location) -> Result<(), Unreadable> {
        self.entries.unreadable.get(at).cloned().map_or(Ok(()), Err)
    }

    /// The paths of the entries that cannot be parsed, for the status of the cluster.
    pub fn unreadable(&self) -> BTreeSet<String> {
        let listed = self.entries.unreadable.keys().filter(|at| !UNLISTED.contains(&at.kind));
        listed.map(Location::path).collect()
    }

    /// Some fields of a node's report, also if a newer release has written others that cannot be parsed. `of` takes them from
    /// a complete report.
    pub fn part_of_report<T: DeserializeOwned>(
        &self,
        node: NodeId,
        of: impl FnOnce(&NodeVms) -> T,
    ) -> Option<T> {
        let parse = || Some(self.entry(&Key::report(node))?.parse::<T>().ok()?.value);
        self.nodes.get(&node).map(of).or_else(parse)
    }

    /// A VM, also one in the trash.
    pub fn vm(&self, id: &VmId) -> Option<&Versioned<Vm>> {
        self.vms.get(id).or_else(|| self.trash.get(id))
    }

    /// The VM with this name, outside of the trash.
    pub fn vm_named(&self, name: &str) -> Result<&Versioned<Vm>, Refusal> {
        let found = self.vms.values().find(|vm| vm.value.name.as_str() == name);
        found.ok_or_else(|| Refusal::missing("VM", name))
    }

    /// All VMs, also those in the trash.
    pub fn all_vms(&self) -> Vec<&Vm> {
        self.vms.values().chain(self.trash.values()).map(|vm| &vm.value).collect()
    }

    /// The jobs of backups, the oldest first.
    pub fn job_views(&self) -> Vec<JobView> {
        let mut jobs: Vec<_> = self.jobs.values().collect();
        jobs.sort_by_key(|it| it.created);
        jobs.iter().map(|it| it.value.view.clone()).collect()
    }

    /// Whether a node is drained.
    pub fn is_drained(&self, node: NodeId) -> bool {
        self.drained.as_ref().is_some_and(|drained| drained.value.contains(&node))
    }
}
