//! Jobs: lists of commands that one process of `trilith-rbd USER jobs` carries out independently of each other.
//!
//! A call of librbd cannot be cancelled, and waits for ever for an inactive placement group. So a job without progress
//! keeps its slot until the process ends, which it does when no other job in it makes progress either. Times are those of
//! a monotonic clock.

use std::collections::BTreeMap;
use std::mem;
use std::time::Duration;

use trilith_protocol::volumes::jobs::{Answers, Message};

pub use crate::records::stored::vms::Rollbacks;
use crate::vms::Vm;

#[cfg(test)]
mod tests;

/// The problem of a VM or a volume whose job makes no progress.
pub const STALLED: &str = "Ceph does not answer for its data; the cluster keeps trying, and `trilith status` shows the state of Ceph";

/// The longest time without progress that is not reported.
const QUIET: Duration = Duration::from_mins(5);
/// The longest pause before the next attempt, in seconds.
const LONGEST_PAUSE: u64 = 30;
/// The time after its pause for which an interrupted job is remembered.
const REMEMBERED: Duration = Duration::from_hours(2);

/// The jobs of one process, by their keys, and the pauses of interrupted ones.
#[derive(Debug)]
pub struct Jobs<T> {
    slots: usize,
    running: BTreeMap<String, Running<T>>,
    /// The number of interruptions in a row, and the end of the pause.
    pauses: BTreeMap<String, (u32, Duration)>,
}

#[derive(Debug)]
struct Running<T> {
    job: T,
    /// The time without progress after which it may be interrupted.
    patience: Duration,
    /// The time of its start or its last progress.
    moved: Duration,
    percent: Option<u8>,
    is_reported: bool,
}

impl<T: Clone> Jobs<T> {
    /// No jobs; this number of them can run at the same time.
    pub fn new(slots: usize) -> Self {
        Self { slots, running: BTreeMap::new(), pauses: BTreeMap::new() }
    }

    /// Whether a job is running.
    pub fn has(&self, key: &str) -> bool {
        self.running.contains_key(key)
    }

    /// The running jobs, each with its percentage while it makes progress.
    pub fn running(&self) -> impl Iterator<Item = (&T, Option<u8>)> {
        self.running.values().map(|it| (&it.job, it.percent))
    }

    /// The end of a job's last pause. Jobs should start in this order, so that each gets its turn.
    pub fn turn(&self, key: &str) -> Option<Duration> {
        self.pauses.get(key).map(|(_, until)| *until)
    }

    /// Whether a job can start now. Half of the slots are reserved for jobs that have not been interrupted.
    pub fn admits(&self, key: &str, now: Duration) -> bool {
        let repeated = self.running.keys().filter(|key| self.pauses.contains_key(*key));
        !self.has(key)
            && self.running.len() < self.slots
            && self.turn(key).is_none_or(|until| now >= until && repeated.count() < self.slots / 2)
    }

    /// Notes the start of a job, which may be interrupted after `patience` without progress.
    pub fn start(&mut self, key: String, job: T, patience: Duration, now: Duration) {
        let running = Running { job, patience, moved: now, percent: None, is_reported: false };
        self.running.insert(key, running);
    }

    /// Notes a message of the process. Returns the job that has ended with it.
    pub fn note(&mut self, message: Message, now: Duration) -> Option<(T, Answers)> {
        match message {
            Message::Connected => self.running.values_mut().for_each(|it| it.moved = now),
            Message::Progress(key, percent) => {
                let running = self.running.get_mut(&key)?;
                (running.moved, running.percent, running.is_reported) = (now, percent, false);
            }
            Message::Done(key, answers) => {
                self.pauses.remove(&key);
                return Some((self.running.remove(&key)?.job, answers));
            }
        }
        None
    }

    /// Returns the jobs that have stopped making progress, each of them once.
    pub fn stalled(&mut self, now: Duration) -> Vec<T> {
        let new = self.running.values_mut().filter(|it| !it.is_reported);
        let report = |it: &mut Running<T>| {
            (it.is_reported, it.percent) = (true, None);
            it.job.clone()
        };
        new.filter(|it| now >= it.moved + it.patience.min(QUIET)).map(report).collect()
    }

    /// Whether the process should end, because it has no job that makes progress.
    pub fn is_over(&self, now: Duration) -> bool {
        self.running.values().all(|it| now >= it.moved + it.patience)
    }

    /// Notes the end of the process. Returns its jobs, which can start again after a pause that grows.
    pub fn interrupt(&mut self, now: Duration) -> Vec<T> {
        self.pauses.retain(|_, (_, until)| now < *until + REMEMBERED);
        for key in self.running.keys() {
            let (times, until) = self.pauses.entry(key.clone()).or_default();
            *until = now + Duration::from_secs(2_u64.saturating_pow(*times).min(LONGEST_PAUSE));
            *times = times.saturating_add(1);
        }
        mem::take(&mut self.running).into_values().map(|it| it.job).collect()
    }
}

/// Whether the result of a job that began with the record `then` holds for the record `now`. A rollback can take hours, so
/// it outlasts changes such as a new label or a request to start.
pub fn still_holds(then: &Vm, now: &Vm) -> bool {
    if then.rolls_back() {
        return then.snapshot == now.snapshot
            && (then.volumes, then.place.starts) == (now.volumes, now.place.starts)
            && then.spec.disks == now.spec.disks;
    }
    *now == Vm { problem: now.problem.clone(), ..then.clone() }
}
