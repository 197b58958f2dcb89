//! Finds the nodes that can get the VMs of a node before its restart. [`rollout`] chooses among
//! them.
//!
//! Only the plan of the node that restarts is carried out, so other nodes may compute another one:
//! with older records, or with another release.

use std::collections::{BTreeMap, BTreeSet};

use trilith_types::names::NodeId;

use super::View;
use crate::vms::placement::Node;
use crate::vms::placement::rollout::{self, Records, Vms};

/// The VMs of these nodes and their target nodes. A node whose libvirt does not answer is left out.
pub(super) fn vms(
    view: &View,
    from: impl IntoIterator<Item = NodeId>,
    records: &Records,
) -> BTreeMap<NodeId, Vms> {
    let (mut all, mut sources) = (BTreeMap::new(), BTreeMap::new());
    for id in from {
        let member = view.member(id).filter(|member| member.silent.is_none());
        let Some(report) = member.and_then(|member| member.report.as_ref()) else { continue };
        match &report.parts.hosting {
            Some(own) if own.vms.is_empty() => _ = all.insert(id, Vms::default()),
            Some(own) => _ = sources.insert(id, own),
            None => {
                all.extend(report.parts.vms.map(|running| (id, with_unknown_memory(running))));
            }
        }
    }
    let (request, labels, devices) = (view.request.as_ref(), BTreeMap::new(), BTreeSet::new());
    let (mut nodes, mut upgraded) = (BTreeMap::new(), BTreeSet::new());
    for (id, member) in &view.nodes {
        let hosting = member.report.as_ref().and_then(|report| report.parts.hosting.as_ref());
        let is_skipped = request.is_some_and(|request| request.without.contains(id));
        if is_skipped || hosting.is_none() || !member.is_sound() {
            continue;
        }
        let node = Node {
            name: &member.name,
            labels: records.labels.get(id).unwrap_or(&labels),
            devices: records.devices.get(id).unwrap_or(&devices),
            networks: &records.networks.networks,
            hosting,
            // Such nodes report no free memory.
            drained: false,
            without_vms: false,
            load: 0,
        };
        nodes.insert(*id, node);
        upgraded.extend(request.is_some_and(|it| member.has(&it.version)).then_some(*id));
    }
    all.extend(rollout::plans(&sources, &nodes, &upgraded, records));
    all
}

/// The VMs of a node that cannot determine its memory. Its report then has only their number, so
/// none of them can be moved automatically.
fn with_unknown_memory(running: u32) -> Vms {
    let why = "the memory of this node is unknown: move them by hand";
    let stuck = (running > 0).then(|| (format!("each of {running} VMs"), why.to_owned()));
    Vms { running, stuck: stuck.into_iter().collect(), ..Vms::default() }
}
