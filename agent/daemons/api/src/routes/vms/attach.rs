//! Attaches volumes to VMs, and detaches them.

use axum::response::Response;
use trilith_cluster::vms::changes::attach::{attached, detached};
use trilith_cluster::vms::tasks::Goal;

use super::{edit, update};
use crate::call::Call;
use crate::failure::Failure;
use crate::request::Path;

/// Serves `attach_volume`.
pub(crate) async fn attach(
    call: Call,
    Path((name, volume)): Path<(String, String)>,
) -> Result<Response, Failure> {
    let verb = format!("attach {volume} to");
    update(&call, (&verb, Goal::Changed), &name, |cluster, vm| {
        attached(cluster.records, vm, &volume)
    })
    .await
}

/// Serves `detach_volume`.
pub(crate) async fn detach(
    call: Call,
    Path((name, volume)): Path<(String, String)>,
) -> Result<Response, Failure> {
    edit::settled(&call.api, &name).await;
    let verb = format!("detach {volume} from");
    update(&call, (&verb, Goal::Changed), &name, |_, vm| detached(vm, &volume)).await
}
