//! Begins the proof of a schedule, watches its VM boot, and removes it ([`trilith_cluster::backups::proof`]).

use std::time::Duration;

use tokio::time::Instant;
use trilith_cluster::backups::changes::request::Requested;
use trilith_cluster::backups::changes::submit;
use trilith_cluster::backups::jobs::{AUTOMATIC, Work};
use trilith_cluster::backups::orders::{Order, Prepared, Progress};
use trilith_cluster::backups::restore::Restore;
use trilith_cluster::backups::{Backup, proof, snapshots};
use trilith_cluster::vms::Vm;
use trilith_types::names::VmId;
use trilith_types::vms::volumes;

use super::run::Run;
use super::{PERIOD, new_id, new_uuid};
use crate::api::now;
use crate::records::Records;
use crate::work::{Stop, WorkError};

/// The time for which a proof waits until its VM has released its volumes.
const REMOVAL: Duration = Duration::from_mins(10);

/// Creates the proof for the job of a schedule that wants one. One that the cluster refuses, as for lack of memory, is
/// stored as a failed job.
pub(super) async fn begin(run: &Run) -> Result<(), Stop> {
    let (Work::Schedule(name), api) = (&run.job.work, &run.writer.api) else { return Ok(()) };
    if !api.settings.backups.schedules.get(name).is_some_and(|it| it.prove) {
        return Ok(());
    }
    let detail = "choosing a backup to prove";
    let newest: Vec<Backup> = run.order(detail, &Order::List(Vec::new())).await?;
    let records = run.writer.records().map_err(Stop::lost)?;
    let Some(chosen) = proof::choose(api.cluster(&records), &run.job, &newest) else {
        return Ok(());
    };
    let (backup, id) = (&run.order(detail, &Order::Describe(chosen.id.clone())).await?, new_id());
    let create = |records: &Records| {
        let (request, by) = (&proof::request(&id)?, (AUTOMATIC, now()));
        let requested = Requested { records, request, backup, random: new_uuid, by };
        let mut job = requested.job(id.clone(), &run.job.view.target, chosen.id.clone())?;
        proof::isolate(&mut job, name, &chosen.name);
        Ok(submit(api.cluster(records), &job).unwrap_or_else(|refusal| {
            job.fail(&refusal.to_string());
            job.finish(now());
            records.put(&job)
        }))
    };
    run.writer.write(create).await.map_err(Stop::failed)
}

/// The volumes to which only the system of a VM writes, unlike its firmware.
fn disks(plan: &Restore) -> Vec<String> {
    let is_disk = |part: &str| part.starts_with("disk") || part.starts_with(volumes::SEPARATE);
    plan.parts.iter().filter(|it| is_disk(&it.part)).map(|it| it.volume.clone()).collect()
}

/// Takes snapshots of the restored disks, which show later whether the VM has written.
pub(super) async fn mark(run: &Run, vm: &Vm, plan: &Restore) -> Result<(), Stop> {
    let order = Order::Prepare(vm.id.to_string(), disks(plan), run.job.view.id.clone());
    run.order::<Prepared>("preparing the boot", &order).await.map(drop)
}

/// Waits for the boot, removes the VM, and ends the job.
pub(super) async fn conclude(run: &Run, vm: &Vm, plan: &Restore) -> Result<(), Stop> {
    let (api, job) = (&run.writer.api, run.job.view.id.as_str());
    if !run.job.is_proved {
        let failure = match boot(run, vm, plan).await {
            Ok(()) | Err(Stop::Cancelled) => None,
            Err(Stop::Failed(error)) => Some(error.to_string()),
            lost @ Err(Stop::Lost(_)) => return lost,
        };
        let remove = |it: &Records| proof::remove(api.cluster(it), job, failure.as_deref());
        run.write(remove).await.map_err(Stop::lost)?;
    }
    run.report("removing the copy", Progress::default()).await?;
    api.records.wait(REMOVAL, |state| state.as_ref().is_ok_and(|it| it.vm(&vm.id).is_none())).await;
    run.write(|it| proof::finish(api.cluster(it), job, plan, now())).await.map_err(Stop::lost)
}

/// Waits for the guest agent. If the original has none, a write to a disk counts too.
async fn boot(run: &Run, vm: &Vm, plan: &Restore) -> Result<(), Stop> {
    let own = vm.spec.disks.iter().map(|it| it.size);
    let minutes = proof::boot_minutes(own.chain(plan.volumes.iter().map(|it| it.size)).sum());
    let (view, detail) = (&run.job.view, "booting");
    let end = Instant::now() + Duration::from_mins(minutes);
    let original = run.job.reads().and_then(|id| VmId::try_from(id.series.clone()).ok());
    let records = || run.writer.records().map_err(Stop::lost);
    let needs_agent = records().map(|it| original.is_some_and(|id| proof::has_agent(&it, &id)))?;
    let changed =
        Order::Changed(disks(plan), snapshots::name(&view.target, &view.id, vm.id.as_str()));
    run.report(detail, Progress::default()).await?;
    while Instant::now() < end {
        // Ceph reports no writes.
        run.pause(PERIOD).await;
        run.check()?;
        let has_agent = proof::running(&*records()?, &vm.id).map(|it| it.live.agent);
        match has_agent {
            Some(true) => return Ok(()),
            Some(false) if !needs_agent && run.order(detail, &changed).await? => return Ok(()),
            Some(false) | None => {}
        }
    }
    let reason = match proof::running(&*records()?, &vm.id) {
        None => "does not run",
        Some(_) if needs_agent => "has not started its guest agent",
        Some(_) => "has neither a guest agent nor written to a disk",
    };
    Err(Stop::Failed(WorkError::failed(format!(
        "after {minutes} minutes, the copy {reason}: restore it with `--as NAME --network none --start`, and look at its screen"
    ))))
}
