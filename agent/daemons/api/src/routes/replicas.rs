//! `/v1/replicas`: the VMs that are replicated to a peer, or from one.

use axum::Json;
use axum::extract::State;
use trilith_core::cluster::replicas::api::{ReplicaList, ReplicaView, ReplicateVm};
use trilith_core::cluster::replicas::seals::EVERY;
use trilith_core::cluster::replicas::{Replica, Role, Source, Terms};
use trilith_core::cluster::vms::api::Fault;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::vms;
use crate::api::{Shared, now};
use crate::call::Call;
use crate::failure::Failure;
use crate::peers;
use crate::records::Records;
use crate::replicas::receive::has_room;
use crate::replicas::{Edit, edit, new_store, put, write};
use crate::request::{Path, Strict};

mod actions; // rounds, moves, promotions and drills

/// The lowest limit of a round, in bytes per second.
const SLOWEST: u64 = 64 << 10;

type Viewed = Result<Json<ReplicaView>, Failure>;

/// All routes for replicas.
pub(super) fn routes() -> OpenApiRouter<Shared> {
    OpenApiRouter::new()
        .routes(routes!(list))
        .routes(routes!(get, replicate, remove))
        .routes(routes!(actions::sync))
        .routes(routes!(actions::begin_move, actions::cancel_move))
        .routes(routes!(actions::promote))
        .routes(routes!(actions::drill))
        .routes(routes!(actions::demote))
}

/// List the replicated VMs.
#[utoipa::path(
    get, path = "/v1/replicas", tag = "replicas", operation_id = "list_replicas",
    responses((status = 200, description = "The replicas.", body = ReplicaList))
)]
async fn list(State(api): State<Shared>) -> Result<Json<ReplicaList>, Failure> {
    Ok(Json(all(&*api.records()?)))
}

/// All replicas, sorted by name.
pub(crate) fn all(records: &Records) -> ReplicaList {
    let mut replicas: Vec<ReplicaView> =
        records.replicas.values().map(|it| view(records, &it.value)).collect();
    replicas.sort_by(|one, other| one.name.cmp(&other.name));
    ReplicaList { replicas }
}

/// Show a replicated VM.
#[utoipa::path(
    get, path = "/v1/replicas/{name}", tag = "replicas", operation_id = "get_replica",
    params(("name" = String, Path, description = "The name or the ID of the VM.")),
    responses((status = 200, description = "The replica.", body = ReplicaView))
)]
async fn get(State(api): State<Shared>, Path(name): Path<String>) -> Viewed {
    let records = api.records()?;
    Ok(Json(view(&records, find(&records, &name)?)))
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
    Strict(ReplicateVm { to, every, rate }): Strict<ReplicateVm>,
) -> Viewed {
    let faults = [
        (!EVERY.contains(&every))
            .then(|| Fault::new("/every", "rounds are between a minute and a week apart")),
        rate.filter(|it| *it < SLOWEST)
            .map(|_| Fault::new("/rate", "the limit is at least 64 KiB per second")),
    ];
    if faults.iter().any(Option::is_some) {
        return Err(Failure::wrong(faults.into_iter().flatten().collect()));
    }
    let planned = |records: &Records| {
        let mut vm = vms::find(records, &name)?.value.clone();
        peers::find(records, to.as_str())?;
        let terms = Terms { id: vm.id.clone(), name: vm.name.clone(), epoch: 1, every, rate };
        let Some(old) = records.replicas.get(vm.id.as_str()).map(|it| &it.value) else {
            has_room(records, &to)?;
            let new = Replica::new(
                terms,
                to.clone(),
                Role::Source(Source::default()),
                new_store(),
                now(),
            );
            new.release(&mut vm, false);
            return Ok((new, Some(vm)));
        };
        if old.peer != to {
            return Err(Failure::conflict(format!(
                "{name} is replicated to {}, and a VM has one replica: run `trilith replica remove {name}` first",
                old.peer
            )));
        }
        let mut new = Replica {
            terms: Terms { epoch: old.terms.epoch, ..terms },
            problem: None,
            ..old.clone()
        };
        // A round brings the new schedule to the standby.
        new.source_mut()?.request.get_or_insert_default();
        Ok((new, None))
    };
    let records = call.records()?;
    let (new, _) = planned(&records)?;
    write(&call, &new.terms.id, |records| {
        let (replica, mut vm) = planned(records)?;
        Ok([call.replace(records, vm.as_mut_slice())?, vec![put(&call.api, records, &replica)]]
            .concat())
    })
    .await?;
    Ok(Json(view(&records, &new)))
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

/// A replica for people. A renamed VM has its new name at once.
fn view(records: &Records, replica: &Replica) -> ReplicaView {
    let view = replica.view(peers::find(records, replica.peer.as_str()).ok(), now());
    ReplicaView {
        name: records.vms.get(&view.id).map_or(&view.name, |it| &it.value.name).clone(),
        ..view
    }
}

/// Finds a replica by the name or the ID of its VM. The VMs of several clusters can have the same name.
fn find<'a>(records: &'a Records, name: &str) -> Result<&'a Replica, Failure> {
    let is_named = |Terms { id, name: last, .. }: &Terms| {
        id.as_str() == name
            || records.vms.get(id).map_or(last, |it| &it.value.name).as_str() == name
    };
    match records
        .replicas
        .values()
        .map(|it| &it.value)
        .filter(|it| is_named(&it.terms))
        .collect::<Vec<_>>()[..]
    {
        [] => Err(Failure::missing("replicated VM", name)),
        [only] => Ok(only),
        ref all => {
            let ids: Vec<String> = all
                .iter()
                .map(|it| {
                    format!("{} ({}, peer {})", it.terms.id, view(records, it).state, it.peer)
                })
                .collect();
            Err(Failure::conflict(format!(
                "several replicated VMs are called {name}: use one of the IDs {}",
                ids.join(", ")
            )))
        }
    }
}

/// Changes a replica. Its next step begins without the pause after a failure.
async fn change(
    call: &Call,
    name: &str,
    change: impl Fn(&Records, &mut Edit) -> Result<(), Failure> + Send + Sync,
) -> Viewed {
    let old = find(&*call.records()?, name)?.clone();
    edit(call, &old.terms.id, |records, it| {
        (it.replica.problem, it.replica.refusal) = (None, None);
        change(records, it)
    })
    .await?;
    // Another node must not repeat the change.
    let records = call.records().map_err(|it| Failure::internal(it.to_string()))?;
    Ok(Json(view(&records, find(&records, old.terms.id.as_str()).unwrap_or(&old))))
}
