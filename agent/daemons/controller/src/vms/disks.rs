//! Carries out the commands for disks that move to another pool, or leave their VM.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;
use trilith_cluster::records::{Snapshot, Transaction};
use trilith_cluster::vms::Vm;
use trilith_cluster::vms::changes::disks::completed;
use trilith_cluster::vms::disks::{self, Stage};
use trilith_protocol::volumes::Command;
use trilith_protocol::volumes::jobs::Request;
use trilith_types::names::VmId;

use super::worker::{Outcome, Worker};

/// The number of jobs of each kind at the same time.
const SLOTS: usize = 4;
/// The pause before the same commands run again.
const PAUSE: Duration = Duration::from_secs(10);

/// A VM, and the commands for it.
type Job = (VmId, Vec<Command>);

/// The running jobs. They end with this value.
pub(super) struct Disks {
    /// For copies, for removals, and for the quick steps.
    workers: [Worker<Job>; 3],
    /// The commands that have just ended. They have failed, or the records may not show their result yet.
    ended: BTreeMap<VmId, (Vec<Command>, Instant)>,
}

impl Default for Disks {
    fn default() -> Self {
        Self { workers: [SLOTS; 3].map(Worker::new), ended: BTreeMap::new() }
    }
}

impl Disks {
    /// Returns the changes of records that are due, and starts and cancels jobs.
    pub(super) fn round(&mut self, records: &Snapshot) -> Vec<Transaction> {
        let mut changes = Vec::new();
        self.ended.retain(|_, (_, since)| since.elapsed() < PAUSE);
        for worker in &mut self.workers {
            for (job, outcome) in worker.news() {
                changes.extend(present(&job, records).and_then(|vm| result(vm, outcome, records)));
                self.ended.insert(job.0, (job.1, Instant::now()));
            }
            // Only the end of the process cancels a job. The other jobs continue where they were.
            if worker.jobs.running().any(|(job, _)| present(job, records).is_none()) {
                worker.interrupt();
            }
            changes
                .extend(worker.jobs.running().filter_map(|(job, it)| progress(job, it?, records)));
        }
        for vm in records.all_vms() {
            self.start(vm);
        }
        changes
    }

    fn start(&mut self, vm: &Vm) {
        let Some((work, commands)) = vm.open_disk_work().zip(disks::commands(vm)) else { return };
        let [copies, removals, quick] = &mut self.workers;
        // Without a valid object map, the list of objects takes minutes for each TiB.
        let (worker, patience) = match work.stage {
            Stage::Copy => (copies, Duration::from_hours(1)),
            Stage::Clear => (removals, Duration::from_hours(1)),
            _ => (quick, Duration::from_mins(10)),
        };
        let key = vm.id.to_string();
        if worker.admits(&key) && self.ended.get(&vm.id).is_none_or(|it| it.0 != commands) {
            worker.start((vm.id.clone(), commands.clone()), Request { key, commands }, patience);
        }
    }
}

/// The record of a job's VM, if it still needs the job.
fn present<'a>((id, commands): &Job, records: &'a Snapshot) -> Option<&'a Vm> {
    records.vm(id).map(|it| &it.value).filter(|vm| disks::commands(vm).as_ref() == Some(commands))
}

fn progress(job: &Job, percent: u8, records: &Snapshot) -> Option<Transaction> {
    let vm = present(job, records)?;
    let next = disks::edited(vm, |it| (it.percent, it.problem) = (percent, None));
    (next != *vm).then(|| records.put(&next))
}

fn result(vm: &Vm, outcome: Outcome, records: &Snapshot) -> Option<Transaction> {
    let next = match outcome {
        Outcome::Done(Ok(_)) => match completed(records, vm) {
            Ok(changes) => return Some(changes),
            Err(refusal) => disks::failed(vm, &refusal.to_string()),
        },
        Outcome::Done(Err(reason)) => disks::failed(vm, &reason),
        Outcome::Delayed(reason) | Outcome::Unreachable(reason) => {
            disks::edited(vm, |it| it.problem = Some(reason))
        }
    };
    (next != *vm).then(|| records.put(&next))
}
