//! Moves a VM to another node. The controllers carry the move out, and the view of the VM has its progress.

use axum::Json;
use axum::extract::State;
use axum::response::Response;
use trilith_cluster::vms::api::{Fault, MoveVm};
use trilith_cluster::vms::changes::moves::{balanced, moved};
use trilith_cluster::vms::placement::balance::automatic::{self, Balancing};
use trilith_cluster::vms::tasks::Goal;
use trilith_host::task;
use trilith_types::names::{NodeId, NodeName};

use super::update;
use crate::api::{Api, Shared, now};
use crate::call::Call;
use crate::failure::Failure;
use crate::records::Records;
use crate::request::{Path, Strict};

/// Serves `move_vm`.
pub(crate) async fn to_node(
    call: Call,
    Path(name): Path<String>,
    Strict(request): Strict<MoveVm>,
) -> Result<Response, Failure> {
    let api = &call.api;
    let to = request.to.as_ref().map(|to| known(api, to)).transpose()?;
    update(&call, ("move", Goal::Moved), &name, |cluster, vm| {
        moved(cluster, vm, to, request.fallback)
    })
    .await
}

/// Serves `balance_vms`.
pub(crate) async fn balance(call: Call) -> Result<Response, Failure> {
    let draft = |records: &Records| Ok(balanced(call.api.cluster(records)));
    Ok(call.change(("balance", Goal::Moved), draft).await?.all())
}

/// Serves `get_balancing`.
pub(crate) async fn suggestions(State(api): State<Shared>) -> Result<Json<Balancing>, Failure> {
    let records = api.records()?;
    // The search compares each VM with each node.
    let view = task::blocking(move || automatic::view(api.cluster(&records), now())).await;
    view.map(Json).map_err(|error| Failure::internal(format!("cannot suggest moves: {error}")))
}

/// The ID of the requested node.
fn known(api: &Api, to: &NodeName) -> Result<NodeId, Failure> {
    let fault = || Fault::new("/to", format!("the cluster has no node {to}"));
    api.node(to.as_str()).ok_or_else(|| Failure::wrong(vec![fault()]))
}
