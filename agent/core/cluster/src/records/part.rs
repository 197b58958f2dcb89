//! The part of the records that a hypervisor of a large cluster follows.
//!
//! The part consists of the records themselves, so it is as recent and as consistent as a copy of the whole. Only the choice
//! of VMs is derived: the controller with the lock lists them in the share of each node. An outdated share delays a start or
//! a migration. It cannot endanger a VM, because a node starts and admits only VMs that it follows, and follows them for as
//! long as they exist.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use trilith_types::names::{NodeId, VmId};
use trilith_types::networks::Target;
use trilith_types::vms::features::Features;

use super::stored::vms::{NodeVms, Vm};
use super::{Key, Kind, Snapshot, Transaction};

#[cfg(test)]
mod tests;

/// The largest number of nodes with which each of them follows all records.
pub const SMALL: usize = 64;
/// The format of the [`Summary`] and of the shares.
const FORMAT: u16 = 1;
/// The kinds of which a hypervisor follows all entries.
const COMMON: [Kind; 15] = [
    Kind::Lock,
    Kind::Summary,
    Kind::Fence,
    Kind::Hold,
    Kind::Shutdown,
    Kind::Handover,
    Kind::Drained,
    Kind::Cpus,
    Kind::Revoked,
    Kind::Tenant,
    Kind::Network,
    Kind::Group,
    Kind::Public,
    Kind::Port,
    Kind::Counter,
];

/// The facts that a hypervisor needs from the reports of other nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// The format of this entry and of the shares.
    pub format: u16,
    /// The node that keeps the shares up to date while it has the lock.
    pub writer: NodeId,
    /// The different sets of CPU features of the nodes.
    pub features: Vec<Features>,
    /// The coordinators that have reported a keeper.
    pub keepers: BTreeSet<NodeId>,
}

impl Snapshot {
    /// The summary, unless a release that does not write it has taken the lock since.
    fn valid_summary(&self) -> Option<&Summary> {
        self.readable(&Key::lock()).ok()?;
        let summary = self.summary.as_ref().filter(|it| it.value.format == FORMAT)?;
        let mut locks = self.lock.iter();
        let is_kept =
            locks.all(|it| it.value == summary.value.writer && it.created <= summary.created);
        is_kept.then_some(&summary.value)
    }
}

/// The nodes that a record names.
fn nodes(vm: &Vm) -> impl Iterator<Item = NodeId> {
    let others = vm.targets.nodes.iter().copied().chain(vm.open_move().map(|it| it.to));
    others.chain([vm.place.node])
}

/// A coordinator, which writes the summary and the shares while it has the lock.
#[derive(Debug, Clone)]
pub struct Publisher {
    /// This node.
    pub me: NodeId,
    /// All nodes, and whether each is a coordinator.
    pub members: BTreeMap<NodeId, bool>,
    /// Whether hypervisors should follow parts. Otherwise these entries are removed.
    pub is_large: bool,
}

impl Publisher {
    /// The changes for the transaction that takes the lock. Without them, all hypervisors would read all records.
    pub fn with_lock(&self, records: &Snapshot) -> Transaction {
        let mut changes = records.delete(&Key::summary());
        changes.extend(self.summary(records).map(|it| Key::summary().put(&it, None)));
        changes
    }

    /// The changes that bring the shares and the summary up to date. An empty share has no entry.
    pub fn changes(&self, records: &Snapshot) -> Vec<Transaction> {
        let (wanted, mut changes) = (self.shares(records), Vec::new());
        for (id, vms) in &wanted {
            if records.shares.get(id).map(|it| &it.value) != Some(vms) {
                let key = Key::share(*id);
                changes.push(key.put(vms, records.version(&key)));
            }
        }
        let gone = records.shares.keys().filter(|id| !wanted.contains_key(*id));
        changes.extend(gone.map(|id| records.delete(&Key::share(*id))));
        let is_current = match self.summary(records) {
            Some(summary) => records.valid_summary() == Some(&summary),
            None => !records.contains(&Key::summary()),
        };
        changes.extend((!is_current).then(|| self.with_lock(records)));
        changes
    }

