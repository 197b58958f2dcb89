//! Removes deleted volumes that are no part of a VM.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;
use trilith_cluster::records::{Key, Snapshot, Transaction, Versioned};
use trilith_cluster::vms::volume::{Step, Volume};
use trilith_protocol::volumes::jobs::Request;

use super::worker::{Outcome, Worker};

/// The number of removals at the same time.
const SLOTS: usize = 8;
/// The time without progress after which a removal may be interrupted. What it has removed stays removed.
const PATIENCE: Duration = Duration::from_hours(1);
/// The pause after a failure.
const PAUSE: Duration = Duration::from_secs(10);

/// The running removals. They end with this value.
pub(super) struct Removals {
    worker: Worker<Volume>,
    /// The time of the last failure of the volumes that pause, by their IDs.
    failed: BTreeMap<String, Instant>,
}

impl Default for Removals {
    fn default() -> Self {
        Self { worker: Worker::new(SLOTS), failed: BTreeMap::new() }
    }
}

impl Removals {
    /// Returns the changes of records that are due, and starts removals. `now`: seconds since 1970-01-01 UTC.
    pub(super) fn round(&mut self, records: &Snapshot, now: u64) -> Vec<Transaction> {
        let (mut changes, mut due) = (Vec::new(), Vec::new());
        self.failed.retain(|_, since| since.elapsed() < PAUSE);
        for (volume, outcome) in self.worker.news() {
            let problem = match outcome {
                Outcome::Done(answers) => answers.err(),
                Outcome::Delayed(reason) | Outcome::Unreachable(reason) => Some(reason),
            };
            self.failed.extend(problem.is_some().then(|| (volume.id.to_string(), Instant::now())));
            changes.extend(result(&volume, problem, records));
        }
        if !changes.is_empty() {
            return changes;
        }
        for volume in records.volumes.values() {
            match volume.value.next(now) {
                Some(Step::Write(next)) => {
                    changes.push(Transaction::replace(&*next, volume.version));
                }
                Some(Step::Remove(commands)) => {
                    due.push((
                        Request { key: volume.value.id.to_string(), commands },
                        &volume.value,
                    ));
                }
                None => {}
            }
        }
        // Volumes that cannot be removed must not keep the others waiting.
        due.sort_by_key(|(it, volume)| (volume.problem.is_some(), self.worker.jobs.turn(&it.key)));
        for (request, volume) in due {
            if self.worker.admits(&request.key) && !self.failed.contains_key(&request.key) {
                self.worker.start(volume.clone(), request, PATIENCE);
            }
        }
        changes
    }
}

/// The change of a record after the attempt to remove its volume. Another volume may have the name by now.
fn result(volume: &Volume, problem: Option<String>, records: &Snapshot) -> Option<Transaction> {
    let now = records.volumes.get(volume.name.as_str());
    let Versioned { value, version, .. } = now.filter(|now| now.value.id == volume.id)?;
    match problem {
        None => Some(Key::of(volume).delete(*version)),
        problem => (problem != value.problem)
            .then(|| Transaction::replace(&Volume { problem, ..value.clone() }, *version)),
    }
}
