//! Takes and deletes the snapshots of whole VMs that backups and replication read.

use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use trilith_cluster::records::Refusal;
use trilith_cluster::vms::changes::snapshot::{answers, freeze_of, ready, silent};
use trilith_cluster::vms::snapshots::{
    Action, Operation, Witnesses, answer, begun, commands, question, refusal,
};
use trilith_cluster::vms::{PURGED, Vm, Volumes};
use trilith_protocol::volumes::snapshots::{Freeze, Snapshot};
use trilith_types::names::VmId;

use crate::api::Api;
use crate::programs;
use crate::records::{Handle, Records, Writer};
use crate::work::{Stop, WorkError};

/// The longest wait until a VM is ready for a snapshot. Backups postpone a VM whose rollback or move takes longer.
pub(super) const PATIENCE: Duration = Duration::from_mins(5);
/// The longest time in which no snapshot in the queue ends. The controller gives one three minutes for its freeze, and ten in
/// Ceph.
const STALLED: Duration = Duration::from_mins(15);

/// Refuses a change after another node has taken the work over.
pub(crate) type Guard<'a> = &'a (dyn Fn(&Records) -> Result<(), Refusal> + Sync);

/// Carries out work that needs the locks of a VM's volumes, and aborts it as soon as [`answers`] would refuse it.
/// Dropping `work` must end its process.
pub(crate) async fn protected<T>(
    records: &Handle,
    witnesses: Witnesses,
    id: &VmId,
    work: impl Future<Output = T>,
) -> Result<T, Stop> {
    let is_safe =
        |it: &Records| it.vm(id).is_none_or(|vm| answers(it, &vm.value, witnesses).is_ok());
    guarded(records, is_safe, work).await
}

/// The same with any condition.
pub(super) async fn guarded<T>(
    records: &Handle,
    is_safe: impl Fn(&Records) -> bool + Sync,
    work: impl Future<Output = T>,
) -> Result<T, Stop> {
    tokio::select! {
        biased;
        () = records.wait(Duration::MAX, |state| !state.as_deref().is_ok_and(&is_safe)) => {}
        done = work => return Ok(done),
    }
    records.state().map_err(|reason| Stop::lost(Refusal::unavailable(reason)))?;
    Err(Stop::failed(silent()))
}

/// Deletes all snapshots that a VM has for a target.
pub(crate) async fn delete(
    writer: &Writer,
    id: &VmId,
    target: &str,
    is_own: Guard<'_>,
) -> Result<(), Stop> {
    let records = writer.records().map_err(Stop::lost)?;
    let stays =
        |vm: &&Vm| vm.volumes != Volumes::Deleted || vm.kept_until.is_some_and(|it| it != PURGED);
    let Some(vm) = records.vm(id).map(|it| &it.value).filter(stays) else { return Ok(()) };
    for it in
        all(vm).await.map_err(Stop::failed)?.into_iter().filter(|it| {
            trilith_protocol::volumes::snapshots::target(it.name.as_str()) == Some(target)
        })
    {
        if vm.volumes == Volumes::Deleted {
            // The controller leaves the snapshots of a VM in the trash alone.
            let done = programs::volumes(&commands(&begun(vm, Action::Delete, it))).await;
            done.map_err(|error| Stop::Failed(WorkError::failed(error.to_string())))?;
        } else {
            operate(writer, id, Action::Delete, &it, is_own).await?;
        }
    }
    Ok(())
}

/// Waits until a VM can begin an operation with a snapshot. It should also be calm, but a long move does not prevent a backup.
pub(crate) async fn idle(writer: &Writer, id: &VmId, is_calm: fn(&Vm) -> bool) -> Result<Vm, Stop> {
    let is_ready = |vm: &Vm| {
        vm.volumes == Volumes::Deleted || refusal(vm, Action::Delete).is_none() && is_calm(vm)
    };
    let is_over = |records: &Records| records.vms.get(id).is_none_or(|it| is_ready(&it.value));
    writer.api.records.wait(PATIENCE, |state| state.as_deref().is_ok_and(is_over)).await;
    follow_queue(writer, id).await.map_err(Stop::lost)?;
    ready(&*writer.records().map_err(Stop::lost)?, id).cloned().map_err(Stop::failed)
}

