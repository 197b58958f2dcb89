//! Moves a VM to another node. The controllers carry the move out, and the view of the VM has its progress.

use axum::response::Response;
use trilith_core::cluster::vms::api::{Fault, MoveVm, Problem, VmList, VmView};
use trilith_core::cluster::vms::moves::requested;
use trilith_core::cluster::vms::tasks::Goal;
use trilith_core::cluster::vms::{Vm, placement};
use trilith_core::types::names::{NodeId, NodeName};

use super::update;
use crate::api::Api;
use crate::call::{Call, Draft};
use crate::failure::Failure;
use crate::places;
use crate::records::Records;
use crate::request::Path;
use crate::request::Strict;

/// Move a VM to another node.
///
/// A running VM is live-migrated: `moving` shows the progress, and `problem` why it could not be moved. A VM that is off
/// only starts on the other node the next time. While a node prepares its restart for an upgrade, the request waits.
#[utoipa::path(
    post, path = "/v1/vms/{name}/move", tag = "vms", operation_id = "move_vm",
    params(
        ("name" = String, Path, description = "The name of the VM."),
    ),
    request_body = MoveVm,
    responses(
        (status = 200, description = "The VM as it would move.", body = VmView),
        (status = 202, description = "The VM will move, or is there already.", body = VmView),
        (status = 409, description = "The VM cannot move.", body = Problem, content_type = "application/problem+json"),
    )
)]
pub(crate) async fn to_node(
    call: Call,
    Path(name): Path<String>,
    Strict(request): Strict<MoveVm>,
) -> Result<Response, Failure> {
    let api = &call.api;
    let to = request.to.as_ref().map(|to| known(api, to)).transpose()?;
    let edit = |records: &Records, vm: &Vm| {
        Ok(Draft {
            vms: vec![moved(api, records, vm, to)?.with_fallback(request.fallback)],
            also: vec![places::chosen(api, records)],
        })
    };
    update(&call, ("move", Goal::Moved), &name, edit).await
}

/// Even out the nodes.
///
/// Running VMs move if another node suits their rules and groups better, or has clearly more free memory.
#[utoipa::path(
    post, path = "/v1/balance", tag = "vms", operation_id = "balance_vms",
    responses((status = 202, description = "The VMs that move.", body = VmList))
)]
pub(crate) async fn balance(call: Call) -> Result<Response, Failure> {
    let draft = |records: &Records| {
        let (all, number) = (places::vms(records), places::next(records));
        let targets = placement::balance::moves(&places::nodes(&call.api, records), &all);
        let vms = targets.iter().filter_map(|(id, to)| Some(requested(all.get(id)?, *to, number)));
        let mut vms: Vec<Vm> = vms.collect();
        vms.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(Draft { vms, also: vec![places::chosen(&call.api, records)] })
    };
    Ok(call.change(("balance", Goal::Moved), draft).await?.all())
}

/// The ID of the requested node.
fn known(api: &Api, to: &NodeName) -> Result<NodeId, Failure> {
    let fault = || Fault::new("/to", format!("the cluster has no node {to}"));
    api.node(to.as_str()).ok_or_else(|| Failure::wrong(vec![fault()]))
}

/// The record of a VM with the request to move it.
fn moved(api: &Api, records: &Records, vm: &Vm, to: Option<NodeId>) -> Result<Vm, Failure> {
    let to = if to == Some(vm.place.node) {
        vm.place.node
    } else {
        let (nodes, vms) = (places::nodes(api, records), places::vms(records));
        let chosen = placement::moves::one(vm, to, &nodes, &vms);
        chosen.map_err(|why| Failure::conflict(format!("{} cannot move: {why}", vm.name)))?
    };
    Ok(requested(vm, to, places::next(records)))
}

/// Refuses to start a VM that is off on a node that gets no VMs.
pub(super) fn check_start(api: &Api, records: &Records, vm: &Vm) -> Result<(), Failure> {
    let Some(node) = api.settings.nodes.get(&vm.place.node).filter(|_| vm.is_off()) else {
        return Ok(());
    };
    let (name, host) = (&vm.name, &node.name);
    let advice = format!("`trilith vm move {name}` gives it another node");
    if node.without_vms {
        return Err(Failure::conflict(format!("{name} is on {host}, which runs no VMs: {advice}")));
    }
    if records.is_drained(vm.place.node) {
        return Err(Failure::conflict(format!(
            "{name} is on {host}, which is drained: {advice}, and `trilith node {host} undrain` ends the drain"
        )));
    }
    Ok(())
}
