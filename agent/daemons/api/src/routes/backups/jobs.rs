//! `/v1/jobs`: backups, restores and verifications with their progress.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use trilith_cluster::backups::api::JobList;
use trilith_cluster::backups::changes;
use trilith_cluster::backups::jobs::JobView;

use crate::api::{Shared, now};
use crate::call::Call;
use crate::failure::Failure;
use crate::request::Path;

/// Serves `list_jobs`.
pub(super) async fn list(State(api): State<Shared>) -> Result<Json<JobList>, Failure> {
    Ok(Json(JobList { jobs: api.records()?.job_views() }))
}

/// Serves `get_job`.
pub(super) async fn get(
    State(api): State<Shared>,
    Path(id): Path<String>,
) -> Result<Json<JobView>, Failure> {
    Ok(Json(changes::find(&*api.records()?, &id)?.view))
}

/// Serves `cancel_job`.
pub(super) async fn cancel(call: Call, Path(id): Path<String>) -> Result<StatusCode, Failure> {
    call.write(|records| Ok(changes::cancel(records, &id, now())?)).await?;
    Ok(StatusCode::NO_CONTENT)
}
