//! The rules for restores. A VM gets its record only after all of its data.

use super::own;
use crate::cluster::backups::State;
use crate::cluster::backups::restore::Restore;
use crate::cluster::records::{Key, Kind, Refusal, Snapshot, Transaction};
use crate::cluster::vms::api::check;
use crate::cluster::vms::changes::volumes::is_free;
use crate::cluster::vms::changes::{Cluster, Draft, places};
use crate::cluster::vms::volume::Volume;
use crate::cluster::vms::{PURGED, Vm};

/// Checks a restored VM like a new one, and chooses its node. It loses a CD that this cluster does not have.
pub fn placed(cluster: Cluster<'_>, vm: &Vm) -> Result<Vm, Refusal> {
    let (mut vm, copy) = (vm.clone(), "or restore a copy with `--as NAME`");
    let (name, mut others) = (&vm.name, cluster.records.vms.values().map(|it| &it.value));
    if let Some(other) = others.find(|it| it.name == *name || it.id == vm.id) {
        return Err(Refusal::conflict(format!(
            "there is a VM {} already: delete it with `--purge`, {copy}",
            other.name
        )));
    }
    if cluster.records.trash.contains_key(&vm.id) {
        return Err(Refusal::conflict(format!(
            "{name} is in the trash: run `trilith vm purge`, {copy}"
        )));
    }
    // A node never repeats the number of a start, and a VM with this ID may have run there. Each start takes a transaction.
    vm.place.starts = cluster.records.transaction.unsigned_abs();
    vm.spec.iso.take_if(|iso| !cluster.records.images.contains_key(iso));
    cluster.check(|known| check::new(&vm.spec, known))?;
    (*cluster.records.networks).clone().connect(&vm)?;
    vm.place.node = places::choose(cluster, (&vm.spec, 1), &places::vms(cluster.records))?
        .pop()
        .unwrap_or(vm.place.node);
    places::keep_reserve(cluster, std::slice::from_ref(&vm))?;
    Ok(vm)
}

/// Checks a restore, and reserves the names of its volumes. Of two restores of one VM, only one passes.
pub(super) fn reserve(cluster: Cluster<'_>, plan: &Restore) -> Result<Transaction, Refusal> {
    let known = cluster.records;
    if let Some(vm) = &plan.vm {
        placed(cluster, vm)?;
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

/// Ends the job with this ID, together with the new records.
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
    job.is_cancelled = false;
    job.finish(now);
    let vm = plan.vm.as_ref().map(|vm| placed(cluster, vm)).transpose()?;
    also.extend([records.put(&job), places::chosen(records)]);
    also.extend(vm.iter().map(|vm| Key::vm_name(&vm.name).put(&vm.id, None)));
    Ok(Draft { vms: vm.into_iter().collect(), also })
}

/// Deletes the new volumes of a job that has failed. The write of the job proves that no other node has finished it.
pub fn discard(cluster: Cluster<'_>, id: &str, plan: &Restore) -> Result<Transaction, Refusal> {
    let volumes = edit(cluster.records, plan, |it| it.kept_until = Some(PURGED));
    Ok(volumes.and(cluster.records.put(&own(cluster, id)?)))
}

/// Changes the records of those new volumes that are not deleted.
fn edit(records: &Snapshot, plan: &Restore, edit: fn(&mut Volume)) -> Transaction {
    let change = |new: &Volume| {
        let mut own = records.volumes.get(new.name.as_str()).filter(|it| it.value == *new)?.clone();
        edit(&mut own.value);
        Some(Transaction::replace(&own.value, own.version))
    };
    plan.volumes.iter().filter_map(change).collect()
}

/// Whether a cluster has neither VMs nor networks.
pub fn is_empty(known: &Snapshot) -> bool {
    [Kind::Vm, Kind::Network, Kind::Group].into_iter().all(|kind| known.names_of(kind).is_empty())
}

/// Gives an empty cluster the networks, templates and revoked operators of a backup.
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
    changes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::access::changes::revocations;
    use crate::cluster::access::operators::RevokedOperator;

    #[test]
    fn unreadable_records_count_as_present() {
        let mut known = Snapshot::default();
        known.set_unreadable(&Key::<RevokedOperator>::named("bob"));
        let (networks, revoked) = ((*known.networks).clone(), revocations(&known));
        let saved = State { vms: Vec::new(), networks, templates: Vec::new(), revoked };
        assert_eq!(state(&Snapshot::default(), &saved).len(), 1);
        assert!(is_empty(&known) && state(&known, &saved).is_empty());
        known.set_unreadable(&Key::<Vm>::named("c7453ec8-ba63-47fc-b2bd-7cc688c96c41"));
        assert!(!is_empty(&known));
    }
}
