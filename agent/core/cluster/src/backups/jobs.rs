//! Backups, restores and verifications with their progress, in `/trilith/vms/jobs/ID`.

use std::collections::BTreeSet;

use trilith_types::backups::{Backups, DAY, Target};
use trilith_types::names::{BackupName, NodeId};

use super::orders::{Lost, Progress};
use super::{BackupId, proof};
pub use crate::records::stored::backups::jobs::{Job, JobView, Purpose, Work};
use crate::vms::tasks::TaskState;
use crate::vms::{Image, Vm, Volumes};

/// The creator of scheduled jobs.
pub const AUTOMATIC: &str = "the cluster file";
/// The action of a verification.
pub const VERIFY: &str = "verify";
/// The number of finished jobs that are kept, besides the last one of each schedule.
const KEPT: usize = 100;
/// Seconds for which a finished job is kept in any case, for the person who waits for it.
const RECENT: u64 = 600;
/// Maximum of failures that a job lists.
const LISTED: usize = 20;
/// Seconds until a failed schedule is tried again. Each further pause in the same period is four times as long.
const RETRY: u64 = 900;

/// The queues of a target. Only restores run several at a time, so no deletion runs beside a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Queue {
    /// Backups and deletions.
    Write,
    /// Restores.
    Restore,
    /// Verifications.
    Verify,
}

impl Work {
    /// Its queue.
    pub fn queue(&self) -> Queue {
        match self {
            Self::Schedule(_) | Self::Backup(_) | Self::Delete(_) => Queue::Write,
            Self::Restore(..) => Queue::Restore,
            Self::Verify => Queue::Verify,
        }
    }
}

impl Job {
    /// A job that waits for its node. `by` is its creator and the present time.
    pub fn new(
        id: String,
        target: BackupName,
        (action, work): (String, Work),
        by: (&str, u64),
    ) -> Self {
        let view = JobView {
            id,
            target,
            action,
            state: TaskState::Running,
            detail: "waiting for a coordinator, or for an earlier job".into(),
            progress: Progress::default(),
            added: 0,
            failures: 0,
            problems: Vec::new(),
            created: by.1,
            finished: None,
            creator: by.0.into(),
            starts: None,
        };
        let mut job = Self {
            view,
            work,
            node: None,
            after: None,
            is_cancelled: false,
            copies: None,
            purpose: Purpose::Plain,
            salvages: false,
            is_proved: false,
        };
        job.view.starts = job.restores().filter(|vm| !vm.is_off()).map(|vm| vm.name.clone());
        job
    }

    /// Whether it has not ended.
    pub fn is_open(&self) -> bool {
        self.view.finished.is_none()
    }

    /// The VM that it is restoring.
    pub fn restores(&self) -> Option<&Vm> {
        let Work::Restore(_, restore) = &self.work else { return None };
        restore.vm.as_ref().filter(|_| self.is_open())
    }

    /// The backup that a restore reads.
    pub fn reads(&self) -> Option<&BackupId> {
        if let Work::Restore(id, _) = &self.work { Some(id) } else { None }
    }

    /// The image that it is restoring.
    pub fn restores_image(&self) -> Option<&Image> {
        let Purpose::Image(image) = &self.purpose else { return None };
        self.is_open().then_some(image)
    }

    /// Whether it is renaming the disks of a VM. That must be completed, and needs no target.
    pub fn swaps(&self) -> bool {
        self.is_open() && matches!(self.purpose, Purpose::Replacement(Some(_)))
    }

    /// Whether it is the proof of a schedule.
    pub fn is_proof(&self) -> bool {
        matches!(self.purpose, Purpose::Proof(_))
    }

    /// Notes the losses of a salvage as its failures, in place of those of an earlier try.
    pub fn lose(&mut self, lost: &Lost) {
        (self.view.failures, self.view.problems) = (0, Vec::new());
        for (part, ranges) in lost {
            for line in ranges.chunks(12) {
                let line: Vec<_> =
                    line.iter().map(|it| format!("{}-{}", it.start, it.end - 1)).collect();
                self.fail(&format!(
                    "{part}: these bytes are lost, and now zeros: {}",
                    line.join(", ")
                ));
            }
        }
    }

    /// Notes the failure of a step.
    pub fn fail(&mut self, reason: &str) {
        self.view.failures += 1;
        self.view.problems.push(reason.chars().take(500).collect());
        self.view.problems.truncate(LISTED);
    }

    /// Ends it.
    pub fn finish(&mut self, now: u64) {
        let view = &mut self.view;
        view.state = match (self.is_cancelled, view.failures) {
            (true, _) => TaskState::Cancelled,
            (false, 0) => TaskState::Done,
            (false, _) => TaskState::Failed,
        };
        (view.finished, view.detail, view.progress) =
            (Some(now), String::new(), Progress::default());
    }

    /// Whether a person has named its VMs. It then leaves out the state of the cluster, and fails if one is deleted.
    pub fn names_vms(&self) -> bool {
        matches!(&self.work, Work::Backup(ids) if !ids.is_empty())
    }
}

/// Whether a VM has disks or volumes to copy.
pub fn has_data(vm: &Vm) -> bool {
    vm.volumes != Volumes::Deleted
        && (!vm.spec.disks.is_empty() || vm.attached.iter().any(|it| !it.leaving))
}

/// The node that runs a job. `alive`: the coordinators that answer. A job stays on its
/// node as long as that answers.
pub fn runner(target: &Target, job: Option<&Job>, alive: &BTreeSet<NodeId>) -> Option<NodeId> {
    let present = job.and_then(|job| job.node).filter(|node| alive.contains(node));
    target.location.node().or(present).or(alive.first().copied())
}

