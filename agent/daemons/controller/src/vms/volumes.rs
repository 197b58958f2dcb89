//! Removes deleted volumes that are no part of a VM, in one process at a time.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::Instant;
use trilith_core::cluster::vms::TREE;
use trilith_core::cluster::vms::storage::Command;
use trilith_core::cluster::vms::volume::{Step, Volume};
use trilith_zookeeper::{Cache, Change, Versioned, data};

use super::steps::Changes;
use super::work::{MOST, ask};

/// The time limit of a process. What it has removed until then stays removed.
const LIMIT: Duration = Duration::from_hours(1);
/// The pause after a failure.
const PAUSE: Duration = Duration::from_secs(10);

/// A record, and the reason why its volume could not be removed.
type Outcome = (Versioned<Volume>, Option<String>);

/// The running process. It ends with this value.
#[derive(Default)]
pub(super) struct Removals {
    process: JoinSet<Vec<Outcome>>,
    /// The end of the pause.
    again: Option<Instant>,
}

impl Removals {
    /// Returns the changes of records that are due, and starts removals. `now`: seconds since 1970-01-01 UTC.
    pub(super) fn round(&mut self, cache: &Cache, now: u64) -> Vec<Changes> {
        if let Some(finished) = self.process.try_join_next() {
            let finished = finished.unwrap_or_default();
            let has_failed = finished.iter().any(|(_, problem)| problem.is_some());
            self.again = has_failed.then(|| Instant::now() + PAUSE);
            return finished.into_iter().filter_map(|it| result(it, cache)).collect();
        }
        let (mut changes, mut due) = (Vec::new(), Vec::new());
        for volume in cache.all::<Volume>(&format!("{TREE}/volumes")).into_values() {
            match volume.value.next(now) {
                Some(Step::Write(next)) => changes.push(replace(&next, volume.version)),
                Some(Step::Remove(commands)) => due.push((volume, commands)),
                None => {}
            }
        }
        // Volumes that cannot be removed must not keep the others waiting.
        due.sort_by_key(|(volume, _)| volume.value.problem.is_some());
        due.truncate(MOST);
        let pauses = self.again.is_some_and(|again| again > Instant::now());
        if self.process.is_empty() && !pauses && !due.is_empty() {
            self.process.spawn(remove(due));
        }
        changes
    }
}

async fn remove(due: Vec<(Versioned<Volume>, Vec<Command>)>) -> Vec<Outcome> {
    let (volumes, commands): (Vec<_>, Vec<_>) = due.into_iter().unzip();
    let answers = ask(commands, LIMIT).await;
    let answers = answers.unwrap_or_else(|error| vec![Err(error.to_string()); volumes.len()]);
    volumes.into_iter().zip(answers.into_iter().map(Result::err)).collect()
}

/// The change of a record after the attempt to remove its volume. Another volume may have the name by now.
fn result((volume, problem): Outcome, cache: &Cache) -> Option<Changes> {
    let path = path(&volume.value);
    let now = cache.get::<Volume>(&path).ok()??;
    let Versioned { value, version, .. } =
        Some(now).filter(|now| now.value.id == volume.value.id)?;
    match problem {
        None => Some(vec![Change::Delete { path, version }]),
        problem => {
            (problem != value.problem).then(|| replace(&Volume { problem, ..value }, version))
        }
    }
}

fn replace(volume: &Volume, version: i32) -> Changes {
    vec![Change::Replace { path: path(volume), data: data(volume), version }]
}

fn path(volume: &Volume) -> String {
    format!("{TREE}/volumes/{}", volume.name)
}
