//! `/v1/vms/NAME/seed`: the settings of a VM for cloud-init.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use serde_json::{Value, json};
use trilith_cluster::records::Refusal;
use trilith_cluster::vms::changes::Draft;
use trilith_cluster::vms::seed::change::ChangeSeed;
use trilith_cluster::vms::seed::digest::{SeedDigests, keyed};
use trilith_cluster::vms::tasks::Goal;

use crate::call::Call;
use crate::failure::Failure;
use crate::records::Records;
use crate::request::{Patch, Path, Strict};

/// Serves `change_seed`.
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

/// Serves `key_seed_digests`.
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
