//! `/v1/vms/NAME/seed`: the settings of a VM for cloud-init.

use axum::response::Response;
use trilith_core::cluster::vms::api::{Problem, VmView};
use trilith_core::cluster::vms::changes::Draft;
use trilith_core::cluster::vms::seed::change::ChangeSeed;
use trilith_core::cluster::vms::tasks::Goal;

use crate::call::Call;
use crate::failure::Failure;
use crate::records::Records;
use crate::request::{Path, Strict};

/// Change the SSH keys, the user data or the network configuration of a VM.
///
/// At the next boot, cloud-init sets the VM up again, and also runs its user data again. The SSH host keys stay.
#[utoipa::path(
    patch, path = "/v1/vms/{name}/seed", tag = "vms", operation_id = "change_seed",
    params(("name" = String, Path, description = "The name of the VM.")),
    request_body = ChangeSeed,
    responses(
        (status = 202, description = "The VM.", body = VmView),
        (status = 409, description = "The VM has no disk for cloud-init.", body = Problem, content_type = "application/problem+json"),
    )
)]
pub(crate) async fn change(
    call: Call,
    Path(name): Path<String>,
    Strict(request): Strict<ChangeSeed>,
) -> Result<Response, Failure> {
    let (records, action) = (call.records()?, format!("change the seed of {name}"));
    if let Some(earlier) = call.earlier(&records, &action)? {
        return earlier.one();
    }
    let found = records.vm_named(&name)?;
    call.expect(found)?;
    let vm = &found.value;
    // The volume changes first, so the rules for the record are checked before. A repeated request completes both.
    drop(call.api.cluster(&records).replace(&mut [request.record(vm)?])?);
    crate::seed::change(vm, &request, call.plan).await?;
    let draft = |records: &Records| -> Result<Draft, Failure> {
        let present = records.vm(&vm.id).ok_or_else(|| Failure::missing("VM", &name))?;
        Ok(request.record(&present.value)?.into())
    };
    call.change((&action, Goal::Changed), draft).await?.one()
}