/// The job that a queue runs now, of all jobs of a target.
pub fn first<'a>(queue: Queue, jobs: &[&'a Job]) -> Option<&'a Job> {
    let open = jobs.iter().copied().filter(|job| job.is_open() && job.work.queue() == queue);
    open.min_by_key(|job| (job.node.is_none(), job.view.created, &job.view.id))
}

/// The finished jobs with this work since a time, the oldest first. A time far after `now` is from a clock that was wrong.
pub fn tries<'a>(jobs: &[&'a Job], work: &Work, since: u64, now: u64) -> Vec<&'a Job> {
    let mut all = jobs.to_vec();
    all.retain(|it| {
        it.work == *work && !it.is_open() && (since..now + DAY).contains(&it.view.created)
    });
    all.sort_by_key(|it| it.view.created);
    all
}

/// The work that is due on a target with these jobs, with its description.
pub fn due(
    settings: &Backups,
    target: &BackupName,
    jobs: &[&Job],
    now: u64,
) -> Option<(String, Work)> {
    let has_run = |work: &Work, since: u64| {
        let tries = tries(jobs, work, since, now);
        let stands = |Job { view, .. }: &Job| {
            let pause = RETRY << (2 * (tries.len().min(4) - 1));
            *work == Work::Verify
                || view.state != TaskState::Failed
                || view.finished.is_some_and(|end| now < end + pause)
        };
        jobs.iter().any(|it| it.work == *work && it.is_open())
            || tries.last().copied().is_some_and(stands)
    };
    let schedules = settings.schedules.iter().filter(|(_, it)| it.to == *target);
    let schedules = schedules
        .map(|(name, it)| (format!("schedule {name}"), Work::Schedule(name.clone()), it.due(now)));
    // The first verification waits for the first backup.
    let has_backup =
        jobs.iter().any(|it| !it.is_open() && it.view.added > 0 || it.work == Work::Verify);
    let verify = settings.targets.get(target)?.verify.filter(|_| has_backup);
    let verify = verify.map(|every| (VERIFY.to_owned(), Work::Verify, now.saturating_sub(every)));
    let (action, work, _) =
        schedules.chain(verify).find(|(_, work, since)| !has_run(work, *since))?;
    Some((action, work))
}

/// The finished jobs whose records are removed.
pub fn expired<'a>(jobs: impl Iterator<Item = &'a Job>, now: u64) -> Vec<&'a Job> {
    let mut finished: Vec<&Job> = jobs.filter(|job| !job.is_open()).collect();
    finished.sort_by_key(|job| std::cmp::Reverse(job.view.finished));
    let mut seen = BTreeSet::new();
    finished.retain(|Job { work, view, purpose, .. }| {
        let regular = match purpose {
            Purpose::Proof(schedule) => Some(schedule.as_str()),
            Purpose::Plain | Purpose::Image(_) | Purpose::Replacement(_) => {
                matches!(work, Work::Schedule(_) | Work::Verify).then_some(view.action.as_str())
            }
        };
        !regular.is_some_and(|name| seen.insert((&view.target, *purpose == Purpose::Plain, name)))
    });
    finished
        .into_iter()
        .skip(KEPT)
        .filter(|job| job.view.finished < now.checked_sub(RECENT))
        .collect()
}

/// The schedules, proofs and verifications whose last job has failed, and the jobs that have taken more than a day, for people. `jobs`
/// has the oldest one first.
pub fn problems(settings: &Backups, jobs: &[JobView], now: u64) -> Vec<String> {
    let text = |job: &JobView| {
        let what = if job.finished.is_none() {
            format!("has taken more than a day: {}", job.detail)
        } else if job.failures > job.problems.len() {
            format!("has failed {} times, among them: {}", job.failures, job.problems.join("; "))
        } else {
            format!("has failed: {}", job.problems.join("; "))
        };
        format!("backups on {}: `{}` {what}", job.target, job.action)
    };
    troubled(settings, jobs, now).into_iter().map(text).collect()
}

/// The findings of the [`problems`]. The reason for the failure of a VM begins with its name.
pub fn findings(settings: &Backups, jobs: &[JobView], now: u64) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for JobView { target, action, problems, finished, .. } in troubled(settings, jobs, now) {
        let objects = problems.iter().map(|it| it.split_once(": ").map_or("", |(name, _)| name));
        let objects = objects.chain(finished.is_none().then_some("duration"));
        all.extend(objects.map(|object| format!("{target} {action} {object}")));
    }
    all
}

/// The jobs with [`problems`].
fn troubled<'a>(settings: &Backups, jobs: &'a [JobView], now: u64) -> Vec<&'a JobView> {
    let schedules =
        settings.schedules.iter().map(|(name, it)| (&it.to, format!("schedule {name}")));
    let regular =
        schedules.chain(settings.targets.keys().map(|target| (target, VERIFY.to_owned())));
    let has_result = |it: &JobView| matches!(it.state, TaskState::Done | TaskState::Failed);
    let last = regular.filter_map(|(to, action)| {
        jobs.iter().rfind(|it| it.target == *to && it.action == action && has_result(it))
    });
    let proved: BTreeSet<_> =
        settings.schedules.values().filter(|it| it.prove).map(|it| &it.to).collect();
    let proofs = proved.into_iter().filter_map(|to| {
        jobs.iter()
            .rfind(|it| it.target == *to && it.action.starts_with(proof::ACTION) && has_result(it))
    });
    let failed = last.chain(proofs).filter(|job| !job.problems.is_empty());
    let late = jobs
        .iter()
        .filter(|it| it.finished.is_none() && it.creator == AUTOMATIC && it.created + DAY < now);
    failed.chain(late).collect()
}
