//! `/v1/recovery-kit`: the sealed copy of the operator's folder.

use axum::Json;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use trilith_config::recovery::Kit;

use crate::api::Shared;
use crate::backups::kit;
use crate::failure::Failure;

/// Serves `get_recovery_kit`.
pub(super) async fn get(State(api): State<Shared>, uri: Uri) -> Result<Json<Kit>, Failure> {
    if let Some(kit) = kit::read() {
        return Ok(Json(kit));
    }
    api.may_change(&uri)?;
    Err(Failure::new(StatusCode::NOT_FOUND, "this cluster has no recovery code"))
}
