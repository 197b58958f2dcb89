//! Runs the jobs of backups on coordinators ([`trilith_core::cluster::backups::jobs`]). They are here and not in the
//! controller, because a job must run on the node that has its disk, and a restore ends like a request for a new VM.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tracing::warn;
use trilith_core::cluster::backups::jobs::{self, AUTOMATIC, Job, Queue, Work};
use trilith_core::cluster::backups::snapshots::DIGITS;
use trilith_core::cluster::vms::format::EIGHTH;
use trilith_core::types::names::{BackupName, NodeId};
use trilith_host::task::spawn;
use trilith_zookeeper::Change;

use crate::api::{Api, Shared, now};
use crate::call::Call;
use crate::records::{Records, State, path};

mod busy; // VMs that roll back or move
mod copy; // backups of VMs and of the cluster's state
pub(crate) mod groups; // snapshots of whole VMs
mod inventory; // lists the targets
pub(crate) mod restore; // restores
mod run; // a job on this node
pub(crate) mod worker; // requests to trilith-backup

#[cfg(test)]
mod tests;

/// The time between two looks at the schedules, and before a job continues after the loss of ZooKeeper.
const PERIOD: Duration = Duration::from_secs(5);

/// Starts the schedules, and a task for each queue of each target.
pub(crate) fn start(api: &Shared) {
    if !api.is_coordinator() {
        return;
    }
    spawn(keep_schedules(Arc::clone(api)));
    for target in api.settings.backups.targets.keys() {
        spawn(inventory::watch(Arc::clone(api), target.clone()));
        for queue in [Queue::Write, Queue::Restore, Queue::Verify] {
            spawn(serve(Arc::clone(api), target.clone(), queue));
        }
    }
}

/// The ID for a new job.
pub(crate) fn new_id() -> String {
    // The halves of a UUID have their fixed bits in different places.
    let (high, low) = trilith_host::uuid().as_u64_pair();
    format!("{:0DIGITS$x}", high ^ low)
}

/// A new job of the client.
pub(crate) fn job(call: &Call, target: &BackupName, work: (String, Work)) -> Job {
    Job::new(new_id(), target.clone(), work, (call.client.name(), now()))
}

/// The change that writes a job.
pub(crate) fn put(api: &Api, records: &Records, job: &Job) -> Change {
    api.put(path("jobs", &job.view.id), job, records.jobs.get(&job.view.id).map(|it| it.version))
}

fn jobs_of<'a>(records: &'a Records, target: &BackupName) -> Vec<&'a Job> {
    records.jobs.values().map(|it| &it.value).filter(|it| it.view.target == *target).collect()
}

/// The coordinators that answer.
pub(crate) fn alive(api: &Api, records: &Records) -> BTreeSet<NodeId> {
    let is_coordinator = |id: &NodeId| api.settings.nodes.get(id).is_some_and(|it| it.coordinator);
    records.alive.iter().copied().filter(is_coordinator).collect()
}

/// Runs the jobs of a queue that belong to this node.
async fn serve(api: Shared, target: BackupName, queue: Queue) {
    let next = |state: &State| {
        let records = state.as_ref().ok().filter(|it| api.require(it, EIGHTH).is_ok())?;
        let job = jobs::first(queue, &jobs_of(records, &target))?;
        let runner = jobs::runner(
            api.settings.backups.targets.get(&target)?,
            Some(job),
            &alive(&api, records),
        );
        (runner == Some(api.settings.node)).then(|| job.clone())
    };
    loop {
        api.records.wait(Duration::from_hours(1), |state| next(state).is_some()).await;
        let Some(job) = next(&api.records.state()) else { continue };
        if let Err(error) = run::run(&api, job).await {
            warn!("a job on the target {target} is interrupted: {error}");
            // Nothing reports that ZooKeeper takes changes again.
            sleep(PERIOD).await;
        }
    }
}

async fn keep_schedules(api: Shared) {
    loop {
        // A failure means that ZooKeeper is away, which is logged elsewhere.
        if let Ok(call) = Call::own(&api, AUTOMATIC) {
            let _ = call.write(|records| Ok(schedule(&call, records))).await;
        }
        // The schedules follow the wall clock, which can jump.
        sleep(PERIOD).await;
    }
}

/// Creates the jobs that are due, ends those without a target, and removes old ones. One coordinator does this.
fn schedule(call: &Call, records: &Records) -> Vec<Change> {
    let (api, settings, mut changes) = (&call.api, &call.api.settings.backups, Vec::new());
    if alive(api, records).first() != Some(&api.settings.node) {
        return changes;
    }
    let has_vms = jobs::has_vms(records.vms.values().map(|it| &it.value));
    for target in settings.targets.keys() {
        if let Some(work) = jobs::due(settings, target, &jobs_of(records, target), has_vms, now()) {
            changes.push(put(api, records, &job(call, target, work)));
        }
    }
    let all = records.jobs.values().map(|it| &it.value);
    for mut job in all
        .clone()
        .filter(|it| it.is_open() && !settings.targets.contains_key(&it.view.target))
        .cloned()
    {
        job.fail("the cluster file no longer has its target");
        job.finish(now());
        changes.push(put(api, records, &job));
    }
    let expired = jobs::expired(all, now())
        .into_iter()
        .filter_map(|it| records.jobs.get_key_value(&it.view.id));
    changes.extend(
        expired.map(|(id, it)| Change::Delete { path: path("jobs", id), version: it.version }),
    );
    changes
}
