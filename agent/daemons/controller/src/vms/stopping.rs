//! Nodes that shut down ([`trilith_cluster::shutdown`]): the state of this one, and new nodes for the VMs of all.

use std::collections::BTreeMap;

use trilith_cluster::records::Snapshot;
use trilith_cluster::shutdown::{self, Cluster, Stopping};
use trilith_cluster::upstream;
use trilith_cluster::vms::Vm;
use trilith_cluster::vms::decision::{NodeView, View};
use trilith_cluster::vms::moves::Requests;
use trilith_host::fs;
use trilith_node::render::rollout::settings::Settings;
use trilith_protocol::shutdown::{ENDING, MOVING};
use trilith_types::names::{NodeId, VmId};
use trilith_types::vms::Orders;

use super::agent::State;
use super::failures::Failures;
use super::lead;
use crate::host;

/// Returns the shutdown of this node if it has begun, and adapts to it what the node does and reports.
pub(super) fn apply(
    me: NodeId,
    records: &Snapshot,
    requests: &mut Requests,
    orders: &mut Orders,
    seen: Option<&mut State>,
) -> Option<Stopping> {
    let stopping = own(me, records)?;
    requests.drained = true;
    if stopping.moves_after.is_none() {
        requests.moves.clear();
    }
    stopping.restrict(orders, seen.as_ref().map(|it| &it.vms));
    if let Some(seen) = seen {
        stopping.explain(&mut seen.vms);
    }
    Some(stopping)
}

fn own(me: NodeId, records: &Snapshot) -> Option<Stopping> {
    if fs::exists(ENDING) {
        return Some(Stopping { moves_after: None });
    }
    fs::exists(MOVING).then(|| {
        let reported = records.nodes.get(&me).and_then(|report| report.stopping?.moves_after);
        Stopping { moves_after: reported.or_else(|| Some(last_number(records))) }
    })
}

/// Answers questions about the shutdown of this node. There is advice only once the cache has its report: then of two nodes
/// that shut down at the same time, at least one knows of the other.
pub(super) fn advise(settings: &Settings, records: &Snapshot, vms: &BTreeMap<VmId, Vm>) {
    let site = records.shutdown.as_ref().map(|it| &it.value);
    let has_vms =
        records.is_part || site.is_some() || vms.values().any(|vm| vm.place.start.is_some());
    crate::shutdown::answer(has_vms, || {
        // The question makes the next round read all records.
        if records.is_part {
            return None;
        }
        let failures = Failures::read(&settings.nodes, records, lead::now());
        let (me, nodes) = (settings.node, &failures.views());
        let places = &failures.places(&failures.drained);
        let is_reported = nodes.get(&me).and_then(NodeView::stopping) == own(me, records);
        let alone = || shutdown::advise(me, host::activates(), Cluster { vms, nodes, places });
        let mut advice = is_reported.then(alone)?;
        // The others need the quorum to learn that they should go off.
        advice.more_may_follow |= site.is_some_and(|it| it.awaits(nodes));
        Some(advice)
    });
}

/// The records with the requests to move VMs off the nodes that shut down, or else off those without upstream.
pub(super) fn moves(failures: &Failures<'_>, view: &View, records: &Snapshot) -> Vec<Vm> {
    let places = &failures.places(&view.drained);
    let cluster = Cluster { vms: &view.vms, nodes: &view.nodes, places };
    let number = last_number(records).wrapping_add(1);
    let urgent = shutdown::moves(cluster, number);
    if urgent.is_empty() { upstream::moves(cluster, failures.is_held, number) } else { urgent }
}

/// The highest number of a request to move a VM.
pub(super) fn last_number(records: &Snapshot) -> u64 {
    records.places.as_ref().map_or(0, |places| places.value)
}