    fn shares(&self, records: &Snapshot) -> BTreeMap<NodeId, BTreeSet<VmId>> {
        let mut shares: BTreeMap<NodeId, BTreeSet<VmId>> = BTreeMap::new();
        if !self.is_large {
            return shares;
        }
        for vm in records.all_vms() {
            for node in nodes(vm).filter(|id| self.members.get(id) == Some(&false)) {
                shares.entry(node).or_default().insert(vm.id.clone());
            }
        }
        shares
    }

    fn summary(&self, records: &Snapshot) -> Option<Summary> {
        let is_readable = |id: &NodeId| records.readable(&Key::report(*id)).is_ok();
        if !self.is_large || !self.members.keys().all(is_readable) {
            return None;
        }
        let (mut features, mut keepers) = (Vec::new(), BTreeSet::new());
        for (id, is_coordinator) in &self.members {
            let has_reported = |it: &&NodeVms| !it.boot.is_empty();
            let Some(report) = records.nodes.get(id).filter(has_reported) else { continue };
            if !report.features.is_empty() && !features.contains(&report.features) {
                features.push(report.features.clone());
            }
            keepers.extend((*is_coordinator && report.keeper.is_some()).then_some(*id));
        }
        Some(Summary { format: FORMAT, writer: self.me, features, keepers })
    }
}

/// The entries that a hypervisor follows.
#[derive(Debug, Clone)]
pub struct Interest {
    me: NodeId,
    coordinators: BTreeSet<NodeId>,
    vms: BTreeSet<VmId>,
    /// Whether VMs have ports. Then the catalog of networks needs the records of all VMs.
    has_ports: bool,
    /// Whether the node needs the number of the last move, which changes with each new place of any VM.
    pub needs_places: bool,
}

impl Interest {
    /// The interest of a node that has read nothing yet.
    pub fn new(me: NodeId, coordinators: BTreeSet<NodeId>) -> Self {
        Self { me, coordinators, vms: BTreeSet::new(), has_ports: false, needs_places: false }
    }

    /// Takes note of the whole records, or of those below [`Self::paths`]. `seen`: the VMs that the agent knows.
    pub fn note(&mut self, records: &Snapshot, seen: impl IntoIterator<Item = VmId>) {
        self.vms.retain(|id| records.contains(&Key::<Vm>::named(id)));
        let named = records.all_vms().into_iter().filter(|vm| nodes(vm).any(|id| id == self.me));
        let named: Vec<VmId> = named.map(|vm| vm.id.clone()).collect();
        let shared = records.shares.get(&self.me).into_iter().flat_map(|it| &it.value).cloned();
        self.vms.extend(named.into_iter().chain(shared).chain(seen));
        self.has_ports = !records.networks.ports.is_empty();
    }

    /// Whether the part is enough, by the whole records or by the part itself. The members of load balancers are in the
    /// reports of all nodes.
    pub fn is_enough(&self, records: &Snapshot) -> bool {
        let mut publics = records.networks.publics.values();
        records.valid_summary().is_some_and(|it| self.coordinators.is_subset(&it.keepers))
            && records.readable(&Key::share(self.me)).is_ok()
            && !publics.any(|it| matches!(it.target, Target::Group(_)))
    }

    /// Whether the part has the record of this VM for as long as it exists.
    pub fn keeps(&self, id: &VmId) -> bool {
        self.vms.contains(id)
    }

    /// The paths of the part, each with all entries below it.
    pub fn paths(&self) -> BTreeSet<String> {
        let mut paths: BTreeSet<String> = COMMON.into_iter().map(Kind::root).collect();
        paths.extend([Key::report(self.me).path(), Key::share(self.me).path()]);
        paths.extend(self.needs_places.then(|| Kind::Places.root()));
        if self.has_ports {
            paths.insert(Kind::Vm.root());
        } else {
            paths.extend(self.vms.iter().map(|id| Key::<Vm>::named(id).path()));
        }
        paths
    }
}
