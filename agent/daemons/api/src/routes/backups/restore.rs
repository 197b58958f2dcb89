//! Restores of VMs, disks and records.

use axum::Json;
use trilith_cluster::backups::api::{MissingVm, RestoreBackup, RestoredState};
use trilith_cluster::backups::changes::request::Requested;
use trilith_cluster::backups::changes::restore::{has_object, is_empty, is_restoring, state};
use trilith_cluster::backups::jobs::Work;
use trilith_cluster::backups::orders::Order;
use trilith_cluster::backups::{STATE, State};
use trilith_cluster::vms::api::Fault;

use super::{Created, parse, readable, store};
use crate::api::now;
use crate::backups::worker::ask;
use crate::backups::{new_id, new_uuid};
use crate::call::Call;
use crate::failure::Failure;
use crate::pools;
use crate::request::{Optional, Path};
use crate::routes::images::upload::is_idle;

/// Serves `restore_backup`.
pub(super) async fn restore(
    call: Call,
    Path((target, id)): Path<(String, String)>,
    Optional(request): Optional<RestoreBackup>,
) -> Created {
    let (target, id) = (readable(&call.api, &target, &call.uri)?, parse(id)?);
    let backup = &ask(&call.api, target, &Order::Describe(id.clone())).await?;
    let (known, by) = (call.records()?, (call.client.name(), now()));
    let requested = Requested { records: &known, request: &request, backup, random: new_uuid, by };
    let (job, pools) = (requested.job(new_id(), target, id)?, pools::read(&known).await?);
    if let Work::Restore(_, plan) = &job.work
        && let Some(reason) = plan.parts.iter().find_map(|it| pools.lacks(it.pool.as_ref()?))
    {
        return Err(Failure::wrong(vec![Fault::new("/pool", reason)]));
    }
    if let Some(image) = job.restores_image() {
        is_idle(&image.name).await?;
    }
    store(&call, job).await
}

/// Serves `restore_records`.
pub(super) async fn records(
    call: Call,
    Path((target, id)): Path<(String, String)>,
) -> Result<Json<RestoredState>, Failure> {
    let (target, id) = (readable(&call.api, &target, &call.uri)?, parse(id)?);
    if id.series != STATE {
        return Err(Failure::conflict(format!("this is no backup of {STATE}")));
    }
    let saved: State = ask(&call.api, target, &Order::State(id)).await?;
    let before = call.records()?;
    call.write(|known| Ok(state(known, &saved))).await?;
    let State { mut vms, mut objects, mut attached, .. } = saved;
    for all in [&mut objects, &mut attached] {
        all.retain(|series, name| !has_object(&before, series, name));
    }
    vms.retain(|vm| before.vm(&vm.id).is_none() && !is_restoring(&before, vm));
    let missing =
        vms.into_iter().map(|vm| MissingVm { id: vm.id, name: vm.name, power: vm.power }).collect();
    Ok(Json(RestoredState { records: is_empty(&before), missing, objects, attached }))
}
