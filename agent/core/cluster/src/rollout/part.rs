//! The part of the rollout's tree that a hypervisor of a large cluster follows between rollouts.

use std::collections::BTreeSet;

use trilith_node::render::rollout::settings::TREE;
use trilith_types::names::NodeId;

use super::{RequestState, View, majors};

/// The paths of the part: all but the reports and marks of other nodes.
pub fn paths(me: NodeId) -> BTreeSet<String> {
    let common = ["wish", "turn", "majors", "lock"].map(|name| format!("{TREE}/{name}"));
    let own = ["nodes", "alive"].map(|folder| format!("{TREE}/{folder}/{me}"));
    common.into_iter().chain(own).collect()
}

/// Whether a node must know the others. In a view of this node alone, it is so when the node has work. In a view of all
/// nodes, it remains so until the rollout is over, so that the node does not read all reports again for each upgrade.
pub fn needs_others(me: NodeId, view: &View) -> bool {
    let request = view.request.as_ref().filter(|it| it.state != RequestState::Aborted);
    view.upgrading.is_some()
        || request.is_some_and(|it| !view.is_over(it))
        || view.majors.under_way().is_some()
        || majors::next(me, view).is_some()
}
