//! Resets, suspends and resumes running VMs.

use axum::response::Response;
use trilith_cluster::vms::api::VmView;
use trilith_cluster::vms::changes::control::{Signal, signalled};
use trilith_cluster::vms::tasks::Goal;

use super::update;
use crate::call::Call;
use crate::failure::Failure;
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
    control(&call, "reset", &name, Signal::Reset).await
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
    control(&call, "suspend", &name, Signal::Suspend).await
}

/// Let a suspended VM continue.
#[utoipa::path(
    post, path = "/v1/vms/{name}/resume", tag = "vms", operation_id = "resume_vm",
    params(("name" = String, Path, description = "The name of the VM.")),
    responses((status = 202, description = "The VM. It is `changing` until this is done.", body = VmView))
)]
pub(crate) async fn resume(call: Call, Path(name): Path<String>) -> Result<Response, Failure> {
    control(&call, "resume", &name, Signal::Resume).await
}

async fn control(call: &Call, verb: &str, name: &str, signal: Signal) -> Result<Response, Failure> {
    update(call, (verb, Goal::Controlled), name, |_, vm| signalled(vm, signal)).await
}
