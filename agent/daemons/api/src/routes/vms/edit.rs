//! Changes of VMs that exist: another description, another name.

use std::collections::BTreeMap;
use std::slice;
use std::time::Duration;

use trilith_core::cluster::vms::api::ViewState;
use trilith_core::cluster::vms::api::check::{self};
use trilith_core::cluster::vms::format::THIRD;
use trilith_core::cluster::vms::placement::overhead::growth;
use trilith_core::cluster::vms::{Vm, Volumes, placement};
use trilith_core::types::names::{NodeId, VmId, VmName, size};
use trilith_core::types::vms::{Placement, Spec};
use trilith_zookeeper::Change;

use super::create::choose;
use super::{find, stays};
use crate::api::Api;
use crate::call::Draft;
use crate::failure::Failure;
use crate::places;
use crate::records::{Records, State, path};

/// The longest wait until the controller has noted the end of a VM.
const NOTED: Duration = Duration::from_secs(10);

/// A changed record, with the other changes in its transaction.
pub(super) struct Edited {
    pub(super) vm: Vm,
    pub(super) also: Vec<Change>,
}

impl From<Vm> for Edited {
    fn from(vm: Vm) -> Self {
        Self { vm, also: Vec::new() }
    }
}

impl From<Edited> for Draft {
    fn from(Edited { vm, also }: Edited) -> Self {
        Self { vms: vec![vm], also }
    }
}

/// Waits a moment if the node of a VM has reported that it is off, and its record does not say so yet.
pub(crate) async fn settled(api: &Api, name: &str) {
    let is_settled = |state: &State| {
        let Ok(records) = state else { return true };
        let is_off = |vm| api.view(records, vm).state == ViewState::Off;
        find(records, name).map_or(true, |vm| vm.value.is_off() || !is_off(vm))
    };
    api.records.wait(NOTED, is_settled).await;
}

/// Replaces the description of a VM. If it is off and needs more room, or other nodes, it gets a new place.
pub(super) fn describe(
    api: &Api,
    records: &Records,
    edited: &mut Edited,
    spec: &Spec,
) -> Result<(), Failure> {
    let Edited { vm, also } = edited;
    api.check(records, |known| check::change(&vm.spec, spec, known))?;
    let has_same_rules = (&vm.spec.placement, &vm.spec.devices) == (&spec.placement, &spec.devices)
        && vm.spec.functions().eq(spec.functions());
    // A VM may shrink even on a node that is too full afterwards.
    let fits = has_same_rules && spec.cpus <= vm.spec.cpus && growth(vm, spec) == 0;
    let differs = !vm.spec.has_hardware_of(spec) || check::needs_stop(&vm.spec, spec).is_some();
    if vm.place.start.is_some() && differs {
        check_running(api, records, vm, spec)?;
        vm.control.changes += 1;
    } else if vm.place.start.is_none() && !fits {
        vm.place.node = place(api, records, vm, spec)?;
    }
    if (&vm.spec.disks, vm.spec.firmware, vm.spec.tpm) != (&spec.disks, spec.firmware, spec.tpm) {
        // The controller creates the volumes that are missing, and extends the others.
        (vm.volumes, vm.history.failures) = (Volumes::Wanted, 0);
    }
    also.push(places::chosen(api, records));
    vm.spec = spec.clone();
    places::keep_reserve(api, records, slice::from_ref(vm))
}

/// Refuses new hardware that a VM cannot get while it runs.
fn check_running(api: &Api, records: &Records, vm: &Vm, spec: &Spec) -> Result<(), Failure> {
    let name = &vm.name;
    if let Some(part) = check::needs_stop(&vm.spec, spec) {
        let reason =
            format!("{name} must be off to get {part}: stop it with `trilith vm stop {name}`");
        return Err(Failure::conflict(reason));
    }
    if vm.spec.cpus != spec.cpus || vm.spec.networks().ne(spec.networks()) {
        api.require(records, THIRD)?;
    }
    stays(vm)?;
    let room =
        placement::room_to_grow(vm, spec, &places::nodes(api, records), &places::vms(records));
    let room = room.map_err(|why| Failure::conflict(format!("{name} cannot change now: {why}")))?;
    if growth(vm, spec) > room {
        return Err(Failure::conflict(format!(
            "the node of {name} has only {} of memory free: move it with `trilith vm move {name}`, or stop it",
            size(room)
        )));
    }
    Ok(())
}

/// Chooses the node of a VM that is off: the present one if it fits.
pub(super) fn place(api: &Api, records: &Records, vm: &Vm, spec: &Spec) -> Result<NodeId, Failure> {
    let others = records.vms.iter().filter(|(id, _)| **id != vm.id);
    let others: BTreeMap<VmId, Vm> =
        others.map(|(id, other)| (id.clone(), other.value.clone())).collect();
    let nodes = &spec.placement.nodes;
    let present = api.settings.nodes.get(&vm.place.node).map(|node| &node.name);
    if let Some(present) = present.filter(|name| nodes.is_empty() || nodes.contains(name)) {
        let placement = Placement { nodes: vec![present.clone()], ..spec.placement.clone() };
        let here = Spec { placement, ..spec.clone() };
        if choose((&here, 1), &others, records, api).is_ok() {
            return Ok(vm.place.node);
        }
    }
    let chosen = choose((spec, 1), &others, records, api)?;
    Ok(chosen.first().copied().unwrap_or(vm.place.node))
}

/// Renames a VM. libvirt permits each name once on a node, so the VM must be off.
pub(super) fn rename(
    api: &Api,
    records: &Records,
    edited: &mut Edited,
    name: &VmName,
) -> Result<(), Failure> {
    let Edited { vm, also } = edited;
    if vm.name == *name {
        return Ok(());
    }
    if !vm.is_off() {
        let reason = format!("{0} is not off: stop it with `trilith vm stop {0}`", vm.name);
        return Err(Failure::conflict(reason));
    }
    also.push(free_name(vm));
    vm.name = name.clone();
    also.push(take_name(api, records, vm)?);
    Ok(())
}

/// The change that frees the name of a VM. The entry of a name is never replaced, so its version is 0.
pub(super) fn free_name(vm: &Vm) -> Change {
    Change::Delete { path: path("names", &vm.name), version: 0 }
}

/// The change that reserves the name of a VM.
pub(super) fn take_name(api: &Api, records: &Records, vm: &Vm) -> Result<Change, Failure> {
    if find(records, vm.name.as_str()).is_ok() {
        return Err(Failure::conflict(format!(
            "there is a VM {} already: choose another name",
            vm.name
        )));
    }
    Ok(api.put(path("names", &vm.name), &vm.id, None))
}
