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

/// List the jobs of backups.
#[utoipa::path(
    get, path = "/v1/jobs", tag = "backups", operation_id = "list_jobs",
    responses((status = 200, description = "The jobs, the oldest first.", body = JobList))
)]
pub(super) async fn list(State(api): State<Shared>) -> Result<Json<JobList>, Failure> {
    Ok(Json(JobList { jobs: api.records()?.job_views() }))
}

/// Show a job.
#[utoipa::path(
    get, path = "/v1/jobs/{id}", tag = "backups", operation_id = "get_job",
    params(("id" = String, Path, description = "The ID of the job.")),
    responses((status = 200, description = "The job.", body = JobView))
)]
pub(super) async fn get(
    State(api): State<Shared>,
    Path(id): Path<String>,
) -> Result<Json<JobView>, Failure> {
    Ok(Json(changes::find(&*api.records()?, &id)?.view))
}

/// Cancel a job.
///
/// The backups that it has completed stay. A restore removes what it has written.
#[utoipa::path(
    delete, path = "/v1/jobs/{id}", tag = "backups", operation_id = "cancel_job",
    params(("id" = String, Path, description = "The ID of the job.")),
    responses((status = 204, description = "The job ends when it has cleaned up."))
)]
pub(super) async fn cancel(call: Call, Path(id): Path<String>) -> Result<StatusCode, Failure> {
    call.write(|records| Ok(changes::cancel(records, &id, now())?)).await?;
    Ok(StatusCode::NO_CONTENT)
}
