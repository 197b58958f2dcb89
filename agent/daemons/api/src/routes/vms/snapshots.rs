//! `/v1/vms/NAME/snapshots`: snapshots of a VM. Ceph has them. The controller carries out the operations that are begun
//! here, so none remains half done.

use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use trilith_cluster::records::format::FOURTEENTH;
use trilith_cluster::vms::Vm;
use trilith_cluster::vms::changes::snapshot::{
    check_clean, check_name, check_unused, freeze_of, is_cleaning, requested,
};
use trilith_cluster::vms::snapshots::attached::{
    RollBackVm, check_answers, questions, rolled_back,
};
use trilith_cluster::vms::snapshots::temporary::{LEASE, kept};
use trilith_cluster::vms::snapshots::{Action, NewSnapshot, SnapshotList};
use trilith_cluster::vms::tasks::{Goal, TaskState};
use trilith_protocol::volumes::snapshots::Snapshot;
use trilith_types::names::SnapshotName;

use super::edit::settled;
use crate::api::{Api, Shared, now};
use crate::backups::groups::{freeze, known};
use crate::call::{Call, Changed};
use crate::failure::Failure;
use crate::records::{Records, retry};
use crate::request::{Optional, Path, Strict};
use crate::routes::tasks;

/// The longest wait for the end of an operation. Clients wait a minute for an answer.
const PATIENCE: Duration = Duration::from_secs(45);

/// The longest wait for the result of a freeze after that.
const THAW: Duration = Duration::from_secs(10);

/// The longest wait of one request until a temporary snapshot is out of the way.
pub(super) const CLEANED: Duration = Duration::from_secs(10);

/// An operation with its options.
#[derive(Clone, Copy, PartialEq)]
enum Wanted {
    Take { temporary: bool },
    Delete,
    Rollback(RollBackVm),
}

