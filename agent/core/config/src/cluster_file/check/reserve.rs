//! Checks whether the reserved memory of the cluster file is enough for the services.

use super::Check;
use crate::cluster_file::Reserve;
use crate::cluster_file::merge::MergedNode;
use crate::cluster_file::problem::warning;

/// The reserve of a node with the values of the cluster file. VMs may use all other memory. If the services need more
/// than the reserve, the kernel kills VMs.
pub(super) fn reserve(check: Check<'_>, node: &MergedNode, automatic: Reserve) -> Reserve {
    let (cpus, memory) = (node.reserve.cpus.get().copied(), node.reserve.memory.at());
    let advised = automatic.advised();
    if let Some((given, spot)) = memory.filter(|(given, _)| **given < advised) {
        let reason = format!(
            "{given} is too little: the services of this node use {advised}, and the kernel kills VMs when memory runs out"
        );
        let parts = automatic.memory_parts();
        let help = format!(
            "write {advised} ({parts}), or remove `memory`: the node then keeps what its services need"
        );
        check.tell_on(node, warning(spot, reason).help(help));
    }
    Reserve { cpus, memory: memory.map(|(given, _)| *given), ..automatic }
}
