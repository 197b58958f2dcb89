//! `/v1/replicas`: the VMs that are replicated to a peer, or from one.

use axum::extract::State;
use axum::{Json, Router};
use trilith_cluster::records::Refusal;
use trilith_cluster::replicas::api::{ReplicaList, ReplicaView, ReplicateVm};
use trilith_cluster::replicas::changes::{Edit, all, check_schedule, named, replicated, view};
use trilith_cluster::vms::changes::Cluster;

use super::handler::router;
use crate::api::{Shared, now};
use crate::call::Call;
use crate::failure::Failure;
use crate::records::Records;
use crate::replicas::{author, edit, write};
use crate::request::{Path, Strict};

mod actions; // rounds, moves, promotions and drills

type Viewed = Result<Json<ReplicaView>, Failure>;

/// All routes for replicas.
pub(super) fn routes() -> Router<Shared> {
    router! {
        list_replicas => list,
        get_replica => get,
        replicate_vm => replicate,
        remove_replica => remove,
        sync_replica => actions::sync,
        move_replica => actions::begin_move,
        cancel_replica_move => actions::cancel_move,
        promote_replica => actions::promote,
        confirm_promotion => actions::confirm,
        start_without_peer => actions::start,
        drill_replica => actions::drill,
        demote_replica => actions::demote,
    }
}

/// Serves `list_replicas`.
async fn list(State(api): State<Shared>) -> Result<Json<ReplicaList>, Failure> {
    Ok(Json(all(&api.records()?.snapshot, now())))
}

/// Serves `get_replica`.
async fn get(State(api): State<Shared>, Path(name): Path<String>) -> Viewed {
    let records = api.records()?;
    Ok(Json(view(&records, named(&records, &name, now())?, now())))
}

/// Serves `replicate_vm`.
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

/// Serves `remove_replica`.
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
