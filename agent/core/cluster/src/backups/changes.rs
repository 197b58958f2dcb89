//! The rules for changes of jobs.

use std::collections::BTreeSet;

use trilith_types::names::{BackupName, NodeId, VmName};

use super::jobs::{self, AUTOMATIC, Job, Queue, Work, has_data};
use super::{items, owner};
use crate::records::{Key, Refusal, Snapshot, Transaction};
use crate::vms::Vm;
use crate::vms::api::check::MOST;
use crate::vms::changes::Cluster;

pub mod replace; // restores in place
pub mod request; // the job for a requested restore
pub mod restore; // restores of VMs, disks and records
#[cfg(test)]
mod tests;

/// Maximum of jobs that have not ended.
const OPEN: usize = 2000;

/// Finds a job by its ID.
pub fn find(records: &Snapshot, id: &str) -> Result<Job, Refusal> {
    records.jobs.get(id).map(|it| it.value.clone()).ok_or_else(|| Refusal::missing("job", id))
}

/// The jobs of a target.
pub fn jobs_of<'a>(records: &'a Snapshot, target: &BackupName) -> Vec<&'a Job> {
    records.jobs.values().map(|it| &it.value).filter(|it| it.view.target == *target).collect()
}

/// The coordinators that answer, without the witness. They do the work for backups and replicas.
pub fn alive(cluster: Cluster<'_>) -> BTreeSet<NodeId> {
    let is_coordinator = |id: &NodeId| {
        cluster.settings.nodes.get(id).is_some_and(|it| it.coordinator && !it.witness)
    };
    cluster.records.alive.iter().copied().filter(is_coordinator).collect()
}

/// The action and the work for a backup of these VMs.
pub fn backup(records: &Snapshot, vms: &[VmName]) -> Result<(String, Work), Refusal> {
    let action = match vms {
        [] => "back up everything".to_owned(),
        [one] => format!("back up {one}"),
        all if all.len() <= MOST => format!("back up {} VMs", all.len()),
        _ => return Err(Refusal::Wrong(format!("a request names at most {MOST} VMs"))),
    };
    let id = |name: &VmName| {
        let vm = &records.vm_named(name.as_str())?.value;
        has_data(vm)
            .then(|| vm.id.clone())
            .ok_or_else(|| Refusal::conflict(format!("{name} has no disks")))
    };
    Ok((action, Work::Backup(vms.iter().map(id).collect::<Result<_, _>>()?)))
}

/// Creates a job that a person requests.
pub fn submit(cluster: Cluster<'_>, job: &Job) -> Result<Transaction, Refusal> {
    if cluster.records.jobs.values().filter(|it| it.value.is_open()).count() >= OPEN {
        return Err(Refusal::conflict(format!("{OPEN} jobs are waiting: try again later")));
    }
    let reserved = if let Work::Restore(_, plan) = &job.work {
        restore::reserve(cluster, plan, &job.purpose)?
    } else {
        Transaction::default()
    };
    Ok(reserved.and(cluster.records.put(job)))
}

/// Cancels a job. It ends at once if there is nothing to clean up.
pub fn cancel(records: &Snapshot, id: &str, now: u64) -> Result<Transaction, Refusal> {
    let mut job = Job { is_cancelled: true, ..find(records, id)? };
    if !job.is_open() {
        return Err(Refusal::conflict("the job has ended already"));
    }
    if job.node.is_none() && !matches!(&job.work, Work::Restore(_, it) if !it.volumes.is_empty()) {
        job.finish(now);
    }
    Ok(records.put(&job))
}

/// The jobs of a queue that this node may take or continue, in this order.
pub fn runnable<'a>(cluster: Cluster<'a>, target: &BackupName, queue: Queue) -> Vec<&'a Job> {
    let (mut all, node) = (jobs_of(cluster.records, target), Some(cluster.settings.node));
    all.retain(|it| it.is_open() && it.work.queue() == queue);
    let Some(target) = cluster.settings.backups.targets.get(target) else { return Vec::new() };
    if all.is_empty() {
        return Vec::new();
    }
    let alive = alive(cluster);
    all.retain(|it| {
        !it.swaps() || it.node == node || it.node.is_none_or(|it| !alive.contains(&it))
    });
    let is_own = |job: &Job| jobs::runner(target, Some(job), &alive) == node;
    if queue != Queue::Restore {
        return jobs::first(queue, &all).into_iter().filter(|it| is_own(it)).collect();
    }
    // A VM would lose a CD that is not there yet.
    let images: Vec<_> = all.iter().filter_map(|it| Some(&it.restores_image()?.name)).collect();
    let waits = |vm: &Vm| vm.spec.cds().any(|it| images.contains(&it));
    let helps = target.location.node().is_none() && alive.contains(&cluster.settings.node);
    all.retain(|it| {
        (is_own(it) || helps && it.node.is_none()) && !it.restores().is_some_and(waits)
    });
    all.sort_by_key(|it| (it.node.is_none(), it.view.created, &it.view.id));
    all
}

/// A swap that this node should complete, because its target is gone, or the node of its disk.
pub fn stranded(cluster: Cluster<'_>) -> Option<&Job> {
    cluster.records.jobs.values().map(|it| &it.value).filter(|it| it.swaps()).find(|job| {
        let (target, alive) =
            (cluster.settings.backups.targets.get(&job.view.target), alive(cluster));
        let node = cluster.settings.node;
        let holder = job.node.filter(|it| alive.contains(it)).or(alive.first().copied());
        holder == Some(node)
            && target.is_none_or(|it| it.location.node().is_some_and(|it| it != node))
    })
}

/// Gives a job to this node, unless it has changed.
pub fn take(cluster: Cluster<'_>, job: &Job) -> Result<Transaction, Refusal> {
    let found = cluster.records.jobs.get(&job.view.id).filter(|it| it.value == *job);
    found.ok_or_else(|| Refusal::conflict("it has changed"))?;
    Ok(cluster.records.put(&Job { node: Some(cluster.settings.node), ..job.clone() }))
}

/// The record of a job, while it is open and belongs to this node.
pub fn own(cluster: Cluster<'_>, id: &str) -> Result<Job, Refusal> {
    let job = cluster.records.jobs.get(id).map(|it| &it.value);
    let own = job.filter(|it| it.is_open() && it.node == Some(cluster.settings.node));
    own.cloned().ok_or_else(|| Refusal::unavailable("another node has taken it over"))
}

/// Creates the jobs that are due, ends those without a target, and removes old ones. One coordinator does this.
pub fn schedule(cluster: Cluster<'_>, now: u64, new_id: fn() -> String) -> Transaction {
    let (records, settings) = (cluster.records, &cluster.settings.backups);
    let mut changes = Transaction::default();
    if alive(cluster).first() != Some(&cluster.settings.node) {
        return changes;
    }
    let is_in_use = items::is_in_use(cluster);
    for target in settings.targets.keys().filter(|it| is_in_use && !owner::is_foreign(records, it))
    {
        if let Some(work) = jobs::due(settings, target, &jobs_of(records, target), now) {
            changes.push(records.put(&Job::new(new_id(), target.clone(), work, (AUTOMATIC, now))));
        }
    }
    let all = records.jobs.values().map(|it| &it.value);
    let is_left =
        |it: &&Job| it.is_open() && !it.swaps() && !settings.targets.contains_key(&it.view.target);
    for mut job in all.clone().filter(is_left).cloned() {
        job.fail("the cluster file no longer has its target");
        job.finish(now);
        changes.push(records.put(&job));
    }
    changes.extend(jobs::expired(all, now).into_iter().map(|it| records.delete(&Key::of(it))));
    changes
}
