//! `/v1/tasks`: requested changes of VMs and jobs of backups, with their progress and results.

#![expect(unused_qualifications, reason = "utoipa's macro qualifies the types of parameters")]

use std::time::Duration;

use axum::Json;
use axum::extract::State;
use serde::Deserialize;
use trilith_cluster::backups::changes as jobs;
use trilith_cluster::vms::changes::cancel as rules;
use trilith_cluster::vms::tasks::view::{self, TaskView};
use trilith_cluster::vms::tasks::{TaskList, TaskState};
use utoipa::IntoParams;

use super::vms::list::patience;
use crate::api::{Api, Shared, now};
use crate::call::Call;
use crate::failure::Failure;
use crate::records::{self, Records};
use crate::request::{Params, Path};

/// The longest wait for a task that another node has just created.
const ARRIVES: Duration = Duration::from_millis(500);

/// The tasks to list.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct Filter {
    /// Only tasks in this state.
    state: Option<TaskState>,
    /// Only tasks for the VM with this name.
    vm: Option<String>,
    /// At most this number of tasks.
    limit: Option<usize>,
}

/// How long to wait for a task.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct Wait {
    /// Seconds to wait for its end, at most 300.
    wait: Option<u64>,
}

/// List the tasks.
///
/// Finished tasks are kept for the last 1000 changes of a VM. Each job of backups is a task as well.
#[utoipa::path(
    get, path = "/v1/tasks", tag = "tasks", operation_id = "list_tasks", params(Filter),
    responses((status = 200, description = "The tasks, the newest first.", body = TaskList))
)]
pub(crate) async fn list(
    State(api): State<Shared>,
    Params(Filter { state, vm, limit }): Params<Filter>,
) -> Result<Json<TaskList>, Failure> {
    let records = api.records()?;
    let tasks = view::list(api.cluster(&records), vm.as_deref()).into_iter();
    let tasks = tasks.filter(|it| state.is_none_or(|state| state == it.task.state));
    Ok(Json(TaskList { tasks: tasks.take(limit.unwrap_or(usize::MAX)).collect() }))
}

/// Show a task.
#[utoipa::path(
    get, path = "/v1/tasks/{id}", tag = "tasks", operation_id = "get_task",
    params(("id" = String, Path, description = "The ID of the task, or of its job."), Wait),
    responses((status = 200, description = "The task.", body = TaskView))
)]
pub(crate) async fn get(
    State(api): State<Shared>,
    Path(id): Path<String>,
    Params(Wait { wait }): Params<Wait>,
) -> Result<Json<TaskView>, Failure> {
    finished(&api, &id, patience(wait)).await.map(Json)
}

/// Returns a task after its end, or after this time.
pub(super) async fn finished(api: &Api, id: &str, patience: Duration) -> Result<TaskView, Failure> {
    let present = |records: &Records| view::find(api.cluster(records), id);
    let state = |state: &records::State| Some(present(state.as_ref().ok()?).ok()?.task.state);
    api.records.wait(ARRIVES, |records| state(records).is_some()).await;
    api.records.wait(patience, |records| state(records) != Some(TaskState::Running)).await;
    Ok(present(&*api.records()?)?)
}

/// Cancel a task.
///
/// VMs that wait for their start stay off, and those that move stay on their nodes, unless the copy ends within the
/// next second. Other work that has begun is completed. A job of backups ends when it has cleaned up.
#[utoipa::path(
    delete, path = "/v1/tasks/{id}", tag = "tasks", operation_id = "cancel_task",
    params(("id" = String, Path, description = "The ID of the task, or of its job.")),
    responses((status = 200, description = "The task.", body = TaskView))
)]
pub(crate) async fn cancel(call: Call, Path(id): Path<String>) -> Result<Json<TaskView>, Failure> {
    let before = call.records()?;
    if let Some(job) = view::find(call.api.cluster(&before), &id)?.job {
        call.write(|records| Ok(jobs::cancel(records, &job.id, now())?)).await?;
        return finished(&call.api, &id, Duration::ZERO).await.map(Json);
    }
    call.write(|records| Ok(rules::task(call.api.cluster(records), &id)?)).await?;
    let records = call.records()?;
    let (task, _) =
        rules::cancelled(call.api.cluster(&records), &rules::find(&records, &id)?.value);
    Ok(Json(TaskView { task, job: None }))
}
