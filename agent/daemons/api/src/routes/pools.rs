//! `/v1/pools`: the space in Ceph.

use axum::Json;
use axum::extract::State;
use axum::http::Uri;
use trilith_core::cluster::vms::pools::{PoolList, QUESTION};

use crate::api::Shared;
use crate::failure::Failure;
use crate::programs;

/// List the pools with their space.
#[utoipa::path(
    get, path = "/v1/pools", tag = "pools", operation_id = "list_pools",
    responses(
        (status = 200, description = "The pools, sorted by name.", body = PoolList),
        (status = 307, description = "A coordinator answers: `Location` has its URL."),
    )
)]
pub(crate) async fn list(State(api): State<Shared>, uri: Uri) -> Result<Json<PoolList>, Failure> {
    // Only coordinators have a key for Ceph.
    api.may_change(&uri)?;
    let records = api.records()?;
    let vms = records.vms.values().chain(records.trash.values()).map(|vm| &vm.value);
    let list = programs::monitors(QUESTION).await.and_then(|it| Ok(PoolList::read(it, vms)?));
    list.map(Json)
        .map_err(|error| Failure::away(format!("cannot read the space of the pools: {error}")))
}
