//! The input of the decisions: the records of all VMs, and the reports of all nodes.

use std::collections::{BTreeMap, BTreeSet};

use trilith_types::names::{NodeId, VmId};

use super::search::{Found, find};
use crate::fencing::Fence;
use crate::records::format::NEWEST;
use crate::vms::{NodeVms, Vm, snapshots};

/// The state of all VMs. The reports must not be older than the records, so read the records first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct View {
    /// The records.
    pub vms: BTreeMap<VmId, Vm>,
    /// The number of the last change of the records and reports. It only grows.
    pub transaction: i64,
    /// The nodes of the cluster, and those that were removed from it.
    pub nodes: BTreeMap<NodeId, NodeView>,
    /// The nodes that are drained.
    pub drained: BTreeSet<NodeId>,
    /// The answers to [`super::Step::Ask`] of the last call of [`super::next`], and no older ones:
    /// the number of clients that have volumes of the VM open.
    pub open: BTreeMap<VmId, u64>,
    /// Why VMs of failed nodes have no other node ([`crate::vms::placement::recovery`]).
    pub stuck: BTreeMap<VmId, String>,
    /// The VMs that keep higher classes waiting or have done so, and since when:
    /// [`Self::next_leading`] of the last view.
    pub leading: BTreeMap<VmId, u64>,
    /// The VMs whose schedules take no snapshots, for lack of space.
    pub without_snapshots: BTreeSet<VmId>,
    /// Whether no VM may start, because the whole cluster shuts down.
    pub is_closed: bool,
    /// The number of coordinators that must miss a node before its snapshots wait.
    pub witnesses: snapshots::Witnesses,
    /// The time, in seconds since 1970-01-01 UTC.
    pub now: u64,
}

impl View {
    /// The nodes that do not answer and may run a VM that could start elsewhere.
    pub fn awaited(&self) -> BTreeSet<NodeId> {
        let vms = self.vms.values().filter(|vm| vm.spec.ha && vm.format <= NEWEST);
        let silent_node = |vm| match find(vm, self) {
            Found::Silent(node) => Some(node),
            _ => None,
        };
        vms.filter_map(silent_node).collect()
    }

    /// The name of a node, or its ID if it has never reported.
    pub(super) fn node_name(&self, node: NodeId) -> String {
        let report = self.nodes.get(&node).and_then(|node| node.report.as_ref());
        report.map_or_else(|| format!("node {node}"), |report| report.name.to_string())
    }

    /// Whether the cluster file has a node.
    pub(crate) fn is_member(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|node| !node.is_removed)
    }

    /// Whether a node answers.
    pub(crate) fn is_alive(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|node| node.alive)
    }

    /// Whether a node answers and does not shut down.
    pub(crate) fn stays(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(NodeView::stays)
    }
}

/// A node as the controller sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub struct NodeView {
    /// The last report of the node.
    pub report: Option<NodeVms>,
    /// Whether the node has a session in ZooKeeper, and is neither missed by the coordinators nor
    /// fenced.
    pub alive: bool,
    /// The boot whose fence is complete.
    pub fenced: Option<String>,
    /// Whether even its VMs with PCI devices are known to have ended.
    pub was_off: bool,
    /// Whether a person, its BMC or its PDUs have confirmed that it is off, which also ends its VMs
    /// without high availability.
    pub is_confirmed_off: bool,
    /// Whether the cluster file no longer has the node.
    pub is_removed: bool,
}

impl NodeView {
    /// A silent node with this complete fence, if it has one.
    pub fn with_fence(fence: Option<&Fence>) -> Self {
        Self {
            fenced: fence.map(|fence| fence.boot.clone()),
            was_off: fence.is_some_and(Fence::has_ended_all),
            is_confirmed_off: fence.is_some_and(|fence| fence.power.is_some()),
            ..Self::default()
        }
    }

    /// Whether a complete fence of this boot has ended the VM. A VM that needs no lease ends only
    /// on further proof.
    pub(super) fn has_fenced(&self, vm: &Vm, boot: &str) -> bool {
        let has_ended = vm.is_protected() || (vm.spec.ha && self.was_off) || self.is_confirmed_off;
        has_ended && self.fenced.as_deref() == Some(boot)
    }
}
