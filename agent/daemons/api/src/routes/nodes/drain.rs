//! Drains a node: its VMs move to other nodes, and it gets no others until that is ended.

use axum::Json;
use axum::response::Response;
use trilith_cluster::vms::api::{DrainNode, NodeView, Problem, VmList};
use trilith_cluster::vms::changes::drain::{begin, end};
use trilith_cluster::vms::tasks::Goal;
use trilith_types::names::NodeId;

use super::view;
use crate::api::Api;
use crate::call::Call;
use crate::failure::Failure;
use crate::records::Records;
use crate::request::{Optional, Path};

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
    let draft = |records: &Records| Ok(begin(api.cluster(records), node, fallback)?);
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
    call.write(|records| Ok(end(api.cluster(records), node)?)).await?;
    Ok(Json(NodeView { drained: false, ..view(api, &*api.records()?, node)? }))
}

fn find(api: &Api, name: &str) -> Result<NodeId, Failure> {
    api.node(name).ok_or_else(|| Failure::missing("node", name))
}
