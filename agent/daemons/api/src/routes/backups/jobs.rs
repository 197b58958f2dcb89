//! `/v1/jobs`: backups, restores and verifications with their progress.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use trilith_core::cluster::backups::api::JobList;
use trilith_core::cluster::backups::jobs::{Job, JobView, Work};

use crate::api::{Shared, now};
use crate::backups::put;
use crate::call::Call;
use crate::failure::Failure;
use crate::records::Records;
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
    Ok(Json(find(&*api.records()?, &id)?.view))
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
    call.write(|records| {
        let mut job = Job { is_cancelled: true, ..find(records, &id)? };
        if !job.is_open() {
            return Err(Failure::conflict("the job has ended already"));
        }
        if job.node.is_none()
            && !matches!(&job.work, Work::Restore(_, it) if !it.volumes.is_empty())
        {
            job.finish(now());
        }
        Ok(vec![put(&call.api, records, &job)])
    })
    .await?;
    Ok(StatusCode::NO_CONTENT)
}

fn find(records: &Records, id: &str) -> Result<Job, Failure> {
    records.jobs.get(id).map(|it| it.value.clone()).ok_or_else(|| Failure::missing("job", id))
}
