//! Creates VMs: chooses their nodes, and reserves their names.

use std::collections::BTreeSet;

use super::edit::resting;
use super::{Cluster, Draft, places};
use crate::cluster::records::{Key, Refusal, Snapshot};
use crate::cluster::vms::api::{CreateVms, Fault, check};
use crate::cluster::vms::{Origin, Vm};
use crate::types::names::{VmId, VmName};

/// The action of the task.
pub fn action(names: &[VmName]) -> String {
    match names {
        [] => "create".to_owned(),
        [one] => format!("create {one}"),
        [first, .., last] => format!("create {} VMs, {first} to {last}", names.len()),
    }
}

/// Checks the request and chooses nodes for all VMs.
pub fn draft(
    cluster: Cluster<'_>,
    request: &CreateVms,
    ids: &[VmId],
    (creator, now): (&str, u64),
) -> Result<Draft, Refusal> {
    let records = cluster.records;
    let origin = request.from.as_ref().map(|name| resting(records, name.as_str())).transpose()?;
    cluster.check(|known| check::create(request, origin.map(|vm| &vm.value.spec), known))?;
    check_names(request, records)?;
    let nodes = places::choose(cluster, (&request.spec, ids.len()), &places::vms(records))?;
    let vms = request.names.iter().zip(ids).zip(nodes).map(|((name, id), node)| Vm {
        power: request.power,
        created: now,
        keys: if request.spec.has_ports() { request.seed.ssh_keys.clone() } else { Vec::new() },
        creator: creator.to_owned(),
        origin: origin
            .map(|vm| Origin { vm: vm.value.id.clone(), disks: vm.value.spec.disks.len() }),
        ..Vm::new(id.clone(), name.clone(), request.spec.clone(), node)
    });
    let vms: Vec<Vm> = vms.collect();
    places::keep_reserve(cluster, &vms)?;
    let images = request.spec.images().filter_map(|name| records.images.get(name));
    let mut also = places::chosen(records);
    also.extend(images.map(|image| Key::of(&image.value).check(image.version)));
    also.extend(origin.map(|vm| Key::of(&vm.value).check(vm.version)));
    also.extend(vms.iter().map(|vm| Key::vm_name(&vm.name).put(&vm.id, None)));
    Ok(Draft { vms, also })
}

/// Refuses names that are in use.
fn check_names(request: &CreateVms, records: &Snapshot) -> Result<(), Refusal> {
    let used: BTreeSet<_> = records.vms.values().map(|vm| &vm.value.name).collect();
    let taken = request.names.iter().enumerate().filter(|(_, name)| used.contains(name));
    let faults: Vec<Fault> = taken
        .map(|(at, name)| {
            Fault::new(format!("/names/{at}"), format!("there is a VM {name} already"))
        })
        .collect();
    if faults.is_empty() { Ok(()) } else { Err(Refusal::Taken(faults)) }
}
