//! Lowers the CPU features of VMs to those of a node.

use axum::Json;
use trilith_cluster::vms::api::NodeView;
use trilith_cluster::vms::cpus::{self, AcceptCpu};
use trilith_types::vms::features::Features;

use super::view;
use crate::call::Call;
use crate::failure::Failure;
use crate::records::Records;
use crate::request::{Path, Strict};

/// Serves `accept_node_cpu`.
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
