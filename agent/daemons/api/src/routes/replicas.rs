//! `/v1/replicas`: the VMs that are replicated to a peer, or from one.

use axum::Json;
use axum::extract::State;
use trilith_cluster::records::Refusal;
use trilith_cluster::replicas::api::{ReplicaList, ReplicaView, ReplicateVm};
use trilith_cluster::replicas::changes::{Edit, all, check_schedule, named, replicated, view};
use trilith_cluster::vms::changes::Cluster;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::api::{Shared, now};
use crate::call::Call;
use crate::failure::Failure;
use crate::records::Records;
use crate::replicas::{author, edit, write};
use crate::request::{Path, Strict};

mod actions; // rounds, moves, promotions and drills

type Viewed = Result<Json<ReplicaView>, Failure>;

/// All routes for replicas.
pub(super) fn routes() -> OpenApiRouter<Shared> {
    OpenApiRouter::new()
        .routes(routes!(list))
        .routes(routes!(get, replicate, remove))
        .routes(routes!(actions::sync))
        .routes(routes!(actions::begin_move, actions::cancel_move))
        .routes(routes!(actions::promote))
        .routes(routes!(actions::confirm))
        .routes(routes!(actions::start))
        .routes(routes!(actions::drill))
        .routes(routes!(actions::demote))
}

/// List the replicated VMs.
#[utoipa::path(
    get, path = "/v1/replicas", tag = "replicas", operation_id = "list_replicas",
    responses((status = 200, description = "The replicas.", body = ReplicaList))
)]
async fn list(State(api): State<Shared>) -> Result<Json<ReplicaList>, Failure> {
    Ok(Json(all(&api.records()?.snapshot, now())))
}

/// Show a replicated VM.
#[utoipa::path(
    get, path = "/v1/replicas/{name}", tag = "replicas", operation_id = "get_replica",
    params(("name" = String, Path, description = "The name or the ID of the VM.")),
    responses((status = 200, description = "The replica.", body = ReplicaView))
)]
async fn get(State(api): State<Shared>, Path(name): Path<String>) -> Viewed {
    let records = api.records()?;
    Ok(Json(view(&records, named(&records, &name, now())?, now())))
}

/// Replicate a VM to a peer, or change its schedule.
#[utoipa::path(
    put, path = "/v1/replicas/{name}", tag = "replicas", operation_id = "replicate_vm",
    params(("name" = String, Path, description = "The name of the VM.")),
    request_body = ReplicateVm,
    responses((status = 200, description = "The replica.", body = ReplicaView))
)]
async fn replicate(
    call: Call,
    Path(name): Path<String>,
    Strict(request): Strict<ReplicateVm>,
) -> Viewed {
    check_schedule(&request)?;
    let planned =
        |records: &Records| replicated(records, &name, &request, author(call.client.name()));
    let records = call.records()?;
    let (new, _) = planned(&records)?;
    write(&call.writer()?, &new.terms.id, |records| {
        let (replica, mut vm) = planned(records)?;
        Ok(call.api.cluster(records).replace(vm.as_mut_slice())?.and(records.put(&replica)))
    })
    .await?;
    Ok(Json(view(&records, &new, now())))
}

/// End the replication of a VM in this cluster.
///
/// A standby deletes all its copies. A VM of this cluster stays, and no longer asks the peer before it starts.
#[utoipa::path(
    delete, path = "/v1/replicas/{name}", tag = "replicas", operation_id = "remove_replica",
    params(("name" = String, Path, description = "The name or the ID of the VM.")),
    responses((status = 200, description = "The replica.", body = ReplicaView))
)]
async fn remove(call: Call, Path(name): Path<String>) -> Viewed {
    change(&call, &name, |_, it| Ok(it.replica.end(it.vm.as_mut())?)).await
}

/// Changes a replica. Its next step begins without the pause after a failure.
async fn change(
    call: &Call,
    name: &str,
    change: impl Fn(Cluster<'_>, &mut Edit) -> Result<(), Refusal> + Send + Sync,
) -> Viewed {
    let old = named(&*call.records()?, name, now())?.clone();
    edit(&call.writer()?, &old.terms.id, |cluster, it| {
        (it.replica.problem, it.replica.refusal) = (None, None);
        change(cluster, it)
    })
    .await?;
    // Another node must not repeat the change.
    let records = call.records().map_err(|it| Failure::internal(it.to_string()))?;
    Ok(Json(view(&records, named(&records, old.terms.id.as_str(), now()).unwrap_or(&old), now())))
}
