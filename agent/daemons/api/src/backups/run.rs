//! A job on this node. Each change of its record checks that no other node has taken it over.

use std::time::Duration;

use serde::de::DeserializeOwned;
use tokio::time::Instant;
use tracing::{info, warn};
use trilith_core::cluster::backups::Backup;
use trilith_core::cluster::backups::changes::{own, take};
use trilith_core::cluster::backups::jobs::{Job, Work};
use trilith_core::cluster::backups::orders::{Order, Progress, Reply};
use trilith_core::cluster::records::Refusal;

use super::worker::{self, Worker};
use super::{copy, inventory, restore};
use crate::api::{Shared, now};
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
/// The longest pause between two tries.
const PAUSE: Duration = Duration::from_secs(30);

/// A job, as it was when this node took it.
pub(super) struct Run {
    pub(super) writer: Writer,
    pub(super) job: Job,
}

/// Takes a job and runs it to its end.
///
/// # Errors
/// The job is interrupted, and stays open.
pub(super) async fn run(api: &Shared, job: Job) -> Result<(), WorkError> {
    let run = Run { writer: Writer::new(api, &job.view.creator), job };
    let (job, view) = (&run.job, &run.job.view);
    // This also proves that the copy of the records is not behind.
    run.writer.write(|records| take(api.cluster(records), job)).await?;
    api.records
        .wait(PATIENCE, |state| state.as_ref().is_ok_and(|it| run.present(it).is_ok()))
        .await;
    info!("job {} runs: {} ({})", view.id, view.action, view.target);
    let done = match &job.work {
        Work::Schedule(_) | Work::Backup(_) => {
            let copied = copy::all(&run).await;
            if copied.is_ok() {
                // The new backups are on record before the job ends. A failure is stored in the same record.
                let _ = inventory::update(&run.writer, &view.target, Some(view.id.as_str())).await;
            }
            copied
        }
        Work::Delete(id) => run.order("deleting", &Order::Delete(id.clone())).await,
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

async fn verify(run: &Run) -> Result<(), Stop> {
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

impl Run {
    /// The present record, while the job is open and belongs to this node.
    pub(super) fn present(&self, records: &Records) -> Result<Job, Refusal> {
        own(self.writer.api.cluster(records), &self.job.view.id)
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
        self.writer.write(change).await
    }

    /// Notes the failure of a step.
    pub(super) async fn fail(&self, reason: &str) -> Result<(), WorkError> {
        warn!("job {} ({}): {reason}", self.job.view.id, self.job.view.action);
        self.update(|job| job.fail(reason)).await
    }

    /// Shows the present step in the record.
    pub(super) async fn report(&self, detail: &str, progress: Progress) -> Result<(), Stop> {
        self.update(|job| (job.view.detail, job.view.progress) = (detail.into(), progress))
            .await
            .map_err(Stop::lost)
    }

    /// Carries out an order, and tries it again after failures that may pass.
    pub(super) async fn order<T: DeserializeOwned>(
        &self,
        detail: &str,
        order: &Order,
    ) -> Result<T, Stop> {
        let patience =
            if matches!(order, Order::Restore(..) | Order::Copy(..)) { CLOSED } else { PATIENCE };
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
                last => return worker::result(&self.job.view.target, last).map_err(Stop::failed),
            }
            let goes_on =
                |records: &Records| self.present(records).is_ok_and(|job| !job.is_cancelled);
            self.writer.api.records.wait(pause, |state| !state.as_deref().is_ok_and(goes_on)).await;
            pause = PAUSE.min(pause * 2);
        }
    }

    /// Tries an order once, and returns its last reply and its last progress.
    async fn attempt(&self, detail: &str, order: &Order) -> Result<(Reply, Progress), Stop> {
        let (mut progress, mut reported) = (Progress::default(), Instant::now());
        self.check()?;
        self.report(detail, progress).await?;
        let mut worker = Worker::start(&self.job.view.target, order).await;
        loop {
            match worker.next().await {
                Reply::Progress(new) => progress = new,
                last => return Ok((last, progress)),
            }
            self.check()?;
            if reported.elapsed() >= REPORT {
                self.report(detail, progress).await?;
                reported = Instant::now();
            }
        }
    }
}
