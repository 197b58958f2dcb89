//! Changes of volumes, which take time. They run beside the decisions, in one process for each [`Lane`], so that quick
//! changes do not wait for those that can take minutes.

use std::future::pending;
use std::time::Duration;

use serde_json::Value;
use tokio::task::JoinSet;
use trilith_core::cluster::vms::storage::{self, Command, GroupCommand};
use trilith_core::cluster::vms::{Vm, snapshots};
use trilith_core::node::ceph::pools::answer::Reply;
use trilith_core::types::names::VmId;
use trilith_core::types::vms::volumes;

use crate::ceph::{self, CephError};

/// Maximum of VMs in one process. To create a VM, this program sends the variables of its firmware: 1 MB.
pub(super) const MOST: usize = 16;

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
#[derive(Debug)]
pub(super) struct Job {
    pub(super) task: Task,
    pub(super) vm: Vm,
    /// The version of the record that the task follows from.
    pub(super) version: i32,
}

/// The answers for one VM, or the reason why one of its commands has failed.
pub(super) type Answers = Result<Vec<Value>, String>;

/// The result of one process.
pub(super) struct Outcome {
    lane: Lane,
    pub(super) jobs: Vec<Job>,
    /// The answers for each job; an error if Ceph does not answer at all.
    pub(super) answers: Result<Vec<Answers>, CephError>,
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
}

impl Lane {
    const ALL: [Self; 4] = [Self::Quick, Self::Snapshot, Self::Rollback, Self::Removal];

    fn of(job: &Job) -> Self {
        match job.task {
            Task::Create | Task::Count => Self::Quick,
            Task::Snapshot if job.vm.rolls_back() => Self::Rollback,
            Task::Snapshot => Self::Snapshot,
            Task::Remove => Self::Removal,
        }
    }

    /// The time limit of a process. What it has done until then stays done, and the next one continues.
    fn limit(self) -> Duration {
        match self {
            Self::Quick => Duration::from_mins(1),
            Self::Snapshot => Duration::from_mins(10),
            Self::Rollback | Self::Removal => Duration::from_hours(1),
        }
    }
}

/// The running processes. They end with this value.
#[derive(Default)]
pub(super) struct Work {
    processes: JoinSet<Outcome>,
    busy: Vec<(Lane, VmId)>,
}

impl Work {
    /// Starts jobs. Those that cannot start yet are left out: they are decided again after the end of the process that
    /// is in their way.
    pub(super) fn start(&mut self, mut jobs: Vec<Job>) {
        jobs.retain(|job| self.busy.iter().all(|(_, vm)| *vm != job.vm.id));
        for lane in Lane::ALL {
            let mut own: Vec<Job> = jobs.extract_if(.., |job| Lane::of(job) == lane).collect();
            own.truncate(MOST);
            if !own.is_empty() && self.busy.iter().all(|(other, _)| *other != lane) {
                self.busy.extend(own.iter().map(|job| (lane, job.vm.id.clone())));
                self.processes.spawn(carry_out(lane, own));
            }
        }
    }

    /// Waits for the end of a process. Cancel-safe.
    pub(super) async fn next(&mut self) -> Outcome {
        match self.processes.join_next().await {
            Some(Ok(outcome)) => {
                self.busy.retain(|(lane, _)| *lane != outcome.lane);
                return outcome;
            }
            // A task has panicked. All work starts again.
            Some(Err(_)) => *self = Self::default(),
            None => {}
        }
        pending().await
    }
}

async fn carry_out(lane: Lane, jobs: Vec<Job>) -> Outcome {
    let answers = match lane {
        Lane::Quick | Lane::Snapshot | Lane::Rollback => change(&jobs, lane.limit()).await,
        Lane::Removal => remove(&jobs, lane.limit()).await,
    };
    Outcome { lane, jobs, answers }
}

/// Carries out all tasks except removals.
async fn change(jobs: &[Job], limit: Duration) -> Result<Vec<Answers>, CephError> {
    let commands = jobs.iter().map(|job| match job.task {
        Task::Create => {
            let path = storage::variables(&job.vm.spec);
            let variables =
                std::fs::read(path).map_err(|source| CephError::Read { path, source })?;
            Ok(storage::create(&job.vm, &variables))
        }
        Task::Snapshot => Ok(snapshots::commands(&job.vm)),
        Task::Count | Task::Remove => Ok(storage::watchers(&job.vm)),
    });
    ask(commands.collect::<Result<_, CephError>>()?, limit).await
}

/// Removes the snapshots and then all volumes of each VM, also those that its description no longer has.
async fn remove(jobs: &[Job], limit: Duration) -> Result<Vec<Answers>, CephError> {
    let begin = |job: &Job| {
        let (name, command) = (volumes::group(&job.vm.id), GroupCommand::Remove);
        vec![Command::Group { name, command }, Command::List { prefix: volumes::all(&job.vm.id) }]
    };
    let found = ask(jobs.iter().map(begin).collect(), limit).await?;
    let removed = ask(found.iter().map(removals).collect(), limit).await?;
    Ok(found.into_iter().zip(removed).map(|(found, removed)| found.and(removed)).collect())
}

/// The commands that remove the volumes in a list.
fn removals(list: &Answers) -> Vec<Command> {
    let names = list.iter().flatten().filter_map(Value::as_array).flatten();
    let names = names.filter_map(Value::as_str).map(str::to_owned);
    names.map(|volume| Command::Remove { volume }).collect()
}

/// Carries out the commands for several VMs or volumes in one process.
pub(super) async fn ask(
    commands: Vec<Vec<Command>>,
    limit: Duration,
) -> Result<Vec<Answers>, CephError> {
    let lengths: Vec<usize> = commands.iter().map(Vec::len).collect();
    let commands: Vec<Command> = commands.into_iter().flatten().collect();
    let replies =
        if commands.is_empty() { Vec::new() } else { ceph::volumes(commands, limit).await? };
    let mut replies = replies.into_iter();
    let answers = lengths.into_iter().map(|length| {
        let own: Vec<Reply> = replies.by_ref().take(length).collect();
        own.into_iter().map(answer).collect()
    });
    Ok(answers.collect())
}

fn answer(reply: Reply) -> Result<Value, String> {
    match reply {
        Reply::Answer(value) => Ok(value),
        Reply::Refusal(reason) => Err(reason),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_volume_in_a_list_is_removed() {
        let remove = |volume: &str| Command::Remove { volume: volume.to_owned() };
        let listed = removals(&Ok(vec![json!(null), json!(["vm-1-disk0", "vm-1-seed"])]));
        assert_eq!(listed, [remove("vm-1-disk0"), remove("vm-1-seed")]);
        assert!(removals(&Err("no answer".into())).is_empty());
    }
}
