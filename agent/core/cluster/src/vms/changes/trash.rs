//! Deleted VMs keep their disks and snapshots for a time, but neither their names nor their memory.

use trilith_types::names::VmName;
use trilith_types::vms::Power;

use super::{Cluster, Draft, edit, places};
use crate::records::{Refusal, Snapshot};
use crate::vms::decision::History;
use crate::vms::{PURGED, Vm, Volumes};

/// Moves a VM to the trash, where it stays until this time.
pub fn deleted(vm: &Vm, until: u64) -> Draft {
    let next = Vm { volumes: Volumes::Deleted, kept_until: Some(until), ..vm.clone() };
    Draft { vms: vec![next], also: edit::free_name(vm) }
}

/// Takes a VM out of the trash, perhaps with another name.
pub fn restored(cluster: Cluster<'_>, id: &str, name: Option<&VmName>) -> Result<Draft, Refusal> {
    let records = cluster.records;
    let mut vm = find(records, id)?.clone();
    if vm.kept_until.take() == Some(PURGED) {
        return Err(Refusal::conflict(format!("the disks of {} are being removed", vm.name)));
    }
    vm.name = name.cloned().unwrap_or(vm.name);
    // It may have been deleted before all its disks existed.
    (vm.volumes, vm.power) = (Volumes::Wanted, Power::Off);
    (vm.history, vm.moving) = (History::default(), None);
    vm.spec.iso.take_if(|image| !records.images.contains_key(image));
    vm.spec.hardware.second_iso.take_if(|image| !records.images.contains_key(image));
    vm.spec.placement.nodes.retain(|node| cluster.names.values().any(|name| name == node));
    vm.place.node = edit::place(cluster, &vm, &vm.spec)?;
    let also = edit::take_name(records, &vm)?.and(places::chosen(records));
    let vms = vec![vm];
    places::keep_reserve(cluster, &vms)?;
    Ok(Draft { vms, also })
}

/// The record with which the controller removes a VM in the trash for good.
pub fn purged(records: &Snapshot, id: &str) -> Result<Vm, Refusal> {
    Ok(Vm { kept_until: Some(PURGED), ..find(records, id)?.clone() })
}

fn find<'a>(records: &'a Snapshot, id: &str) -> Result<&'a Vm, Refusal> {
    let found = records.trash.values().find(|vm| vm.value.id.as_str() == id);
    found.map(|vm| &vm.value).ok_or_else(|| Refusal::missing("deleted VM", id))
}
