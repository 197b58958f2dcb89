//! Changes the record of a VM. The controller and the agents carry the change out.

use axum::response::Response;
use trilith_core::cluster::access::routes::least;
use trilith_core::cluster::vms::api::{ChangeVm, Fault, Problem, RestartVm, VmView};
use trilith_core::cluster::vms::tasks::Goal;
use trilith_core::cluster::vms::{Vm, Volumes, stops};
use trilith_core::types::vms::Power;

use super::edit::{self, Edited};
use super::moves::check_start;
use super::update;
use crate::call::Call;
use crate::failure::Failure;
use crate::records::Records;
use crate::request::Path;
use crate::request::{Optional, Strict};
use crate::routes::pools;

/// Change a VM.
///
/// `power` starts and stops it. `spec` replaces its description: a running VM is `changing` until it has the new
/// hardware. Present disks can grow, and more can follow. `name` renames a VM that is off. With `If-Match`, the
/// change is made only if nobody else has changed the VM since.
#[utoipa::path(
    patch, path = "/v1/vms/{name}", tag = "vms", operation_id = "change_vm",
    params(
        ("name" = String, Path, description = "The name of the VM."),
    ),
    request_body = ChangeVm,
    responses(
        (status = 202, description = "The VM will change.", body = VmView),
        (status = 409, description = "The VM is not off.", body = Problem, content_type = "application/problem+json"),
        (status = 412, description = "The VM has changed.", body = Problem, content_type = "application/problem+json"),
    )
)]
pub(crate) async fn change(
    call: Call,
    Path(name): Path<String>,
    Strict(change): Strict<ChangeVm>,
) -> Result<Response, Failure> {
    let Call { api, client, .. } = &call;
    check_timeout(change.timeout)?;
    if change.timeout.is_some() && change.power != Some(Power::Off) {
        return Err(Failure::wrong(vec![Fault::new("/timeout", "this needs `power: off`")]));
    }
    if let Some(spec) = &change.spec {
        client.may(least("PATCH", "/v1/vms/{name}#/spec"))?;
        pools::check(&*call.records()?, spec).await?;
    }
    if change.name.is_some() {
        client.may(least("PATCH", "/v1/vms/{name}#/name"))?;
    }
    if change.spec.is_some() || change.name.is_some() {
        edit::settled(api, &name).await;
    }
    let apply = |records: &Records, vm: &Vm| -> Result<Edited, Failure> {
        let mut next = Edited::from(vm.clone());
        if let Some(spec) = &change.spec {
            edit::describe(api, records, &mut next, spec)?;
        }
        if let Some(name) = &change.name {
            edit::rename(api, records, &mut next, name)?;
        }
        if change.power == Some(Power::Off) {
            next.vm = stops::requested(&next.vm, change.timeout, false);
        }
        next.vm.power = change.power.unwrap_or(next.vm.power);
        if change.power == Some(Power::On) {
            check_start(api, records, vm)?;
            // After crashes, a person does not wait for the end of the pause.
            next.vm.history.failures = 0;
            next.vm.control.suspended = false;
        }
        Ok(next)
    };
    let goal = change.power.map_or(Goal::Changed, Goal::of);
    update(&call, (&verbs(&change), goal), &name, apply).await
}

fn check_timeout(timeout: Option<u64>) -> Result<(), Failure> {
    stops::fault("/timeout", timeout).map_or(Ok(()), |fault| Err(Failure::wrong(vec![fault])))
}

/// A change in words, for its task and the log.
fn verbs(change: &ChangeVm) -> String {
    let name = change.name.as_ref().map(|_| "rename");
    let spec = change.spec.as_ref().map(|_| "change");
    let power = change.power.map(|power| match power {
        Power::On => "start",
        Power::Off => "stop",
        Power::Cut => "switch off",
    });
    [name, spec, power].into_iter().flatten().collect::<Vec<_>>().join(" and ")
}

/// Restart a VM.
///
/// Its OS is asked to shut down, and then it starts again.
#[utoipa::path(
    post, path = "/v1/vms/{name}/restart", tag = "vms", operation_id = "restart_vm",
    params(("name" = String, Path, description = "The name of the VM.")),
    request_body = Option<RestartVm>,
    responses((status = 202, description = "The VM will restart.", body = VmView))
)]
pub(crate) async fn restart(
    call: Call,
    Path(name): Path<String>,
    Optional(RestartVm { timeout }): Optional<RestartVm>,
) -> Result<Response, Failure> {
    check_timeout(timeout)?;
    let edit = |records: &Records, vm: &Vm| {
        check_start(&call.api, records, vm).map(|()| stops::requested(vm, timeout, true))
    };
    update(&call, ("restart", Goal::Running), &name, edit).await
}

/// Delete a VM and its disks for good.
///
/// It is switched off at once if it runs.
#[utoipa::path(
    delete, path = "/v1/vms/{name}", tag = "vms", operation_id = "delete_vm",
    params(("name" = String, Path, description = "The name of the VM.")),
    responses((status = 202, description = "The VM and its disks will be removed.", body = VmView))
)]
pub(crate) async fn delete(call: Call, Path(name): Path<String>) -> Result<Response, Failure> {
    let deleted = |_: &Records, vm: &Vm| Ok(Vm { volumes: Volumes::Deleted, ..vm.clone() });
    update(&call, ("purge", Goal::Removed), &name, deleted).await
}
