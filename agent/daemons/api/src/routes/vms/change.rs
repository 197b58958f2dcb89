//! Changes the record of a VM. The controller and the agents carry the change out.

use axum::response::Response;
use serde_json::json;
use trilith_cluster::records::Refusal;
use trilith_cluster::vms::api::{ChangeVm, RestartVm};
use trilith_cluster::vms::changes::edit::{
    changed, check_request, check_switch, check_timeout, restarted, verbs,
};
use trilith_cluster::vms::tasks::Goal;
use trilith_cluster::vms::{Vm, Volumes};
use trilith_endpoints::{Declaration as _, change_vm};
use trilith_types::vms::Spec;

use super::{edit, update};
use crate::backups::groups::known;
use crate::call::Call;
use crate::failure::Failure;
use crate::request::{Optional, Patch, Path};
use crate::routes::pools;

/// Serves `change_vm`.
pub(crate) async fn change(
    call: Call,
    Path(name): Path<String>,
    patch: Patch,
) -> Result<Response, Failure> {
    let Call { api, client, .. } = &call;
    for (field, role) in change_vm::ENDPOINT.field_roles {
        if patch.names(field) {
            client.may(Some(*role))?;
        }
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

/// Serves `restart_vm`.
pub(crate) async fn restart(
    call: Call,
    Path(name): Path<String>,
    Optional(RestartVm { timeout }): Optional<RestartVm>,
) -> Result<Response, Failure> {
    check_timeout(timeout)?;
    update(&call, ("restart", Goal::Running), &name, |cluster, vm| restarted(cluster, vm, timeout))
        .await
}

/// Serves `delete_vm`.
pub(crate) async fn delete(call: Call, Path(name): Path<String>) -> Result<Response, Failure> {
    update(&call, ("purge", Goal::Removed), &name, |_, vm| {
        Ok(Vm { volumes: Volumes::Deleted, ..vm.clone() })
    })
    .await
}
