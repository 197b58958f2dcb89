//! Shares the [items](super::items) of a job among the coordinators.
//!
//! Each coordinator has [`LANES`], and a lane copies one item at a time. It claims the item in the record of the job, so no
//! series has two writers. The node of the job is its *leader*. An item that is busy, or has failed on another node, is
//! *postponed*: the leader tries it after all others. A release before format 11 drops all claims when it takes a job over,
//! which stops the lanes, and copies the remaining VMs alone.

use std::collections::BTreeSet;

use serde_json::json;
use trilith_types::names::NodeId;

use super::changes::{alive, jobs_of};
use super::items;
use super::jobs::{Job, Work, tries};
use super::orders::Progress;
use crate::records::stored::backups::Claim;
pub use crate::records::stored::backups::{Copies, Lane};
use crate::vms::changes::Cluster;

#[cfg(test)]
mod tests;

/// The number of items under way in a job. Most of them wait for Ceph's monitors, which change snapshots once a second. With
/// more, file systems would stay frozen while their snapshots wait in the controller's queue.
pub const LANES: usize = 12;
/// The most failed items that a job records. After more, the next try copies everything.
const RECORDED: usize = 200;

/// The result of a lane for an item.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// Nothing is left to do.
    Done,
    /// The leader should try it later.
    Postponed,
    /// It has failed for this reason.
    Failed(String),
}

impl Copies {
    /// The beginning of a job. A further try of a schedule copies only the items that the last one has left.
    pub fn begin(cluster: Cluster<'_>, job: &Job) -> Self {
        let rest = || {
            let Work::Schedule(name) = &job.work else { return None };
            let since = cluster.settings.backups.schedules.get(name)?.due(job.view.created);
            let all = jobs_of(cluster.records, &job.view.target);
            let earlier = tries(&all, &job.work, since, job.view.created);
            // An earlier release does not record which VMs have failed.
            let last = earlier.last().filter(|it| it.after.is_none())?.copies.as_ref()?;
            let left = last.failed.iter().chain(last.open.keys());
            let open = left.map(|it| (it.clone(), Claim::default())).collect();
            (last.failed.len() < RECORDED && last.terms == terms(cluster, job)).then(|| Self {
                open,
                failed: BTreeSet::new(),
                ..last.clone()
            })
        };
        let cursor = Some(job.after.as_ref().map_or_default(ToString::to_string));
        rest().unwrap_or(Self { cursor, terms: terms(cluster, job), ..Self::default() })
    }

    /// The series that a lane has claimed, and whether it was postponed.
    pub fn of(&self, lane: Lane) -> Option<(&str, bool)> {
        let (series, claim) = self.open.iter().find(|(_, it)| it.lane == Some(lane))?;
        Some((series, claim.is_postponed))
    }

    /// A text that changes whenever an item is claimed or finished.
    pub fn position(&self) -> String {
        format!("{} {}", self.cursor.as_deref().unwrap_or_default(), self.open.len())
    }

    /// The number of items under way.
    pub fn running(&self) -> usize {
        self.open.values().filter(|it| it.lane.is_some()).count()
    }
}

