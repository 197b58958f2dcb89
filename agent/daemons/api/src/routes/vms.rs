//! `/v1/vms`: VMs.

pub(super) mod attach; // volumes of VMs
pub(super) mod change; // power, description, restart, removal
pub(super) mod console; // serial consoles and screens
pub(super) mod control; // reset and suspension
pub(crate) mod create; // new VMs
pub(super) mod disks; // the content of disks
pub(crate) mod edit; // changes of descriptions and names
pub(super) mod list; // VMs with their states
pub(super) mod moves; // moves to other nodes
pub(crate) mod snapshots; // snapshots
pub(super) mod trash; // deleted VMs that can be restored

use axum::Json;
use axum::http::StatusCode;
use axum::http::header::ETAG;
use axum::response::{IntoResponse as _, Response};
use trilith_core::cluster::vms::api::VmView;
use trilith_core::cluster::vms::tasks::Goal;
use trilith_core::cluster::vms::{Vm, Volumes};
use trilith_zookeeper::Versioned;

use crate::call::{Call, Draft};
use crate::failure::Failure;
use crate::records::Records;

/// Finds a VM by its name.
pub(super) fn find<'a>(records: &'a Records, name: &str) -> Result<&'a Versioned<Vm>, Failure> {
    let found = records.vms.values().find(|vm| vm.value.name.as_str() == name);
    found.ok_or_else(|| Failure::missing("VM", name))
}

/// Finds a VM whose disks can be copied: it is off, and they do not change.
pub(super) fn resting<'a>(records: &'a Records, name: &str) -> Result<&'a Versioned<Vm>, Failure> {
    let vm = find(records, name)?;
    if !vm.value.is_off() {
        return Err(Failure::conflict(format!(
            "{name} is not off: stop it with `trilith vm stop {name}`"
        )));
    }
    if vm.value.volumes != Volumes::Ready || vm.value.rolls_back() {
        return Err(Failure::conflict(format!(
            "the disks of {name} are changing: try again later"
        )));
    }
    Ok(vm)
}

/// Refuses new hardware for a VM that moves.
pub(super) fn stays(vm: &Vm) -> Result<(), Failure> {
    if vm.open_move().is_none() {
        return Ok(());
    }
    Err(Failure::conflict(format!("{} moves to another node: try again afterwards", vm.name)))
}

/// Replaces the record of a VM by the one that `edit` makes of it. The task has the action `VERB NAME`.
async fn update<D: Into<Draft>>(
    call: &Call,
    (verb, goal): (&str, Goal),
    name: &str,
    edit: impl Fn(&Records, &Vm) -> Result<D, Failure> + Send + Sync,
) -> Result<Response, Failure> {
    let draft = |records: &Records| {
        let vm = find(records, name)?;
        call.expect(vm)?;
        if vm.value.volumes == Volumes::Deleted {
            return Err(Failure::conflict(format!("{name} is being deleted")));
        }
        Ok(edit(records, &vm.value)?.into())
    };
    call.change((&format!("{verb} {name}"), goal), draft).await?.one()
}

/// The answer with one VM.
pub(crate) fn answer(status: StatusCode, vm: VmView) -> Response {
    (status, [(ETAG, format!("\"{}\"", vm.version))], Json(vm)).into_response()
}
