//! Keeps the copy of the records in Ceph, and fills a new ZooKeeper from it ([`trilith_cluster::records::copy`]).

use std::time::Duration;

use tokio::time::Instant;
use tracing::{info, warn};
use trilith_cluster::records::copy::{MARK, State, Step, VOLUME, next};
use trilith_cluster::records::{ANY, Transaction};
use trilith_protocol::volumes::jobs::Request;
use trilith_zookeeper::{Access, Cache, Change, Store, StoreError};

use super::worker::{Outcome, Worker};

/// The least time between two writes.
const PERIOD: Duration = Duration::from_secs(2);
/// The pause after a failure. A new cluster has no pool yet.
const PAUSE: Duration = Duration::from_secs(10);
/// The time without progress after which a command is repeated.
const PATIENCE: Duration = Duration::from_mins(5);
/// The time after which an unchanged volume is read again, so that a damaged or removed one is written again.
const REREAD: Duration = Duration::from_mins(10);

/// The work on the copy. It ends with this value.
pub(super) struct RecordsCopy {
    is_wanted: bool,
    worker: Worker<Step>,
    /// See [`State::stored`].
    stored: Option<String>,
    /// When the volume was last read or written.
    seen: Instant,
    /// The earliest time for the next step.
    due: Instant,
    /// The last failure, which is logged once.
    failure: String,
}

impl RecordsCopy {
    /// `is_wanted`: the cluster has one coordinator.
    pub(super) fn new(is_wanted: bool) -> Self {
        let (worker, due) = (Worker::new(2), Instant::now());
        Self { is_wanted, worker, stored: None, seen: due, due, failure: String::new() }
    }

    /// Ends the running command, because this node has lost the lock.
    pub(super) fn stop(&mut self) {
        *self = Self::new(self.is_wanted);
    }

    /// Takes the next step. A failure holds up no other decision.
    pub(super) async fn round(&mut self, store: &Store, cache: &Cache, access: &[Access]) {
        let Err(failure) = self.advance(store, cache, access).await else { return };
        if failure != self.failure {
            warn!("the copy of the records in Ceph: {failure}");
        }
        self.failure = failure;
        self.stored = None;
        self.due = Instant::now() + PAUSE;
    }

    async fn advance(
        &mut self,
        store: &Store,
        cache: &Cache,
        access: &[Access],
    ) -> Result<(), String> {
        for (step, outcome) in self.worker.news() {
            self.finish(step, outcome, store).await?;
        }
        if self.due > Instant::now() || !self.worker.admits(VOLUME) {
            return Ok(());
        }
        self.due = Instant::now() + PERIOD;
        let stored = self.stored.as_deref().filter(|_| self.seen + REREAD > Instant::now());
        let is_marked = cache.contains(MARK);
        let state = State { is_wanted: self.is_wanted, is_marked, stored };
        let Some(step) = next(state, cache.snapshot())? else { return Ok(()) };
        let commands = match &step {
            Step::Restore(changes) => {
                return restore(store, changes, access).await.map_err(|error| error.to_string());
            }
            Step::Read(commands) => commands.clone(),
            Step::Write(command, _) | Step::Remove(command) => vec![command.clone()],
        };
        self.worker.start(step, Request { key: VOLUME.into(), commands }, PATIENCE);
        Ok(())
    }

    async fn finish(&mut self, step: Step, outcome: Outcome, store: &Store) -> Result<(), String> {
        let answers = match outcome {
            Outcome::Done(answers) => answers?,
            Outcome::Delayed(reason) | Outcome::Unreachable(reason) => return Err(reason),
        };
        self.seen = Instant::now();
        match step {
            Step::Read(_) => {
                self.stored = answers.last().and_then(|it| it.as_str()).map(Into::into);
            }
            Step::Write(_, content) => {
                self.stored = Some(content);
                self.failure.clear();
            }
            Step::Remove(_) => {
                self.due = Instant::now() + PAUSE;
                let unmark = Change::Delete { path: MARK.into(), version: ANY };
                store.change(vec![unmark]).await.map_err(|error| error.to_string())?;
            }
            Step::Restore(_) => {}
        }
        Ok(())
    }
}

/// Creates the entries, and then the mark.
async fn restore(
    store: &Store,
    changes: &[Transaction],
    access: &[Access],
) -> Result<(), StoreError> {
    for change in changes {
        store.commit(change, access).await?;
        info!("{} records have returned from their copy in Ceph", change.len());
    }
    let (path, access) = (MARK.into(), access.to_vec());
    store.change(vec![Change::Create { path, data: Vec::new(), access, ephemeral: false }]).await
}
