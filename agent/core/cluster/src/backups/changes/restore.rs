//! The rules for restores. A VM gets its record only after all of its data.

use super::{own, replace};
use crate::access::changes::revocations;
use crate::backups::items::{self, Object};
use crate::backups::jobs::{Purpose, Work};
use crate::backups::restore::Restore;
use crate::backups::{State, parties};
use crate::networks::ports::PortChanges as _;
use crate::records::{Key, Kind, Refusal, Snapshot, Transaction, format};
use crate::vms::api::check;
use crate::vms::changes::gateways::check_address;
use crate::vms::changes::volumes::is_free;
use crate::vms::changes::{Cluster, Draft, images, places};
use crate::vms::volume::Volume;
use crate::vms::{PURGED, Vm};

/// The advice for a restore whose name or ID is taken.
const OR_COPY: &str = "or restore a copy with `--as NAME`";

/// Checks a restored VM like a new one, and chooses its node. It loses a CD that this cluster does not have.
pub fn placed(cluster: Cluster<'_>, vm: &Vm) -> Result<Vm, Refusal> {
    let mut vm = vm.clone();
    let (name, mut others) = (&vm.name, cluster.records.vms.values().map(|it| &it.value));
    if let Some(other) = others.find(|it| it.name == *name || it.id == vm.id) {
        return Err(Refusal::conflict(format!(
            "there is a VM {} already: delete it with `--purge`, {OR_COPY}",
            other.name
        )));
    }
    if let Some(deleted) = cluster.records.trash.get(&vm.id) {
        return Err(Refusal::conflict(obstacle_in_trash(&deleted.value)));
    }
    // A node never repeats the number of a start, and a VM with this ID may have run there. Each start takes a transaction.
    vm.place.starts = cluster.records.transaction.unsigned_abs();
    vm.spec.iso.take_if(|iso| !cluster.records.images.contains_key(iso));
    vm.spec.hardware.second_iso.take_if(|iso| !cluster.records.images.contains_key(iso));
    vm.spec.hardware.netboot.take_if(|_| vm.spec.nics.is_empty());
    // An older node would drop settings from the plan.
    cluster.require(format::of_spec(&vm.spec))?;
    cluster.check(|known| check::new(&vm.spec, known))?;
    check_address(cluster, &vm.spec, Some(&vm.id), "free it, or use `--network none`")?;
    (*cluster.records.networks).clone().connect(&vm)?;
    vm.place.node = places::choose_for(
        cluster,
        (&vm.spec, 1),
        vm.holds_memory(),
        &places::vms(cluster.records),
    )?
    .pop()
    .unwrap_or(vm.place.node);
    places::keep_reserve(cluster, std::slice::from_ref(&vm))?;
    Ok(vm)
}

/// Why a VM in the trash prevents the restore of its backup, with the remedy.
fn obstacle_in_trash(deleted: &Vm) -> String {
    let name = &deleted.name;
    if deleted.kept_until == Some(PURGED) {
        format!(
            "the disks of the purged {name} are still being removed: try again when `trilith vm trash` no longer lists it, \
             {OR_COPY}"
        )
    } else {
        format!(
            "{name} is in the trash, from which `trilith vm undelete` restores its last state: \
             for the state in the backup, run `trilith vm purge`, {OR_COPY}"
        )
    }
}

/// Checks a restore, and reserves the names of its volumes. Of two restores of one VM, only one passes.
pub(super) fn reserve(
    cluster: Cluster<'_>,
    plan: &Restore,
    purpose: &Purpose,
) -> Result<Transaction, Refusal> {
    let known = cluster.records;
    if let Purpose::Image(image) = purpose {
        images::is_free(known, &image.name)?;
    }
    if let Some(vm) = &plan.vm {
        let check = if *purpose == Purpose::Replacement(None) { replace::checked } else { placed };
        check(cluster, vm)?;
        if known.replicas.contains_key(vm.id.as_str()) {
            return Err(Refusal::conflict(format!(
                "{} has a replica here: promote or remove that, or restore a copy with `--as NAME`",
                vm.name
            )));
        }
        if is_restoring(known, vm) {
            return Err(Refusal::conflict(format!(
                "{} is being restored: see `trilith backup jobs`",
                vm.name
            )));
        }
    }
    plan.volumes.iter().try_for_each(|it| is_free(known, &it.name))?;
    Ok(plan.volumes.iter().map(Transaction::create).chain([places::chosen(known)]).collect())
}

/// Whether a job restores a VM with this ID or name.
pub fn is_restoring(known: &Snapshot, vm: &Vm) -> bool {
    known
        .jobs
        .values()
        .filter_map(|it| it.value.restores())
        .any(|it| it.id == vm.id || it.name == vm.name)
}

/// Writes the new records, and ends the job with this ID unless it is a proof.
pub fn complete(
    cluster: Cluster<'_>,
    id: &str,
    plan: &Restore,
    now: u64,
) -> Result<Draft, Refusal> {
    let (records, mut job) = (cluster.records, own(cluster, id)?);
    let mut also = edit(records, plan, |it| it.complete = true);
    if also.len() < plan.volumes.len() {
        return Err(Refusal::conflict("one of its new volumes was deleted"));
    }
    if let Some(image) = job.restores_image() {
        also.push(Transaction::create(image));
    }
    if !job.is_proof() {
        job.is_cancelled = false;
        job.finish(now);
    }
    let vm = plan.vm.as_ref().map(|vm| placed(cluster, vm)).transpose()?;
    also.extend([records.put(&job), places::chosen(records)]);
    also.extend(vm.iter().map(|vm| Key::vm_name(&vm.name).put(&vm.id, None)));
    Ok(Draft { vms: vm.into_iter().collect(), also })
}