/// Serves `list_snapshots`.
pub(crate) async fn list(
    State(api): State<Shared>,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Json<SnapshotList>, Failure> {
    // Only coordinators have a key for Ceph.
    api.may_change(&uri)?;
    let records = api.records()?;
    let vm = &records.vm_named(&name)?.value;
    let all = known(vm)
        .await?
        .into_iter()
        .map(|it| Snapshot { freeze: freeze_of(&records, &vm.id, &it), ..it });
    Ok(Json(SnapshotList { snapshots: all.collect() }))
}

/// Serves `take_snapshot`.
pub(crate) async fn take(
    call: Call,
    Path(name): Path<String>,
    Strict(request): Strict<NewSnapshot>,
) -> Result<Response, Failure> {
    check_name(&request.name)?;
    let (begun, mut snapshot) =
        begin(&call, &name, &request.name, Wanted::Take { temporary: request.temporary }).await?;
    finish(&call.api, &begun).await?;
    if let Some(vm) = begun.vms.first() {
        snapshot.freeze = freeze(&call.api, &vm.id, &snapshot, THAW).await;
    }
    let status = if call.plan { StatusCode::OK } else { StatusCode::CREATED };
    Ok(begun.with_task((status, Json(snapshot)).into_response()))
}

/// Serves `delete_snapshot`.
pub(crate) async fn delete(
    call: Call,
    Path((name, snapshot)): Path<(String, String)>,
) -> Result<Response, Failure> {
    let (begun, _) = begin(&call, &name, &parse(snapshot)?, Wanted::Delete).await?;
    finish(&call.api, &begun).await?;
    Ok(begun.with_task(StatusCode::NO_CONTENT.into_response()))
}

/// Serves `roll_back_vm`.
pub(crate) async fn roll_back(
    call: Call,
    Path((name, snapshot)): Path<(String, String)>,
    Optional(request): Optional<RollBackVm>,
) -> Result<Response, Failure> {
    settled(&call.api, &name).await;
    let (mut begun, _) = begin(&call, &name, &parse(snapshot)?, Wanted::Rollback(request)).await?;
    if !call.plan {
        // A long one continues after the answer, and the VM has the reason of a failure.
        let _ = finish(&call.api, &begun).await;
        let records = call.records()?;
        begun.vms = vec![call.api.view(&records, records.vm_named(&name)?)];
    }
    begun.one()
}

/// Finds the snapshot that a request may name.
pub(crate) async fn named(
    vm: &Vm,
    name: Option<&SnapshotName>,
) -> Result<Option<Snapshot>, Failure> {
    let Some(name) = name else { return Ok(None) };
    let found = known(vm).await?.into_iter().find(|it| it.name == *name);
    found.map(Some).ok_or_else(|| Failure::missing("snapshot", name.as_str()))
}

/// Waits if the temporary snapshot of an earlier request would get another operation refused.
pub(crate) async fn cleaned(api: &Api, name: &str, limit: Duration) {
    let is_busy =
        |it: &Records| it.vm_named(name).is_ok_and(|vm| is_cleaning(it, &vm.value, now()));
    api.records.wait(limit, |state| !state.as_deref().is_ok_and(is_busy)).await;
}

/// Parses the name of a snapshot in a path.
fn parse(snapshot: String) -> Result<SnapshotName, Failure> {
    let missing = Failure::missing("snapshot", &snapshot);
    SnapshotName::try_from(snapshot).map_err(|_| missing)
}

/// Writes an operation into the record of a VM.
async fn begin(
    call: &Call,
    name: &str,
    wanted: &SnapshotName,
    operation: Wanted,
) -> Result<(Changed, Snapshot), Failure> {
    let (action, text) = match operation {
        Wanted::Take { .. } => (Action::Take, format!("take snapshot {wanted} of {name}")),
        Wanted::Delete => (Action::Delete, format!("delete snapshot {wanted} of {name}")),
        Wanted::Rollback(_) => (Action::Rollback, format!("roll {name} back to {wanted}")),
    };
    cleaned(&call.api, name, CLEANED).await;
    retry(|| async {
        let records = call.records()?;
        let vm = records.vm_named(name)?;
        // Ceph is not asked for a client that is refused anyway.
        call.client.may_control(&vm.value)?;
        let found = known(&vm.value).await?.into_iter().find(|known| known.name == *wanted);
        let exists = found.is_some();
        let snapshot = found.unwrap_or_else(|| {
            let new = vm.value.new_snapshot(wanted.clone(), now());
            // A temporary one is for a copy of the disks. An older node would roll volumes back without a question.
            let is_whole = operation == Wanted::Take { temporary: false }
                && call.api.cluster(&records).require(FOURTEENTH).is_ok();
            if is_whole { new.with_volumes(vm.value.staying_volumes()) } else { new }
        });
        if let Some(earlier) = call.earlier(&records, &text)? {
            return Ok(Some((earlier, snapshot)));
        }
        call.expect(vm)?;
        check_clean(&records, &vm.value, now())?;
        // The version of the record also proves that no snapshot was taken or deleted since Ceph has answered.
        let next = requested(&vm.value, action, &snapshot, exists)?;
        let next = match operation {
            Wanted::Take { temporary: true } => kept(next, &snapshot, now() + LEASE),
            Wanted::Take { temporary: false } => next,
            Wanted::Delete => check_unused(&records, &vm.value, &snapshot).map(|()| next)?,
            Wanted::Rollback(request) => {
                possible(rolled_back(&vm.value, &snapshot, request)?).await?
            }
        };
        let begun = call.attempt(&records, (&text, Goal::Snapshot), next.into()).await?;
        Ok(begun.map(|begun| (begun, snapshot)))
    })
    .await
}

/// Refuses a rollback with a volume whose snapshot Ceph does not have.
async fn possible(vm: Vm) -> Result<Vm, Failure> {
    let questions = questions(&vm);
    if !questions.is_empty() {
        let answers = crate::programs::volumes(&questions).await;
        check_answers(&vm, &answers.map_err(|error| Failure::internal(error.to_string()))?)?;
    }
    Ok(vm)
}

/// Waits for the end of an operation.
async fn finish(api: &Api, begun: &Changed) -> Result<(), Failure> {
    let Some(id) = begun.task.as_ref().map(|task| task.id.as_str()) else { return Ok(()) };
    let item = tasks::finished(api, id, PATIENCE).await.ok().and_then(|mut it| it.task.items.pop());
    match item.map(|item| (item.state, item.detail)) {
        Some((TaskState::Done, _)) => Ok(()),
        Some((TaskState::Failed, reason)) => Err(Failure::internal(reason)),
        Some((TaskState::Cancelled, reason)) => Err(Failure::conflict(reason)),
        Some((TaskState::Running, _)) | None => Err(Failure::internal(format!(
            "there is no result yet; the cluster continues, and `trilith task wait {id}` shows the result"
        ))),
    }
}
