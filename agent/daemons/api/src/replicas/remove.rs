//! Removes the stores and snapshots that replication no longer needs.

use std::collections::BTreeSet;

use tokio::sync::Semaphore;
use trilith_cluster::records::Key;
use trilith_cluster::replicas::changes::actions::new_seal;
use trilith_cluster::replicas::orders::Order;
use trilith_cluster::vms::changes::snapshot::answers;
use trilith_protocol::volumes::snapshots::REPLICA;
use trilith_types::vms::volumes::POOL;

use super::{Task, author, worker, write};
use crate::backups::groups;
use crate::pools;
use crate::work::WorkError;

/// One VM at a time copies its data, because it takes twice its space meanwhile.
static FLATTENS: Semaphore = Semaphore::const_new(1);

/// Removes the newest store from before a promotion, after the VM has got its own copy of the data.
pub(super) async fn former_store(task: &Task<'_>) -> Result<(), WorkError> {
    let (_permit, Some(store)) = (FLATTENS.acquire().await, task.replica.former_stores.last())
    else {
        return Ok(());
    };
    let used: Vec<&str> = task.replica.pools.values().map(String::as_str).chain([POOL]).collect();
    // The next try continues the copy.
    tokio::select! {
        copied = worker::change::<()>(task, Order::Flatten(volumes(task)?, store.clone())) => copied?,
        reason = pools::room_ends(used) => return Err(WorkError::failed(reason)),
    }
    task.edit(|_, it| {
        it.replica.former_stores.retain(|it| it != store);
        Ok(())
    })
    .await
}

/// Removes all of a replica. Ceph keeps the data that a VM still shares with a store.
pub(super) async fn all(task: &Task<'_>) -> Result<(), WorkError> {
    let (Task { writer, replica }, id) = (task, &task.replica.terms.id);
    groups::delete(writer, id, REPLICA, &|it| task.present(it).map(drop)).await?;
    let former = replica.seals.iter().filter(|it| it.is_own).flat_map(|it| it.vm.volume_names());
    let names: BTreeSet<String> = former.chain(volumes(task)?).collect();
    worker::change::<()>(task, Order::Forget(Vec::from_iter(names), None)).await?;
    for store in [&replica.store].into_iter().chain(replica.former_stores.iter().rev()) {
        worker::order::<()>(Order::Prune(store.clone(), Vec::new())).await?;
    }
    write(writer, id, |records| Ok(records.delete(&Key::of(task.present(records)?)))).await
}

/// The names of the VM's volumes; none if this cluster does not have it.
fn volumes(task: &Task<'_>) -> Result<Vec<String>, WorkError> {
    let records = task.writer.records()?;
    let Some(vm) = records.vm(&task.replica.terms.id) else { return Ok(Vec::new()) };
    answers(&records, &vm.value, task.writer.api.witnesses)?;
    Ok(new_seal(&records, &vm.value, author(&task.writer.name))?.0.vm.volume_names())
}
