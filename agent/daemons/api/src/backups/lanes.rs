//! The lanes of this node, which copy the items of jobs ([`trilith_cluster::backups::copies`]).

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tracing::warn;
use trilith_cluster::backups::changes::{find, jobs_of};
use trilith_cluster::backups::copies::{LANES, Lane, Outcome};
use trilith_cluster::backups::items::{self, Item};
use trilith_cluster::backups::jobs::Job;
use trilith_cluster::backups::orders::Progress;
use trilith_cluster::vms::changes::snapshot::answers;
use trilith_host::task::spawn;
use trilith_types::backups::Target;
use trilith_types::names::{BackupName, VmId};

use super::run::Run;
use super::{PERIOD, busy, copy};
use crate::api::Shared;
use crate::records::{Records, State};
use crate::work::{Stop, WorkError};

/// The number of lanes of a target that move data at the same time. Together they should stay below 512 MiB.
const TRANSFERS: usize = 2;
/// The time between two signs of life of a lane.
const BEAT: Duration = Duration::from_mins(1);
/// Each lane waits this much longer for a claim than the one before it, so that a few items go to different nodes.
const STAGGER: Duration = Duration::from_millis(10);

/// Starts the lanes for a target.
pub(super) fn start(api: &Shared, name: &BackupName, target: &Target) {
    let transfers = Arc::new(Semaphore::new(if target.rate.is_some() { 1 } else { TRANSFERS }));
    for number in 0..LANES {
        let lane = (api.settings.node, number);
        spawn(serve(Arc::clone(api), name.clone(), lane, Arc::clone(&transfers)));
    }
}

async fn serve(api: Shared, target: BackupName, lane: Lane, transfers: Arc<Semaphore>) {
    // After a failure, the lane leaves the job to the others: this node may not reach the target.
    let mut left = String::new();
    loop {
        let next = |state: &State| {
            let records = state.as_ref().ok()?;
            let stays =
                |job: &Job| job.view.id != left || job.node == Some(lane.0) || has_claim(job, lane);
            let mut jobs = jobs_of(records, &target).into_iter();
            jobs.find(|job| job.needs(api.cluster(records), lane) && stays(job)).cloned()
        };
        api.records.wait(Duration::from_hours(1), |state| next(state).is_some()).await;
        sleep(STAGGER * u32::try_from(lane.1).unwrap_or_default()).await;
        let Some(job) = next(&api.records.state()) else { continue };
        let id = job.view.id.clone();
        match Box::pin(step(Run::new(&api, job), lane, &transfers)).await {
            Ok(true) => {}
            Ok(false) => left = id,
            Err(error) => {
                warn!("a copy of the job {id} is interrupted: {error}");
                // Nothing reports that ZooKeeper takes changes again.
                sleep(PERIOD).await;
            }
        }
    }
}

fn has_claim(job: &Job, lane: Lane) -> bool {
    job.copies.as_ref().is_some_and(|it| it.of(lane).is_some())
}

/// Claims an item, copies it and stores the result. Returns false if the copy has failed.
async fn step(mut run: Run, lane: Lane, transfers: &Semaphore) -> Result<bool, WorkError> {
    let api = Arc::clone(&run.writer.api);
    // A lane that continues its item writes as well, which proves that the copy of the records is not behind.
    run.write(|records| {
        let mut job = find(records, &run.job.view.id)?;
        let is_needed = job.needs(api.cluster(records), lane);
        job.claim(api.cluster(records), lane);
        Ok(is_needed.then(|| records.put(&job)).into_iter().collect())
    })
    .await?;
    let job = find(&*run.writer.records()?, &run.job.view.id)?;
    let Some((series, is_last)) = job.copies.as_ref().and_then(|it| it.of(lane)) else {
        return Ok(true);
    };
    run.claim = Some((lane, series.to_owned()));
    let name = name(&run, series).unwrap_or_else(|| series.to_owned());
    if !is_last && !job.is_cancelled && must_wait(&run, series) {
        return run.update(|job| job.release(series, &Outcome::Postponed)).await.map(|()| true);
    }
    let done = tokio::select! {
        biased;
        done = run.while_own(Box::pin(item(&run, series, is_last, transfers))) => done,
        never = beat(&run, series) => match never {},
    };
    let has_failed = matches!(done, Err(Stop::Failed(_)));
    let outcome = outcome(&run, (series, &name), is_last, done)?;
    run.update(|job| job.release(series, &outcome)).await.map(|()| !has_failed)
}

