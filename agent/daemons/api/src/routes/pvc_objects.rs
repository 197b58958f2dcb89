//! `/v1/pvc-objects`: stores the objects of [`trilith_pvc::objects`].

use axum::http::StatusCode;
use trilith_pvc::objects::Replace;

use crate::call::Call;
use crate::failure::Failure;
use crate::records::ChangeError;
use crate::request::Strict;

/// Serves `replace_pvc_object`.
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