/// Deletes the new volumes of a job that has failed. The write of the job proves that no other node has finished it.
pub fn discard(cluster: Cluster<'_>, id: &str, plan: &Restore) -> Result<Transaction, Refusal> {
    Ok(discard_volumes(cluster.records, plan).and(cluster.records.put(&own(cluster, id)?)))
}

/// Deletes the new volumes of a restore for good.
pub fn discard_volumes(records: &Snapshot, plan: &Restore) -> Transaction {
    edit(records, plan, |it| it.kept_until = Some(PURGED))
}

/// Changes the records of those new volumes that are not deleted.
fn edit(records: &Snapshot, plan: &Restore, edit: fn(&mut Volume)) -> Transaction {
    let change = |new: &Volume| {
        let mut own = records
            .volumes
            .get(new.name.as_str())
            .filter(|it| it.value.id == new.id && it.value.kept_until.is_none())?
            .clone();
        edit(&mut own.value);
        Some(Transaction::replace(&own.value, own.version))
    };
    plan.volumes.iter().filter_map(change).collect()
}

/// The records for a backup of the cluster's state. They include all that is being restored, so that a backup during a
/// recovery is as complete as the one before it.
pub fn saved(cluster: Cluster<'_>) -> State {
    let records = cluster.records;
    let mut vms: Vec<Vm> = items::lasting(cluster).cloned().collect();
    let mut objects = items::objects(cluster);
    for job in records.jobs.values().map(|it| &it.value).filter(|it| it.is_open()) {
        objects.extend(job.restores_image().cloned().map(Object::Image));
        if let (Work::Restore(_, plan), Purpose::Plain) = (&job.work, &job.purpose) {
            vms.extend(plan.vm.clone());
            let alone = plan.volumes.iter().filter(|_| plan.vm.is_none());
            objects.extend(alone.cloned().map(Object::Volume));
        }
    }
    let attached = items::lasting(cluster).flat_map(|vm| &vm.attached);
    let attached = attached.filter_map(|it| records.volumes.get(it.name.as_str()));
    let entry = |it: Object| (it.series(), it.name());
    State {
        format: format::FOURTEENTH,
        vms,
        networks: (*records.networks).clone(),
        templates: records.templates.values().map(|it| it.value.clone()).collect(),
        revoked: revocations(records),
        users: parties::users(records),
        peers: records.peers.values().map(|it| it.value.clone()).collect(),
        objects: objects.into_iter().map(entry).collect(),
        attached: attached.map(|it| entry(Object::Volume(it.value.clone()))).collect(),
    }
}

/// Whether a cluster has or is restoring a volume or an image, by its series or its name in lists of backups.
pub fn has_object(known: &Snapshot, series: &str, name: &str) -> bool {
    let restored = known.jobs.values().filter_map(|it| it.value.restores_image());
    let images = known.images.values().map(|it| &it.value).chain(restored);
    let volumes = known.volumes.values().map(|it| Object::Volume(it.value.clone()));
    images
        .cloned()
        .map(Object::Image)
        .chain(volumes)
        .any(|it| it.name() == name || it.series() == series)
}

/// Whether a cluster has neither VMs nor networks.
pub fn is_empty(known: &Snapshot) -> bool {
    [Kind::Vm, Kind::Network, Kind::Group].into_iter().all(|kind| known.names_of(kind).is_empty())
}

/// Gives an empty cluster the networks, templates, people, peers and revoked operators of a backup.
pub fn state(known: &Snapshot, state: &State) -> Transaction {
    if !is_empty(known) {
        return Transaction::default();
    }
    let mut networks = state.networks.clone();
    // Each VM brings its ports.
    networks.ports.clear();
    let templates = state.templates.iter().filter(|it| !known.contains(&Key::of(*it)));
    let revoked = state.revoked.iter().filter(|it| !known.contains(&Key::of(*it)));
    let mut changes = known.put_networks(&networks);
    changes.extend(templates.map(Transaction::create).chain(revoked.map(Transaction::create)));
    changes.extend(parties::restore(known, state));
    changes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::operators::RevokedOperator;
    use crate::vms::decision::tests::vm;
    use trilith_types::vms::Power;

    #[test]
    fn restore_after_a_purge_does_not_advise_another_purge() {
        let text = |until| obstacle_in_trash(&Vm { kept_until: Some(until), ..vm(Power::Off) });
        assert!(text(1000).contains("run `trilith vm purge`"));
        assert!(text(PURGED).contains("web1 are still being removed"));
        assert!(!text(PURGED).contains("vm purge"));
    }

    #[test]
    fn unreadable_records_count_as_present() {
        let mut known = Snapshot::default();
        known.set_unreadable(&Key::<RevokedOperator>::named("bob"));
        let (networks, revoked) = ((*known.networks).clone(), revocations(&known));
        let saved = State { networks, revoked, ..State::default() };
        assert_eq!(state(&Snapshot::default(), &saved).len(), 1);
        assert!(is_empty(&known) && state(&known, &saved).is_empty());
        known.set_unreadable(&Key::<Vm>::named("c7453ec8-ba63-47fc-b2bd-7cc688c96c41"));
        assert!(!is_empty(&known));
    }
}
