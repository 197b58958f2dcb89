//! Collects the hardware of the nodes and new servers, for what the cluster file leaves for VMs.

use std::collections::BTreeMap;

use trilith_config::cluster_file::{Config, Node};
use trilith_node::diagnosis::DISKS;
use trilith_node::libvirt::Libvirt;
use trilith_node::room::{Cpus, Disks, ForVms, Hardware, for_vms};
use trilith_types::names::NodeId;
use trilith_types::subject::Subject as _;

use super::Change;
use super::install::NewServers;
use super::nodes::{Present, each};

/// What is left for VMs after the change.
pub(super) fn left(config: &Config, change: Option<&Change<'_>>, new: &NewServers) -> ForVms {
    let mut hardware = change.map_or_default(Change::hardware);
    hardware.extend(new.hardware());
    for_vms(config, &hardware)
}

impl Change<'_> {
    /// The hardware of the nodes that answer.
    fn hardware(&self) -> BTreeMap<NodeId, Hardware> {
        let nodes = self.after.nodes.values();
        let nodes = nodes.filter_map(|node| Some((node.id, (node, self.present.get(&node.id)?))));
        each(nodes, |(node, present)| {
            let way = self.ways.get(&node.id).filter(|_| !node.osds.is_empty());
            let values = present.status.values(Libvirt::NAME);
            Hardware {
                memory: values.and_then(|it| Some(it.reserve.as_ref()?.memory)),
                cpus: cpus(node, present),
                disks: way.and_then(|way| way.get(&self.operator, DISKS).ok()).map(Disks::Found),
            }
        })
    }
}

/// The CPUs of a node. It reports only those for VMs, which say nothing about another reserve.
fn cpus(node: &Node, present: &Present) -> Option<Cpus> {
    let kept = |it: &Node| it.reserve.cpus.ok_or_else(|| it.reserve.advised_cpus());
    let left = present.status.subjects.get(Libvirt::NAME)?.details.hosting.as_ref()?.cpus;
    (left > 0 && kept(present.config.node(node.id)?) == kept(node)).then_some(Cpus::ForVms(left))
}
