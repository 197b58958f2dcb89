//! Backups of VMs, volumes, images and the cluster's state. Each step looks at Ceph and the target first, so any node can continue a job.

use std::collections::BTreeSet;
use std::pin::pin;
use std::slice;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::json;
use tokio::sync::{Semaphore, SemaphorePermit};
use trilith_cluster::backups::changes::{jobs_of, restore};
use trilith_cluster::backups::items::{self, Object};
use trilith_cluster::backups::jobs::{Job, Work};
use trilith_cluster::backups::orders::{Order, Prepared};
use trilith_cluster::backups::{Header, RECORDS, STATE, snapshots};
use trilith_cluster::vms::Vm;
use trilith_cluster::vms::changes::snapshot::{answers, saved};
use trilith_cluster::vms::changes::volumes::may_grow;
use trilith_cluster::vms::snapshots::Action;
use trilith_protocol::volumes::snapshots::{Freeze, Snapshot};
use trilith_types::names::{BackupName, VmId};
use trilith_types::vms::volumes;

use super::busy;
use super::groups::{PATIENCE, all as existing, delete, freeze, guarded, idle, operate, protected};
use super::run::{IDLE, Run};
use crate::api::now;
use crate::records::Records;
use crate::work::{Stop, WorkError};

/// Copies a VM, and deletes its snapshots for this target, also those of failed jobs and of former targets.
pub(super) async fn vm(
    run: &Run,
    id: &VmId,
    name: &str,
    transfers: &Semaphore,
) -> Result<(), Stop> {
    let unclean = BTreeSet::from([run.job.view.target.to_string()]);
    let mut backup = VmBackup { run, id, name, transfers, rest: None, unclean };
    let mut copied = backup.copy().await;
    // A rollback removes the bases.
    if matches!(copied, Err(Stop::Failed(_))) && backup.rest.is_some() && !backup.rests().await? {
        busy::wait(&run.writer.api.records, slice::from_ref(id), |it| run.goes_on(it)).await;
        copied = backup.copy().await;
    }
    if matches!(copied, Err(Stop::Lost(_))) {
        return copied;
    }
    for target in &backup.unclean {
        let is_own = |records: &Records| run.present(records).map(drop);
        let cleaned = delete(&run.writer, id, target, &is_own).await;
        if matches!(cleaned, Err(Stop::Lost(_))) {
            return cleaned;
        }
        copied = copied.and(cleaned);
    }
    copied?;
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
        guarded(&api.records, is_safe, run.order::<Prepared>(&detail, &prepare)).await??;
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
    let mut permit = pin!(transfers.acquire());
    loop {
        run.check()?;
        tokio::select! {
            biased;
            permit = &mut permit => return permit.map_err(|it| Stop::Failed(WorkError::failed(it.to_string()))),
            () = run.pause(IDLE) => run.dismiss().await,
        }
    }
}

/// The backup of one VM.
struct VmBackup<'a> {
    run: &'a Run,
    id: &'a VmId,
    name: &'a str,
    transfers: &'a Semaphore,
    /// The version with which the VM was [at rest](snapshots::at_rest) before it got its bases.
    rest: Option<i32>,
    /// The targets for which its group may have snapshots to delete: this one, and those that have left the cluster file.
    unclean: BTreeSet<String>,
}

