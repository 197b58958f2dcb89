//! Creates VMs: chooses their nodes, writes the disks with their first settings, and creates their records in one
//! transaction. The controller does the rest.

use std::sync::Arc;

use axum::response::Response;
use tokio::time::Instant;
use trilith_cluster::vms::api::{CreateVms, check};
use trilith_cluster::vms::changes::create as rules;
use trilith_cluster::vms::changes::snapshot::check_clean;
use trilith_cluster::vms::tasks::Goal;
use trilith_host::task::spawn;
use trilith_protocol::volumes::snapshots::Snapshot;
use trilith_types::names::VmId;

use super::{edit, snapshots};
use crate::api::now;
use crate::call::{Call, Changed};
use crate::failure::Failure;
use crate::records::{Records, random_id};
use crate::request::Strict;
use crate::routes::pools;
use crate::{programs, seed};

/// Serves `create_vms`.
pub(crate) async fn create(
    call: Call,
    Strict(request): Strict<CreateVms>,
) -> Result<Response, Failure> {
    let ids = request.names.iter().take(check::MOST).map(|_| random_id());
    let ids = ids.collect::<Result<Vec<VmId>, _>>()?;
    Ok(with_ids(&call, &request, &ids).await?.all())
}

/// Creates VMs with these new IDs.
pub(crate) async fn with_ids(
    call: &Call,
    request: &CreateVms,
    ids: &[VmId],
) -> Result<Changed, Failure> {
    let action = rules::action(&request.names);
    if let Some(earlier) = call.earlier(&*call.records()?, &action)? {
        return Ok(earlier);
    }
    edit::check_clock(&request.spec)?;
    pools::check(&*call.records()?, &request.spec).await?;
    let snapshot = origin(call, request).await?;
    let begin = Instant::now();
    let make = |records: &Records| {
        if begin.elapsed() > seed::LIMIT {
            return Err(Failure::internal("Ceph answers too slowly: no VM was created"));
        }
        let by = (call.client.name(), now());
        Ok(rules::draft(call.api.cluster(records), request, snapshot.as_ref(), ids, by)?)
    };
    let is_copy = request.from.is_some();
    let seeds = seed::commands(&make(&*call.records()?)?.vms, &request.seed, is_copy)?;
    let written = if call.plan { Ok(Vec::new()) } else { programs::volumes(&seeds).await };
    let created = match written {
        Ok(_) => call.change((&action, Goal::of(request.power)), make).await,
        Err(error) => Err(Failure::internal(format!("cannot create the VMs: {error}"))),
    };
    let may_exist = match &created {
        // A request with the same key may have been faster.
        Ok(created) => created.vms.iter().any(|vm| ids.contains(&vm.id)),
        // ZooKeeper may have carried out a transaction that it has not confirmed.
        Err(Failure::Refused { status, .. }) => status.is_server_error(),
        Err(Failure::Elsewhere(_)) => false,
    };
    if !call.plan && !may_exist {
        seed::remove(ids).await;
    } else if !call.plan && created.is_err() {
        spawn(seed::remove_leftovers(Arc::clone(&call.api)));
    }
    created
}

/// Waits a moment until the origin of clones is ready, and returns the snapshot that the request names.
async fn origin(call: &Call, request: &CreateVms) -> Result<Option<Snapshot>, Failure> {
    let Some(name) = &request.from else { return Ok(None) };
    edit::settled(&call.api, name.as_str()).await;
    snapshots::cleaned(&call.api, name.as_str(), snapshots::CLEANED).await;
    let records = call.records()?;
    let vm = &records.vm_named(name.as_str())?.value;
    if request.snapshot.is_none() && !vm.is_off() {
        check_clean(&records, vm, now())?;
    }
    snapshots::named(vm, request.snapshot.as_ref()).await
}
