//! `/v1/pools` and `/v1/usage`: the space in Ceph, and what takes it.

use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use tokio::time::timeout;
use trilith_cluster::usage::Usage;
use trilith_cluster::vms::changes::snapshot::answers;
use trilith_cluster::vms::pools::PoolList;
use trilith_types::vms::{Spec, volumes};

use crate::api::Shared;
use crate::call::Call;
use crate::failure::Failure;
use crate::pools::{measure, read};
use crate::programs;
use crate::records::Records;
use crate::request::Path;

/// The time for which a client waits for a removal.
const PATIENCE: Duration = Duration::from_secs(40);

/// Serves `list_pools`.
pub(crate) async fn list(State(api): State<Shared>, uri: Uri) -> Result<Json<PoolList>, Failure> {
    // Only coordinators have a key for Ceph.
    api.may_change(&uri)?;
    Ok(Json(measure(&*api.records()?).await?))
}

/// Serves `get_usage`.
pub(crate) async fn usage(State(api): State<Shared>, uri: Uri) -> Result<Json<Usage>, Failure> {
    api.may_change(&uri)?;
    Ok(Json(api.usage(&*api.records()?)))
}

/// Serves `delete_leftover`.
pub(crate) async fn clean(call: Call, Path(name): Path<String>) -> Result<StatusCode, Failure> {
    let records = call.records()?;
    let leftover = call.api.usage(&records).leftovers.into_iter().find(|it| it.name == name);
    let leftover = leftover.ok_or_else(|| Failure::missing("leftover", &name))?;
    // The removal of a snapshot would take the lock from a VM whose node does not answer.
    for vm in records.all_vms() {
        let attached = vm.attached.iter().map(|it| volumes::separate(&it.id));
        if attached.chain([volumes::all(&vm.id)]).any(|own| name.starts_with(&own)) {
            answers(&records, vm, call.api.witnesses)?;
        }
    }
    if call.plan {
        return Ok(StatusCode::NO_CONTENT);
    }
    let removal = Call::finish(async move {
        let removed = programs::volumes(&leftover.removal).await;
        removed.map_err(|error| Failure::internal(error.to_string()))?;
        call.api.survey.send_modify(|survey| survey.forget(&leftover));
        Ok(StatusCode::NO_CONTENT)
    });
    timeout(PATIENCE, removal).await.unwrap_or(Ok(StatusCode::ACCEPTED))
}

/// Refuses a description with a pool that does not exist. Its disk could never be created.
pub(super) async fn check(records: &Records, spec: &Spec) -> Result<(), Failure> {
    if spec.disks.iter().all(|disk| disk.pool.is_none()) {
        return Ok(());
    }
    let faults = read(records).await?.faults(spec);
    if faults.is_empty() { Ok(()) } else { Err(Failure::wrong(faults)) }
}
