//! Takes and deletes the snapshots of whole VMs that backups and replication read.

use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use trilith_core::cluster::backups::{SavedVm, snapshots};
use trilith_core::cluster::vms::snapshots::{
    Action, Operation, Snapshot, begun, commands, has_contact, refusal,
};
use trilith_core::cluster::vms::{PURGED, Vm, Volumes};
use trilith_core::types::names::VmId;
use trilith_core::types::vms::volumes;

use super::run::Stop;
use crate::call::Call;
use crate::failure::Failure;
use crate::programs;
use crate::records::{Handle, Records};
use crate::routes::vms::snapshots::all;

/// The longest wait until a VM is ready for a snapshot. Backups postpone a VM whose rollback or move takes longer.
pub(super) const PATIENCE: Duration = Duration::from_mins(5);
/// The longest time in which no snapshot in the queue ends. The controller gives one three minutes for its freeze, and ten in
/// Ceph.
const STALLED: Duration = Duration::from_mins(15);

/// Refuses a change after another node has taken the work over.
pub(crate) type Guard<'a> = &'a (dyn Fn(&Records) -> Result<(), Failure> + Sync);

/// Refuses a snapshot while the node of a VM is silent, or has lost Ceph's network. Ceph would cut a VM off from its disks
/// that does not let go of them.
pub(crate) fn answers(records: &Records, vm: &Vm) -> Result<(), Failure> {
    let reports: Vec<_> = records.alive.iter().filter_map(|id| records.nodes.get(id)).collect();
    has_contact(vm, |id| records.alive.contains(&id), &reports).then_some(()).ok_or_else(silent)
}

fn silent() -> Failure {
    Failure::conflict("the node of the VM does not answer")
}

/// Carries out work that needs the locks of a VM's volumes, and aborts it as soon as [`answers`] would refuse it.
/// Dropping `work` must end its process.
pub(crate) async fn protected<T>(
    records: &Handle,
    id: &VmId,
    work: impl Future<Output = T>,
) -> Result<T, Stop> {
    let is_safe = |it: &Records| it.vm(id).is_none_or(|vm| answers(it, &vm.value).is_ok());
    tokio::select! {
        biased;
        () = records.wait(Duration::MAX, |state| !state.as_deref().is_ok_and(is_safe)) => {}
        done = work => return Ok(done),
    }
    records.state().map_err(|reason| Stop::Lost(Failure::away(reason)))?;
    Err(Stop::Failed(silent()))
}

/// Deletes all snapshots that a VM has for a target.
pub(crate) async fn delete(
    call: &Call,
    id: &VmId,
    target: &str,
    is_own: Guard<'_>,
) -> Result<(), Stop> {
    let records = call.records().map_err(Stop::Lost)?;
    let stays =
        |vm: &&Vm| vm.volumes != Volumes::Deleted || vm.kept_until.is_some_and(|it| it != PURGED);
    let Some(vm) = records.vm(id).map(|it| &it.value).filter(stays) else { return Ok(()) };
    for it in all(vm)
        .await
        .map_err(Stop::Failed)?
        .into_iter()
        .filter(|it| snapshots::target(it.name.as_str()) == Some(target))
    {
        if vm.volumes == Volumes::Deleted {
            // The controller leaves the snapshots of a VM in the trash alone.
            let done = programs::volumes(&commands(&begun(vm, Action::Delete, it))).await;
            done.map_err(|error| Stop::Failed(Failure::internal(error.to_string())))?;
        } else {
            operate(call, id, Action::Delete, &it, is_own).await?;
        }
    }
    Ok(())
}

/// The records of a VM, without the disks that it has got since a snapshot.
pub(crate) fn saved(mut record: Vm, snapshot: &Snapshot, records: &Records) -> SavedVm {
    record.spec.disks.truncate(snapshot.volumes.iter().filter(|it| it.starts_with("disk")).count());
    record.forget_targets();
    let volume = |part: &String| {
        records.volumes.values().map(|it| &it.value).find(|it| volumes::separate(&it.id) == *part)
    };
    let ports = records.networks.ports.values().filter(|it| it.vm == record.id).cloned().collect();
    SavedVm {
        record,
        ports,
        volumes: snapshot.volumes.iter().filter_map(volume).cloned().collect(),
    }
}

/// Waits until a VM can begin an operation with a snapshot. It should also be calm, but a long move does not prevent a backup.
pub(crate) async fn idle(call: &Call, id: &VmId, is_calm: fn(&Vm) -> bool) -> Result<Vm, Stop> {
    let is_ready = |vm: &Vm| {
        vm.volumes == Volumes::Deleted || refusal(vm, Action::Delete).is_none() && is_calm(vm)
    };
    let is_over = |records: &Records| records.vms.get(id).is_none_or(|it| is_ready(&it.value));
    call.api.records.wait(PATIENCE, |state| state.as_deref().is_ok_and(is_over)).await;
    follow_queue(call, id).await.map_err(Stop::Lost)?;
    ready(&*call.records().map_err(Stop::Lost)?, id).cloned().map_err(Stop::Failed)
}

/// Waits for the snapshot that a VM has in the queue, as long as others end that are in the queue now.
async fn follow_queue(call: &Call, id: &VmId) -> Result<(), Failure> {
    let queued =
        |records: &Records, id: &VmId| records.vms.get(id)?.value.queued_snapshot().cloned();
    let mut open: Vec<_> = {
        let records = call.records()?;
        records.vms.keys().filter_map(|id| Some((id.clone(), queued(&records, id)?))).collect()
    };
    let stays =
        |records: &Records, (id, it): &(VmId, Operation)| queued(records, id).as_ref() == Some(it);
    let mut before = usize::MAX;
    while open.len() < before && open.iter().any(|(vm, _)| vm == id) {
        before = open.len();
        let advances = |records: &Records| !open.iter().all(|it| stays(records, it));
        call.api.records.wait(STALLED, |state| state.as_deref().is_ok_and(advances)).await;
        let records = call.records()?;
        open.retain(|it| stays(&records, it));
    }
    Ok(())
}

fn ready<'a>(records: &'a Records, id: &VmId) -> Result<&'a Vm, Failure> {
    let vm = &records.vms.get(id).ok_or_else(|| Failure::conflict("it was deleted"))?.value;
    refusal(vm, Action::Delete).map_or(Ok(vm), |reason| Err(Failure::conflict(reason)))
}

/// Lets the controller take or delete a snapshot, and waits for the result.
pub(crate) async fn operate(
    call: &Call,
    id: &VmId,
    action: Action,
    snapshot: &Snapshot,
    is_own: Guard<'_>,
) -> Result<(), Stop> {
    idle(call, id, |_| true).await?;
    let before = AtomicI32::new(0);
    let begin = |records: &Records| {
        before.store(records.vms.get(id).map_or(0, |it| it.version), Ordering::Relaxed);
        is_own(records)?;
        call.replace(records, &mut [begun(ready(records, id)?, action, snapshot.clone())])
    };
    // If another operation was faster, the step begins again.
    call.write(begin).await.map_err(Stop::Lost)?;
    let is_new = |records: &Records| {
        records.vms.get(id).is_none_or(|it| it.version != before.load(Ordering::Relaxed))
    };
    call.api.records.wait(PATIENCE, |state| state.as_deref().is_ok_and(is_new)).await;
    let last = idle(call, id, |_| true).await?.snapshot.filter(|it| it.snapshot == *snapshot);
    last.and_then(|it| it.error)
        .map_or(Ok(()), |reason| Err(Stop::Failed(Failure::internal(reason))))
}
