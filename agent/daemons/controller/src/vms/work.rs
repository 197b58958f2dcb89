//! Changes of volumes, which take time. They run beside the decisions, in one process for each [`Lane`], so that quick
//! changes do not wait for those that can take minutes.

use std::time::Duration;

use trilith_cluster::vms::decision::View;
use trilith_cluster::vms::storage::jobs::Rollbacks;
use trilith_cluster::vms::{Vm, Volumes, certificates, snapshots, storage};
use trilith_protocol::volumes::Command;
use trilith_protocol::volumes::jobs::Request;

use super::watches::Watches;
use super::worker::{Outcome, Worker};

/// The time for which snapshots continue without [`Work::protect`], as while ZooKeeper does not answer. See
/// [`snapshots::is_safe`] for the limit.
const UNPROTECTED: Duration = Duration::from_secs(10);

/// What to do with the volumes of a VM.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Task {
    /// Create them.
    Create,
    /// Count the clients that have them open.
    Count,
    /// Carry out the operation with a snapshot that is in the record.
    Snapshot,
    /// Remove them.
    Remove,
}

/// A task for one VM.
#[derive(Debug, Clone)]
pub(super) struct Job {
    pub(super) task: Task,
    pub(super) vm: Vm,
    /// The version of the record that the task follows from.
    pub(super) version: i32,
}

/// The kinds of processes. There is one process of each kind at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Lane {
    /// Creates volumes, and counts their users.
    Quick,
    /// Takes and deletes snapshots.
    Snapshot,
    /// Returns to snapshots.
    Rollback,
    /// Removes volumes.
    Removal,
    /// Copies snapshots for clones.
    Copy,
}

impl Job {
    fn lane(&self) -> Lane {
        match self.task {
            Task::Create if self.vm.copied_snapshot().is_some() => Lane::Copy,
            Task::Create | Task::Count => Lane::Quick,
            Task::Snapshot if self.vm.rolls_back() => Lane::Rollback,
            Task::Snapshot => Lane::Snapshot,
            Task::Remove => Lane::Removal,
        }
    }

    /// The lane of the job that a count prepares. A count is valid for one decision, so it waits for room there.
    fn prepares(&self) -> Option<Lane> {
        match (self.task, &self.vm.place.start) {
            (Task::Count, None) if self.vm.volumes == Volumes::Deleted => Some(Lane::Removal),
            (Task::Count, None) if self.vm.rolls_back() => Some(Lane::Rollback),
            _ => None,
        }
    }

    /// The time without progress after which it may be interrupted. A rollback then begins at the first object again, and
    /// librbd reports no progress while it shrinks a disk to its former size.
    fn patience(&self) -> Duration {
        match self.lane() {
            Lane::Quick if self.task == Task::Count => Duration::from_secs(20),
            Lane::Quick => Duration::from_mins(1),
            Lane::Snapshot => Duration::from_mins(10),
            Lane::Rollback | Lane::Removal | Lane::Copy => Duration::from_hours(1),
        }
    }

    fn commands(&self) -> Result<Vec<Command>, String> {
        Ok(match self.task {
            Task::Create => {
                let path = storage::variables(&self.vm.spec);
                let variables = trilith_host::fs::read(path)
                    .map_err(|error| format!("cannot read {path}: {error}"))?;
                let variables = certificates::initial(&self.vm.spec, variables)
                    .map_err(|error| format!("cannot use {path}: {error}"))?;
                let mut commands = storage::create(&self.vm, &variables);
                commands.extend(certificates::command(&self.vm));
                commands
            }
            Task::Count => storage::watchers(&self.vm),
            Task::Snapshot => snapshots::commands(&self.vm),
            Task::Remove => storage::remove(&self.vm),
        })
    }
}

/// The worker of each [`Lane`]. Their processes end with this value.
pub(super) struct Work {
    workers: [Worker<Job>; 5],
    watches: Watches,
}

impl Default for Work {
    fn default() -> Self {
        // Each job is a thread. To create a VM, it also holds the variables of the firmware: 1 MB.
        let mut work =
            Self { workers: [16, 8, 8, 8, 4].map(Worker::new), watches: Watches::default() };
        work.workers[Lane::Quick as usize].lease = Some(UNPROTECTED);
        work.workers[Lane::Snapshot as usize].lease = Some(UNPROTECTED);
        work
    }
}

impl Work {
    /// Starts jobs. Those that cannot start yet are left out: they are decided again.
    pub(super) fn start(&mut self, mut jobs: Vec<Job>) {
        jobs.retain(|Job { task, vm, .. }| {
            let mut start = vm.place.start.iter();
            *task == Task::Count || !start.any(|it| self.watches.may_lack(&vm.id, it.number))
        });
        jobs.sort_by_key(|job| self.of(job.lane()).jobs.turn(job.vm.id.as_str()));
        for job in jobs {
            let (key, patience) = (job.vm.id.to_string(), job.patience());
            let mut lanes = job.prepares().into_iter().chain([job.lane()]);
            let is_busy = self.workers.iter().any(|worker| worker.jobs.has(&key));
            if is_busy || !lanes.all(|lane| self.of(lane).admits(&key)) {
                continue;
            }
            let worker = &mut self.workers[job.lane() as usize];
            match job.commands() {
                Ok(commands) => worker.start(job, Request { key, commands }, patience),
                Err(reason) => worker.refuse(job, reason),
            }
        }
    }

    /// Interrupts each process with a job that could cut its VM off from its disks. The other jobs are repeated.
    pub(super) fn protect(&mut self, view: &View) {
        self.watches.look(view);
        let is_safe = |job: &Job| {
            let vm = view.vms.get(&job.vm.id);
            job.task == Task::Count || vm.is_none_or(|vm| snapshots::is_safe(vm, view))
        };
        for lane in [Lane::Quick, Lane::Snapshot] {
            let worker = &mut self.workers[lane as usize];
            if worker.jobs.running().all(|(job, _)| is_safe(job)) {
                worker.confirm();
            } else {
                worker.interrupt();
            }
        }
    }

    /// Waits until a job has ended. Cancel-safe.
    pub(super) async fn finished(&mut self) {
        let [quick, snapshots, rollbacks, removals, copies] = &mut self.workers;
        tokio::select! {
            () = quick.finished() => {}
            () = snapshots.finished() => {}
            () = rollbacks.finished() => {}
            () = removals.finished() => {}
            () = copies.finished() => {}
        }
    }

    /// The news about all jobs since the last call.
    pub(super) fn news(&mut self) -> Vec<(Job, Outcome)> {
        self.workers.iter_mut().flat_map(Worker::news).collect()
    }

    /// The rollbacks and the copies of snapshots that make progress.
    pub(super) fn rollbacks(&self) -> Rollbacks {
        let running =
            self.of(Lane::Rollback).jobs.running().chain(self.of(Lane::Copy).jobs.running());
        running.filter_map(|(job, percent)| Some((job.vm.id.clone(), percent?))).collect()
    }

    fn of(&self, lane: Lane) -> &Worker<Job> {
        &self.workers[lane as usize]
    }
}
