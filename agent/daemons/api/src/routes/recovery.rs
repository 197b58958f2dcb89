//! `/v1/recovery-kit`: the sealed copy of the operator's folder.

use axum::Json;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use trilith_config::recovery::Kit;

use crate::api::Shared;
use crate::backups::kit;
use crate::failure::Failure;

/// Get the recovery kit.
///
/// It has the cluster file, the secrets and the signing keys, and only the recovery code opens it. The route is for an owner who has lost all other credentials.
#[utoipa::path(
    get, path = "/v1/recovery-kit", tag = "backups", operation_id = "get_recovery_kit",
    responses(
        (status = 200, description = "The kit.", body = Kit),
        (status = 307, description = "A coordinator answers: `Location` has its URL."),
    )
)]
pub(super) async fn get(State(api): State<Shared>, uri: Uri) -> Result<Json<Kit>, Failure> {
    if let Some(kit) = kit::read() {
        return Ok(Json(kit));
    }
    api.may_change(&uri)?;
    Err(Failure::new(StatusCode::NOT_FOUND, "this cluster has no recovery code"))
}
