//! Rounds, moves, promotions and drills. Each only changes the record, whose state shows the progress.

use trilith_cluster::replicas::api::{
    DemoteReplica, DrillReplica, MoveReplica, PromoteReplica, ReplicaView, SyncReplica,
};
use trilith_cluster::replicas::changes::{actions, named};
use trilith_cluster::replicas::{Move, Stage};

use super::{Viewed, change};
use crate::api::now;
use crate::backups::groups::known;
use crate::call::Call;
use crate::failure::Failure;
use crate::replicas::author;
use crate::request::{Optional, Path};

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
    change(&call, &name, |_, it| actions::cancel_move(it, &name)).await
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
    change(&call, &name, |cluster, it| {
        actions::promote(cluster, it, &name, &request, author(call.client.name()))
    })
    .await
}

/// Confirm a promotion, which deletes the copies from before it.
#[utoipa::path(
    post, path = "/v1/replicas/{name}/confirm", tag = "replicas", operation_id = "confirm_promotion",
    params(("name" = String, Path, description = "The name or the ID of the VM.")),
    responses((status = 200, description = "The replica.", body = ReplicaView))
)]
pub(super) async fn confirm(call: Call, Path(name): Path<String>) -> Viewed {
    change(&call, &name, |_, it| {
        it.replica.confirm_promotion();
        Ok(())
    })
    .await
}

/// Start a VM that waits for the answer of its peer.
///
/// If the peer has promoted its replica, both copies run until the clusters have contact.
#[utoipa::path(
    post, path = "/v1/replicas/{name}/start", tag = "replicas", operation_id = "start_without_peer",
    params(("name" = String, Path, description = "The name or the ID of the VM.")),
    responses((status = 200, description = "The replica.", body = ReplicaView))
)]
pub(super) async fn start(call: Call, Path(name): Path<String>) -> Viewed {
    change(&call, &name, |_, it| actions::start(it, &name)).await
}

/// Run a copy of a replica without networks, on the standby or before a promotion is confirmed.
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
    change(&call, &name, |cluster, it| {
        actions::drill(cluster, it, &name, request, author(call.client.name()))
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
    change(&call, &name, |cluster, it| {
        actions::demote(cluster, it, &name, request, author(call.client.name()))
    })
    .await
}

async fn may_lose_snapshots(call: &Call, name: &str, is_permitted: bool) -> Result<(), Failure> {
    let records = call.records()?;
    match records.vms.get(&named(&records, name, now())?.terms.id).filter(|_| !is_permitted) {
        Some(vm) if !known(&vm.value).await?.is_empty() => Err(Failure::conflict(format!(
            "{name} has snapshots, which it would lose: add --delete-snapshots"
        ))),
        _ => Ok(()),
    }
}
