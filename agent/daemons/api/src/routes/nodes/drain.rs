//! Drains a node: its VMs move to other nodes, and it gets no others until that is ended.

use axum::Json;
use axum::response::Response;
use trilith_core::cluster::vms::api::{DrainNode, NodeView, Problem, VmList};
use trilith_core::cluster::vms::moves::requested;
use trilith_core::cluster::vms::placement::moves::{self, Moves};
use trilith_core::cluster::vms::tasks::Goal;
use trilith_core::cluster::vms::{DRAINED, Vm};
use trilith_core::types::names::{NodeId, VmId};
use trilith_zookeeper::Change;

use super::view;
use crate::api::Api;
use crate::call::{Call, Draft};
use crate::failure::Failure;
use crate::places;
use crate::records::Records;
use crate::request::{Optional, Path};

/// Maximum of VMs in one transaction, which ZooKeeper limits to 1 MB.
const MOST: usize = 400;

/// Drain a node.
///
/// The node gets no VMs any more, and its VMs move to other nodes, one after the other. If one of them cannot move,
/// nothing changes, and the answer has the reasons.
#[utoipa::path(
    post, path = "/v1/nodes/{name}/drain", tag = "nodes", operation_id = "drain_node",
    params(
        ("name" = String, Path, description = "The name of the node."),
    ),
    request_body = Option<DrainNode>,
    responses(
        (status = 200, description = "The VMs as they would move.", body = VmList),
        (status = 202, description = "The VMs that move.", body = VmList),
        (status = 409, description = "A VM cannot move.", body = Problem, content_type = "application/problem+json"),
    )
)]
pub(crate) async fn drain(
    call: Call,
    Path(name): Path<String>,
    Optional(DrainNode { fallback }): Optional<DrainNode>,
) -> Result<Response, Failure> {
    let (api, node) = (&call.api, find(&call.api, &name)?);
    let draft = |records: &Records| {
        let also = vec![places::chosen(api, records), mark(api, records, node, true)];
        let vms = leaving(api, records, node)?.into_iter().map(|vm| vm.with_fallback(fallback));
        Ok(Draft { vms: vms.collect(), also })
    };
    Ok(call.change((&format!("drain {name}"), Goal::Moved), draft).await?.all())
}

/// End the drain of a node.
///
/// The node can have VMs again. Those that have moved stay where they are, and those that still wait for their move stay
/// on the node.
#[utoipa::path(
    post, path = "/v1/nodes/{name}/undrain", tag = "nodes", operation_id = "undrain_node",
    params(("name" = String, Path, description = "The name of the node.")),
    responses((status = 200, description = "The node.", body = NodeView))
)]
pub(crate) async fn undrain(
    call: Call,
    Path(name): Path<String>,
) -> Result<Json<NodeView>, Failure> {
    let (api, node) = (&call.api, find(&call.api, &name)?);
    call.write(|records| {
        let vms = records.vms.values().map(|vm| &vm.value);
        let waiting = vms.filter(|vm| vm.place.node == node && vm.moving.is_some()).take(MOST);
        let mut vms: Vec<Vm> = waiting.map(|vm| requested(vm, node, 0)).collect();
        let mut changes = call.replace(records, &mut vms)?;
        changes.extend([places::chosen(api, records), mark(api, records, node, false)]);
        Ok(changes)
    })
    .await?;
    Ok(Json(NodeView { drained: false, ..view(api, &*api.records()?, node)? }))
}

fn find(api: &Api, name: &str) -> Result<NodeId, Failure> {
    api.node(name).ok_or_else(|| Failure::missing("node", name))
}

/// The new records of all VMs that leave a node, also of those that were about to.
fn leaving(api: &Api, records: &Records, node: NodeId) -> Result<Vec<Vm>, Failure> {
    let (nodes, vms) = (places::nodes(api, records), places::vms(records));
    let Moves { targets, stuck } = moves::drain(node, &nodes, &vms);
    if !stuck.is_empty() {
        let each = stuck.iter().map(|(name, why)| format!("\n  {name}: {why}"));
        let each = each.collect::<String>();
        return Err(Failure::conflict(format!("nothing changes, because VMs cannot move:{each}")));
    }
    let number = places::next(records);
    let moved = |(id, to): (&VmId, &NodeId)| Some(requested(vms.get(id)?, *to, number));
    let already = vms.values().filter(|vm| vm.place.node == node && vm.open_move().is_some());
    let already = already.filter(|vm| !targets.contains_key(&vm.id)).cloned();
    let mut all: Vec<Vm> = targets.iter().filter_map(moved).chain(already).collect();
    all.sort_by(|one, other| one.name.cmp(&other.name));
    if all.len() > MOST {
        return Err(Failure::conflict(format!(
            "{} VMs would move, and a drain moves at most {MOST}: move some with `trilith vm move` first",
            all.len()
        )));
    }
    Ok(all)
}

/// The change that marks a node as drained, or removes the mark.
fn mark(api: &Api, records: &Records, node: NodeId, drained: bool) -> Change {
    let before = records.drained.as_ref();
    let mut nodes = before.map(|before| before.value.clone()).unwrap_or_default();
    if drained {
        nodes.insert(node);
    } else {
        nodes.remove(&node);
    }
    api.put(DRAINED.to_owned(), &nodes, before.map(|before| before.version))
}
