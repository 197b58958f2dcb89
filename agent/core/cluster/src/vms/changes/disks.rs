//! Requests for single disks of a VM ([`crate::vms::disks`]).

use serde::{Deserialize, Serialize};
use trilith_protocol::volumes::snapshots::{Snapshot, target};
use trilith_types::names::{TaskId, VolumeId, VolumeName};
use trilith_types::vms::volumes::POOL;
use trilith_types::vms::{Disk, Power, Spec, is_default};
use utoipa::ToSchema;

use super::volumes::is_free;
use super::{Cluster, Draft, edit};
use crate::records::format::FORMAT;
use crate::records::{self, Refusal, Transaction};
use crate::vms::Vm;
use crate::vms::api::check;
use crate::vms::disks::{self, Stage, Work};
use crate::vms::snapshots::{self, Action};
use crate::vms::volume::Volume;

/// A request to move a disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MoveDisk {
    /// The new pool of its data.
    pub pool: String,
}

/// A request to turn a disk into a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DetachDisk {
    /// The name of the new volume.
    #[schema(value_type = String)]
    pub volume: VolumeName,
}

/// The place to which a disk goes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fate {
    /// This pool.
    Pool(String),
    /// A new volume with this name.
    Volume(VolumeName),
    /// The trash of volumes, for this number of seconds.
    Trash(u32),
}

/// A request for one disk.
#[derive(Debug, Clone, Copy)]
pub struct DiskRequest<'a> {
    /// The number of the disk, from 1.
    pub disk: usize,
    /// The place to which it goes.
    pub fate: &'a Fate,
    /// The ID of the task.
    pub task: &'a TaskId,
    /// The ID for a new volume.
    pub id: &'a VolumeId,
    /// The creator of the request, and the present time.
    pub by: (&'a str, u64),
}

impl Fate {
    /// The action of its task. `disk` counts from 1.
    pub fn action(&self, vm: &str, disk: usize) -> String {
        match self {
            Self::Pool(pool) => format!("move disk {disk} of {vm} to {pool}"),
            Self::Volume(name) => format!("detach disk {disk} of {vm} as {name}"),
            Self::Trash(_) => format!("remove disk {disk} of {vm}"),
        }
    }
}

/// The record of a VM with a new operation. `all`: its snapshots in Ceph, which were read after the record.
pub fn requested(
    cluster: Cluster<'_>,
    vm: &Vm,
    asked: DiskRequest<'_>,
    all: &[Snapshot],
) -> Result<Draft, Refusal> {
    let records = cluster.records;
    let found = vm.spec.numbered_disks().find(|(number, _)| number + 1 == asked.disk);
    let (number, disk) = found.ok_or_else(|| Refusal::missing("disk", &asked.disk.to_string()))?;
    if let Some(reason) = obstacle(records, vm, all) {
        return Err(Refusal::Conflict(reason));
    }
    let used = vm.spec.disks.iter().chain(vm.disk_work.as_ref().map(|it| &it.to));
    let copy = used.map(|it| it.copy).max().unwrap_or_default().checked_add(1);
    let copy = copy.ok_or_else(|| Refusal::conflict("the disks have moved too often"))?;
    let (mut next, mut to) = (vm.clone(), Disk { copy, ..disk.clone() });
    let stage = if let Fate::Pool(pool) = asked.fate {
        to.pool = (pool != POOL).then(|| pool.clone());
        first_stage(vm, disk, pool)?
    } else {
        edit::unprotected(vm)?;
        edit::resting(records, vm.name.as_str())?;
        next.spec = without(&vm.spec, number);
        cluster.check(|known| check::change(&next.spec, &next.spec, known))?;
        Stage::Release(Box::new(volume(records, vm, disk, asked)?))
    };
    let (task, from, start) = (asked.task.clone(), disk.volume(&vm.id, number), vm.place.starts);
    let (failed, problem) = (None, None);
    let work = Work { task, number, from, to, start, stage, percent: 0, failed, problem };
    // The controller may not have stored the result of the last operation yet.
    let last = next.disk_work.replace(Box::new(work));
    let last = last.and_then(|it| records.tasks.get(it.task.as_str()));
    let also = last.map(|it| records.put(&it.value.advanced(|_| Some(vm), cluster.nodes())));
    Ok(Draft { vms: vec![next], also: also.unwrap_or_default() })
}

