//! Lowers the CPU features of VMs to those of a node.

use axum::Json;
use trilith_cluster::vms::api::{NodeView, Problem};
use trilith_cluster::vms::cpus::{self, AcceptCpu};
use trilith_types::vms::features::Features;

use super::view;
use crate::call::Call;
use crate::failure::Failure;
use crate::records::Records;
use crate::request::{Path, Strict};

/// Accept the CPU of a node.
///
/// A node that lacks some of the CPU features of VMs gets no VMs. After this request it does, and each VM on a CPU of the
/// same vendor loses these features at its next start.
#[utoipa::path(
    post, path = "/v1/nodes/{name}/accept-cpu", tag = "nodes", operation_id = "accept_node_cpu",
    params(("name" = String, Path, description = "The name of the node.")),
    request_body = AcceptCpu,
    responses(
        (status = 200, description = "The node.", body = NodeView),
        (status = 409, description = "The node lacks other features.", body = Problem, content_type = "application/problem+json"),
    )
)]
pub(crate) async fn accept(
    call: Call,
    Path(name): Path<String>,
    Strict(request): Strict<AcceptCpu>,
) -> Result<Json<NodeView>, Failure> {
    let api = &call.api;
    let node = api.node(&name).ok_or_else(|| Failure::missing("node", &name))?;
    call.write(|records: &Records| Ok(cpus::accept(records, node, &request)?)).await?;
    let missing_features = Features::default();
    Ok(Json(NodeView { missing_features, ..view(api, &*api.records()?, node)? }))
}
