//! What every choice of nodes for VMs needs: the capacity of the nodes, and the number that changes with each choice, so
//! that two requests never take the same room.

use std::collections::BTreeMap;

use trilith_core::cluster::vms::Vm;
use trilith_core::cluster::vms::placement::Node;
use trilith_core::types::names::{NodeId, VmId};
use trilith_zookeeper::Change;

use crate::api::Api;
use crate::records::{Records, places_path};

/// The nodes with their capacity.
pub(crate) fn nodes<'a>(api: &'a Api, records: &'a Records) -> BTreeMap<NodeId, Node<'a>> {
    let nodes = api.settings.nodes.iter().map(|(id, node)| {
        let report = records.nodes.get(id).filter(|_| records.alive.contains(id));
        let hosting = report.and_then(|report| report.hosting.as_ref());
        let drained = records.is_drained(*id);
        (*id, Node { name: &node.name, labels: &node.labels, hosting, drained })
    });
    nodes.collect()
}

/// The records of all VMs.
pub(crate) fn vms(records: &Records) -> BTreeMap<VmId, Vm> {
    records.vms.iter().map(|(id, vm)| (id.clone(), vm.value.clone())).collect()
}

/// The number after the next choice.
pub(crate) fn next(records: &Records) -> u64 {
    records.places.as_ref().map_or(1, |places| places.value.wrapping_add(1))
}

/// The change that makes a transaction fail if others have chosen nodes since these records were read.
pub(crate) fn chosen(api: &Api, records: &Records) -> Change {
    let version = records.places.as_ref().map(|places| places.version);
    api.put(places_path(), &next(records), version)
}
