//! `/v1/tasks`: requested changes of VMs, with their progress and results.

#![expect(unused_qualifications, reason = "utoipa's macro qualifies the types of parameters")]

use std::cmp::Reverse;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use serde::Deserialize;
use trilith_core::cluster::vms::changes::cancel as rules;
use trilith_core::cluster::vms::tasks::{Task, TaskList, TaskState};
use utoipa::IntoParams;

use super::vms::list::patience;
use crate::api::{Api, Shared};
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
/// Finished tasks are kept for the last 1000 changes of a VM.
#[utoipa::path(
    get, path = "/v1/tasks", tag = "tasks", operation_id = "list_tasks", params(Filter),
    responses((status = 200, description = "The tasks, the newest first.", body = TaskList))
)]
pub(crate) async fn list(
    State(api): State<Shared>,
    Params(Filter { state, vm, limit }): Params<Filter>,
) -> Result<Json<TaskList>, Failure> {
    let records = api.records()?;
    let mut tasks: Vec<_> = records.tasks.values().collect();
    tasks.sort_by_key(|task| Reverse(task.created));
    let tasks = tasks.into_iter().map(|task| api.task(&records, &task.value)).filter(|task| {
        let has = |name: &String| task.items.iter().any(|item| item.name.as_str() == name);
        state.is_none_or(|state| state == task.state) && vm.as_ref().is_none_or(has)
    });
    Ok(Json(TaskList { tasks: tasks.take(limit.unwrap_or(usize::MAX)).collect() }))
}

/// Show a task.
#[utoipa::path(
    get, path = "/v1/tasks/{id}", tag = "tasks", operation_id = "get_task",
    params(("id" = String, Path, description = "The ID of the task."), Wait),
    responses((status = 200, description = "The task.", body = Task))
)]
pub(crate) async fn get(
    State(api): State<Shared>,
    Path(id): Path<String>,
    Params(Wait { wait }): Params<Wait>,
) -> Result<Json<Task>, Failure> {
    finished(&api, &id, patience(wait)).await.map(Json)
}

/// Returns a task after its end, or after this time.
pub(super) async fn finished(api: &Api, id: &str, patience: Duration) -> Result<Task, Failure> {
    let present =
        |records: &Records| rules::find(records, id).map(|it| api.task(records, &it.value));
    let state = |state: &records::State| Some(present(state.as_ref().ok()?).ok()?.state);
    api.records.wait(ARRIVES, |records| state(records).is_some()).await;
    api.records.wait(patience, |records| state(records) != Some(TaskState::Running)).await;
    Ok(present(&*api.records()?)?)
}

/// Cancel a task.
///
/// VMs that wait for their start stay off, and those that move stay on their nodes, unless the copy ends within the
/// next second. Other work that has begun is completed.
#[utoipa::path(
    delete, path = "/v1/tasks/{id}", tag = "tasks", operation_id = "cancel_task",
    params(("id" = String, Path, description = "The ID of the task.")),
    responses((status = 200, description = "The task.", body = Task))
)]
pub(crate) async fn cancel(call: Call, Path(id): Path<String>) -> Result<Json<Task>, Failure> {
    call.write(|records| Ok(rules::task(call.api.cluster(records), &id)?)).await?;
    let records = call.records()?;
    Ok(Json(rules::cancelled(call.api.cluster(&records), &rules::find(&records, &id)?.value).0))
}
