//! Rounds, moves, promotions and drills. Each only changes the record, whose state shows the progress.

use trilith_core::cluster::replicas::api::{
    DemoteReplica, DrillReplica, MoveReplica, PromoteReplica, ReplicaView, SyncReplica,
};
use trilith_core::cluster::replicas::promotion::DRILL;
use trilith_core::cluster::replicas::{Copy, Move, Role, Stage};

use super::{Viewed, change, find};
use crate::api::now;
use crate::call::Call;
use crate::failure::Failure;
use crate::replicas::copies::{check, isolated, promotion};
use crate::replicas::new_store;
use crate::replicas::send::new_seal;
use crate::request::{Optional, Path};
use crate::routes::vms::{resting, snapshots};

/// The usual seconds until the VM of a drill is deleted.
const KEEP: u32 = 3600;

/// Send a round now, from the source.
#[utoipa::path(
    post, path = "/v1/replicas/{name}/sync", tag = "replicas", operation_id = "sync_replica",
    params(("name" = String, Path, description = "The name or the ID of the VM.")),
    request_body = Option<SyncReplica>,
    responses((status = 200, description = "The replica.", body = ReplicaView))
)]
pub(super) async fn sync(
    call: Call,
    Path(name): Path<String>,
    Optional(request): Optional<SyncReplica>,
) -> Viewed {
    change(&call, &name, |_, it| {
        it.replica.source_mut()?.request.get_or_insert_default().check |= request.check;
        Ok(())
    })
    .await
}

/// Move a VM from the source to its peer.
///
/// Rounds are sent until one is short. Then the VM shuts down, and starts there after a last round. This cluster becomes the standby.
#[utoipa::path(
    post, path = "/v1/replicas/{name}/move", tag = "replicas", operation_id = "move_replica",
    params(("name" = String, Path, description = "The name or the ID of the VM.")),
    request_body = Option<MoveReplica>,
    responses((status = 200, description = "The replica.", body = ReplicaView))
)]
pub(super) async fn begin_move(
    call: Call,
    Path(name): Path<String>,
    Optional(request): Optional<MoveReplica>,
) -> Viewed {
    may_lose_snapshots(&call, &name, request.delete_snapshots).await?;
    change(&call, &name, |_, it| {
        it.replica
            .source_mut()?
            .moving
            .get_or_insert(Move { now: request.now, stage: Stage::Copying(0) });
        Ok(())
    })
    .await
}

/// Cancel a move before its handover.
#[utoipa::path(
    delete, path = "/v1/replicas/{name}/move", tag = "replicas", operation_id = "cancel_replica_move",
    params(("name" = String, Path, description = "The name or the ID of the VM.")),
    responses((status = 200, description = "The replica.", body = ReplicaView))
)]
pub(super) async fn cancel_move(call: Call, Path(name): Path<String>) -> Viewed {
    change(&call, &name, |_, it| {
        it.replica.stage().ok_or_else(|| {
            Failure::conflict(format!("{name} does not move, or is handed over already"))
        })?;
        it.both().map(|(replica, vm)| replica.give_up(vm, "the move was cancelled"))
    })
    .await
}

/// Make this cluster the source, without the consent of the peer.
///
/// The changes since the last complete copy are missing. If the peer still runs the VM, it does so until the clusters have contact.
#[utoipa::path(
    post, path = "/v1/replicas/{name}/promote", tag = "replicas", operation_id = "promote_replica",
    params(("name" = String, Path, description = "The name or the ID of the VM.")),
    request_body = Option<PromoteReplica>,
    responses((status = 200, description = "The replica.", body = ReplicaView))
)]
pub(super) async fn promote(
    call: Call,
    Path(name): Path<String>,
    Optional(request): Optional<PromoteReplica>,
) -> Viewed {
    change(&call, &name, |records, it| match it.replica.role {
        Role::Standby | Role::Promoting(_) => promotion(&call, records, &it.replica, &request)
            .map(|copy| it.replica.promote(copy, false, now())),
        Role::Superseded { .. } | Role::HandingOver { .. }
            if request
                == (PromoteReplica { stopped: request.stopped, ..PromoteReplica::default() }) =>
        {
            it.both().map(|(replica, vm)| replica.take_back(vm, !request.stopped, now()))
        }
        Role::Superseded { .. } | Role::HandingOver { .. } => Err(Failure::conflict(format!(
            "this cluster still has {name}, so its time, name and networks cannot be chosen"
        ))),
        Role::Source(_) | Role::Demoting | Role::Removing => Err(no_standby(&name)),
    })
    .await
}

