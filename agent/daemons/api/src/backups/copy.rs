//! Backups of VMs, volumes, images and the cluster's state. Each step looks at Ceph and the target first, so any node can continue a job.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::json;
use tokio::sync::{Semaphore, SemaphorePermit};
use trilith_core::cluster::backups::changes::{jobs_of, restore};
use trilith_core::cluster::backups::items::{self, Object};
use trilith_core::cluster::backups::jobs::{Job, Work};
use trilith_core::cluster::backups::orders::Order;
use trilith_core::cluster::backups::{Header, RECORDS, STATE, snapshots};
use trilith_core::cluster::vms::changes::snapshot::{answers, saved};
use trilith_core::cluster::vms::changes::volumes::may_grow;
use trilith_core::cluster::vms::snapshots::{Action, Snapshot};
use trilith_core::types::names::{BackupName, VmId};
use trilith_core::types::vms::volumes;

use super::groups::{PATIENCE, all as existing, delete, freeze, guarded, idle, operate, protected};
use super::run::Run;
use crate::api::now;
use crate::records::Records;
use crate::work::{Stop, WorkError};

/// Copies a VM, and deletes its snapshots for this target, also those of failed jobs.
pub(super) async fn vm(
    run: &Run,
    id: &VmId,
    name: &str,
    transfers: &Semaphore,
) -> Result<(), Stop> {
    let copied = copy(run, id, name, transfers).await;
    if matches!(copied, Err(Stop::Lost(_))) {
        return copied;
    }
    let is_own = |records: &Records| run.present(records).map(drop);
    let cleaned = delete(&run.writer, id, run.job.view.target.as_str(), &is_own).await;
    if matches!(cleaned, Err(Stop::Lost(_))) {
        return cleaned;
    }
    copied.and(cleaned)?;
    prune(run, id.as_str(), name).await
}

/// Copies a volume without a VM from its base snapshot, or an image. It may be gone.
pub(super) async fn object(run: &Run, series: &str, transfers: &Semaphore) -> Result<(), Stop> {
    let (turn, api, job) = (turn(run, transfers).await?, &run.writer.api, &run.job.view);
    let all = items::objects(api.cluster(&*run.writer.records().map_err(Stop::lost)?));
    let Some(object) = all.into_iter().find(|it| it.series() == series) else { return Ok(()) };
    let name = object.name();
    let (detail, bases) = (format!("{name}: copying"), vec![object.volume()]);
    let volume = if let Object::Volume(it) = &object { Some(it.clone()) } else { None };
    // A VM can get the volume meanwhile.
    let is_safe =
        |it: &Records| volume.iter().all(|volume| may_grow(api.cluster(it), volume).is_ok());
    if volume.is_some() {
        let prepare = Order::Prepare(series.into(), bases.clone(), job.id.clone());
        guarded(&api.records, is_safe, run.order::<bool>(&detail, &prepare)).await??;
    }
    let header = Header { object: Some(object), ..header(run, series) };
    let added: u64 = run.order(&detail, &Order::CopyObject(header.into())).await?;
    drop(turn);
    run.update(|job| job.view.added += added).await.map_err(Stop::lost)?;
    if volume.is_some() {
        let forget = Order::Forget(bases, snapshots::name(&job.target, &job.id, series));
        guarded(&api.records, is_safe, run.order(&detail, &forget)).await.unwrap_or(Ok(()))?;
    }
    prune(run, series, &name).await
}

/// Waits until this node may move more data.
async fn turn<'a>(run: &Run, transfers: &'a Semaphore) -> Result<SemaphorePermit<'a>, Stop> {
    loop {
        run.check()?;
        tokio::select! {
            biased;
            Ok(permit) = transfers.acquire() => return Ok(permit),
            () = run.pause(Duration::MAX) => {}
        }
    }
}

