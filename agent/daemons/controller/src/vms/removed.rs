//! Nodes that the cluster file no longer has. Records of VMs may still name them.

use std::collections::BTreeMap;

use trilith_core::cluster::vms::decision::NodeView;
use trilith_core::cluster::vms::{NodeVms, TREE};
use trilith_core::node::render::rollout::settings::NodeEntry;
use trilith_core::types::names::NodeId;
use trilith_zookeeper::Cache;

use super::{fences, tree};

/// The removed nodes, for the decisions about VMs. Their addresses are unknown, so only a person can fence them now.
pub(super) fn views(
    cache: &Cache,
    members: &BTreeMap<NodeId, NodeEntry>,
) -> Vec<(NodeId, NodeView)> {
    let (folder, fences) = (format!("{TREE}/nodes"), fences::all(cache));
    let view = |name: &str| {
        let id = NodeId::try_from(name.parse::<u16>().ok()?)
            .ok()
            .filter(|id| !members.contains_key(id))?;
        let report = Some(cache.get::<NodeVms>(&tree::report(id)).ok()??.value);
        let fence = fences.get(&id).map(|it| &it.value);
        let fence = fence.filter(|it| it.storage.is_some() || it.power.is_some());
        Some((id, NodeView { report, is_removed: true, ..NodeView::with_fence(fence) }))
    };
    cache.names(&folder).filter_map(view).collect()
}
