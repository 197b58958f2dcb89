//! Resets, suspends and resumes running VMs.

use axum::response::Response;
use trilith_core::cluster::vms::Vm;
use trilith_core::cluster::vms::api::VmView;
use trilith_core::cluster::vms::tasks::Goal;
use trilith_core::types::vms::Power;
use trilith_core::types::vms::live::Control;

use super::update;
use crate::call::Call;
use crate::failure::Failure;
use crate::records::Records;
use crate::request::Path;

/// Reset a VM.
///
/// This is like the reset button of a server: data that the OS has not written yet are lost.
#[utoipa::path(
    post, path = "/v1/vms/{name}/reset", tag = "vms", operation_id = "reset_vm",
    params(("name" = String, Path, description = "The name of the VM.")),
    responses((status = 202, description = "The VM. It is `changing` until this is done.", body = VmView))
)]
pub(crate) async fn reset(call: Call, Path(name): Path<String>) -> Result<Response, Failure> {
    control(&call, "reset", &name, |control| control.resets += 1).await
}

/// Suspend a VM.
///
/// Its CPUs stand still, and its memory stays on its node.
#[utoipa::path(
    post, path = "/v1/vms/{name}/suspend", tag = "vms", operation_id = "suspend_vm",
    params(("name" = String, Path, description = "The name of the VM.")),
    responses((status = 202, description = "The VM. It is `changing` until this is done.", body = VmView))
)]
pub(crate) async fn suspend(call: Call, Path(name): Path<String>) -> Result<Response, Failure> {
    control(&call, "suspend", &name, |control| control.suspended = true).await
}

/// Let a suspended VM continue.
#[utoipa::path(
    post, path = "/v1/vms/{name}/resume", tag = "vms", operation_id = "resume_vm",
    params(("name" = String, Path, description = "The name of the VM.")),
    responses((status = 202, description = "The VM. It is `changing` until this is done.", body = VmView))
)]
pub(crate) async fn resume(call: Call, Path(name): Path<String>) -> Result<Response, Failure> {
    control(&call, "resume", &name, |control| control.suspended = false).await
}

async fn control(
    call: &Call,
    verb: &str,
    name: &str,
    change: fn(&mut Control),
) -> Result<Response, Failure> {
    let edit = |_: &Records, vm: &Vm| {
        if vm.place.start.is_none() || vm.power != Power::On {
            return Err(Failure::conflict(format!(
                "{name} does not run: `trilith vm start {name}` starts it"
            )));
        }
        let mut next = vm.clone();
        change(&mut next.control);
        Ok(next)
    };
    update(call, (verb, Goal::Controlled), name, edit).await
}
