//! The nodes that have failed, as the coordinator with the lock sees them, and new nodes for their VMs.

use std::collections::{BTreeMap, BTreeSet};

use trilith_core::cluster::fencing::bmc::{Server, Servers};
use trilith_core::cluster::fencing::{self, Fence, HOLD, Hold, Step};
use trilith_core::cluster::vms::decision::{NodeView, View};
use trilith_core::cluster::vms::placement::recovery::{self, Recovery};
use trilith_core::cluster::vms::{NodeVms, placement};
use trilith_core::node::render::rollout::settings::NodeEntry;
use trilith_core::types::names::{NodeId, NodeName};
use trilith_core::types::networks::{Named, Network};
use trilith_zookeeper::{Cache, Versioned};

use super::{fences, tree};

/// All nodes at one moment.
pub(super) struct Failures<'a> {
    entries: &'a BTreeMap<NodeId, NodeEntry>,
    reports: BTreeMap<NodeId, NodeVms>,
    sessions: BTreeSet<NodeId>,
    pub(super) fences: BTreeMap<NodeId, Versioned<Fence>>,
    /// The nodes that most coordinators miss, and those that are fenced.
    pub(super) failed: BTreeSet<NodeId>,
    is_held: bool,
    /// The networks, if a node has failed.
    networks: Named<Network>,
}

impl<'a> Failures<'a> {
    /// `now`: seconds since 1970-01-01 UTC.
    pub(super) fn read(entries: &'a BTreeMap<NodeId, NodeEntry>, cache: &Cache, now: u64) -> Self {
        let report =
            |id: &NodeId| Some((*id, cache.get::<NodeVms>(&tree::report(*id)).ok()??.value));
        // The entry of a node that has never reported has no boot.
        let reports = entries.keys().filter_map(report).filter(|(_, it)| !it.boot.is_empty());
        let mut all = Self {
            entries,
            reports: reports.collect(),
            sessions: entries
                .keys()
                .copied()
                .filter(|id| cache.contains(&tree::alive(*id)))
                .collect(),
            fences: fences::all(cache),
            failed: BTreeSet::new(),
            networks: Named::new(),
            is_held: cache.get::<Hold>(HOLD).ok().flatten().is_some_and(|it| now < it.value.until),
        };
        all.failed = fencing::silent(&all.nodes());
        all.failed.extend(all.fences.keys());
        if !all.failed.is_empty() {
            all.networks = super::networks::records(cache).networks;
        }
        all
    }

    fn nodes(&self) -> fencing::Nodes<'_> {
        let node = |(id, entry): (&NodeId, &NodeEntry)| {
            let (alive, report) = (self.sessions.contains(id), self.reports.get(id));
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
            let (report, alive) = (self.reports.get(id).cloned(), self.is_alive(*id));
            (*id, NodeView { report, alive, ..NodeView::with_fence(fence) })
        };
        self.entries.keys().map(view).collect()
    }

    /// The servers of the nodes that have reported theirs.
    pub(super) fn servers(&self) -> Servers {
        let known = self.reports.iter().filter(|(_, it)| it.server != Server::default());
        known.map(|(id, it)| (*id, (it.name.clone(), it.server.clone()))).collect()
    }

    /// The silent nodes that are fenced if Ceph waits for their OSDs.
    pub(super) fn suspects(&self, vms: &View) -> BTreeMap<NodeId, NodeName> {
        let open = self.failed.iter().filter(|id| !self.is_held && !self.fences.contains_key(id));
        let open = open.filter(|id| vms.gains_from_fence(**id) && !vms.awaited().contains(id));
        open.filter_map(|id| Some((*id, self.entries.get(id)?.name.clone()))).collect()
    }

    /// The next steps of fences. The other arguments are those of [`fencing::View`].
    pub(super) fn steps(
        &self,
        vms: &View,
        [stalling, overdue]: [BTreeSet<NodeId>; 2],
        synchronous: bool,
    ) -> BTreeMap<NodeId, Step> {
        if self.failed.is_empty() {
            return BTreeMap::new();
        }
        let switchable = self.entries.iter().filter(|(_, it)| it.is_switchable() && !self.is_held);
        fencing::next(&fencing::View {
            nodes: &self.nodes(),
            addresses: self.entries.iter().map(|(id, it)| (*id, it.addresses.as_slice())).collect(),
            fences: &self.fences.iter().map(|(id, it)| (*id, it.value.clone())).collect(),
            awaited: if self.is_held { BTreeSet::new() } else { vms.awaited() },
            switchable: switchable.map(|(id, _)| *id).collect(),
            stalling,
            overdue,
            synchronous,
            now: vms.now,
        })
    }

    /// New nodes for the VMs of the failed ones.
    pub(super) fn recovery(&self, vms: &View, drained: &BTreeSet<NodeId>) -> Recovery {
        if self.is_held {
            return Recovery::default();
        }
        let nodes = self.entries.iter().map(|(id, entry)| {
            let NodeEntry { name, labels, devices, without_vms, .. } = entry;
            let report = self.reports.get(id).filter(|_| self.is_alive(*id));
            let (hosting, load) = report.map_or((None, 0), |it| (it.hosting.as_ref(), it.load));
            let (drained, without_vms) = (drained.contains(id), *without_vms);
            let networks = &self.networks;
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
        recovery::plan(&self.failed, &nodes.collect(), &vms.vms)
    }
}
