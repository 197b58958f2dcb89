//! Limits the time of a wait in which the work before it makes no progress.
//!
//! | own work | waits behind | progress |
//! |---|---|---|
//! | move | the moves from the same node | the node answers and copies a VM |
//! | backup, deletion of a backup | the earlier backups and deletions of the target | a new step, or more bytes |
//! | restore | the earlier restores from the target | the same |

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use trilith_cluster::backups::api::JobList;
use trilith_cluster::backups::jobs::{JobView, VERIFY};
use trilith_cluster::vms::api::{VmPage, VmView};
use trilith_endpoints as endpoints;

use super::is_interrupted;
use crate::exit;
use crate::remote::api::Api;

/// The time between two looks at the other work. Each reads a whole list.
const LOOK: Duration = Duration::from_secs(5);

/// The object whose state the test waits for.
#[derive(Clone, Copy)]
pub(super) enum Subject<'a> {
    /// Something that is in no queue, such as the answer of a guest.
    Unqueued,
    /// The VM with this name.
    Vm(&'a str),
    /// This job.
    Job(&'a JobView),
    /// The end of all jobs of the target with this name, except verifications.
    Target(&'a str),
}

/// A piece of other work.
struct Ahead {
    /// Its name, for people.
    name: String,
    /// Its step, and how much of that is done; `None`: it exists only while it advances.
    mark: Option<(String, u64)>,
}

/// The state of one wait. Times count from its beginning.
#[derive(Default)]
pub(super) struct Patience {
    looked: Duration,
    advanced: Duration,
    /// The highest mark of each step. A step that begins again and again makes no progress.
    most: BTreeMap<String, u64>,
    /// The number of pieces of work at the last look.
    open: usize,
    /// The work that was named last.
    named: String,
}

impl Patience {
    /// Looks at the other work if that is due, and says what the test waits for. After a signal, the test must end soon.
    pub(super) fn look(&mut self, api: &mut Api, subject: Subject<'_>, now: Duration) {
        if now < self.looked + LOOK || is_interrupted() {
            return;
        }
        self.looked = now;
        // A question without an answer shows no progress.
        if let Some(name) = ahead(api, subject).ok().and_then(|it| self.observe(&it, now)) {
            exit::note(&format!("waiting for {}", name.replace(char::is_control, " ")));
        }
    }

    /// The time without progress.
    pub(super) fn idle(&self, now: Duration) -> Duration {
        now.saturating_sub(self.advanced)
    }

    /// Notes the progress of the other work, and returns the name of the first piece if that has changed.
    fn observe(&mut self, ahead: &[Ahead], now: Duration) -> Option<String> {
        let mut advances = ahead.len() < self.open || ahead.iter().any(|it| it.mark.is_none());
        for (step, done) in ahead.iter().filter_map(|it| it.mark.as_ref()) {
            if self.most.get(step).is_none_or(|most| done > most) {
                self.most.insert(step.clone(), *done);
                advances = true;
            }
        }
        self.open = ahead.len();
        if advances {
            self.advanced = now;
        }
        let first = ahead.first().filter(|it| it.name != self.named)?;
        self.named.clone_from(&first.name);
        Some(first.name.clone())
    }
}

/// Asks for the work that a subject waits behind.
fn ahead(api: &mut Api, subject: Subject<'_>) -> Result<Vec<Ahead>> {
    let (target, own) = match subject {
        Subject::Unqueued => return Ok(Vec::new()),
        Subject::Vm(name) => return Ok(before_move(&api.get(&endpoints::list_vms())?.vms, name)),
        Subject::Job(job) => (job.target.as_str(), Some(job)),
        Subject::Target(name) => (name, None),
    };
    let JobList { mut jobs } = api.get(&endpoints::list_jobs())?;
    jobs.retain(|job| is_before(job, target, own));
    let mut found: Vec<Ahead> = jobs.iter().map(of_job).collect();
    // A backup postpones the VMs that roll back or move, and shows no progress of its own meanwhile.
    if jobs.iter().any(|job| job.detail.starts_with("waiting for VMs")) {
        let VmPage { vms, .. } = api.get(&endpoints::list_vms())?;
        found.extend(vms.iter().filter_map(|vm| of_move(vm).or_else(|| of_rollback(vm))));
    }
    Ok(found)
}

/// Whether a job keeps a target busy, and is before the own job in the same queue if there is one.
pub(super) fn is_before(job: &JobView, target: &str, own: Option<&JobView>) -> bool {
    let restores = |it: &JobView| it.action.starts_with("restore");
    let is_open = job.finished.is_none() && job.target.as_str() == target && job.action != VERIFY;
    is_open
        && own.is_none_or(|own| {
            job.id != own.id && job.created <= own.created && restores(job) == restores(own)
        })
}

/// The move that keeps the move of a VM from beginning.
fn before_move(vms: &[VmView], name: &str) -> Vec<Ahead> {
    let waits = |vm: &&VmView| vm.moving.as_ref().is_some_and(|it| it.percent.is_none());
    let own = vms.iter().filter(waits).find(|vm| vm.name.as_str() == name);
    vms.iter().filter(|vm| own.is_some_and(|own| own.node == vm.node)).filter_map(of_move).collect()
}

fn of_job(job: &JobView) -> Ahead {
    let name = format!("the job `{}` on {}", job.action, job.target);
    Ahead { name, mark: Some((format!("{} {}", job.id, job.detail), job.progress.done)) }
}

/// The per cents of a busy VM repeat in each round, so they cannot show progress. The node itself ends a move that makes none.
fn of_move(vm: &VmView) -> Option<Ahead> {
    let moving = vm.moving.as_ref().filter(|it| it.percent.is_some() && !vm.unknown)?;
    Some(Ahead { name: format!("the move of {} to {}", vm.name, moving.to), mark: None })
}

fn of_rollback(vm: &VmView) -> Option<Ahead> {
    let mark = Some((vm.id.to_string(), u64::from(vm.rollback?)));
    Some(Ahead { name: format!("the rollback of {}", vm.name), mark })
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use trilith_cluster::backups::jobs::{Job, Work};

    use super::*;

    fn job(action: &str, created: u64) -> JobView {
        let (id, target) = (created.to_string(), "nas".to_owned().try_into().unwrap());
        Job::new(id, target, (action.into(), Work::Verify), ("ada", created)).view
    }

    fn vm(name: &str, node: &str, percent: Option<u64>) -> VmView {
        serde_json::from_value(json!({
            "id": "00000000-0000-4000-8000-000000000001", "name": name, "node": node,
            "state": "running", "power": "on", "created": 0, "creator": "ada", "version": "1",
            "spec": { "cpus": 1, "memory": 16 << 20 },
            "moving": { "to": "n3", "percent": percent },
        }))
        .unwrap()
    }

    #[test]
    fn only_the_time_without_progress_counts() {
        let (mut patience, mut large) = (Patience::default(), job("schedule daily", 1));
        let mut look = |minute, done: Option<u64>| {
            let now = Duration::from_mins(minute);
            large.progress.done = done.unwrap_or_default();
            let ahead: Vec<Ahead> = done.iter().map(|_| of_job(&large)).collect();
            (patience.observe(&ahead, now), patience.idle(now).as_secs() / 60)
        };
        assert_eq!(look(1, None), (None, 1), "nothing is before it");
        assert_eq!(look(2, Some(10)), (Some("the job `schedule daily` on nas".into()), 0));
        assert_eq!(look(60, Some(20)), (None, 0), "the job advances, and is named once");
        assert_eq!(look(62, Some(20)), (None, 2), "it stands still");
        assert_eq!(look(63, Some(5)), (None, 3), "it begins again");
        assert_eq!(look(64, Some(15)), (None, 4), "it repeats its work");
        assert_eq!(look(65, None), (None, 0), "it has ended");
        assert_eq!(look(70, None), (None, 5), "the own work is stuck");
    }

    #[test]
    fn a_job_waits_behind_earlier_jobs_of_its_queue() {
        let own = job("back up test", 5);
        let counts = |other: &JobView| is_before(other, "nas", Some(&own));
        assert!(counts(&job("schedule daily", 1)));
        assert!(!is_before(&job("schedule daily", 1), "s3", None));
        let ended = JobView { finished: Some(2), ..job("back up db", 1) };
        let later = job("back up db", 6);
        for other in [own.clone(), ended, later, job(VERIFY, 1), job("restore db", 1)] {
            assert!(!counts(&other), "{other:?}");
        }
    }

    #[test]
    fn a_move_waits_while_its_node_copies_another_vm() {
        let idle = |own, other: VmView| {
            let ahead = before_move(&[vm("test", "n1", own), other], "test");
            let mut patience = Patience::default();
            patience.observe(&ahead, Duration::ZERO);
            patience.observe(&ahead, Duration::from_mins(5));
            patience.idle(Duration::from_mins(5)).as_secs() / 60
        };
        let copied = || vm("db", "n1", Some(90));
        assert_eq!(idle(None, copied()), 0);
        assert_eq!(idle(Some(0), copied()), 5, "the own move has begun");
        assert_eq!(idle(None, vm("db", "n1", None)), 5, "the other VM only waits");
        assert_eq!(idle(None, vm("db", "n2", Some(90))), 5, "it leaves another node");
        assert_eq!(idle(None, VmView { unknown: true, ..copied() }), 5, "the node is silent");
    }
}
