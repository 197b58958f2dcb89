//! Carries out steps: turns them into transactions, and into jobs for volumes.

use std::collections::BTreeMap;

use serde_json::Value;
use trilith_cluster::records::{Key, LARGEST, Snapshot, Transaction, Versioned};
use trilith_cluster::vms::decision::{self, Step};
use trilith_cluster::vms::storage::jobs::{Rollbacks, STALLED, still_holds};
use trilith_cluster::vms::{Vm, snapshots};
use trilith_types::names::VmId;
use trilith_zookeeper::{Access, Cache, Store, StoreError};

use super::work::{Job, Task};

/// Maximum of VMs in one transaction. After a conflict, they are written one by one.
const MOST: usize = 50;

/// The versions that changes of VMs must name. A record that may be newer than the reports has none, and gets no step.
pub(super) fn versions(cache: &Cache) -> BTreeMap<VmId, i32> {
    let all = cache.snapshot().vms.values().chain(cache.snapshot().trash.values());
    let steady = all.filter(|vm| !cache.is_changing(&Key::of(&vm.value).path()));
    steady.map(|vm| (vm.value.id.clone(), vm.version)).collect()
}

/// Sorts steps into changes of records and jobs for volumes.
pub(super) fn sort(
    steps: Vec<Step>,
    vms: &BTreeMap<VmId, Vm>,
    versions: &BTreeMap<VmId, i32>,
    records: &Snapshot,
) -> (Vec<Transaction>, Vec<Job>) {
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
                let mut both = Transaction::replace(&*vm, *version);
                both.extend(super::freezes::change(&vm, records));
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
pub(super) fn placed(
    vms: &[Vm],
    versions: &BTreeMap<VmId, i32>,
    cache: &Cache,
) -> Option<Transaction> {
    let (key, places) = (Key::places(), cache.snapshot().places.as_ref());
    let places = places.filter(|_| !vms.is_empty() && !cache.is_changing(&key.path()))?;
    let records = vms
        .iter()
        .take(MOST)
        .filter_map(|vm| Some(Transaction::replace(vm, *versions.get(&vm.id)?)));
    let changes = joined(batches(&records.collect::<Vec<_>>()).next()?);
    Some(changes.and(key.put(&places.value.wrapping_add(1), Some(places.version))))
}

/// The job with the present record of its VM; `None`: its result is outdated, and the job is decided again.
pub(super) fn renewed(job: &Job, records: &Snapshot) -> Option<Job> {
    let Versioned { value: vm, version, .. } = records.vm(&job.vm.id)?;
    still_holds(&job.vm, vm).then(|| Job { task: job.task, vm: vm.clone(), version: *version })
}

/// The changes that show the progress of rollbacks.
pub(super) fn progress(rollbacks: &Rollbacks, records: &Snapshot) -> Vec<Transaction> {
    let vms = rollbacks.keys().filter_map(|id| records.vm(id));
    let resumed = vms.filter(|vm| vm.value.problem.as_deref() == Some(STALLED));
    let resumed = resumed
        .map(|vm| Transaction::replace(&Vm { problem: None, ..vm.value.clone() }, vm.version));
    let key = Key::rollbacks();
    let is_due = records.readable(&key).is_ok() && records.rollbacks != *rollbacks;
    let entry = is_due.then(|| match records.version(&key) {
        None => key.create_ephemeral(rollbacks),
        version => key.put(rollbacks, version),
    });
    resumed.chain(entry).collect()
}

/// The changes after a job for volumes has succeeded.
pub(super) fn completed(job: &Job, answers: &[Value], records: &Snapshot) -> Transaction {
    let Job { task, vm, version } = job;
    match task {
        Task::Create => Transaction::replace(&decision::created(vm), *version),
        Task::Count => Transaction::default(),
        Task::Snapshot => {
            let all = answers.last().map_or_default(snapshots::answer);
            Transaction::replace(&snapshots::schedule::pruned(snapshots::done(vm), &all), *version)
        }
        Task::Remove => {
            let mut changes = Key::of(vm).delete(*version);
            changes.extend(vm.spec.has_ports().then(|| records.delete_ports(&vm.id)));
            let name = records.names.get(vm.name.as_str()).filter(|name| name.value == vm.id);
            changes.extend(name.map(|name| Key::vm_name(&vm.name).delete(name.version)));
            changes
        }
    }
}

/// The changes after a job for volumes has failed.
pub(super) fn failed(job: &Job, reason: &str, now: u64) -> Transaction {
    let Job { task, vm, version } = job;
    let next = match task {
        Task::Snapshot => snapshots::failed(vm, reason, now),
        Task::Create | Task::Count | Task::Remove => decision::failed(vm, reason, now),
    };
    Transaction::replace(&next, *version)
}

/// The changes after Ceph has not answered: people see the reason, and the job does not count as failed.
pub(super) fn unanswered(job: &Job, reason: &str) -> Transaction {
    if job.vm.problem.as_deref() == Some(reason) {
        return Transaction::default();
    }
    let vm = Vm { problem: Some(reason.to_owned()), ..job.vm.clone() };
    Transaction::replace(&vm, job.version)
}

/// The number of clients that have volumes open, from the answers for one VM; `None` if one of them is no number.
pub(super) fn sum(answers: &[Value]) -> Option<u64> {
    answers.iter().map(Value::as_u64).sum()
}

/// Writes the changes of several VMs, each of which stays whole. Those of a VM that somebody else has changed at the same time
/// are left out: they are decided again.
pub(super) async fn write(
    store: &Store,
    changes: &[Transaction],
    access: &[Access],
) -> Result<(), StoreError> {
    for some in batches(changes) {
        match store.commit(&joined(some), access).await {
            Err(StoreError::Changed) => {
                for one in some {
                    unless_changed(store.commit(one, access).await)?;
                }
            }
            done => done?,
        }
    }
    Ok(())
}

/// Divides changes into transactions. They fill half of the possible size, so a caller can add to them. Larger changes of
/// one VM get a transaction of their own.
fn batches(mut rest: &[Transaction]) -> impl Iterator<Item = &[Transaction]> {
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let fitting = rest.iter().take(MOST).take_while(|one| {
            bytes += one.size();
            bytes <= LARGEST / 2
        });
        rest.split_off(..fitting.count().max(1))
    })
}

/// Accepts that somebody else was faster.
pub(super) fn unless_changed(done: Result<(), StoreError>) -> Result<(), StoreError> {
    if matches!(done, Err(StoreError::Changed)) { Ok(()) } else { done }
}

fn joined(changes: &[Transaction]) -> Transaction {
    changes.iter().cloned().collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use trilith_types::names::NodeId;

    use super::*;

    #[test]
    fn large_records_are_divided_into_transactions_that_zookeeper_accepts() {
        let lengths = |bytes: usize, count| {
            let problems = BTreeMap::from([(NodeId::try_from(1_u16).unwrap(), "x".repeat(bytes))]);
            let one = Key::bmcs().put(&problems, Some(0));
            batches(&vec![one; count]).map(<[_]>::len).collect::<Vec<_>>()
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
