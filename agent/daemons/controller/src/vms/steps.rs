//! Carries out steps: turns them into transactions, and into jobs for volumes.

use std::collections::BTreeMap;

use serde_json::Value;
use trilith_core::cluster::vms::decision::{self, Step};
use trilith_core::cluster::vms::storage::jobs::{ROLLBACKS, Rollbacks, STALLED, still_holds};
use trilith_core::cluster::vms::{TREE, Vm, snapshots};
use trilith_core::types::names::VmId;
use trilith_zookeeper::{Access, Cache, Change, LARGEST, Store, StoreError, data, size};

use super::work::{Job, Task};

/// Maximum of VMs in one transaction. After a conflict, they are written one by one.
const MOST: usize = 50;

/// The changes of the entries of one VM, which belong together.
pub(super) type Changes = Vec<Change>;

/// Sorts steps into changes of records and jobs for volumes.
pub(super) fn sort(
    steps: Vec<Step>,
    vms: &BTreeMap<VmId, Vm>,
    versions: &BTreeMap<VmId, i32>,
    (cache, access): (&Cache, &[Access]),
) -> (Vec<Changes>, Vec<Job>) {
    let (mut changes, mut jobs) = (Vec::new(), Vec::new());
    let mut job = |task, id: &VmId| {
        // A job is compared with the stored record.
        let stored = vms.get(id).map(|vm| Vm { freezes: Vec::new(), ..vm.clone() });
        let known = stored.zip(versions.get(id));
        jobs.extend(known.map(|(vm, version)| Job { task, vm, version: *version }));
    };
    for step in steps {
        match step {
            Step::Write(vm) => {
                let Some(version) = versions.get(&vm.id) else { continue };
                let mut both = replace(&vm, *version);
                both.extend(super::freezes::change(&vm, cache, access));
                changes.push(both);
            }
            Step::Create(id) => job(Task::Create, &id),
            Step::Ask(id) => job(Task::Count, &id),
            Step::Snapshot(id) => job(Task::Snapshot, &id),
            Step::Remove(id) => job(Task::Remove, &id),
        }
    }
    (changes, jobs)
}

/// One transaction that gives VMs new nodes, as many as it can hold. It fails if others have chosen nodes meanwhile.
pub(super) fn placed(vms: &[Vm], versions: &BTreeMap<VmId, i32>, cache: &Cache) -> Option<Changes> {
    let path = format!("{TREE}/places");
    let places =
        cache.get::<u64>(&path).ok()?.filter(|_| !vms.is_empty() && !cache.is_changing(&path))?;
    let (data, version) = (data(&places.value.wrapping_add(1)), places.version);
    let records = vms.iter().take(MOST).filter_map(|vm| Some(replace(vm, *versions.get(&vm.id)?)));
    let mut changes = batches(&records.collect::<Vec<_>>()).next()?.concat();
    changes.push(Change::Replace { path, data, version });
    Some(changes)
}

/// The job with the present record of its VM; `None`: its result is outdated, and the job is decided again.
pub(super) fn renewed(job: &Job, cache: &Cache) -> Option<Job> {
    let now = cache.get::<Vm>(&record(&job.vm.id)).ok()??;
    still_holds(&job.vm, &now.value).then_some(Job {
        task: job.task,
        vm: now.value,
        version: now.version,
    })
}

/// The changes that show the progress of rollbacks.
pub(super) fn progress(rollbacks: &Rollbacks, cache: &Cache, access: &[Access]) -> Vec<Changes> {
    let vms = rollbacks.keys().filter_map(|id| cache.get::<Vm>(&record(id)).ok()?);
    let resumed = vms.filter(|vm| vm.value.problem.as_deref() == Some(STALLED));
    let resumed = resumed.map(|vm| replace(&Vm { problem: None, ..vm.value }, vm.version));
    let (path, data) = (ROLLBACKS.to_owned(), data(rollbacks));
    let entry = match cache.get::<Rollbacks>(ROLLBACKS) {
        Ok(Some(old)) if old.value != *rollbacks => {
            Some(vec![Change::Replace { path, data, version: old.version }])
        }
        Ok(None) if !rollbacks.is_empty() => {
            Some(vec![Change::Create { path, data, access: access.to_vec(), ephemeral: true }])
        }
        _ => None,
    };
    resumed.chain(entry).collect()
}

