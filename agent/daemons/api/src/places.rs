//! What every choice of nodes for VMs needs: the capacity of the nodes, and the number that changes with each choice, so
//! that two requests never take the same room.

use std::collections::BTreeMap;

use trilith_core::cluster::vms::Vm;
use trilith_core::cluster::vms::placement::{Node, spare};
use trilith_core::cluster::{fencing, upstream};
use trilith_core::node::render::api::settings::NodeEntry;
use trilith_core::types::names::{NodeId, VmId};
use trilith_zookeeper::Change;

use crate::api::Api;
use crate::failure::Failure;
use crate::records::{Records, places_path};

/// The nodes with the state of their keepers.
pub(crate) fn keepers<'a>(api: &Api, records: &'a Records) -> fencing::Nodes<'a> {
    let nodes = api.settings.nodes.iter().map(|(id, node)| {
        let (alive, report) = (records.alive.contains(id), records.nodes.get(id));
        (*id, fencing::Node { coordinator: node.coordinator, alive, report })
    });
    nodes.collect()
}

/// The nodes with their capacity. A silent node has none, although its session may last.
pub(crate) fn nodes<'a>(api: &'a Api, records: &'a Records) -> BTreeMap<NodeId, Node<'a>> {
    let silent = fencing::silent(&keepers(api, records));
    let is_live = |id: &NodeId| records.alive.contains(id) && !silent.contains(id);
    let avoided = upstream::avoided(records.nodes.iter().filter(|(id, _)| is_live(id)));
    let nodes = api.settings.nodes.iter().map(|(id, node)| {
        let report = records.nodes.get(id).filter(|_| is_live(id));
        let hosting = report.and_then(|report| report.hosting.as_ref());
        let (drained, load) = (records.is_drained(*id), report.map_or(0, |report| report.load));
        let drained = drained
            || avoided.contains(id)
            || report.is_some_and(|report| report.stopping.is_some());
        let NodeEntry { name, labels, devices, without_vms, .. } = node;
        let (networks, without_vms) = (&records.networks.networks, *without_vms);
        (*id, Node { name, labels, devices, networks, hosting, drained, without_vms, load })
    });
    nodes.collect()
}

/// The records of all VMs.
pub(crate) fn vms(records: &Records) -> BTreeMap<VmId, Vm> {
    records.vms.iter().map(|(id, vm)| (id.clone(), vm.value.clone())).collect()
}

/// Refuses new or changed VMs that would take the memory which `vms.survive` in the cluster file reserves.
pub(crate) fn keep_reserve(api: &Api, records: &Records, changed: &[Vm]) -> Result<(), Failure> {
    if api.settings.survive == 0 {
        return Ok(());
    }
    spare::check(&nodes(api, records), &vms(records), changed).map_err(Failure::conflict)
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
