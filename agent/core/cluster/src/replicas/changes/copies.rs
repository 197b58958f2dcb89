//! VMs from seals: promotions, drills, and the copies of superseded VMs.

use trilith_types::names::VmId;

use super::{Author, Edit, peers};
use crate::backups::SavedVm;
use crate::backups::api::RestoreBackup;
use crate::backups::changes::restore::placed;
use crate::backups::restore::{Planner, Restore};
use crate::records::{Key, Refusal, Snapshot, Transaction};
use crate::replicas::api::PromoteReplica;
use crate::replicas::promotion::{NO_NETWORK, copy_name};
use crate::replicas::{Copy, Replica, Role, Seal};
use crate::vms::changes::{Cluster, Draft, places};
use crate::vms::volume::Volume;
use crate::vms::{PURGED, Vm, Volumes};

/// Plans and checks a promotion. One that has begun keeps its seal.
pub fn promotion(
    cluster: Cluster<'_>,
    by: Author<'_>,
    replica: &Replica,
    request: &PromoteReplica,
) -> Result<Copy, Refusal> {
    let begun = replica
        .seals
        .iter()
        .find(|it| matches!(&replica.role, Role::Promoting(copy) if copy.seal == it.name));
    let seal = begun.map_or_else(|| replica.seal_at(request.at), Ok)?;
    let mut saved = replica.mapped(
        peers::find(cluster.records, replica.peer.as_str())?,
        seal,
        request.network.as_deref(),
    )?;
    saved.record.name = request.name.clone().unwrap_or(saved.record.name);
    let copy = plan(
        cluster,
        by,
        (replica, seal),
        saved,
        &RestoreBackup { start: !request.stopped, ..RestoreBackup::default() },
    )?;
    check(cluster, &copy.plan).map(|_| copy)
}

/// Plans a new VM without networks, labels and devices. Its name is that of the replica with a suffix.
pub(super) fn isolated(
    cluster: Cluster<'_>,
    by: Author<'_>,
    (replica, seal): (&Replica, &Seal),
    suffix: &str,
    start: bool,
) -> Result<Copy, Refusal> {
    let mut saved = replica.mapped(
        peers::find(cluster.records, replica.peer.as_str())?,
        seal,
        Some(NO_NETWORK),
    )?;
    let spec = &mut saved.record.spec;
    (spec.labels, spec.snapshots, spec.startup, spec.protect) = Default::default();
    for it in &mut saved.volumes {
        it.name = format!("{:.20}-{suffix}", it.name.as_str()).try_into()?;
    }
    let name = Some(copy_name(&replica.terms.name, suffix)?);
    plan(
        cluster,
        by,
        (replica, seal),
        saved,
        &RestoreBackup { name, start, anywhere: true, ..RestoreBackup::default() },
    )
}

fn plan(
    cluster: Cluster<'_>,
    by: Author<'_>,
    (replica, seal): (&Replica, &Seal),
    mut saved: SavedVm,
    request: &RestoreBackup,
) -> Result<Copy, Refusal> {
    saved
        .record
        .spec
        .startup
        .after
        .retain(|name| cluster.records.vms.values().any(|it| it.value.name == *name));
    let planner = Planner {
        request,
        saved: &saved,
        sizes: &seal.sizes,
        networks: &cluster.records.networks,
        has_volume: &|name| cluster.records.volumes.contains_key(name),
        keeps_ids: request.name.is_none(),
        random: &by.random,
        by: (by.name, by.now),
    };
    Ok(Copy {
        store: replica.store_of(seal).to_owned(),
        seal: seal.name.clone(),
        plan: planner.plan()?,
        exists: false,
        until: None,
    })
}

/// Checks the VM of a plan like a new one, and returns it with its node.
pub(super) fn check(cluster: Cluster<'_>, plan: &Restore) -> Result<Vm, Refusal> {
    let vm = plan.vm.as_ref().ok_or_else(|| Refusal::unavailable("the plan has no VM"))?;
    let mut vms = cluster
        .records
        .all_vms()
        .into_iter()
        .chain(cluster.records.jobs.values().filter_map(|it| it.value.restores()));
    if let Some(other) = vms.find(|it| it.id == vm.id || it.name == vm.name && !it.is_in_trash()) {
        let advice =
            if other.id == vm.id { "delete it with `--purge`" } else { "rename or delete it" };
        return Err(Refusal::conflict(format!("there is a VM {} already: {advice}", other.name)));
    }
    if let Some(other) = cluster.records.volumes.values().find(|old| {
        plan.volumes.iter().any(|it| it.id == old.value.id || it.name == old.value.name)
    }) {
        return Err(Refusal::conflict(format!(
            "there is a volume {} already: delete it with `--purge`",
            other.value.name
        )));
    }
    Ok(Vm { volumes: Volumes::Ready, ..placed(cluster, vm)? })
}

/// The records of a copy, together with a change of the replica.
pub fn created(
    cluster: Cluster<'_>,
    replica: &Replica,
    plan: &Restore,
    change: impl FnOnce(&mut Replica, &mut Vm),
) -> Result<Draft, Refusal> {
    let (mut replica, mut vm) = (replica.clone(), check(cluster, plan)?);
    change(&mut replica, &mut vm);
    let mut also = cluster.records.put(&replica).and(places::chosen(cluster.records));
    also.push(Key::vm_name(&vm.name).put(&vm.id, None));
    also.extend(
        plan.volumes.iter().map(|it| Transaction::create(&Volume { complete: true, ..it.clone() })),
    );
    Ok(Draft { vms: vec![vm], also })
}

/// Deletes a copy with this VM, unless a person has renamed or protected it.
pub fn delete(
    cluster: Cluster<'_>,
    it: &mut Edit,
    copy: &Copy,
    planned: &Vm,
) -> Result<(), Refusal> {
    if it.replica.copies.extract_if(.., |it| it == copy).count() == 0 {
        return Err(Refusal::unavailable("the copy has changed"));
    }
    let vm = cluster
        .records
        .vms
        .get(&planned.id)
        .map(|it| &it.value)
        .filter(|it| it.volumes != Volumes::Deleted);
    if vm.is_none_or(|it| it.name == planned.name && it.replicated.is_none() && !it.spec.protect) {
        let mut deleted = vm.map(|it| Vm { volumes: Volumes::Deleted, ..it.clone() });
        it.also = purge(cluster.records, &planned.id, &copy.plan.volumes);
        it.also.push(cluster.replace(deleted.as_mut_slice())?);
    }
    Ok(())
}

/// The changes that let the controller remove the volumes of a VM, unless another VM has them by now.
pub fn purge(records: &Snapshot, vm: &VmId, all: &[Volume]) -> Transaction {
    let free = all
        .iter()
        .filter(|it| records.all_vms().iter().all(|other| other.id == *vm || !other.has(&it.id)));
    let found = free.filter_map(|it| records.volumes.values().find(|own| own.value.id == it.id));
    found
        .map(|it| {
            Transaction::replace(
                &Volume { kept_until: Some(PURGED), ..it.value.clone() },
                it.version,
            )
        })
        .collect()
}