/// Why no disk of a VM can move or leave now.
fn obstacle(records: &records::Snapshot, vm: &Vm, all: &[Snapshot]) -> Option<String> {
    let name = &vm.name;
    if vm.replicated.is_some() || records.replicas.contains_key(vm.id.as_str()) {
        return Some(format!("{name} is replicated: run `trilith replica remove {name}` first"));
    }
    let lasting = all.iter().map(|it| it.name.as_str()).find(|it| target(it).is_none());
    if let Some(first) = lasting.filter(|_| vm.temporary.is_empty()) {
        return Some(format!(
            "{name} has snapshots, which need its present disks: delete each, as with `trilith vm delete-snapshot {name} {first}`"
        ));
    }
    let mut origins = records.vms.values().filter_map(|it| it.value.origin.as_ref());
    if !all.is_empty() || !vm.temporary.is_empty() || origins.any(|it| it.vm == vm.id) {
        return Some(format!("a backup or a copy reads the disks of {name}: try again afterwards"));
    }
    vm.disks_are_busy().or_else(|| snapshots::refusal(vm, Action::Delete))
}

fn first_stage(vm: &Vm, disk: &Disk, pool: &str) -> Result<Stage, Refusal> {
    if disk.pool() == pool {
        return Err(Refusal::conflict(format!("the disk is in the pool {pool} already")));
    }
    if vm.is_off() {
        return Ok(Stage::Copy);
    }
    edit::stays(vm)?;
    if vm.place.start.is_none() || vm.power != Power::On || !is_default(&vm.targets) {
        let reason = format!("{} starts, stops or moves: try again afterwards", vm.name);
        return Err(Refusal::Conflict(reason));
    }
    Ok(Stage::Prepare)
}

/// A description without a disk. The others keep their numbers.
fn without(spec: &Spec, removed: usize) -> Spec {
    let others = spec.numbered_disks().filter(|(number, _)| *number != removed);
    let kept = others.map(|(number, disk)| {
        let number = if number > removed { u8::try_from(number).ok() } else { disk.number };
        Disk { number, ..disk.clone() }
    });
    let mut next = Spec { disks: kept.collect(), ..spec.clone() };
    let boot_disks = spec.boot_disks();
    if boot_disks.contains(&removed) {
        let others = boot_disks.into_iter().filter(|it| *it != removed);
        next.hardware.boot_from(&others.filter_map(|it| it.try_into().ok()).collect::<Vec<_>>());
    }
    next
}

/// The volume that a disk becomes.
fn volume(
    records: &records::Snapshot,
    vm: &Vm,
    disk: &Disk,
    asked: DiskRequest<'_>,
) -> Result<Volume, Refusal> {
    let (creator, created) = asked.by;
    let name = if let Fate::Volume(name) = asked.fate {
        is_free(records, name)?;
        name.clone()
    } else {
        free_name(records, &format!("{:.24}-disk{}", vm.name.as_str(), asked.disk))?
    };
    let keep = if let Fate::Trash(seconds) = asked.fate { Some(*seconds) } else { None };
    Ok(Volume {
        format: FORMAT,
        id: asked.id.clone(),
        name,
        size: disk.size,
        pool: disk.pool().to_owned(),
        complete: true,
        created,
        creator: creator.to_owned(),
        kept_until: keep.map(|it| created + u64::from(it)),
        problem: None,
        file: None,
    })
}

fn free_name(records: &records::Snapshot, wanted: &str) -> Result<VolumeName, Refusal> {
    let others = (2..10_000).map(|number| format!("{wanted:.31}-{number}"));
    let all = std::iter::once(wanted.to_owned()).chain(others);
    all.filter_map(|it| VolumeName::try_from(it).ok())
        .find(|it| is_free(records, it).is_ok())
        .ok_or_else(|| Refusal::conflict(format!("too many volumes are named like {wanted}")))
}

/// The changes after the controller has carried out the [`disks::commands`] of a VM.
pub fn completed(records: &records::Snapshot, vm: &Vm) -> Result<Transaction, Refusal> {
    let changes = records.put(&disks::done(vm));
    let Some(mut volume) = vm.released_disk().cloned() else { return Ok(changes) };
    // A request at the same moment can have taken the name.
    if records.volumes.contains_key(volume.name.as_str()) {
        volume.name = free_name(records, volume.name.as_str())?;
    }
    Ok(changes.and(Transaction::create(&volume)))
}

/// Refuses other disks for a VM while one of them moves or leaves.
pub(super) fn undisturbed(records: &records::Snapshot, new: &Vm) -> Result<(), Refusal> {
    let old = records.vm(&new.id).map(|it| &it.value).filter(|it| it.spec.disks != new.spec.disks);
    old.and_then(Vm::disks_are_busy).map_or(Ok(()), |reason| Err(Refusal::Conflict(reason)))
}
