//! Deletes and restores volumes. The controller removes them.

use axum::Json;
use trilith_cluster::vms::PURGED;
use trilith_cluster::vms::api::TrashVm;
use trilith_cluster::vms::changes::volumes;
use trilith_cluster::vms::volume::{Volume, VolumeView};

use crate::api::now;
use crate::call::Call;
use crate::failure::Failure;
use crate::request::{Path, Strict};

/// Serves `trash_volume`.
pub(crate) async fn put(
    call: Call,
    Path(name): Path<String>,
    Strict(TrashVm { keep }): Strict<TrashVm>,
) -> Result<Json<VolumeView>, Failure> {
    keep_until(&call, &name, Some(now() + u64::from(keep))).await
}

/// Serves `restore_volume`.
pub(crate) async fn restore(
    call: Call,
    Path(name): Path<String>,
) -> Result<Json<VolumeView>, Failure> {
    keep_until(&call, &name, None).await
}

/// Serves `delete_volume`.
pub(crate) async fn purge(
    call: Call,
    Path(name): Path<String>,
) -> Result<Json<VolumeView>, Failure> {
    keep_until(&call, &name, Some(PURGED)).await
}

/// Changes the time until which a volume stays in the trash.
async fn keep_until(
    call: &Call,
    name: &str,
    kept_until: Option<u64>,
) -> Result<Json<VolumeView>, Failure> {
    let before = volumes::find(&call.records()?.snapshot, name)?.value.clone();
    call.write(|records| Ok(volumes::keep_until(records, name, kept_until)?)).await?;
    Ok(Json(Volume { kept_until, ..before }.view(None)))
}
