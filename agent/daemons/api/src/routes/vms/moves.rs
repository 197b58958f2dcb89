//! Moves a VM to another node. The controllers carry the move out, and the view of the VM has its progress.

use axum::Json;
use axum::extract::State;
use axum::response::Response;
use trilith_cluster::vms::api::{Fault, MoveVm, Problem, VmList, VmView};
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

/// Move a VM to another node.
///
/// A running VM is live-migrated: `moving` shows the progress, and `problem` why it could not be moved. A VM that is off
/// only starts on the other node the next time. While a node prepares its restart for an upgrade, the request waits.
#[utoipa::path(
    post, path = "/v1/vms/{name}/move", tag = "vms", operation_id = "move_vm",
    params(
        ("name" = String, Path, description = "The name of the VM."),
    ),
    request_body = MoveVm,
    responses(
        (status = 200, description = "The VM as it would move.", body = VmView),
        (status = 202, description = "The VM will move, or is there already.", body = VmView),
        (status = 409, description = "The VM cannot move.", body = Problem, content_type = "application/problem+json"),
    )
)]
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

/// Even out the nodes.
///
/// Running VMs move if another node suits their rules and groups better, or has clearly more free memory.
#[utoipa::path(
    post, path = "/v1/balance", tag = "vms", operation_id = "balance_vms",
    responses((status = 202, description = "The VMs that move.", body = VmList))
)]
pub(crate) async fn balance(call: Call) -> Result<Response, Failure> {
    let draft = |records: &Records| Ok(balanced(call.api.cluster(records)));
    Ok(call.change(("balance", Goal::Moved), draft).await?.all())
}

/// Show the suggested moves, with their reasons.
///
/// With `vms.balance: auto` in the cluster file, the cluster carries them out one at a time.
#[utoipa::path(
    get, path = "/v1/balance", tag = "vms", operation_id = "get_balancing",
    responses((status = 200, description = "The present suggestions.", body = Balancing))
)]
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
