//! The certificates for Secure Boot.

use axum::response::Response;
use trilith_cluster::vms::api::{Problem, VmView};
use trilith_cluster::vms::certificates::requested;
use trilith_cluster::vms::tasks::Goal;

use super::{edit, update};
use crate::call::Call;
use crate::failure::Failure;
use crate::request::Path;

/// Add Microsoft's Secure Boot certificates of 2023 to a VM that is off.
///
/// Its boot entries and other certificates stay. A disk that its TPM unlocks needs the recovery key afterwards.
#[utoipa::path(
    post, path = "/v1/vms/{name}/enroll", tag = "vms", operation_id = "enroll_vm",
    params(("name" = String, Path, description = "The name of the VM.")),
    responses(
        (status = 202, description = "The VM. It is `preparing` until this is done.", body = VmView),
        (status = 409, description = "The VM is not off, or has no Secure Boot.", body = Problem, content_type = "application/problem+json"),
    )
)]
pub(crate) async fn enroll(call: Call, Path(name): Path<String>) -> Result<Response, Failure> {
    edit::settled(&call.api, &name).await;
    update(&call, ("enroll", Goal::Changed), &name, requested).await
}
