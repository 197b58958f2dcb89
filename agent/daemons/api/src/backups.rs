//! Runs the jobs of backups on coordinators ([`trilith_core::cluster::backups::jobs`]). They are here and not in the
//! controller, because a job must run on the node that has its disk, and a restore ends like a request for a new VM.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tracing::warn;
use trilith_core::cluster::backups::changes::{alive, jobs_of, schedule};
use trilith_core::cluster::backups::jobs::{self, AUTOMATIC, Queue};
use trilith_core::cluster::backups::snapshots::DIGITS;
use trilith_core::cluster::vms::format::EIGHTH;
use trilith_core::types::names::BackupName;
use trilith_host::task::spawn;

use crate::api::{Shared, now};
use crate::records::{State, Writer};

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

/// Runs the jobs of a queue that belong to this node.
async fn serve(api: Shared, target: BackupName, queue: Queue) {
    let next = |state: &State| {
        let records = state.as_ref().ok().filter(|it| api.cluster(it).require(EIGHTH).is_ok())?;
        let job = jobs::first(queue, &jobs_of(records, &target))?;
        let runner = jobs::runner(
            api.settings.backups.targets.get(&target)?,
            Some(job),
            &alive(api.cluster(records)),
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
    let writer = Writer::new(&api, AUTOMATIC);
    loop {
        // A failure means that ZooKeeper is away, which is logged elsewhere.
        let _ = writer.write(|records| Ok(schedule(api.cluster(records), now(), new_id))).await;
        // The schedules follow the wall clock, which can jump.
        sleep(PERIOD).await;
    }
}
