//! Resets, suspends and resumes running VMs.

use axum::response::Response;
use trilith_cluster::vms::changes::control::{Signal, signalled};
use trilith_cluster::vms::tasks::Goal;

use super::update;
use crate::call::Call;
use crate::failure::Failure;
use crate::request::Path;

/// Serves `reset_vm`.
pub(crate) async fn reset(call: Call, Path(name): Path<String>) -> Result<Response, Failure> {
    control(&call, "reset", &name, Signal::Reset).await
}

/// Serves `suspend_vm`.
pub(crate) async fn suspend(call: Call, Path(name): Path<String>) -> Result<Response, Failure> {
    control(&call, "suspend", &name, Signal::Suspend).await
}

/// Serves `resume_vm`.
pub(crate) async fn resume(call: Call, Path(name): Path<String>) -> Result<Response, Failure> {
    control(&call, "resume", &name, Signal::Resume).await
}

async fn control(call: &Call, verb: &str, name: &str, signal: Signal) -> Result<Response, Failure> {
    update(call, (verb, Goal::Controlled), name, |_, vm| signalled(vm, signal)).await
}
