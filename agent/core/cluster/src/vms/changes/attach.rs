//! Attaches volumes to VMs, and detaches them.

use super::edit::stays;
use super::{Draft, volumes};
use crate::records::{Refusal, Snapshot, Transaction};
use crate::vms::api::check::MOST_DEVICES;
use crate::vms::{Vm, volume};

/// The record of a VM with the volume of this name.
pub fn attached(records: &Snapshot, vm: &Vm, name: &str) -> Result<Draft, Refusal> {
    let found = volumes::ready(records, name)?;
    if !vm.has(&found.value.id) {
        volumes::unused(records, &found.value)?;
    }
    stays(vm)?;
    let full = || {
        Refusal::conflict(format!("{} has {MOST_DEVICES} volumes, and can have no more", vm.name))
    };
    let vms = vec![volume::attached(vm, &found.value).ok_or_else(full)?];
    // Of two requests for the same volume, only one can replace this version of its record.
    Ok(Draft { vms, also: Transaction::replace(&found.value, found.version) })
}

/// The record of a VM that loses the volume of this name.
pub fn detached(vm: &Vm, name: &str) -> Result<Vm, Refusal> {
    let found = vm.attached.iter().find(|it| it.name.as_str() == name);
    let found = found.ok_or_else(|| Refusal::missing("attached volume", name))?;
    stays(vm).map(|()| volume::detached(vm, &found.id))
}
