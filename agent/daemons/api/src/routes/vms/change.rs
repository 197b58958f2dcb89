//! Changes the record of a VM. The controller and the agents carry the change out.

use axum::response::Response;
use trilith_core::cluster::access::routes::least;
use trilith_core::cluster::vms::api::{ChangeVm, Problem, RestartVm, VmView};
use trilith_core::cluster::vms::changes::edit::{
    changed, check_request, check_switch, check_timeout, restarted, verbs,
};
use trilith_core::cluster::vms::tasks::Goal;
use trilith_core::cluster::vms::{Vm, Volumes};

use super::{edit, update};
use crate::backups::groups::known;
use crate::call::Call;
use crate::failure::Failure;
use crate::request::{Optional, Path, Strict};
use crate::routes::pools;

/// Change a VM.
///
/// `power` starts and stops it. `spec` replaces its description: a running VM is `changing` until it has the new
/// hardware. Present disks can grow, and more can follow. `name` renames a VM that is off. With `If-Match`, the
/// change is made only if the VM still has that version. A `spec` without `hardware.revision` keeps the choices of
/// hardware that it leaves out, and also `protect` and `release_memory`.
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
    check_request(&change)?;
    if let Some(spec) = &change.spec {
        client.may(least("PATCH", "/v1/vms/{name}#/spec"))?;
        edit::check_clock(spec)?;
        pools::check(&*call.records()?, spec).await?;
    }
    if change.name.is_some() {
        client.may(least("PATCH", "/v1/vms/{name}#/name"))?;
    }
    if change.spec.is_some() || change.name.is_some() {
        edit::settled(api, &name).await;
    }
    let goal = change.power.map_or(Goal::Changed, Goal::of);
    let switches =
        |vm: &Vm| change.spec.as_ref().is_some_and(|it| it.secure_boot != vm.spec.secure_boot);
    let before = call.records()?.vm_named(&name).ok().filter(|it| switches(&it.value)).cloned();
    let all = match &before {
        Some(vm) => known(&vm.value).await?,
        None => Vec::new(),
    };
    let listed = before.map(|it| it.version);
    update(&call, (&verbs(&change), goal), &name, |cluster, vm| {
        let draft = changed(cluster, vm, &change)?;
        if switches(vm) {
            let is_same = cluster.records.vm(&vm.id).map(|it| it.version) == listed;
            check_switch(cluster.records, vm, is_same.then_some(all.as_slice()))?;
        }
        Ok(draft)
    })
    .await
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
    update(&call, ("restart", Goal::Running), &name, |cluster, vm| restarted(cluster, vm, timeout))
        .await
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
    update(&call, ("purge", Goal::Removed), &name, |_, vm| {
        Ok(Vm { volumes: Volumes::Deleted, ..vm.clone() })
    })
    .await
}
