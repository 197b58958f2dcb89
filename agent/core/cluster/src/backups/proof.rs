//! The proof of a schedule: a restore of one VM as a copy without network, which must boot and is then removed.

use trilith_types::names::{BackupName, BadValue, VmId};
use trilith_types::vms::startup::Startup;
use trilith_types::vms::{Power, RunState, Seen};

use super::Backup;
use super::api::RestoreBackup;
use super::changes::restore::discard_volumes;
use super::changes::{jobs_of, own};
use super::items::{self, Item};
use super::jobs::{Job, Purpose, Work};
use super::restore::Restore;
use crate::records::{Refusal, Snapshot, Transaction};
use crate::vms::changes::Cluster;
use crate::vms::{Vm, Volumes};

/// The beginning of the action of a proof. The name of the VM follows.
pub const ACTION: &str = "prove ";

/// The backup that a job of a schedule proves, among the `newest` of each series. The VMs come in turn. One that is off may
/// have no system to boot, so it counts only if none is on. The copy of a gateway would show no sign of life.
pub fn choose<'a>(cluster: Cluster<'_>, job: &Job, newest: &'a [Backup]) -> Option<&'a Backup> {
    let Work::Schedule(name) = &job.work else { return None };
    let mut earlier = jobs_of(cluster.records, &job.view.target);
    earlier.retain(|it| it.purpose == Purpose::Proof(name.clone()));
    if earlier.iter().any(|it| it.is_open()) {
        return None;
    }
    let last = earlier.into_iter().max_by_key(|it| it.view.created).and_then(Job::reads);
    let items = items::of(cluster, &job.work);
    let rank = |it: &'a Backup| {
        let Item::Vm(vm) = items.get(&it.id.series)? else { return None };
        let is_behind = last.is_some_and(|last| it.id.series <= last.series);
        vm.spec.share.is_none().then_some(((vm.power != Power::On, is_behind, &it.id.series), it))
    };
    newest.iter().filter_map(rank).min_by_key(|(rank, _)| *rank).map(|(_, it)| it)
}

/// The request of the proof with this job.
pub fn request(job: &str) -> Result<RestoreBackup, BadValue> {
    Ok(RestoreBackup {
        name: Some(format!("trilith-proof-{job:.8}").try_into()?),
        network: Some("none".into()),
        anywhere: true,
        start: true,
        ..RestoreBackup::default()
    })
}

/// Turns the restore for [`request`] into a proof. Its VM takes part in nothing that the original does.
pub fn isolate(job: &mut Job, schedule: &BackupName, original: &str) {
    (job.purpose, job.view.starts) = (Purpose::Proof(schedule.clone()), None);
    job.view.action = format!("{ACTION}{original}");
    if let Work::Restore(_, plan) = &mut job.work
        && let Some(Vm { spec, .. }) = &mut plan.vm
    {
        spec.labels.clear();
        (spec.ha, spec.snapshots, spec.startup) = (false, None, Startup::default());
    }
}

/// The minutes for the boot of a VM with disks of so many bytes. Without its network, a system waits for several timeouts, and
/// it may check its file systems, for which it gets an hour per TiB.
pub fn boot_minutes(bytes: u64) -> u64 {
    20 + (bytes >> 30) * 60 / 1024
}

/// The state of a VM that runs.
pub fn running<'a>(records: &'a Snapshot, id: &VmId) -> Option<&'a Seen> {
    let place = &records.vms.get(id)?.value.place;
    let seen = records.nodes.get(&place.node)?.vms.get(id)?;
    (seen.start == place.starts && seen.state == RunState::Running).then_some(seen)
}

/// Whether the guest agent of a VM runs.
pub fn has_agent(records: &Snapshot, id: &VmId) -> bool {
    running(records, id).is_some_and(|it| it.live.agent)
}

/// Deletes the VM of a proof for good, and stores the reason of a failure with that.
pub fn remove(
    cluster: Cluster<'_>,
    id: &str,
    failure: Option<&str>,
) -> Result<Transaction, Refusal> {
    let mut job = own(cluster, id)?;
    let found = job.restores().and_then(|vm| cluster.records.vms.get(&vm.id));
    let mut vms: Vec<Vm> =
        found.iter().map(|it| Vm { volumes: Volumes::Deleted, ..it.value.clone() }).collect();
    job.is_proved = true;
    if let Some(reason) = failure {
        job.fail(reason);
    }
    Ok(cluster.replace(&mut vms)?.and(cluster.records.put(&job)))
}

/// Deletes the volumes of a proof, and ends it.
pub fn finish(
    cluster: Cluster<'_>,
    id: &str,
    plan: &Restore,
    now: u64,
) -> Result<Transaction, Refusal> {
    let mut job = own(cluster, id)?;
    job.finish(now);
    Ok(discard_volumes(cluster.records, plan).and(cluster.records.put(&job)))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_large_vm_has_time_to_check_its_file_systems() {
        assert_eq!([10 << 30, 4 << 40].map(super::boot_minutes), [20, 260]);
    }
}
