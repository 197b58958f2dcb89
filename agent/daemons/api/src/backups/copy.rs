//! Backups of VMs and of the cluster's state. Each step looks at Ceph and the target first, so any node can continue a job.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::json;
use trilith_core::cluster::access::changes::revocations;
use trilith_core::cluster::backups::jobs::{Work, has_data};
use trilith_core::cluster::backups::orders::{Order, Progress};
use trilith_core::cluster::backups::{Header, RECORDS, STATE, State, snapshots};
use trilith_core::cluster::selftest::guest::is_of_a_test;
use trilith_core::cluster::vms::Vm;
use trilith_core::cluster::vms::changes::snapshot::{answers, saved};
use trilith_core::cluster::vms::snapshots::{Action, Snapshot};
use trilith_core::types::names::{BackupName, VmId};
use trilith_core::types::vms::volumes;

use super::busy::{self, is_busy};
use super::groups::{PATIENCE, all as existing, delete, freeze, idle, operate, protected};
use super::run::Run;
use crate::api::now;
use crate::records::Records;
use crate::work::{Stop, WorkError};

/// Copies the VMs of a job, also after one has failed, and then the state of the cluster. VMs that are busy, or whose node
/// does not answer, come last.
pub(super) async fn all(run: &Run) -> Result<(), Stop> {
    let (mut job, mut postponed) = (run.job.clone(), Vec::new());
    let must_wait = |id: &VmId| {
        run.writer.records().is_ok_and(|it| {
            is_busy(&it, id)
                || it
                    .vms
                    .get(id)
                    .is_some_and(|vm| answers(&it, &vm.value, run.writer.api.witnesses).is_err())
        })
    };
    loop {
        let records = run.writer.records().map_err(Stop::lost)?;
        let next =
            job.next_vm(&run.writer.api.settings.backups, records.vms.values().map(|it| &it.value));
        let Some(vm) = next.cloned() else { break };
        let done = if must_wait(&vm.id) { None } else { Some(one(run, &vm).await) };
        match done {
            None => postponed.push(vm.id.clone()),
            Some(Err(Stop::Failed(_))) if must_wait(&vm.id) => postponed.push(vm.id.clone()),
            Some(done) => note(run, &vm, done).await?,
        }
        job.after = Some(vm.id);
        // A node that takes the job over must begin before the first postponed VM.
        if postponed.is_empty() {
            run.update(|it| it.after.clone_from(&job.after)).await.map_err(Stop::lost)?;
        }
    }
    if !postponed.is_empty() {
        catch_up(run, postponed).await?;
        run.update(|it| it.after.clone_from(&job.after)).await.map_err(Stop::lost)?;
    }
    if matches!(&job.work, Work::Backup(ids) if !ids.is_empty()) {
        Ok(())
    } else {
        state(run).await
    }
}

/// Copies each postponed VM as soon as it is no longer busy. Those that make no progress are tried as they are.
async fn catch_up(run: &Run, mut left: Vec<VmId>) -> Result<(), Stop> {
    let goes_on = |records: &Records| run.present(records).is_ok_and(|job| !job.is_cancelled);
    while !left.is_empty() {
        run.report("waiting for VMs that roll back or move", Progress::default()).await?;
        let advances = busy::wait(&run.writer.api.records, &left, goes_on).await;
        busy::recover(&run.writer.api.records, run.writer.api.witnesses, &left, goes_on).await;
        for id in std::mem::take(&mut left) {
            run.check()?;
            let records = run.writer.records().map_err(Stop::lost)?;
            let vm = records.vms.get(&id).map(|it| &it.value).filter(|vm| has_data(vm));
            if advances && is_busy(&records, &id) {
                left.push(id);
            } else if let Some(vm) = vm {
                let done = one(run, vm).await;
                note(run, vm, done).await?;
            }
        }
    }
    Ok(())
}

/// Records the failure of a VM, after which the job continues.
pub(super) async fn note(run: &Run, vm: &Vm, done: Result<(), Stop>) -> Result<(), Stop> {
    let Err(Stop::Failed(error)) = done else { return done };
    let records = run.writer.records().map_err(Stop::lost)?;
    if !run.job.misses(records.vms.get(&vm.id).map(|it| &it.value)) {
        return Ok(());
    }
    run.fail(&format!("{}: {error}", vm.name)).await.map_err(Stop::lost)
}

/// Copies a VM, and deletes its snapshots for this target, also those of failed jobs.
async fn one(run: &Run, vm: &Vm) -> Result<(), Stop> {
    let copied = copy(run, &vm.id, vm.name.as_str()).await;
    if matches!(copied, Err(Stop::Lost(_))) {
        return copied;
    }
    let is_own = |records: &Records| run.present(records).map(drop);
    let clean = delete(&run.writer, &vm.id, run.job.view.target.as_str(), &is_own);
    copied.and(clean.await)?;
    prune(run, vm.id.as_str(), vm.name.as_str()).await
}

async fn copy(run: &Run, id: &VmId, name: &str) -> Result<(), Stop> {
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
    let added: u64 =
        run.order(&format!("{name}: copying"), &Order::Copy(header.into(), snapshot)).await?;
    run.update(|job| job.view.added += added).await.map_err(Stop::lost)?;
    let detail = format!("{name}: deleting old snapshots");
    // The backup is complete. After an abort, the next one removes these snapshots.
    protected(&run.writer.api.records, run.writer.api.witnesses, id, run.order(&detail, &forget))
        .await
        .unwrap_or(Ok(()))
}

async fn state(run: &Run) -> Result<(), Stop> {
    let records = run.writer.records().map_err(Stop::lost)?;
    let vms = records.vms.values().map(|it| &it.value);
    let state = State {
        vms: vms.filter(|vm| !is_of_a_test(vm)).cloned().collect(),
        networks: (*records.networks).clone(),
        templates: records.templates.values().map(|it| it.value.clone()).collect(),
        revoked: revocations(&records),
    };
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

async fn prune(run: &Run, series: &str, name: &str) -> Result<(), Stop> {
    let all = &run.writer.api.settings.backups.schedules;
    let Some((schedule, rules)) = schedule(run).and_then(|it| all.get_key_value(it)) else {
        return Ok(());
    };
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
    }
}