async fn beat(run: &Run, series: &str) -> ! {
    loop {
        sleep(BEAT).await;
        // The leader waits for several beats.
        let _ = run.update(|job| job.beat(series)).await;
    }
}

/// Waits on the leader until all items are copied, and takes those of silent lanes back.
pub(super) async fn lead(run: &Run) -> Result<(), Stop> {
    let waits = |records: &Records| run.present(records).is_ok_and(|job| !job.has_copied());
    loop {
        let job = run.writer.records().and_then(|it| run.present(&it)).map_err(Stop::lost)?;
        if job.has_copied() {
            return Ok(());
        }
        let ends = run.writer.api.records.wait(Duration::MAX, |it| !it.as_deref().is_ok_and(waits));
        if timeout(5 * BEAT, ends).await.is_err() {
            run.update(|it| it.evict(&job)).await.map_err(Stop::lost)?;
        }
    }
}

/// The consequence of a try. `is_last`: the item was postponed before.
pub(super) fn outcome(
    run: &Run,
    (series, name): (&str, &str),
    is_last: bool,
    done: Result<(), Stop>,
) -> Result<Outcome, WorkError> {
    let reason = match done {
        Ok(()) | Err(Stop::Cancelled) => return Ok(Outcome::Done),
        Err(Stop::Lost(error)) => return Err(error),
        Err(Stop::Failed(error)) => format!("{name}: {error}"),
    };
    warn!("job {} ({}): {reason}", run.job.view.id, run.job.view.action);
    let (records, api) = (run.writer.records()?, &run.writer.api);
    let leads = run.job.node == Some(api.settings.node);
    Ok(if !items::of(api.cluster(&records), &run.job.work).contains_key(series) {
        if run.job.names_vms() { Outcome::Failed(reason) } else { Outcome::Done }
    } else if !is_last && (!leads || must_wait(run, series)) {
        Outcome::Postponed
    } else {
        Outcome::Failed(reason)
    })
}

fn name(run: &Run, series: &str) -> Option<String> {
    let records = run.writer.records().ok()?;
    items::of(run.writer.api.cluster(&records), &run.job.work).get(series).map(Item::name)
}

/// Whether a series is that of a VM that is busy, or whose node does not answer.
fn must_wait(run: &Run, series: &str) -> bool {
    let (Ok(records), Ok(id)) = (run.writer.records(), VmId::try_from(series.to_owned())) else {
        return false;
    };
    let mut vm = records.vms.get(&id).into_iter();
    busy::is_busy(&records, &id)
        || vm.any(|vm| answers(&records, &vm.value, run.writer.api.witnesses).is_err())
}

/// Copies an item. At its last try, a VM that makes no progress is copied as it is.
async fn item(run: &Run, series: &str, is_last: bool, transfers: &Semaphore) -> Result<(), Stop> {
    let (api, ids) = (&run.writer.api, [VmId::try_from(series.to_owned()).map_err(Stop::failed)?]);
    if is_last && must_wait(run, series) {
        let goes_on = |records: &Records| run.goes_on(records);
        run.report("waiting for VMs that roll back or move", Progress::default()).await?;
        busy::wait(&api.records, &ids, goes_on).await;
        busy::recover(&api.records, api.witnesses, &ids, goes_on).await;
    }
    let vm = run.writer.records().map_err(Stop::lost)?.vm(&ids[0]).map(|it| it.value.name.clone());
    match vm {
        Some(name) => copy::vm(run, &ids[0], name.as_str(), transfers).await,
        None => copy::object(run, series, transfers).await,
    }
}
