//! Checks the witness: the small third coordinator of two servers.

use std::collections::BTreeMap;

use trilith_types::names::NodeId;

use super::{Check, Origin, carries_osds};
use crate::cluster_file::merge::MergedNode;
use crate::cluster_file::problem::{error, warning};
use crate::cluster_file::spots::Spot;

/// Reports what a witness cannot do, and lists of coordinators that it does not fit.
pub(super) fn witness(
    check: Check<'_>,
    nodes: &[MergedNode],
    coordinators: &BTreeMap<NodeId, Spot>,
) {
    let mut listed = 0;
    for node in nodes {
        let Some((true, spot)) = node.witness.at() else { continue };
        is_small(check, node);
        // A bundle has other lists while `trilith apply` changes the coordinators.
        if check.origin == Origin::Bundle {
            continue;
        }
        if node.id.get().is_some_and(|id| !coordinators.contains_key(id)) {
            let help = "once it runs, add its ID to `coordinators`, with those of two servers";
            check.tell(
                warning(spot, "this witness is no coordinator, so it has no vote").help(help),
            );
            continue;
        }
        listed += 1;
        if listed > 1 || coordinators.len() != 3 {
            let reason = "a witness is the third coordinator of exactly two servers";
            let help = "list it and two servers in `coordinators`, or remove `witness`";
            check.tell(error(spot, reason).help(help));
        }
    }
}

fn is_small(check: Check<'_>, node: &MergedNode) {
    let refused = [
        (
            node.osds.at().filter(|_| carries_osds(node)).map(|(_, spot)| spot),
            "has no OSDs",
            "osds",
        ),
        (node.runs_vms.at().filter(|it| *it.0).map(|(_, spot)| spot), "runs no VMs", "runs_vms"),
        (node.vm_devices.at().map(|(_, spot)| spot), "runs no VMs", "vm_devices"),
    ];
    for (spot, reason, key) in refused {
        if let Some(spot) = spot {
            let help = format!("remove `{key}` here, or `witness`");
            check.tell(error(spot, format!("a witness {reason}")).help(help));
        }
    }
}
