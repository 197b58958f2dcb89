//! Renames volumes.

use axum::Json;
use serde::Deserialize;
use trilith_cluster::vms::changes::volumes;
use trilith_cluster::vms::volume::{Volume, VolumeView};
use trilith_types::names::VolumeName;
use utoipa::ToSchema;

use crate::call::Call;
use crate::failure::Failure;
use crate::request::{Path, Strict};

/// A request to rename a volume.
#[derive(Deserialize, ToSchema)]
pub(super) struct RenameVolume {
    /// Its new name.
    #[schema(value_type = String)]
    name: VolumeName,
}

/// Rename a volume that no VM has.
#[utoipa::path(
    post, path = "/v1/volumes/{name}/rename", tag = "volumes", operation_id = "rename_volume",
    params(("name" = String, Path, description = "The name of the volume.")),
    request_body = RenameVolume,
    responses((status = 200, description = "The volume.", body = VolumeView))
)]
pub(super) async fn rename(
    call: Call,
    Path(old): Path<String>,
    Strict(RenameVolume { name }): Strict<RenameVolume>,
) -> Result<Json<VolumeView>, Failure> {
    let before = volumes::ready(&call.records()?.snapshot, &old)?.value.clone();
    call.write(|records| Ok(volumes::rename(records, &old, &name)?)).await?;
    Ok(Json(Volume { name, ..before }.view(None)))
}
