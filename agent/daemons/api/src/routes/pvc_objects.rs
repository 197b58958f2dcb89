//! `/v1/pvc-objects`: stores the objects of [`trilith_pvc::objects`].

use axum::http::StatusCode;
use serde_json::json;
use trilith_core::cluster::vms::format::EIGHTH;
use trilith_pvc::objects::{FOLDER, Object, Replace};
use trilith_zookeeper::Change;

use crate::call::Call;
use crate::failure::Failure;
use crate::records::{ChangeError, path};
use crate::request::Strict;

/// Maximum of objects.
const MOST: usize = 500;
/// The largest record in bytes: a pool with 1,600 volumes.
const LARGEST: usize = 64 << 10;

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
    Strict(Replace { old, new }): Strict<Replace>,
) -> Result<StatusCode, Failure> {
    let key = new
        .as_ref()
        .or(old.as_ref())
        .map(Object::key)
        .ok_or_else(|| Failure::bad("give `old`, `new` or both"))?;
    call.write(|records| {
        call.api.require(records, EIGHTH)?;
        let (found, path) = (records.pvc.get(&key), path(FOLDER, &key));
        if found.map(|it| &it.value) != old.as_ref() {
            return Err(ChangeError::Changed.into());
        }
        if (old.is_none() && records.pvc.len() >= MOST) || json!(new).to_string().len() > LARGEST {
            return Err(Failure::conflict(format!(
                "a cluster has room for {MOST} such objects of {LARGEST} bytes each"
            )));
        }
        Ok(vec![match (&new, found.map(|it| it.version)) {
            (None, Some(version)) => Change::Delete { path, version },
            (_, version) => call.api.put(path, &new, version),
        }])
    })
    .await?;
    Ok(StatusCode::NO_CONTENT)
}
