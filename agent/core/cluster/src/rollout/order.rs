//! The order in which nodes restart: first the nodes that are no coordinators, then the coordinators, and last those
//! that lead a service.

use std::collections::BTreeSet;

use trilith_types::names::NodeId;
use trilith_types::problem::Problem;

use super::node_report::Leads;
use super::{Member, View, safety};

/// The place of a single server.
const ALONE: &str = "the only node, so its VMs shut down and start again";

/// A node's place in the order of a rollout.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Place {
    /// The node.
    pub node: NodeId,
    /// Why the node has this place.
    pub why: String,
    /// Reasons against its restart at this time.
    pub against: Vec<Problem>,
}

/// The nodes that do not have the requested release yet, in the order in which they activate it; empty without a
/// request.
pub fn order(view: &View) -> Vec<Place> {
    let place = |node: NodeId| Place {
        node,
        why: if view.is_alone() { ALONE.into() } else { view.member(node).map_or_default(why) },
        against: safety::against(view, node),
    };
    sequence(view).into_iter().map(place).collect()
}

/// The IDs of these nodes, in order.
pub(super) fn sequence(view: &View) -> Vec<NodeId> {
    let Some(request) = &view.request else { return Vec::new() };
    let open = view.meant(request).filter(|(_, member)| !member.has(&request.version));
    let mut nodes: Vec<_> =
        open.map(|(id, member)| (member.coordinator, leads(member).len(), id)).collect();
    nodes.sort_unstable();
    nodes.into_iter().map(|(.., id)| id).collect()
}

fn leads(member: &Member) -> BTreeSet<Leads> {
    member.report.as_ref().map_or_default(|report| report.leads.clone())
}

fn why(member: &Member) -> String {
    let leads: Vec<String> = leads(member).iter().map(Leads::to_string).collect();
    match (member.coordinator, leads.is_empty()) {
        (false, _) => "not a coordinator".into(),
        (true, true) => "a coordinator that leads nothing".into(),
        (true, false) => format!("a coordinator that leads {}", leads.join(", ")),
    }
}
