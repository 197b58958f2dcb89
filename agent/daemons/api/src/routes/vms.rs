//! `/v1/vms`: VMs.

pub(super) mod attach; // volumes of VMs
pub(super) mod certificates; // certificates for Secure Boot
pub(super) mod change; // power, description, restart, removal
pub(super) mod console; // serial consoles and screens
pub(super) mod control; // reset and suspension
pub(crate) mod create; // new VMs
pub(super) mod disk_work; // moves and removes disks
pub(super) mod disks; // the content of disks
pub(crate) mod edit; // waits until a VM is off
pub(super) mod list; // VMs with their states
pub(super) mod moves; // moves to other nodes
pub(super) mod seed; // settings for cloud-init
pub(crate) mod snapshots; // snapshots
pub(super) mod trash; // deleted VMs that can be restored

use axum::Json;
use axum::http::StatusCode;
use axum::http::header::ETAG;
use axum::response::{IntoResponse as _, Response};
use trilith_core::cluster::records::Refusal;
use trilith_core::cluster::vms::Vm;
use trilith_core::cluster::vms::api::VmView;
use trilith_core::cluster::vms::changes::edit::remains;
use trilith_core::cluster::vms::changes::{Cluster, Draft};
use trilith_core::cluster::vms::tasks::Goal;

use crate::call::Call;
use crate::failure::Failure;
use crate::records::Records;

/// Replaces the record of a VM by the one that `edit` makes of it. The task has the action `VERB NAME`.
async fn update<D: Into<Draft>>(
    call: &Call,
    (verb, goal): (&str, Goal),
    name: &str,
    edit: impl Fn(Cluster<'_>, &Vm) -> Result<D, Refusal> + Send + Sync,
) -> Result<Response, Failure> {
    let draft = |records: &Records| {
        let vm = records.vm_named(name)?;
        call.expect(vm)?;
        remains(&vm.value)?;
        Ok(edit(call.api.cluster(records), &vm.value)?.into())
    };
    call.change((&format!("{verb} {name}"), goal), draft).await?.one()
}

/// The answer with one VM.
pub(crate) fn answer(status: StatusCode, vm: VmView) -> Response {
    (status, [(ETAG, format!("\"{}\"", vm.version))], Json(vm)).into_response()
}
