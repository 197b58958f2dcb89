//! Restores of VMs, disks and records.

use std::collections::BTreeMap;

use axum::Json;
use trilith_core::cluster::backups::api::{MissingVm, RestoreBackup, RestoredState};
use trilith_core::cluster::backups::changes::restore::{is_empty, is_restoring, state};
use trilith_core::cluster::backups::jobs::{JobView, Work};
use trilith_core::cluster::backups::orders::Order;
use trilith_core::cluster::backups::restore::Planner;
use trilith_core::cluster::backups::{Header, STATE, State};
use trilith_core::cluster::vms::api::Fault;

use super::{Created, parse, readable, submit};
use crate::api::now;
use crate::backups::worker::ask;
use crate::call::Call;
use crate::failure::Failure;
use crate::pools;
use crate::request::{Optional, Path};

/// Restore a VM, or one of its disks.
///
/// Nothing that exists is replaced. The VM appears when the job is done.
#[utoipa::path(
    post, path = "/v1/targets/{target}/backups/{id}/restore", tag = "backups", operation_id = "restore_backup",
    params(
        ("target" = String, Path, description = "The name of the target."),
        ("id" = String, Path, description = "The ID of the backup."),
    ),
    request_body = Option<RestoreBackup>,
    responses(
        (status = 200, description = "The job that would be created.", body = JobView),
        (status = 201, description = "The job.", body = JobView),
    )
)]
pub(super) async fn restore(
    call: Call,
    Path((target, id)): Path<(String, String)>,
    Optional(request): Optional<RestoreBackup>,
) -> Created {
    let (target, id) = (readable(&call.api, &target, &call.uri)?, parse(id)?);
    let (header, sizes): (Header, BTreeMap<String, u64>) =
        ask(target, &Order::Describe(id.clone())).await?;
    let (saved, known) =
        (header.vm.ok_or_else(|| Failure::conflict("this is no backup of a VM"))?, call.records()?);
    let plan = Planner {
        request: &request,
        saved: &saved,
        sizes: &sizes,
        networks: &known.networks,
        has_volume: &|name| known.volumes.contains_key(name),
        keeps_ids: false,
        random: &|| trilith_host::uuid().to_string(),
        by: (call.client.name(), now()),
    }
    .plan()
    .map_err(|error| Failure::bad(error.0))?;
    let pools = pools::read(&known).await?;
    if let Some(reason) = plan.parts.iter().find_map(|it| pools.lacks(it.pool.as_ref()?)) {
        return Err(Failure::wrong(vec![Fault::new("/pool", reason)]));
    }
    let new =
        request.name.map(String::from).or(request.disk.map(|it| format!("volume {}", it.volume)));
    let action = format!(
        "restore {}{}",
        saved.record.name,
        new.map(|it| format!(" as {it}")).unwrap_or_default()
    );
    submit(&call, target, (action, Work::Restore(id, plan.into()))).await
}

/// Restore the records of a cluster.
///
/// A cluster without VMs and networks gets the networks, templates and revoked operators from a backup of `_state`.
#[utoipa::path(
    post, path = "/v1/targets/{target}/backups/{id}/records", tag = "backups", operation_id = "restore_records",
    params(
        ("target" = String, Path, description = "The name of the target."),
        ("id" = String, Path, description = "The ID of the backup."),
    ),
    responses((status = 200, description = "The VMs that are left to restore.", body = RestoredState))
)]
pub(super) async fn records(
    call: Call,
    Path((target, id)): Path<(String, String)>,
) -> Result<Json<RestoredState>, Failure> {
    let (target, id) = (readable(&call.api, &target, &call.uri)?, parse(id)?);
    if id.series != STATE {
        return Err(Failure::conflict(format!("this is no backup of {STATE}")));
    }
    let saved: State = ask(target, &Order::State(id)).await?;
    let before = call.records()?;
    call.write(|known| Ok(state(known, &saved))).await?;
    let mut vms = saved.vms;
    vms.retain(|vm| before.vm(&vm.id).is_none() && !is_restoring(&before, vm));
    let missing =
        vms.into_iter().map(|vm| MissingVm { id: vm.id, name: vm.name, power: vm.power }).collect();
    Ok(Json(RestoredState { records: is_empty(&before), missing }))
}
