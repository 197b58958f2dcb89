//! The nodes that have failed, as the coordinator with the lock sees them, and new nodes for their VMs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;
use trilith_cluster::fencing::bmc::{Server, Servers};
use trilith_cluster::fencing::patience::Patience;
use trilith_cluster::fencing::{self, Facts, Fence, Step};
use trilith_cluster::records::{Key, Snapshot, Table, Transaction, Versioned};
use trilith_cluster::vms::decision::{NodeView, View};
use trilith_cluster::vms::placement;
use trilith_cluster::vms::placement::prospects::Prospects;
use trilith_cluster::vms::placement::recovery::{self, Recovery};
use trilith_cluster::vms::{NodeVms, Vm};
use trilith_config::cluster_file::availability::Policy;
use trilith_node::render::rollout::settings::NodeEntry;
use trilith_types::names::NodeId;
use trilith_types::status::hosting::Hosting;

/// Whether there is a hold. `now`: seconds since 1970-01-01 UTC.
pub(super) fn is_held(records: &Snapshot, now: u64) -> bool {
    records.hold.as_ref().is_some_and(|it| now < it.value.until)
}

/// [`Patience`] with its clock.
pub(super) struct Stopwatch {
    pub(super) patience: Patience,
    last: Instant,
}

impl Stopwatch {
    pub(super) fn new(policy: Policy) -> Self {
        Self { patience: Patience::new(policy), last: Instant::now() }
    }

    /// To be called in each round, also without the lock.
    pub(super) fn look(&mut self, failures: &Failures<'_>) {
        let passed = self.last.elapsed().as_millis().try_into().unwrap_or_default();
        self.last += Duration::from_millis(passed);
        self.patience.observe(passed, &failures.missed, &failures.records(), failures.is_held);
    }
}

/// All nodes at one moment.
pub(super) struct Failures<'a> {
    pub(super) entries: &'a BTreeMap<NodeId, NodeEntry>,
    pub(super) reports: BTreeMap<NodeId, &'a NodeVms>,
    snapshot: &'a Snapshot,
    pub(super) drained: BTreeSet<NodeId>,
    sessions: BTreeSet<NodeId>,
    /// The fences that can be parsed.
    pub(super) fences: &'a Table<NodeId, Versioned<Fence>>,
    /// The nodes that most coordinators miss.
    pub(super) missed: BTreeSet<NodeId>,
    /// The protected ones of them, and the nodes that are fenced.
    pub(super) failed: BTreeSet<NodeId>,
    /// Whether there is a hold, or a shutdown of the whole cluster.
    pub(super) is_held: bool,
}

impl<'a> Failures<'a> {
    /// `now`: seconds since 1970-01-01 UTC.
    pub(super) fn read(
        entries: &'a BTreeMap<NodeId, NodeEntry>,
        records: &'a Snapshot,
        now: u64,
    ) -> Self {
        let reports = entries.keys().filter_map(|id| Some((*id, records.nodes.get(id)?)));
        let sessions = entries.keys().copied().filter(|id| records.contains(&Key::alive(*id)));
        let mut all = Self {
            entries,
            // The entry of a node that has never reported has no boot.
            reports: reports.filter(|(_, it)| !it.boot.is_empty()).collect(),
            snapshot: records,
            drained: records.drained.as_ref().map_or_default(|it| it.value.clone()),
            missed: BTreeSet::new(),
            sessions: sessions.collect(),
            fences: &records.fences,
            failed: BTreeSet::new(),
            is_held: is_held(records, now) || records.shutdown.is_some(),
        };
        all.missed = fencing::missed(&all.nodes());
        all.failed = fencing::silent(&all.nodes());
        all.failed.extend(records.fenced().into_keys());
        all
    }

