//! The restore of a VM in place. It keeps its ID, and so its addresses, its UUID and its series of backups.
//!
//! The data goes into new volumes, so a failure changes nothing. Then one transaction writes the records of the VM and of its
//! former disks in the trash, and the [`Swap`] that renames the volumes. Any coordinator can complete that. Until then,
//! neither record can change.

use trilith_types::backups::DAY;
use trilith_types::names::VmId;
use trilith_types::vms::{Power, volumes};

use super::own;
use super::restore::placed;
use crate::backups::jobs::Purpose;
use crate::backups::restore::Restore;
pub use crate::records::stored::backups::Swap;
use crate::records::{Key, Refusal, Snapshot, Transaction, format};
use crate::vms::changes::{Cluster, Draft, edit, places};
use crate::vms::volume::Volume;
use crate::vms::{Vm, Volumes};

/// The seconds for which the former disks stay in the trash.
const KEPT: u64 = 7 * DAY;

/// Makes a plan write beside the present disks, into those of the VM `spare`, which never gets a record.
pub(super) fn divert(records: &Snapshot, plan: &mut Restore, spare: &VmId) -> Result<(), Refusal> {
    let Some(vm) = &mut plan.vm else { return Ok(()) };
    let old = present(records, vm)?;
    (vm.name, vm.created, vm.creator) = (old.name.clone(), old.created, old.creator.clone());
    for it in plan.parts.iter_mut().filter(|it| !it.part.starts_with(volumes::SEPARATE)) {
        it.volume = volumes::part(spare, &it.part);
    }
    Ok(())
}

/// The VM that a restored one replaces, if its disks are at rest.
pub fn present<'a>(records: &'a Snapshot, new: &Vm) -> Result<&'a Vm, Refusal> {
    let gone = || {
        Refusal::conflict(format!(
            "the VM of this backup of {} does not exist any more: restore it without `--replace`",
            new.name
        ))
    };
    let name = records.vms.get(&new.id).ok_or_else(gone)?.value.name.as_str();
    let vm = &edit::resting(records, name)?.value;
    edit::unprotected(vm)?;
    let mut origins = records.vms.values().filter_map(|it| it.value.origin.as_ref());
    if vm.queued_snapshot().is_some() || origins.any(|it| it.vm == vm.id) {
        return Err(Refusal::conflict(format!("the disks of {name} are in use: try again later")));
    }
    if records.replicas.contains_key(vm.id.as_str()) {
        return Err(Refusal::conflict(format!(
            "{name} is replicated: run `trilith replica remove {name}` first, or restore a copy with `--as NAME`"
        )));
    }
    Ok(vm)
}

/// Checks a restored VM like a new one in a cluster without the present one, and chooses its node.
pub(super) fn checked(cluster: Cluster<'_>, new: &Vm) -> Result<Vm, Refusal> {
    let (old, mut without) = (present(cluster.records, new)?, cluster.records.clone());
    without.vms.remove(&old.id);
    let mut vm = placed(
        Cluster { records: &without, ..cluster },
        &Vm { name: old.name.clone(), ..new.clone() },
    )?;
    vm.place.starts = old.place.starts;
    vm.spec.keep_file_of(Some(&old.spec));
    Ok(vm)
}

/// Writes the records and the swap, once all data is there. `names`: the volumes of the present VM in Ceph.
pub fn begin(
    cluster: Cluster<'_>,
    (id, plan): (&str, &Restore),
    names: &[String],
    (random, now): (&dyn Fn() -> String, u64),
) -> Result<Draft, Refusal> {
    let (records, mut job) = (cluster.records, own(cluster, id)?);
    let new = plan.vm.as_ref().filter(|_| !job.is_cancelled);
    let new = new.ok_or_else(|| Refusal::conflict("it was cancelled"))?;
    let (old, mut vm) = (present(records, new)?, checked(cluster, new)?);
    // The controller must not touch the volumes yet.
    (vm.power, vm.volumes, vm.spec.snapshots) = (Power::Off, Volumes::Ready, None);
    // It keeps its room for the start after the swap.
    vm.spec.release_memory &= new.power != Power::On;
    let former = former(old, random().try_into()?, now + KEPT);
    let leave = |it: &String| {
        Some((it.clone(), volumes::part(&former.id, it.strip_prefix(&volumes::all(&old.id))?)))
    };
    let leaving = names.iter().filter_map(leave).collect();
    let mut swap = Swap { former: former.id.clone(), leaving, arriving: Vec::new() };
    let mut also = Transaction::create(&former).and(places::chosen(records));
    let find = |name: &str| {
        let mut all = records.volumes.values().map(|it| &it.value);
        all.find(|it| volumes::separate(&it.id) == name && it.kept_until.is_none())
    };
    for it in &plan.parts {
        if it.part.starts_with(volumes::SEPARATE) {
            let restored = find(&it.volume)
                .ok_or_else(|| Refusal::conflict("one of its new volumes was deleted"))?;
            let Some(kept) = find(&it.part).filter(|it| old.has(&it.id)) else {
                also.push(records.put(&Volume { complete: true, ..restored.clone() }));
                continue;
            };
            // The volume keeps its ID and its name, by which the OS finds it. Its former content gets the reserved name.
            let Volume { name, size, pool, .. } = restored.clone();
            let (id, kept_until) = (random().try_into()?, former.kept_until);
            let trashed = Volume { id, name, kept_until, file: None, ..kept.clone() };
            swap.leaving.push((it.part.clone(), volumes::separate(&trashed.id)));
            also.extend(
                [trashed, Volume { size, pool, ..kept.clone() }].map(|it| records.put(&it)),
            );
            for attached in vm.attached.iter_mut().filter(|it| it.id == restored.id) {
                (attached.id, attached.name) = (kept.id.clone(), kept.name.clone());
            }
        }
        swap.arriving.push((it.volume.clone(), volumes::part(&vm.id, &it.part)));
    }
    job.purpose = Purpose::Replacement(Some(swap));
    Ok(Draft { vms: vec![vm], also: also.and(records.put(&job)) })
}

/// The record for the former disks of a VM. The addresses stay with the VM, so it has no network cards.
fn former(old: &Vm, id: VmId, until: u64) -> Vm {
    let mut vm = Vm::new(id, old.name.clone(), old.spec.clone(), old.place.node);
    (vm.power, vm.volumes, vm.kept_until) = (Power::Off, Volumes::Deleted, Some(until));
    (vm.created, vm.creator) = (old.created, old.creator.clone());
    vm.confined = old.confined;
    vm.spec.nics.clear();
    vm.spec.disown_share();
    vm.spec.disown_file();
    vm.spec.hardware.netboot = None;
    Vm { format: format::least(&vm), ..vm }
}

/// Ends the job after the swap, and lets the VM start.
pub fn complete(cluster: Cluster<'_>, id: &str, now: u64) -> Result<Transaction, Refusal> {
    let (records, mut job) = (cluster.records, own(cluster, id)?);
    let released = job.restores().and_then(|new| {
        let mut vm = records.vms.get(&new.id)?.value.clone();
        (vm.power, vm.volumes) = (new.power, Volumes::Wanted);
        vm.spec.snapshots.clone_from(&new.spec.snapshots);
        vm.spec.release_memory = new.spec.release_memory;
        crate::vms::changes::revision::settle(&mut vm.spec);
        let freezes = records.delete(&Key::freezes(vm.id.as_str()));
        Some(records.put(&Vm { format: format::least(&vm), ..vm }).and(freezes))
    });
    job.is_cancelled = false;
    job.finish(now);
    Ok(released.unwrap_or_default().and(records.put(&job)))
}
