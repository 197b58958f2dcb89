//! Renames volumes.

use axum::Json;
use trilith_cluster::vms::changes::volumes;
use trilith_cluster::vms::volume::{Volume, VolumeView};
use trilith_endpoints::RenameVolume;

use crate::call::Call;
use crate::failure::Failure;
use crate::request::{Path, Strict};

/// Serves `rename_volume`.
pub(super) async fn rename(
    call: Call,
    Path(old): Path<String>,
    Strict(RenameVolume { name }): Strict<RenameVolume>,
) -> Result<Json<VolumeView>, Failure> {
    let before = volumes::ready(&call.records()?.snapshot, &old)?.value.clone();
    call.write(|records| Ok(volumes::rename(records, &old, &name)?)).await?;
    Ok(Json(Volume { name, ..before }.view(None)))
}
