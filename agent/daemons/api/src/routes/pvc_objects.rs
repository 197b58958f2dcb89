//! `/v1/pvc-objects`: stores the objects of [`trilith_pvc::objects`].

use axum::http::StatusCode;
use trilith_pvc::objects::Replace;

use crate::call::Call;
use crate::failure::Failure;
use crate::records::ChangeError;
use crate::request::Strict;

/// Create, replace or delete an object of PVC's clients.
///
/// The adapter for PVC's API stores the parts of profiles and further names of pools with this request, and lists them.
#[utoipa::path(
    post, path = "/v1/pvc-objects", tag = "imports", operation_id = "replace_pvc_object",
    request_body = Replace,
    responses((status = 204, description = "The object is changed."))
)]
pub(super) async fn replace(
    call: Call,
    Strict(request): Strict<Replace>,
) -> Result<StatusCode, Failure> {
    request.key()?;
    call.write(|records| {
        let changes = request.apply(call.api.cluster(records), &records.pvc)?;
        Ok(changes.ok_or(ChangeError::Changed)?)
    })
    .await?;
    Ok(StatusCode::NO_CONTENT)
}
