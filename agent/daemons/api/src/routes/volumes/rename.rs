//! Renames volumes.

use axum::Json;
use serde::Deserialize;
use trilith_core::cluster::vms::volume::{Volume, VolumeView};
use trilith_core::types::names::VolumeName;
use trilith_zookeeper::Change;
use utoipa::ToSchema;

use super::create::is_free;
use super::{ready, unused};
use crate::call::Call;
use crate::failure::Failure;
use crate::records::path;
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
    let renamed = |volume: &Volume| Volume { name: name.clone(), ..volume.clone() };
    let view = renamed(&ready(&*call.records()?, &old)?.value).view(None);
    call.write(|records| {
        let found = ready(records, &old)?;
        unused(records, &found.value)?;
        is_free(records, &name)?;
        Ok(vec![
            Change::Delete { path: path("volumes", &old), version: found.version },
            call.api.put(path("volumes", &name), &renamed(&found.value), None),
        ])
    })
    .await?;
    Ok(Json(view))
}