async fn copy(run: &Run, id: &VmId, name: &str, transfers: &Semaphore) -> Result<(), Stop> {
    run.check()?;
    let (job, vm) = (&run.job.view, idle(&run.writer, id, |vm| vm.open_move().is_none()).await?);
    let new = snapshots::new(&vm, snapshots::name(&job.target, &job.id, id.as_str()), 0);
    let new = new.map_err(|error| Stop::Failed(WorkError::failed(error.0)))?;
    let found =
        existing(&vm).await.map_err(Stop::failed)?.into_iter().find(|it| it.name == new.name);
    let mut snapshot = if let Some(found) = found {
        found
    } else {
        answers(&*run.writer.records().map_err(Stop::lost)?, &vm, run.writer.api.witnesses)
            .map_err(Stop::failed)?;
        let names = new.volumes.iter().map(|part| volumes::part(id, part)).collect();
        let prepare = Order::Prepare(id.to_string(), names, job.id.clone());
        let detail = format!("{name}: taking a snapshot");
        if protected(
            &run.writer.api.records,
            run.writer.api.witnesses,
            id,
            run.order::<bool>(&detail, &prepare),
        )
        .await??
        {
            return Ok(());
        }
        let new = Snapshot { created: now(), ..new };
        operate(&run.writer, id, Action::Take, &new, &|it| run.present(it).map(drop))
            .await
            .map(|()| new)?
    };
    snapshot.freeze = freeze(&run.writer.api, id, &snapshot, PATIENCE).await;
    let saved = saved(vm, &snapshot, &*run.writer.records().map_err(Stop::lost)?);
    let header = Header { created: snapshot.created, vm: Some(saved), ..header(run, id.as_str()) };
    let names = snapshot.volumes.iter().map(|part| volumes::part(id, part)).collect();
    let forget = Order::Forget(names, snapshot.name.to_string());
    let turn = turn(run, transfers).await?;
    let added: u64 =
        run.order(&format!("{name}: copying"), &Order::Copy(header.into(), snapshot)).await?;
    drop(turn);
    run.update(|job| job.view.added += added).await.map_err(Stop::lost)?;
    let detail = format!("{name}: deleting old snapshots");
    // The backup is complete. After an abort, the next one removes these snapshots.
    protected(&run.writer.api.records, run.writer.api.witnesses, id, run.order(&detail, &forget))
        .await
        .unwrap_or(Ok(()))
}

/// Copies the records and Postgres.
pub(super) async fn state(run: &Run) -> Result<(), Stop> {
    let state = restore::saved(run.writer.api.cluster(&*run.writer.records().map_err(Stop::lost)?));
    let files = [(RECORDS.into(), BASE64_STANDARD.encode(json!(state).to_string()))].into();
    let order = Order::Store(header(run, STATE).into(), files);
    let (added, problem): (u64, Option<String>) =
        run.order("copying the records and Postgres", &order).await?;
    run.update(|job| job.view.added += added).await.map_err(Stop::lost)?;
    match problem {
        Some(reason) => Err(Stop::Failed(WorkError::failed(format!(
            "the backup of the state lacks Postgres: {reason}"
        )))),
        None => prune(run, STATE, STATE).await,
    }
}

/// Applies the retention to a series, unless a restore reads it.
async fn prune(run: &Run, series: &str, name: &str) -> Result<(), Stop> {
    let all = &run.writer.api.settings.backups.schedules;
    let Some((schedule, rules)) = schedule(run).and_then(|it| all.get_key_value(it)) else {
        return Ok(());
    };
    let reads = |job: &&Job| job.is_open() && job.reads().is_some_and(|id| id.series == series);
    if jobs_of(&*run.writer.records().map_err(Stop::lost)?, &run.job.view.target).iter().any(reads)
    {
        return Ok(());
    }
    let order = Order::Prune(series.into(), Some(schedule.clone()), rules.keep);
    run.order(&format!("{name}: deleting old backups"), &order).await
}

fn schedule(run: &Run) -> Option<&BackupName> {
    if let Work::Schedule(name) = &run.job.work { Some(name) } else { None }
}

fn header(run: &Run, series: &str) -> Header {
    Header {
        series: series.into(),
        created: now(),
        job: run.job.view.id.clone(),
        schedule: schedule(run).cloned(),
        vm: None,
        object: None,
    }
}