/// Waits for the snapshot that a VM has in the queue, as long as others end that are in the queue now.
async fn follow_queue(writer: &Writer, id: &VmId) -> Result<(), Refusal> {
    let queued =
        |records: &Records, id: &VmId| records.vms.get(id)?.value.queued_snapshot().cloned();
    let mut open: Vec<_> = {
        let records = writer.records()?;
        records.vms.keys().filter_map(|id| Some((id.clone(), queued(&records, id)?))).collect()
    };
    let stays =
        |records: &Records, (id, it): &(VmId, Operation)| queued(records, id).as_ref() == Some(it);
    let mut before = usize::MAX;
    while open.len() < before && open.iter().any(|(vm, _)| vm == id) {
        before = open.len();
        let advances = |records: &Records| !open.iter().all(|it| stays(records, it));
        writer.api.records.wait(STALLED, |state| state.as_deref().is_ok_and(advances)).await;
        let records = writer.records()?;
        open.retain(|it| stays(&records, it));
    }
    Ok(())
}

/// Lets the controller take or delete a snapshot, and waits for the result.
pub(crate) async fn operate(
    writer: &Writer,
    id: &VmId,
    action: Action,
    snapshot: &Snapshot,
    is_own: Guard<'_>,
) -> Result<(), Stop> {
    idle(writer, id, |_| true).await?;
    let before = AtomicI32::new(0);
    let begin = |records: &Records| {
        before.store(records.vms.get(id).map_or(0, |it| it.version), Ordering::Relaxed);
        is_own(records)?;
        writer.api.cluster(records).replace(&mut [begun(
            ready(records, id)?,
            action,
            snapshot.clone(),
        )])
    };
    // If another operation was faster, the step begins again.
    writer.write(begin).await.map_err(Stop::lost)?;
    let is_new = |records: &Records| {
        records.vms.get(id).is_none_or(|it| it.version != before.load(Ordering::Relaxed))
    };
    writer.api.records.wait(PATIENCE, |state| state.as_deref().is_ok_and(is_new)).await;
    let last = idle(writer, id, |_| true).await?.snapshot.filter(|it| it.snapshot == *snapshot);
    last.and_then(|it| it.error)
        .map_or(Ok(()), |reason| Err(Stop::Failed(WorkError::failed(reason))))
}

/// Waits for the state of the file systems in a snapshot that was just taken.
pub(crate) async fn freeze(
    api: &Api,
    vm: &VmId,
    snapshot: &Snapshot,
    limit: Duration,
) -> Option<Freeze> {
    let result = |records: &Records| freeze_of(records, vm, snapshot);
    let is_final = |records: &Records| result(records) != Some(Freeze::Pending);
    api.records.wait(limit, |state| state.as_deref().is_ok_and(is_final)).await;
    result(&*api.records.state().ok()?)
}

/// The snapshots of a VM, without those that backups are reading.
pub(crate) async fn known(vm: &Vm) -> Result<Vec<Snapshot>, WorkError> {
    Ok(all(vm)
        .await?
        .into_iter()
        .filter(|it| trilith_protocol::volumes::snapshots::target(it.name.as_str()).is_none())
        .collect())
}

/// Asks Ceph for all snapshots of a VM.
pub(crate) async fn all(vm: &Vm) -> Result<Vec<Snapshot>, WorkError> {
    let answers = programs::volumes(&[question(vm)]).await;
    let answers = answers.map_err(|error| {
        WorkError::failed(format!("cannot read the snapshots of {}: {error}", vm.name))
    })?;
    Ok(answers.first().map_or_default(answer))
}
