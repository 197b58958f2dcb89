//! Rounds, moves, promotions and drills. Each only changes the record, whose state shows the progress.

use trilith_cluster::replicas::api::{
    DemoteReplica, DrillReplica, MoveReplica, PromoteReplica, SyncReplica,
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

/// Serves `sync_replica`.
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

/// Serves `move_replica`.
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

/// Serves `cancel_replica_move`.
pub(super) async fn cancel_move(call: Call, Path(name): Path<String>) -> Viewed {
    change(&call, &name, |_, it| actions::cancel_move(it, &name)).await
}

/// Serves `promote_replica`.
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

/// Serves `confirm_promotion`.
pub(super) async fn confirm(call: Call, Path(name): Path<String>) -> Viewed {
    change(&call, &name, |_, it| {
        it.replica.confirm_promotion();
        Ok(())
    })
    .await
}

/// Serves `start_without_peer`.
pub(super) async fn start(call: Call, Path(name): Path<String>) -> Viewed {
    change(&call, &name, |_, it| actions::start(it, &name)).await
}

/// Serves `drill_replica`.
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

/// Serves `demote_replica`.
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
