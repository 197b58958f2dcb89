//! `/v1/pools`: the space in Ceph.

use axum::Json;
use axum::extract::State;
use axum::http::Uri;
use trilith_core::cluster::vms::pools::{PoolList, QUESTION};
use trilith_core::types::vms::Spec;

use crate::api::Shared;
use crate::failure::Failure;
use crate::programs;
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
    read(&*api.records()?).await.map(Json)
}

/// Refuses a description with a pool that does not exist. Its disk could never be created.
pub(super) async fn check(records: &Records, spec: &Spec) -> Result<(), Failure> {
    if spec.disks.iter().all(|disk| disk.pool.is_none()) {
        return Ok(());
    }
    let faults = read(records).await?.faults(spec);
    if faults.is_empty() { Ok(()) } else { Err(Failure::wrong(faults)) }
}

/// Asks Ceph for the pools.
pub(crate) async fn read(records: &Records) -> Result<PoolList, Failure> {
    let vms = records.vms.values().chain(records.trash.values());
    let disks = vms.flat_map(|vm| &vm.value.spec.disks).map(|disk| (disk.pool(), disk.size));
    let volumes = records.volumes.values().map(|it| (it.value.pool.as_str(), it.value.size));
    let sizes: Vec<(&str, u64)> = disks.chain(volumes).collect();
    let list = programs::monitors(QUESTION).await;
    let list = list.and_then(|it| Ok(PoolList::read(it, sizes.into_iter())?));
    list.map_err(|error| Failure::away(format!("cannot read the pools: {error}")))
}
