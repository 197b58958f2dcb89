//! `/vm`: VMs, and the mirrors that PVC has sent.

use std::future::ready;

use axum::http::StatusCode;
use trilith_cluster::vms::api::{VmView, spec_patch};
use trilith_endpoints as endpoints;
use trilith_pvc::domain::Domain;
use trilith_pvc::labels;
use trilith_types::names::BadValue;
use trilith_types::vms::Spec;

use super::ask::Reply;
use super::{Ask, Route, route, volumes};
use crate::failure::Failure;

mod control; // power and moves
mod define; // definitions in XML
pub(super) mod list; // VMs in JSON
pub(super) mod meta; // tags, names and placement
pub(super) mod snapshots; // snapshots

pub(super) fn routes() -> Vec<Route> {
    let define = "xml node limit selector autostart? migration_method migration_max_downtime user_tags+ protected_tags+";
    let meta = "limit selector autostart? profile migration_method migration_max_downtime";
    // After its first changed blocks, a sending cluster repeats their arguments in every request.
    let state = "state force? wait? pool volume snapshot source_snapshot";
    vec![
        route("GET /vm", "limit node state tag negate?", list::list),
        route("POST /vm", define, define::create),
        route("GET /vm/*", "", list::list),
        route("PUT /vm/*", "xml restart?", define::replace),
        route("DELETE /vm/*", "delete_disks?", define::remove),
        route("POST /vm/*/device", "xml", |ask| define::device(ask, true)),
        route("DELETE /vm/*/device", "xml", |ask| define::device(ask, false)),
        route("GET /vm/*/state", "", |ask| ready(list::part(&ask, "state"))),
        route("POST /vm/*/state", state, control::state),
        route("GET /vm/*/node", "", |ask| ready(list::part(&ask, "node last_node"))),
        route("POST /vm/*/node", "action node force? wait? force_live?", control::migrate),
        route("GET /vm/*/meta", "", |ask| ready(list::part(&ask, list::META))),
        route("POST /vm/*/meta", meta, meta::change),
        route("GET /vm/*/tags", "", |ask| ready(list::part(&ask, "tags"))),
        route("POST /vm/*/tags", "action tag protected?", meta::tag),
        route("POST /vm/*/rename", "new_name", meta::rename),
        route("POST /vm/*/snapshot", "snapshot_name", snapshots::take),
        route("DELETE /vm/*/snapshot", "snapshot_name", snapshots::delete),
        route("POST /vm/*/snapshot/rollback", "snapshot_name", snapshots::roll_back),
    ]
}

/// All VMs outside of the trash.
pub(super) fn all(ask: &Ask) -> impl Iterator<Item = VmView> {
    ask.records.vms.values().map(|vm| ask.view(vm))
}

/// The VM with the name or the UUID in the path.
pub(super) fn find(ask: &Ask) -> Result<VmView, Failure> {
    let mut all = ask.records.vms.values();
    let found = all.find(|it| {
        [labels::name(&it.value.spec, &it.value.name), it.value.id.as_str()].contains(&ask.name(0))
    });
    found.map(|vm| ask.view(vm)).ok_or_else(|| Failure::missing("VM", ask.name(0)))
}

/// The definition of a VM, with its volumes after its own disks.
pub(super) fn domain(ask: &Ask, vm: &VmView) -> Domain {
    let mut domain = Domain::of(&vm.id, &vm.name, &vm.spec, &ask.names);
    let attached = vm.volumes.iter().filter_map(|name| ask.records.volumes.get(name.as_str()));
    domain.devices.disks.extend(attached.map(|it| volumes::source(ask, &it.value)));
    domain
}

/// The node from which a VM was migrated, unless it is there again.
pub(super) fn last_node(vm: &VmView) -> Option<&str> {
    labels::get(&vm.spec, labels::LAST_NODE)
        .filter(|last| vm.node.as_ref().is_none_or(|it| it.as_str() != *last))
}

/// Changes the present description of a VM. Changes by others at the same time are kept.
pub(super) async fn edit(
    ask: &Ask,
    vm: &VmView,
    change: impl Fn(&mut Spec) -> Result<(), BadValue>,
) -> Result<Reply, Failure> {
    let call = endpoints::change_vm(&vm.name);
    ask.retry(|| async {
        let VmView { spec: old, version, .. } = ask.get(endpoints::get_vm(&vm.name)).await?;
        let mut spec = old.clone();
        change(&mut spec)?;
        let body = spec_patch(&old, &spec).to_string();
        match ask.forward(call.target(), &version, body.into()).await {
            Err(Failure::Refused { status: StatusCode::PRECONDITION_FAILED, .. }) => Ok(None),
            done => done.map(Some),
        }
    })
    .await
}

/// Sets or removes a label of a VM, if it differs.
pub(super) async fn label(
    ask: &Ask,
    vm: &VmView,
    key: &str,
    value: Option<&str>,
) -> Result<(), Failure> {
    if labels::get(&vm.spec, key) != value {
        edit(ask, vm, |spec| labels::set(spec, key, value)).await?;
    }
    Ok(())
}
