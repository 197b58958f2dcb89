//! A job on this node. Each change of its record checks that no other node has taken it over.

use std::time::Duration;

use serde::de::DeserializeOwned;
use tokio::sync::Mutex;
use tokio::time::Instant;
use tracing::{info, warn};
use trilith_cluster::backups::Backup;
use trilith_cluster::backups::changes::{find, own, take};
use trilith_cluster::backups::copies::{Copies, Lane};
use trilith_cluster::backups::jobs::{Job, Work};
use trilith_cluster::backups::orders::{Order, Progress, Reply};
use trilith_cluster::records::{Refusal, Transaction};
use trilith_types::vms::volumes::POOL;

use super::groups::guarded;
use super::worker::{self, Worker};
use super::{copy, inventory, lanes, owner, proof, restore};
use crate::api::{Shared, now};
use crate::permits::Permits;
use crate::pools;
use crate::records::{Records, Writer};
use crate::work::{Stop, WorkError};

/// The time between two changes of the record with the progress. All nodes read each of them.
const REPORT: Duration = Duration::from_secs(3);
/// The time for which an order is tried again that has done nothing yet.
const PATIENCE: Duration = Duration::from_secs(20);
/// The same from the last progress of an order on, whose work would be lost.
const LONG_PATIENCE: Duration = Duration::from_hours(1);
/// The time in which Ceph notices that a killed process has no volumes open any more.
pub(super) const CLOSED: Duration = Duration::from_secs(90);
/// The time for which a process waits for its turn to copy. Its keys and its rate are those from its start.
pub(super) const IDLE: Duration = Duration::from_secs(10);
/// The longest pause between two tries.
const PAUSE: Duration = Duration::from_secs(30);

/// The changes of jobs on this node take turns, because all lanes write the same record.
static WRITES: Permits = Permits(1);

/// A job, as it was when this node took it.
pub(super) struct Run {
    pub(super) writer: Writer,
    pub(super) job: Job,
    /// The lane and the series, if this is the work on one item.
    pub(super) claim: Option<(Lane, String)>,
    /// The process that has done the last step of the item.
    idle: Mutex<Option<Worker>>,
}

/// Takes a job and runs it to its end.
///
/// # Errors
/// The job is interrupted, and stays open.
pub(super) async fn run(api: &Shared, job: Job) -> Result<(), WorkError> {
    let run = Run::new(api, job);
    let (job, view) = (&run.job, &run.job.view);
    // This also proves that the copy of the records is not behind.
    match run.write(|records| take(api.cluster(records), job)).await {
        // Another node was faster, or a lane has changed the record.
        Err(error) if error.is_refusal() => return Ok(()),
        taken => taken?,
    }
    api.records
        .wait(PATIENCE, |state| state.as_ref().is_ok_and(|it| run.present(it).is_ok()))
        .await;
    info!("job {} runs: {} ({})", view.id, view.action, view.target);
    let done = match &job.work {
        Work::Schedule(_) | Work::Backup(_) => back_up(&run).await,
        Work::Delete(id) => match owns(&run).await {
            Ok(()) => run.order("deleting", &Order::Delete(id.clone())).await,
            stopped => stopped,
        },
        Work::Verify => verify(&run).await,
        // Its last transaction ends the job.
        Work::Restore(id, plan) => match restore::run(&run, id, plan).await {
            Ok(()) => return Ok(()),
            stopped => stopped,
        },
    };
    match done {
        Err(Stop::Lost(error)) => return Err(error),
        Err(Stop::Failed(error)) => run.fail(&error.to_string()).await?,
        Err(Stop::Cancelled) | Ok(()) => {}
    }
    run.update(|job| job.finish(now())).await
}

/// Fails unless this installation owns the target.
async fn owns(run: &Run) -> Result<(), Stop> {
    let stored = run.order("opening the target", &Order::Owner).await?;
    let owns = owner::require(&run.writer, &run.job.view.target, stored).await;
    run.check()?;
    owns.map_err(Stop::failed)
}

