//! The CPU features that VMs get, and the nodes that get no VMs because of their CPUs.
//!
//! A VM starts with the common features of the nodes, so that it can move to each. These features are stored. They grow by
//! themselves, and shrink only by [`accept`]: a guest that has come to need one would not boot without it, perhaps months
//! later in a recovery. Until then, a node that lacks some gets no VMs. Each node says so in its own report.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use trilith_types::names::NodeId;
use trilith_types::vms::features::Features;
use utoipa::ToSchema;

use super::NodeVms;
use super::changes::places;
pub use crate::records::stored::vms::Common;
use crate::records::{Key, Refusal, Snapshot, Transaction};

#[cfg(test)]
mod tests;

/// The confirmation that VMs lose CPU features.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AcceptCpu {
    /// The node's `missing_features`: their names, with blanks between them.
    #[schema(value_type = String)]
    pub features: Features,
}

/// The change of the stored features that follows from the reports of the nodes that should run VMs, also of those that are
/// off.
pub fn update(records: &Snapshot, nodes: impl Iterator<Item = NodeId>) -> Option<Transaction> {
    records.readable(&Key::cpus()).ok()?;
    let reports: Vec<&NodeVms> = nodes.filter_map(|id| records.nodes.get(&id)).collect();
    let mut next = Common::of(reports.iter().copied());
    // Without VMs nobody loses anything, so the nodes of a new cluster may appear in any order.
    if !(records.vms.is_empty() && records.trash.is_empty()) {
        // A release on trial may take its new features along when it falls back. A node that reports none, as without
        // KVM, may be the oldest.
        let may_grow = !reports.iter().any(|it| it.on_trial || it.features.is_empty());
        for (vendor, stored) in &records.cpus.vendors {
            let shared = next.vendors.get(vendor).filter(|_| may_grow);
            let all = stored.names().chain(shared.into_iter().flat_map(Features::names)).collect();
            next.vendors.insert(vendor.clone(), all);
        }
    }
    (next != records.cpus).then(|| records.put_at(&Key::cpus(), &next))
}

/// The common features that a node lacks by its last report.
pub fn missing(records: &Snapshot, node: NodeId) -> Features {
    records.nodes.get(&node).map_or_default(|report| records.cpus.missing(&report.features))
}

/// The nodes that lack common features, with these.
pub fn all_missing(records: &Snapshot) -> BTreeMap<NodeId, Features> {
    let each =
        records.nodes.iter().filter_map(|(id, report)| Some((*id, report.hosting.as_ref()?)));
    let lacking = each.filter(|(_, hosting)| !hosting.missing_features.is_empty());
    lacking.map(|(id, hosting)| (id, hosting.missing_features.clone())).collect()
}

/// Removes the features that a node lacks from the common ones.
///
/// # Errors
/// The node lacks other features than the confirmed ones.
pub fn accept(
    records: &Snapshot,
    node: NodeId,
    AcceptCpu { features }: &AcceptCpu,
) -> Result<Transaction, Refusal> {
    let lacking = missing(records, node);
    if lacking != features.names().collect::<Features>() {
        let lacking = if lacking.is_empty() { "no CPU feature".into() } else { lacking.listed() };
        return Err(Refusal::conflict(format!(
            "the node lacks {lacking}, which is not what the request confirms: repeat `trilith node {node} accept-cpu`"
        )));
    }
    let mut next = records.cpus.clone();
    let vendor = records.nodes.get(&node).and_then(|report| report.features.vendor());
    if let Some(common) = vendor.and_then(|vendor| next.vendors.get_mut(vendor)) {
        *common = common.without(&lacking);
    }
    Ok(places::chosen(records).and(records.put_at(&Key::cpus(), &next)))
}