    fn nodes(&self) -> fencing::Nodes<'_> {
        let node = |(id, entry): (&NodeId, &NodeEntry)| {
            let (alive, report) = (self.sessions.contains(id), self.reports.get(id).copied());
            (*id, fencing::Node { coordinator: entry.coordinator, alive, report })
        };
        self.entries.iter().map(node).collect()
    }

    fn is_alive(&self, id: NodeId) -> bool {
        self.sessions.contains(&id) && !self.failed.contains(&id)
    }

    /// The nodes, for the decisions about VMs.
    pub(super) fn views(&self) -> BTreeMap<NodeId, NodeView> {
        let view = |id: &NodeId| {
            let fence = self.fences.get(id).map(|it| &it.value).filter(|it| it.storage.is_some());
            let (report, alive) = (self.reports.get(id).copied().cloned(), self.is_alive(*id));
            (*id, NodeView { report, alive, ..NodeView::with_fence(fence) })
        };
        self.entries.keys().map(view).collect()
    }

    /// The servers of the nodes that have reported theirs.
    pub(super) fn servers(&self) -> Servers {
        let known = self.reports.iter().filter(|(_, it)| it.server != Server::default());
        known.map(|(id, it)| (*id, (it.name.clone(), it.server.clone()))).collect()
    }

    /// The condition that the report of a node is still the same.
    pub(super) fn unchanged(&self, id: NodeId) -> Option<Transaction> {
        let key = self.reports.contains_key(&id).then(|| Key::report(id))?;
        Some(key.check(self.snapshot.version(&key)?))
    }

    fn records(&self) -> BTreeMap<NodeId, Fence> {
        self.fences.iter().map(|(id, it)| (*id, it.value.clone())).collect()
    }

    /// The failed nodes that a VM waits for.
    pub(super) fn awaited(&self, vms: &View) -> BTreeSet<NodeId> {
        if self.failed.is_empty() { BTreeSet::new() } else { &vms.awaited() & &self.failed }
    }

    fn prospects(&self, awaited: &BTreeSet<NodeId>, vms: &View) -> Prospects {
        let frees = |vm: &Vm| {
            let id = &vm.place.node;
            if vm.is_protected() {
                // After the fence, only the power is left to cut, which this VM does not need.
                return !self.snapshot.contains(&Key::fence(*id));
            }
            let keeper = self.reports.get(id).and_then(|it| it.keeper.as_ref());
            keeper.is_some_and(|it| it.watchdog || it.guard.is_some())
                || self.entries.get(id).is_some_and(NodeEntry::is_switchable)
        };
        let fenced = self.snapshot.fenced().into_keys().collect();
        Prospects::of(awaited, &fenced, vms, &self.places(&self.drained), frees)
    }

    /// The facts that follow from the records.
    pub(super) fn facts(&self, vms: &View) -> Facts {
        let switchable = self.entries.iter().filter(|(_, it)| it.is_switchable());
        let awaited = self.awaited(vms);
        Facts {
            is_held: self.is_held,
            useful: self.prospects(&awaited, vms).useful,
            awaited,
            switchable: switchable.map(|(id, _)| *id).collect(),
            drained: self.drained.iter().copied().chain(self.stopping()).collect(),
            now: vms.now,
            ..Facts::default()
        }
    }

    /// The next steps of fences. One that cannot be parsed has none: its node is neither fenced again nor admitted.
    pub(super) fn steps(&self, facts: &Facts, patience: &Patience) -> BTreeMap<NodeId, Step> {
        let mut steps = fencing::next(&fencing::View {
            nodes: &self.nodes(),
            addresses: self.entries.iter().map(|(id, it)| (*id, it.addresses.as_slice())).collect(),
            fences: &self.records(),
            patience,
            facts,
        });
        steps.retain(|id, _| self.snapshot.readable(&Key::fence(*id)).is_ok());
        steps
    }

    /// New nodes for the VMs of the failed and the full ones.
    pub(super) fn recovery(&self, vms: &View, drained: &BTreeSet<NodeId>) -> Recovery {
        if self.is_held {
            return Recovery::default();
        }
        let gone = self.failed.iter().copied().chain(self.stopping()).chain(self.unusable());
        let gone = gone.chain(self.unfit_for_vms()).collect();
        let places = self.places(drained);
        let mut recovery = recovery::plan(&gone, &places, &vms.vms);
        if recovery.placed.is_empty() {
            let Recovery { placed, stuck } = recovery::from_full_nodes(&places, &vms.vms);
            recovery.placed = placed;
            recovery.stuck.extend(stuck);
        }
        recovery.stuck.extend(self.prospects(&self.awaited(vms), vms).stuck);
        recovery
    }

    /// The nodes that shut down or have done so.
    fn stopping(&self) -> impl Iterator<Item = NodeId> {
        self.reports.iter().filter(|(_, it)| it.stopping.is_some()).map(|(id, _)| *id)
    }

    /// The nodes that lack KVM or CPU features.
    fn unfit_for_vms(&self) -> impl Iterator<Item = NodeId> {
        let is_unfit = |report: &NodeVms| report.hosting.as_ref().is_some_and(Hosting::is_unfit);
        self.reports.iter().filter(move |(_, it)| is_unfit(it)).map(|(id, _)| *id)
    }

    /// The nodes that are offline, and whose libvirt has not answered before.
    fn unusable(&self) -> impl Iterator<Item = NodeId> {
        let offline = self.reports.iter().filter(|(id, _)| !self.sessions.contains(id));
        offline.filter(|(_, it)| it.is_unusable()).map(|(id, _)| *id)
    }

    /// The nodes that get no VMs because they have lost the upstream network.
    fn avoided(&self) -> BTreeSet<NodeId> {
        let live = self.reports.iter().filter(|(id, _)| self.is_alive(**id));
        placement::avoided(live.map(|(id, it)| (id, *it)))
    }

    /// The capacity of the nodes.
    pub(super) fn places(
        &self,
        drained: &BTreeSet<NodeId>,
    ) -> BTreeMap<NodeId, placement::Node<'_>> {
        let drained = drained | &self.avoided();
        let nodes = self.entries.iter().map(|(id, entry)| {
            let NodeEntry { name, labels, devices, without_vms, .. } = entry;
            let report = self.reports.get(id).filter(|_| self.is_alive(*id));
            let (hosting, load) = report.map_or((None, 0), |it| (it.hosting.as_ref(), it.load));
            let (drained, without_vms) = (drained.contains(id), *without_vms);
            let drained = drained || report.is_some_and(|it| it.stopping.is_some());
            let networks = &self.snapshot.networks.networks;
            (
                *id,
                placement::Node {
                    name,
                    labels,
                    devices,
                    networks,
                    hosting,
                    drained,
                    without_vms,
                    load,
                },
            )
        });
        nodes.collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn node_with_an_unreadable_fence_is_neither_alive_nor_fit_nor_admitted() {
        let id = NodeId::try_from(1_u16).unwrap();
        let entry = json!({"name": "hv1", "coordinator": true, "addresses": ["10.0.0.1"]});
        let entry: NodeEntry = from_value(entry).unwrap();
        let blocked = Some(entry.addresses.iter().copied().collect());
        let (entries, facts) =
            (BTreeMap::from([(id, entry)]), Facts { blocked, ..Facts::default() });
        let judge = |records: &Snapshot| {
            let all = Failures::read(&entries, records, 0);
            let steps = all.steps(&facts, &Patience::new(Policy::default()));
            (all.views()[&id].alive, all.failed.is_empty(), steps.len())
        };
        let mut records = Snapshot::default();
        let report = from_value(json!({"name": "hv1", "boot": "b", "vms": {}})).unwrap();
        records.set(&Key::report(id), &report, 0, 1);
        records.set(&Key::alive(id), &(), 0, 2);
        assert_eq!(judge(&records), (true, true, 1));
        records.set_unreadable(&Key::fence(id));
        assert_eq!(judge(&records), (false, false, 0));
    }
}
