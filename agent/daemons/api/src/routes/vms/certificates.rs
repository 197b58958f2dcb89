//! The certificates for Secure Boot.

use axum::response::Response;
use trilith_cluster::vms::certificates::requested;
use trilith_cluster::vms::tasks::Goal;

use super::{edit, update};
use crate::call::Call;
use crate::failure::Failure;
use crate::request::Path;

/// Serves `enroll_vm`.
pub(crate) async fn enroll(call: Call, Path(name): Path<String>) -> Result<Response, Failure> {
    edit::settled(&call.api, &name).await;
    update(&call, ("enroll", Goal::Changed), &name, requested).await
}