/// The changes after a job for volumes has succeeded.
pub(super) fn completed(job: &Job, answers: &[Value], cache: &Cache) -> Changes {
    let Job { task, vm, version } = job;
    match task {
        Task::Create => replace(&decision::created(vm), *version),
        Task::Count => Vec::new(),
        Task::Snapshot => {
            let all = answers.last().map(snapshots::answer).unwrap_or_default();
            replace(&snapshots::schedule::pruned(snapshots::done(vm), &all), *version)
        }
        Task::Remove => {
            let mut changes = vec![Change::Delete { path: record(&vm.id), version: *version }];
            changes.extend(super::networks::disconnect(vm, cache));
            let path = format!("{TREE}/names/{}", vm.name);
            let name = cache.get::<VmId>(&path).ok().flatten();
            if let Some(name) = name.filter(|name| name.value == vm.id) {
                changes.push(Change::Delete { path, version: name.version });
            }
            changes
        }
    }
}

/// The changes after a job for volumes has failed.
pub(super) fn failed(job: &Job, reason: &str, now: u64) -> Changes {
    let Job { task, vm, version } = job;
    let next = match task {
        Task::Snapshot => snapshots::failed(vm, reason, now),
        Task::Create | Task::Count | Task::Remove => decision::failed(vm, reason, now),
    };
    replace(&next, *version)
}

/// The changes after Ceph has not answered: people see the reason, and the job does not count as failed.
pub(super) fn unanswered(job: &Job, reason: &str) -> Changes {
    if job.vm.problem.as_deref() == Some(reason) {
        return Vec::new();
    }
    let vm = Vm { problem: Some(reason.to_owned()), ..job.vm.clone() };
    replace(&vm, job.version)
}

/// The number of clients that have volumes open, from the answers for one VM; `None` if one of them is no number.
pub(super) fn sum(answers: &[Value]) -> Option<u64> {
    answers.iter().map(Value::as_u64).sum()
}

/// Writes changes of several VMs. Those of a VM that somebody else has changed at the same time are left out: they are
/// decided again.
pub(super) async fn write(store: &Store, changes: &[Changes]) -> Result<(), StoreError> {
    for some in batches(changes) {
        match store.change(some.concat()).await {
            Err(StoreError::Changed) => {
                for one in some {
                    unless_changed(store.change(one.clone()).await)?;
                }
            }
            done => done?,
        }
    }
    Ok(())
}

/// Divides changes into transactions. They fill half of the possible size, so a caller can add to them. Larger changes of
/// one VM get a transaction of their own.
fn batches(mut rest: &[Changes]) -> impl Iterator<Item = &[Changes]> {
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let fitting = rest.iter().take(MOST).take_while(|one| {
            bytes += size(one);
            bytes <= LARGEST / 2
        });
        rest.split_off(..fitting.count().max(1))
    })
}

fn unless_changed(done: Result<(), StoreError>) -> Result<(), StoreError> {
    if matches!(done, Err(StoreError::Changed)) { Ok(()) } else { done }
}

fn replace(vm: &Vm, version: i32) -> Changes {
    vec![Change::Replace { path: record(&vm.id), data: data(vm), version }]
}

fn record(id: &VmId) -> String {
    format!("{TREE}/records/{id}")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn large_records_are_divided_into_transactions_that_zookeeper_accepts() {
        let lengths = |bytes: usize, count| {
            let one = Change::Replace { path: String::new(), data: vec![0; bytes], version: 0 };
            batches(&vec![vec![one]; count]).map(<[_]>::len).collect::<Vec<_>>()
        };
        assert_eq!(lengths(24_000, 50), [20, 20, 10]);
        assert_eq!(lengths(100, 60), [50, 10]);
        assert_eq!(lengths(900_000, 2), [1, 1]);
        assert!(lengths(1, 0).is_empty());
    }

    #[test]
    fn an_answer_that_is_no_number_does_not_count_as_closed_volumes() {
        assert_eq!(sum(&[json!(0), json!(2)]), Some(2));
        assert_eq!(sum(&[]), Some(0));
        assert_eq!(sum(&[json!(0), json!(null)]), None);
    }
}