/// Lets the lanes of all nodes copy the items, and then copies the state of the cluster.
async fn back_up(run: &Run) -> Result<(), Stop> {
    let (api, view) = (&run.writer.api, &run.job.view);
    if run.job.copies.is_none() {
        owns(run).await?;
        let begin = |records: &Records| {
            let job = run.present(records)?;
            let copies =
                job.copies.clone().or_else(|| Some(Copies::begin(api.cluster(records), &job)));
            Ok(records.put(&Job { copies, ..job }))
        };
        run.write(begin).await.map_err(Stop::lost)?;
    }
    lanes::lead(run).await?;
    let job = run.check()?;
    let is_first = !job.copies.as_ref().is_some_and(|it| it.has_state);
    // A recovery to a certain time takes no backup that is later than its state.
    if !job.names_vms() && (is_first || job.view.failures == 0) {
        copy::state(run).await?;
    }
    if !job.names_vms() && is_first {
        proof::begin(run).await?;
        let note = |job: &mut Job| job.copies.iter_mut().for_each(|it| it.has_state = true);
        run.update(note).await.map_err(Stop::lost)?;
    }
    // The new backups are on record before the job ends. A failure is stored in the same record.
    let _ = inventory::update(&run.writer, &view.target, Some(view.id.as_str())).await;
    Ok(())
}

async fn verify(run: &Run) -> Result<(), Stop> {
    owns(run).await?;
    let damaged: Vec<Backup> =
        run.order("reading all backups", &Order::Verify(run.job.view.created)).await?;
    for Backup { id, name, problem, .. } in damaged {
        let reason =
            format!("backup {} of {name} is damaged: {}", id.number, problem.unwrap_or_default());
        run.fail(&reason).await.map_err(Stop::lost)?;
    }
    if let Some(loss) =
        inventory::update(&run.writer, &run.job.view.target, None).await.map_err(Stop::failed)?
    {
        run.fail(&loss).await.map_err(Stop::lost)?;
    }
    Ok(())
}

fn taken() -> Refusal {
    Refusal::unavailable("another node has taken it over, or ZooKeeper is away")
}

impl Run {
    pub(super) fn new(api: &Shared, job: Job) -> Self {
        Self {
            writer: Writer::new(api, &job.view.creator),
            job,
            claim: None,
            idle: Mutex::default(),
        }
    }

    /// The present record, while the job is open, and it or the item belongs to this node.
    pub(super) fn present(&self, records: &Records) -> Result<Job, Refusal> {
        let id = &self.job.view.id;
        let Some((lane, series)) = &self.claim else {
            return own(self.writer.api.cluster(records), id);
        };
        let job = find(records, id)?;
        let claimed = job.copies.as_ref().and_then(|it| it.of(*lane));
        let is_own = job.is_open() && claimed.is_some_and(|(it, _)| it == series);
        is_own.then_some(job).ok_or_else(taken)
    }

    /// Whether the work may go on.
    pub(super) fn goes_on(&self, records: &Records) -> bool {
        self.present(records).is_ok_and(|job| !job.is_cancelled)
    }

    /// Waits for this time, or until the work must stop.
    pub(super) async fn pause(&self, time: Duration) {
        let records = &self.writer.api.records;
        records.wait(time, |state| !state.as_ref().is_ok_and(|it| self.goes_on(it))).await;
    }

    /// Ends the process that waits for the next step.
    pub(super) async fn dismiss(&self) {
        *self.idle.lock().await = None;
    }

    /// Aborts work as soon as this node loses it.
    pub(super) async fn while_own<T>(
        &self,
        work: impl Future<Output = Result<T, Stop>>,
    ) -> Result<T, Stop> {
        let is_own = |records: &Records| self.present(records).is_ok();
        guarded(&self.writer.api.records, is_own, work).await.map_err(|_| Stop::lost(taken()))?
    }

    /// Carries out a transaction that changes the record.
    pub(super) async fn write(
        &self,
        make: impl Fn(&Records) -> Result<Transaction, Refusal> + Send + Sync,
    ) -> Result<(), WorkError> {
        let _turn = WRITES.acquire().await;
        self.writer.write(make).await
    }

    /// The present record, while the work may go on.
    pub(super) fn check(&self) -> Result<Job, Stop> {
        let job =
            self.writer.records().and_then(|records| self.present(&records)).map_err(Stop::lost)?;
        if job.is_cancelled { Err(Stop::Cancelled) } else { Ok(job) }
    }