/// Run a copy of a replica without networks, on the standby.
///
/// Replication goes on. The copy is deleted after its time, unless it was renamed.
#[utoipa::path(
    post, path = "/v1/replicas/{name}/drill", tag = "replicas", operation_id = "drill_replica",
    params(("name" = String, Path, description = "The name or the ID of the VM.")),
    request_body = Option<DrillReplica>,
    responses((status = 200, description = "The replica.", body = ReplicaView))
)]
pub(super) async fn drill(
    call: Call,
    Path(name): Path<String>,
    Optional(request): Optional<DrillReplica>,
) -> Viewed {
    change(&call, &name, |records, it| {
        if it.replica.role != Role::Standby {
            return Err(no_standby(&name));
        }
        if it.replica.is_cloning() {
            return Err(Failure::conflict(format!(
                "a copy of {name} is being created: see `trilith replica show {name}`"
            )));
        }
        let copy =
            isolated(&call, records, (&it.replica, it.replica.seal_at(request.at)?), DRILL, true)?;
        check(&call.api, records, &copy.plan)?;
        // The VM of an earlier drill is deleted or renamed.
        it.replica.copies.iter_mut().for_each(|it| it.until = Some(0));
        it.replica
            .copies
            .push(Copy { until: Some(now() + u64::from(request.keep.unwrap_or(KEEP))), ..copy });
        Ok(())
    })
    .await
}

/// Turn a superseded VM into the standby of its peer.
///
/// The peer then sends only the blocks that differ.
#[utoipa::path(
    post, path = "/v1/replicas/{name}/demote", tag = "replicas", operation_id = "demote_replica",
    params(("name" = String, Path, description = "The name or the ID of the VM.")),
    request_body = Option<DemoteReplica>,
    responses((status = 200, description = "The replica.", body = ReplicaView))
)]
pub(super) async fn demote(
    call: Call,
    Path(name): Path<String>,
    Optional(request): Optional<DemoteReplica>,
) -> Viewed {
    may_lose_snapshots(&call, &name, request.delete_snapshots).await?;
    change(&call, &name, |records, it| {
        if !matches!(it.replica.role, Role::Superseded { .. }) {
            return Err(Failure::conflict(format!(
                "{name} is not superseded: `trilith replica move` gives a VM to the peer"
            )));
        }
        let (replica, vm) = it.both()?;
        let (seal, _) = new_seal(records, &resting(records, vm.name.as_str())?.value)?;
        replica.demote(seal.clone(), new_store());
        if !request.discard {
            let copy = isolated(
                &call,
                records,
                (replica, &seal),
                &format!("left-{}", replica.terms.epoch.saturating_sub(1)),
                false,
            )?;
            replica.copies.push(copy);
        }
        Ok(())
    })
    .await
}

fn no_standby(name: &str) -> Failure {
    Failure::conflict(format!(
        "this cluster is not the standby of {name}: see `trilith replica list`"
    ))
}

async fn may_lose_snapshots(call: &Call, name: &str, is_permitted: bool) -> Result<(), Failure> {
    let records = call.records()?;
    match records.vms.get(&find(&records, name)?.terms.id).filter(|_| !is_permitted) {
        Some(vm) if !snapshots::known(&vm.value).await?.is_empty() => Err(Failure::conflict(
            format!("{name} has snapshots, which it would lose: add --delete-snapshots"),
        )),
        _ => Ok(()),
    }
}
