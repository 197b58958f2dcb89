//! `/v1/vms`: VMs.

pub(super) mod attach; // volumes of VMs
pub(super) mod certificates; // certificates for Secure Boot
pub(super) mod change; // power, description, restart, removal
pub(super) mod console; // serial consoles and screens
pub(super) mod control; // reset and suspension
pub(crate) mod create; // new VMs
pub(super) mod disk_work; // moves and removes disks
pub(super) mod disks; // the content of disks
pub(crate) mod edit; // waits until a VM is off
pub(super) mod list; // VMs with their states
pub(super) mod moves; // moves to other nodes
pub(super) mod seed; // settings for cloud-init
pub(crate) mod snapshots; // snapshots
pub(super) mod trash; // deleted VMs that can be restored

use axum::Json;
use axum::http::StatusCode;
use axum::http::header::ETAG;
use axum::response::{IntoResponse as _, Response};
use trilith_cluster::records::Refusal;
use trilith_cluster::vms::Vm;
use trilith_cluster::vms::api::VmView;
use trilith_cluster::vms::changes::edit::remains;
use trilith_cluster::vms::changes::{Cluster, Draft};
use trilith_cluster::vms::tasks::Goal;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::api::Shared;
use crate::call::Call;
use crate::failure::Failure;
use crate::records::Records;

/// The routes of VMs and of their trash.
pub(super) fn routes() -> OpenApiRouter<Shared> {
    OpenApiRouter::new()
        .routes(routes!(list::list, create::create))
        .routes(routes!(list::get, change::change, change::delete))
        .routes(routes!(change::restart))
        .routes(routes!(control::reset))
        .routes(routes!(control::suspend))
        .routes(routes!(control::resume))
        .routes(routes!(certificates::enroll))
        .routes(routes!(disk_work::relocate))
        .routes(routes!(disk_work::detach))
        .routes(routes!(disk_work::trash))
        .routes(routes!(trash::put))
        .routes(routes!(trash::list))
        .routes(routes!(trash::restore))
        .routes(routes!(trash::purge))
        .routes(routes!(moves::suggestions, moves::balance))
        .routes(routes!(console::screen))
        .routes(routes!(moves::to_node))
        .routes(routes!(console::console))
        .routes(routes!(console::ticket))
        .routes(routes!(disks::export))
        .routes(routes!(snapshots::list, snapshots::take))
        .routes(routes!(snapshots::delete))
        .routes(routes!(snapshots::roll_back))
        .routes(routes!(seed::change))
        .routes(routes!(seed::digests))
        .routes(routes!(attach::attach, attach::detach))
}

/// Replaces the record of a VM by the one that `edit` makes of it. The task has the action `VERB NAME`.
async fn update<D: Into<Draft>>(
    call: &Call,
    (verb, goal): (&str, Goal),
    name: &str,
    edit: impl Fn(Cluster<'_>, &Vm) -> Result<D, Refusal> + Send + Sync,
) -> Result<Response, Failure> {
    let draft = |records: &Records| {
        let vm = records.vm_named(name)?;
        call.expect(vm)?;
        remains(&vm.value)?;
        Ok(edit(call.api.cluster(records), &vm.value)?.into())
    };
    call.change((&format!("{verb} {name}"), goal), draft).await?.one()
}

/// The answer with one VM.
pub(crate) fn answer(status: StatusCode, vm: VmView) -> Response {
    (status, [(ETAG, format!("\"{}\"", vm.version))], Json(vm)).into_response()
}