    /// Changes the record.
    pub(super) async fn update(
        &self,
        edit: impl Fn(&mut Job) + Send + Sync,
    ) -> Result<(), WorkError> {
        let change = |records: &Records| {
            let mut job = self.present(records)?;
            edit(&mut job);
            Ok(records.put(&job))
        };
        self.write(change).await
    }

    /// Notes the failure of a step.
    pub(super) async fn fail(&self, reason: &str) -> Result<(), WorkError> {
        warn!("job {} ({}): {reason}", self.job.view.id, self.job.view.action);
        self.update(|job| job.fail(reason)).await
    }

    /// Shows the present step in the record.
    pub(super) async fn report(&self, detail: &str, progress: Progress) -> Result<(), Stop> {
        let series = self.claim.as_ref().map(|(_, series)| series.as_str());
        self.update(|job| job.report(series, detail, progress)).await.map_err(Stop::lost)
    }

    /// Carries out an order, and tries it again after failures that may pass.
    pub(super) async fn order<T: DeserializeOwned>(
        &self,
        detail: &str,
        order: &Order,
    ) -> Result<T, Stop> {
        let restores = matches!(order, Order::Restore(..) | Order::Salvage(..));
        let patience = if order.is_copy() || restores { CLOSED } else { PATIENCE };
        let (mut end, mut pause, mut most) = (Instant::now() + patience, Duration::from_secs(1), 0);
        loop {
            let (reply, progress) = self.attempt(detail, order).await?;
            if progress.done > most {
                (end, pause, most) =
                    (Instant::now() + LONG_PATIENCE, Duration::from_secs(1), progress.done);
            }
            match reply {
                Reply::Failed(reason) if Instant::now() < end => {
                    self.report(
                        &format!("{detail}, again after this error: {reason:.500}"),
                        progress,
                    )
                    .await?;
                }
                // A restore test must not keep the space that it has taken.
                Reply::Full(reason) if restores && !self.job.is_proof() => {
                    self.report(&format!("waiting for room: {reason:.500}"), progress).await?;
                    self.wait_for_room().await?;
                    end = Instant::now() + patience;
                }
                last => return worker::result(&self.job.view.target, last).map_err(Stop::failed),
            }
            self.pause(pause).await;
            pause = PAUSE.min(pause * 2);
        }
    }

    /// Waits until the pools of a restore have room. Each further try reads all that is written already.
    async fn wait_for_room(&self) -> Result<(), Stop> {
        let Work::Restore(_, plan) = &self.job.work else { return Ok(()) };
        let is_used =
            |name: &str| plan.parts.iter().any(|it| it.pool.as_deref().unwrap_or(POOL) == name);
        loop {
            self.pause(PAUSE).await;
            self.check()?;
            let Ok(rooms) = pools::rooms().await else { continue };
            if rooms.iter().all(|(name, room)| room.spare > 0 || !is_used(name)) {
                return Ok(());
            }
        }
    }

    /// Tries an order once, and returns its last reply and its last progress.
    async fn attempt(&self, detail: &str, order: &Order) -> Result<(Reply, Progress), Stop> {
        let (mut progress, mut reported) = (Progress::default(), Instant::now());
        // All lanes together report as often as a single one.
        let lanes = |job: Job| {
            job.copies.and_then(|it| u32::try_from(it.running()).ok()).unwrap_or(1).max(1)
        };
        if lanes(self.check()?) == 1 || order.is_copy() {
            self.report(detail, progress).await?;
        }
        let (api, target) = (&self.writer.api, &self.job.view.target);
        let idle = self.idle.lock().await.take();
        let mut worker = match idle {
            Some(worker) => worker.give(api, target, order).await,
            None => Worker::start(api, target, order).await,
        };
        let stays = self.claim.is_some() && order.is_step();
        loop {
            match worker.next().await {
                Reply::Progress(new) => progress = new,
                // A process that has moved data would keep its buffers.
                done @ Reply::Done(_) if stays && progress.done == 0 => {
                    *self.idle.lock().await = Some(worker);
                    return Ok((done, progress));
                }
                last => return Ok((last, progress)),
            }
            if reported.elapsed() >= REPORT * lanes(self.check()?) {
                self.report(detail, progress).await?;
                reported = Instant::now();
            }
        }
    }
}
