//! Carries out steps: turns them into transactions, and into jobs for volumes.

use std::collections::BTreeMap;

use serde_json::Value;
use trilith_core::cluster::vms::decision::{self, Step};
use trilith_core::cluster::vms::{TREE, Vm, snapshots};
use trilith_core::types::names::VmId;
use trilith_zookeeper::{Cache, Change, Store, StoreError, data};

use super::work::{Job, Task};

/// Maximum of records in one transaction, which ZooKeeper limits to 1 MB. A record has less than 30 KB.
const MOST: usize = 32;

/// The changes of the entries of one VM, which belong together.
pub(super) type Changes = Vec<Change>;

/// Sorts steps into changes of records and jobs for volumes.
pub(super) fn sort(
    steps: Vec<Step>,
    vms: &BTreeMap<VmId, Vm>,
    versions: &BTreeMap<VmId, i32>,
) -> (Vec<Changes>, Vec<Job>) {
    let (mut changes, mut jobs) = (Vec::new(), Vec::new());
    let mut job = |task, id: &VmId| {
        let known = vms.get(id).zip(versions.get(id));
        jobs.extend(known.map(|(vm, version)| Job { task, vm: vm.clone(), version: *version }));
    };
    for step in steps {
        match step {
            Step::Write(vm) => {
                changes.extend(versions.get(&vm.id).map(|version| replace(&vm, *version)));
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
    let places = cache.get::<u64>(&path).ok()?.filter(|_| !vms.is_empty())?;
    let (data, version) = (data(&places.value.wrapping_add(1)), places.version);
    let records = vms.iter().take(MOST).filter_map(|vm| Some(replace(vm, *versions.get(&vm.id)?)));
    Some(records.flatten().chain([Change::Replace { path, data, version }]).collect())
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

/// The changes after Ceph has not answered: people see the reason, and the job starts again without a growing pause.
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
    for some in changes.chunks(MOST) {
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
    fn an_answer_that_is_no_number_does_not_count_as_closed_volumes() {
        assert_eq!(sum(&[json!(0), json!(2)]), Some(2));
        assert_eq!(sum(&[]), Some(0));
        assert_eq!(sum(&[json!(0), json!(null)]), None);
    }
}
