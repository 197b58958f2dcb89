//! Nodes that the cluster file no longer has. Records of VMs may still name them.

use std::collections::BTreeMap;

use trilith_cluster::records::Snapshot;
use trilith_cluster::vms::decision::NodeView;
use trilith_node::render::rollout::settings::NodeEntry;
use trilith_types::names::NodeId;

/// The removed nodes, for the decisions about VMs. Their addresses are unknown, so only a person can fence them now.
pub(super) fn views(
    records: &Snapshot,
    members: &BTreeMap<NodeId, NodeEntry>,
) -> Vec<(NodeId, NodeView)> {
    let removed = records.nodes.iter().filter(|(id, _)| !members.contains_key(*id));
    let views = removed.map(|(id, report)| {
        let fence = records.fences.get(id).map(|it| &it.value);
        let fence = fence.filter(|it| it.storage.is_some() || it.power.is_some());
        let report = Some(report.clone());
        (*id, NodeView { report, is_removed: true, ..NodeView::with_fence(fence) })
    });
    views.collect()
}
