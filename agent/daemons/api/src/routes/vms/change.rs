//! Changes the record of a VM. The controller and the agents carry the change out.

use axum::response::Response;
use serde_json::json;
use trilith_cluster::access::routes::least;
use trilith_cluster::records::Refusal;
use trilith_cluster::vms::api::{ChangeVm, Problem, RestartVm, VmView};
use trilith_cluster::vms::changes::edit::{
    changed, check_request, check_switch, check_timeout, restarted, verbs,
};
use trilith_cluster::vms::tasks::Goal;
use trilith_cluster::vms::{Vm, Volumes};
use trilith_types::vms::Spec;

use super::{edit, update};
use crate::backups::groups::known;
use crate::call::Call;
use crate::failure::Failure;
use crate::request::{Optional, Patch, Path};
use crate::routes::pools;

/// Change a VM.
///
/// `power` starts and stops it. `spec` is merged into its description: a running VM is `changing` until it has the new
/// hardware. Present disks can grow, and more can follow. `name` renames a VM that is off. With `If-Match`, the
/// change is made only if the VM still has that version.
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
    patch: Patch,
) -> Result<Response, Failure> {
    let Call { api, client, .. } = &call;
    if patch.names("spec") {
        client.may(least("PATCH", "/v1/vms/{name}#/spec"))?;
    }
    if patch.names("name") {
        client.may(least("PATCH", "/v1/vms/{name}#/name"))?;
    }
    if patch.names("spec") || patch.names("name") {
        edit::settled(api, &name).await;
    }
    // A repeated request gets its first answer, also if that has renamed the VM.
    let records = call.records()?;
    let found = records.vm_named(&name).ok();
    let preview =
        merged(&patch, &found.map_or_else(|| Spec::new(1, 0), |it| it.value.spec.clone()))?;
    check_request(&preview)?;
    if let Some(spec) = &preview.spec {
        edit::check_clock(spec)?;
        pools::check(&records, spec).await?;
    }
    let goal = preview.power.map_or(Goal::Changed, Goal::of);
    let switches = |change: &ChangeVm, vm: &Vm| {
        change.spec.as_ref().is_some_and(|it| it.secure_boot != vm.spec.secure_boot)
    };
    let before = found.filter(|it| switches(&preview, &it.value));
    let all = match before {
        Some(vm) => known(&vm.value).await?,
        None => Vec::new(),
    };
    let listed = before.map(|it| it.version);
    update(&call, (&verbs(&preview), goal), &name, |cluster, vm| {
        let change = merged(&patch, &vm.spec)?;
        let draft = changed(cluster, vm, &change)?;
        if switches(&change, vm) {
            let is_same = cluster.records.vm(&vm.id).map(|it| it.version) == listed;
            check_switch(cluster.records, vm, is_same.then_some(all.as_slice()))?;
        }
        Ok(draft)
    })
    .await
}

/// The change that a request means for a VM with this description.
pub(crate) fn merged(patch: &Patch, present: &Spec) -> Result<ChangeVm, Refusal> {
    patch.change(&json!({"spec": present}), &json!({"timeout": null}))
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
