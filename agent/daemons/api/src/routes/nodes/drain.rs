//! Drains a node: its VMs move to other nodes, and it gets no others until that is ended.

use axum::Json;
use axum::response::Response;
use trilith_cluster::vms::api::{DrainNode, NodeView};
use trilith_cluster::vms::changes::drain::{begin, end};
use trilith_cluster::vms::tasks::Goal;
use trilith_types::names::NodeId;

use super::view;
use crate::api::Api;
use crate::call::Call;
use crate::failure::Failure;
use crate::records::Records;
use crate::request::{Optional, Path};

/// Serves `drain_node`.
pub(crate) async fn drain(
    call: Call,
    Path(name): Path<String>,
    Optional(DrainNode { fallback }): Optional<DrainNode>,
) -> Result<Response, Failure> {
    let (api, node) = (&call.api, find(&call.api, &name)?);
    let draft = |records: &Records| Ok(begin(api.cluster(records), node, fallback)?);
    Ok(call.change((&format!("drain {name}"), Goal::Moved), draft).await?.all())
}

/// Serves `undrain_node`.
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