impl VmBackup<'_> {
    async fn copy(&mut self) -> Result<(), Stop> {
        let Self { run, id, .. } = *self;
        run.check()?;
        // The version must not be newer than the record.
        self.rest = snapshots::at_rest(&*run.writer.records().map_err(Stop::lost)?, id);
        let (job, vm) =
            (&run.job.view, idle(&run.writer, id, |vm| vm.open_move().is_none()).await?);
        let new = snapshots::new(&vm, snapshots::name(&job.target, &job.id, id.as_str()), 0);
        let new = new.map_err(|error| Stop::Failed(WorkError::failed(error.0)))?;
        let mut all = existing(&vm).await.map_err(Stop::failed)?;
        let declared = &run.writer.api.settings.backups.targets;
        let former =
            all.iter().filter_map(|it| snapshots::former_target(it.name.as_str(), declared.keys()));
        self.unclean = former.map(str::to_owned).collect();
        all.retain(|it| {
            trilith_protocol::volumes::snapshots::target(it.name.as_str())
                == Some(job.target.as_str())
        });
        self.unclean.extend((!all.is_empty()).then(|| job.target.to_string()));
        let mut snapshot = if let Some(found) = all.into_iter().find(|it| it.name == new.name) {
            found
        } else {
            let prepared = self.prepare(&vm, &new).await?;
            if prepared == Prepared::Sealed {
                return Ok(());
            }
            let new = Snapshot { created: now(), ..new };
            if prepared == Prepared::Fresh && self.rests().await? {
                let bases = Snapshot { freeze: Some(Freeze::Stopped), ..new };
                return self.send(vm, bases, Order::CopyBases).await;
            }
            self.unclean.insert(job.target.to_string());
            operate(&run.writer, id, Action::Take, &new, &|it| run.present(it).map(drop)).await?;
            new
        };
        self.rest = None;
        snapshot.freeze = freeze(&run.writer.api, id, &snapshot, PATIENCE).await;
        self.send(vm, snapshot, Order::Copy).await
    }

    /// Takes the bases.
    async fn prepare(&self, vm: &Vm, snapshot: &Snapshot) -> Result<Prepared, Stop> {
        let (Self { run, id, name, .. }, api) = (self, &self.run.writer.api);
        answers(&*run.writer.records().map_err(Stop::lost)?, vm, api.witnesses)
            .map_err(Stop::failed)?;
        let order = Order::Prepare(id.to_string(), self.volumes(snapshot), run.job.view.id.clone());
        let detail = format!("{name}: taking a snapshot");
        protected(&api.records, api.witnesses, id, run.order(&detail, &order)).await?
    }

    /// Asks ZooKeeper whether the VM has been at rest all the time.
    async fn rests(&self) -> Result<bool, Stop> {
        let Some(version) = self.rest else { return Ok(false) };
        let check = |records: &Records| {
            let job = records.put(&self.run.present(records)?);
            Ok(snapshots::still_at_rest(records, self.id, version)?.and(job))
        };
        match self.run.write(check).await {
            Err(error) if error.is_refusal() => Ok(false),
            done => done.map(|()| true).map_err(Stop::lost),
        }
    }

    /// Copies a snapshot with this kind of order, and removes the earlier bases.
    async fn send(
        &self,
        vm: Vm,
        snapshot: Snapshot,
        order: fn(Box<Header>, Snapshot) -> Order,
    ) -> Result<(), Stop> {
        let (Self { run, id, name, transfers, .. }, api) = (self, &self.run.writer.api);
        let vm = Some(saved(vm, &snapshot, &*run.writer.records().map_err(Stop::lost)?));
        let header = Header { created: snapshot.created, vm, ..header(run, id.as_str()) };
        let forget = Order::Forget(self.volumes(&snapshot), snapshot.name.to_string());
        let (copy, turn) = (order(header.into(), snapshot), turn(run, transfers).await?);
        let added: u64 = run.order(&format!("{name}: copying"), &copy).await?;
        drop(turn);
        run.update(|job| job.view.added += added).await.map_err(Stop::lost)?;
        let detail = format!("{name}: deleting old snapshots");
        // The backup is complete. After an abort, the next one removes these snapshots.
        protected(&api.records, api.witnesses, id, run.order(&detail, &forget))
            .await
            .unwrap_or(Ok(()))
    }

    fn volumes(&self, snapshot: &Snapshot) -> Vec<String> {
        snapshot.volumes.iter().map(|part| volumes::part(self.id, part)).collect()
    }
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
