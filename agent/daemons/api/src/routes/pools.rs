//! `/v1/pools`: the space in Ceph.

use axum::Json;
use axum::extract::State;
use axum::http::Uri;
use trilith_core::cluster::vms::pools::PoolList;
use trilith_core::types::vms::Spec;

use crate::api::Shared;
use crate::failure::Failure;
use crate::pools::read;
use crate::records::Records;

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
    Ok(Json(read(&*api.records()?).await?))
}

/// Refuses a description with a pool that does not exist. Its disk could never be created.
pub(super) async fn check(records: &Records, spec: &Spec) -> Result<(), Failure> {
    if spec.disks.iter().all(|disk| disk.pool.is_none()) {
        return Ok(());
    }
    let faults = read(records).await?.faults(spec);
    if faults.is_empty() { Ok(()) } else { Err(Failure::wrong(faults)) }
}