/// The next step of a lane.
enum Next<'a> {
    /// It takes or continues an open item.
    Open(&'a str),
    /// It claims the first item after this series.
    After(&'a str),
}

/// A hash of the target and the schedule of a job. Nodes get a new cluster file one after the other.
fn terms(cluster: Cluster<'_>, job: &Job) -> String {
    let all = &cluster.settings.backups;
    let schedule =
        if let Work::Schedule(name) = &job.work { all.schedules.get(name) } else { None };
    items::fingerprint(&json!((all.targets.get(&job.view.target), schedule)).to_string())
}

/// The nodes that work on a job. A limit of the rate needs a single sender.
fn crew(cluster: Cluster<'_>, job: &Job) -> BTreeSet<NodeId> {
    let target = cluster.settings.backups.targets.get(&job.view.target);
    let is_shared = target.is_some_and(|it| it.location.node().is_none() && it.rate.is_none());
    is_shared.then(|| alive(cluster)).into_iter().flatten().chain(job.node).collect()
}

fn next<'a>(cluster: Cluster<'_>, job: &'a Job, lane: Lane) -> Option<Next<'a>> {
    let copies = job.copies.as_ref().filter(|_| job.is_open())?;
    let crew = Some(crew(cluster, job)).filter(|it| it.contains(&lane.0))?;
    if let Some((series, _)) = copies.of(lane) {
        return Some(Next::Open(series));
    }
    let leads = job.node == Some(lane.0);
    let has_share = lane.1 * crew.len() < LANES && (leads || copies.terms == terms(cluster, job));
    let is_free = |it: &Claim| match it.lane {
        // After a cancellation, its snapshot must still be deleted.
        Some((node, _)) => leads && !crew.contains(&node),
        None if job.is_cancelled => false,
        None if it.is_postponed => leads && copies.cursor.is_none(),
        None => has_share,
    };
    let open = copies.open.iter().find(|(_, it)| is_free(it)).map(|(it, _)| Next::Open(it));
    open.or(copies.cursor.as_deref().filter(|_| has_share && !job.is_cancelled).map(Next::After))
}

impl Job {
    /// Whether [`Self::claim`] has a result for a lane.
    pub fn needs(&self, cluster: Cluster<'_>, lane: Lane) -> bool {
        next(cluster, self, lane).is_some()
    }

    /// Gives a lane its next item, if there is one.
    pub fn claim(&mut self, cluster: Cluster<'_>, lane: Lane) {
        let (series, cursor) = match next(cluster, self, lane) {
            None => return,
            Some(Next::Open(series)) => (Some(series.to_owned()), None),
            Some(Next::After(last)) => {
                let mut left = items::of(cluster, &self.work).into_keys().filter(|it| **it > *last);
                let first = left.next();
                (first.clone(), Some(left.next().and(first)))
            }
        };
        let Some(copies) = &mut self.copies else { return };
        if let Some(cursor) = cursor {
            copies.cursor = cursor;
        }
        if let Some(series) = series {
            copies.open.entry(series).or_default().lane = Some(lane);
        }
    }

    /// Ends the claim on an item.
    pub fn release(&mut self, series: &str, outcome: &Outcome) {
        let Some(copies) = &mut self.copies else { return };
        copies.open.remove(series);
        match outcome {
            Outcome::Done => {}
            Outcome::Postponed => drop(copies.open.insert(series.into(), Claim::postponed())),
            Outcome::Failed(reason) => {
                copies.failed.extend((copies.failed.len() < RECORDED).then(|| series.to_owned()));
                self.fail(reason);
            }
        }
        self.report(Some(series), "copying", Progress::default());
    }

    /// Notes that the lane of an item still works.
    pub fn beat(&mut self, series: &str) {
        if let Some(claim) = self.copies.as_mut().and_then(|it| it.open.get_mut(series)) {
            claim.beats += 1;
        }
    }

    /// Postpones the items of other nodes that have had no [beat](Self::beat) since an earlier state of the job.
    pub fn evict(&mut self, earlier: &Self) {
        let Some((now, then)) = self.copies.as_mut().zip(earlier.copies.as_ref()) else { return };
        for (series, claim) in &mut now.open {
            let is_away = claim.lane.is_some_and(|(node, _)| Some(node) != self.node);
            if is_away && then.open.get(series) == Some(claim) {
                *claim = Claim::postponed();
            }
        }
    }

    /// Whether no lane has work any more.
    pub fn has_copied(&self) -> bool {
        self.copies.as_ref().is_some_and(|it| {
            it.running() == 0 && (self.is_cancelled || it.cursor.is_none() && it.open.is_empty())
        })
    }

    /// Shows the present step of the job or of one of its items, with the progress of all of them.
    pub fn report(&mut self, series: Option<&str>, detail: &str, progress: Progress) {
        (self.view.detail, self.view.progress) = (detail.into(), progress);
        let Some((series, copies)) = series.zip(self.copies.as_mut()) else { return };
        copies.open.entry(series.into()).and_modify(|it| it.progress = progress);
        let all = copies.open.values().map(|it| it.progress);
        let (done, total) = (all.clone().map(|it| it.done).sum(), all.map(|it| it.total).sum());
        self.view.progress = Progress { done, total };
        if let others @ 1.. = copies.running().saturating_sub(1) {
            self.view.detail = format!("{detail}, and {others} more");
        }
    }
}
