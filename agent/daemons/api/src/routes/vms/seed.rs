//! `/v1/vms/NAME/seed`: the settings of a VM for cloud-init.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use serde_json::{Value, json};
use trilith_cluster::records::Refusal;
use trilith_cluster::vms::api::{Problem, VmView};
use trilith_cluster::vms::changes::Draft;
use trilith_cluster::vms::seed::change::ChangeSeed;
use trilith_cluster::vms::seed::digest::{SeedDigests, keyed};
use trilith_cluster::vms::tasks::Goal;

use crate::call::Call;
use crate::failure::Failure;
use crate::records::Records;
use crate::request::{Patch, Path, Strict};

/// Change the SSH keys, the user data or the network configuration of a VM.
///
/// cloud-init applies the change at the next boot. It runs the user data again only if that has changed. The SSH host keys stay.
#[utoipa::path(
    patch, path = "/v1/vms/{name}/seed", tag = "vms", operation_id = "change_seed",
    params(("name" = String, Path, description = "The name of the VM.")),
    request_body = ChangeSeed,
    responses(
        (status = 202, description = "The VM.", body = VmView),
        (status = 204, description = "With `plan=true` and `lost_keys`: the VM has none of the lost keys. A VM that may be a copy of another one counts as having them until they are replaced."),
        (status = 409, description = "The VM has no disk for cloud-init.", body = Problem, content_type = "application/problem+json"),
    )
)]
pub(crate) async fn change(
    call: Call,
    Path(name): Path<String>,
    patch: Patch,
) -> Result<Response, Failure> {
    let request = merged(&patch)?;
    let (records, action) = (call.records()?, format!("change the seed of {name}"));
    if let Some(earlier) = call.earlier(&records, &action)? {
        return earlier.one();
    }
    let found = records.vm_named(&name)?;
    call.expect(found)?;
    let vm = &found.value;
    if let Some(keys) = request.lost_keys.as_ref().filter(|_| call.plan) {
        let files = crate::seed::edit(vm, true, |files| Ok(files.clone())).await?;
        if !keys.are_in(vm, &files) {
            return Ok(StatusCode::NO_CONTENT.into_response());
        }
    }
    // The volume changes first, so the rules for the record are checked before. A repeated request completes both.
    drop(call.api.cluster(&records).replace(&mut [request.record(vm)?])?);
    request.check_cards(vm, &records.networks)?;
    crate::seed::change(vm, &request, call.plan).await?;
    let draft = |records: &Records| -> Result<Draft, Failure> {
        let present = records.vm(&vm.id).ok_or_else(|| Failure::missing("VM", &name))?;
        Ok(request.record(&present.value)?.into())
    };
    call.change((&action, Goal::Changed), draft).await?.one()
}

/// The change that a request means.
pub(crate) fn merged(patch: &Patch) -> Result<ChangeSeed, Refusal> {
    patch.change(&Value::Null, &json!({"ssh_keys": [], "user_data": "", "network_config": "", "lost_keys": {"lost": [], "new": []}}))
}

/// Add the key of the cluster to digests of settings for cloud-init.
///
/// `trilith vm apply` compares the results with the label `trilith.seed`. Nothing changes.
#[utoipa::path(
    post, path = "/v1/seed-digests", tag = "vms", operation_id = "key_seed_digests",
    request_body = SeedDigests,
    responses((status = 200, description = "The digests with the key.", body = SeedDigests))
)]
pub(crate) async fn digests(
    call: Call,
    Strict(request): Strict<SeedDigests>,
) -> Result<Json<SeedDigests>, Failure> {
    // Only coordinators have the key.
    call.records()?;
    let key = call.api.settings.sealer.as_ref();
    let key = key.ok_or_else(|| Failure::conflict("this node lacks a key: run `trilith apply`"))?;
    Ok(Json(SeedDigests {
        digests: request.digests.iter().filter_map(|it| keyed(key, it)).collect(),
    }))
}
