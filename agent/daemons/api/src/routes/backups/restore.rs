//! Restores of VMs, disks and records.

use std::collections::BTreeMap;

use axum::Json;
use trilith_core::cluster::backups::api::{MissingVm, RestoreBackup, RestoredState};
use trilith_core::cluster::backups::jobs::{JobView, Work};
use trilith_core::cluster::backups::orders::Order;
use trilith_core::cluster::backups::restore::{Planner, Restore};
use trilith_core::cluster::backups::{Header, STATE, State};
use trilith_core::cluster::vms::Vm;
use trilith_core::cluster::vms::api::Fault;
use trilith_zookeeper::Change;

use super::{Created, parse, readable, submit};
use crate::api::{Api, now};
use crate::backups::restore::placed;
use crate::backups::worker::ask;
use crate::call::Call;
use crate::failure::Failure;
use crate::records::{Records, path};
use crate::request::{Optional, Path};
use crate::routes::pools;
use crate::routes::volumes::create::is_free;
use crate::{backups, places};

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
    let job = backups::job(&call, target, (action, Work::Restore(id, plan.clone().into())));
    submit(&call, job, |now| reserve(&call.api, now, &plan)).await
}

/// Checks a restore, and reserves the names of its volumes. Of two restores of one VM, only one passes.
fn reserve(api: &Api, known: &Records, plan: &Restore) -> Result<Vec<Change>, Failure> {
    if let Some(vm) = &plan.vm {
        placed(api, known, vm)?;
        if known.replicas.contains_key(vm.id.as_str()) {
            return Err(Failure::conflict(format!(
                "{} has a replica here: promote or remove that, or restore a copy with `--as NAME`",
                vm.name
            )));
        }
        if is_restoring(known, vm) {
            return Err(Failure::conflict(format!(
                "{} is being restored: see `trilith backup jobs`",
                vm.name
            )));
        }
    }
    plan.volumes.iter().try_for_each(|it| is_free(known, &it.name))?;
    let volumes = plan.volumes.iter().map(|it| api.put(path("volumes", &it.name), it, None));
    Ok(volumes.chain([places::chosen(api, known)]).collect())
}

fn is_restoring(known: &Records, vm: &Vm) -> bool {
    known
        .jobs
        .values()
        .filter_map(|it| it.value.restores())
        .any(|it| it.id == vm.id || it.name == vm.name)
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
    let (api, target, id) = (&call.api, readable(&call.api, &target, &call.uri)?, parse(id)?);
    if id.series != STATE {
        return Err(Failure::conflict(format!("this is no backup of {STATE}")));
    }
    let State { mut vms, mut networks, templates, revoked } =
        ask(target, &Order::State(id)).await?;
    // Each VM brings its ports.
    networks.ports.clear();
    let is_empty = |it: &Records| {
        it.all_vms().is_empty() && it.networks.networks.is_empty() && it.networks.groups.is_empty()
    };
    let before = call.records()?;
    call.write(|known| {
        let templates =
            templates.iter().filter(|it| !known.templates.contains_key(it.name.as_str()));
        let revoked = revoked.iter().filter(|it| !known.revoked.contains_key(it.name.as_str()));
        let mut changes = api.put_networks(known, &networks);
        changes.extend(templates.map(|it| api.put(path("templates", &it.name), it, None)));
        changes.extend(revoked.map(|it| api.put(path("revoked", &it.name), it, None)));
        Ok(if is_empty(known) { changes } else { Vec::new() })
    })
    .await?;
    vms.retain(|vm| before.vm(&vm.id).is_none() && !is_restoring(&before, vm));
    let missing =
        vms.into_iter().map(|vm| MissingVm { id: vm.id, name: vm.name, power: vm.power }).collect();
    Ok(Json(RestoredState { records: is_empty(&before), missing }))
}
