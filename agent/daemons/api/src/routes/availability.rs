//! High availability: the primary, fenced nodes, the hold, and the shutdown of the cluster.

use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use trilith_cluster::fencing::{self, Availability, Hold, NewHold};
use trilith_cluster::records::Key;
use trilith_cluster::shutdown::site::{self, Progress};
use trilith_cluster::vms::api::Problem;
use trilith_cluster::vms::changes::availability::{self as rules, view};
use trilith_cluster::vms::changes::places::keepers;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::api::{Shared, now};
use crate::call::Call;
use crate::failure::Failure;
use crate::records::Records;
use crate::request::{Path, Strict};

/// The time in which a new primary must have reported.
const PATIENCE: Duration = Duration::from_secs(5);

/// The routes of this module.
pub(super) fn routes() -> OpenApiRouter<Shared> {
    OpenApiRouter::new()
        .routes(routes!(get))
        .routes(routes!(hand_over))
        .routes(routes!(confirm_off))
        .routes(routes!(hold, end_hold))
        .routes(routes!(shut_down, cancel_shutdown))
}

/// Show the state of high availability.
#[utoipa::path(
    get, path = "/v1/availability", tag = "nodes", operation_id = "get_availability",
    responses((status = 200, description = "The present state.", body = Availability))
)]
pub(crate) async fn get(State(api): State<Shared>) -> Result<Json<Availability>, Failure> {
    let records = api.records()?;
    Ok(Json(view(api.cluster(&records), now())))
}

/// Make a coordinator the primary.
///
/// The floating addresses go to this node, which ends the connections to them.
#[utoipa::path(
    post, path = "/v1/nodes/{name}/primary", tag = "nodes", operation_id = "make_primary",
    params(("name" = String, Path, description = "The name of the node.")),
    responses(
        (status = 200, description = "The node is the primary.", body = Availability),
        (status = 409, description = "The node cannot be the primary.", body = Problem, content_type = "application/problem+json"),
    )
)]
pub(crate) async fn hand_over(
    call: Call,
    Path(name): Path<String>,
) -> Result<Json<Availability>, Failure> {
    let api = &call.api;
    let to = api.node(&name).ok_or_else(|| Failure::missing("node", &name))?;
    // A node is offline for some seconds while its controller restarts.
    let answers = |records: &Records| records.alive.contains(&to);
    api.records.wait(PATIENCE, |state| state.as_deref().map_or(true, answers)).await;
    call.write(|records| Ok(rules::hand_over(api.cluster(records), to, &name)?)).await?;
    let is_done = |records: &Records| {
        call.plan || fencing::primary(&keepers(api.cluster(records))) == Some(to)
    };
    api.records.wait(PATIENCE, |state| state.as_deref().is_ok_and(is_done)).await;
    let records = api.records()?;
    if !is_done(&records) {
        return Err(Failure::conflict(format!(
            "{name} has not become the primary: check its links, and `trilith node {name} logs --unit trilith-keeper.service`"
        )));
    }
    Ok(Json(view(api.cluster(&records), now())))
}

/// Confirm that a node is off.
///
/// The node is fenced, and its VMs start on other nodes, also those with PCI devices. If the node still runs, they may be on the
/// network twice. The node may be one that the cluster file no longer has.
#[utoipa::path(
    post, path = "/v1/nodes/{name}/confirm-off", tag = "nodes", operation_id = "confirm_off",
    params(("name" = String, Path, description = "The name of the node.")),
    responses(
        (status = 200, description = "The node counts as off.", body = Availability),
        (status = 409, description = "The node answers, or has never reported.", body = Problem, content_type = "application/problem+json"),
    )
)]
pub(crate) async fn confirm_off(
    call: Call,
    Path(name): Path<String>,
) -> Result<Json<Availability>, Failure> {
    let api = &call.api;
    let node = (rules::known(api.cluster(&*api.records()?), &name)?, name.as_str());
    let witness = call.client.name();
    call.write(|it| Ok(rules::confirm_off(api.cluster(it), node, witness, now())?)).await?;
    let records = api.records()?;
    Ok(Json(view(api.cluster(&records), now())))
}

/// Hold fencing and recovery for some time.
///
/// No fence begins, no server is switched off, and no VM starts on another node by itself. The VMs of a node that is cut off still stand still. The
/// hold ends by itself.
#[utoipa::path(
    put, path = "/v1/hold", tag = "nodes", operation_id = "hold",
    request_body = NewHold,
    responses(
        (status = 200, description = "The hold.", body = Hold),
        (status = 400, description = "The time is too short or too long.", body = Problem, content_type = "application/problem+json"),
    )
)]
pub(crate) async fn hold(
    call: Call,
    Strict(NewHold { seconds }): Strict<NewHold>,
) -> Result<Json<Hold>, Failure> {
    let hold = rules::hold(seconds, call.client.name(), now())?;
    call.write(|records| Ok(records.put_at(&Key::hold(), &hold))).await?;
    Ok(Json(hold))
}

/// End the hold.
#[utoipa::path(
    delete, path = "/v1/hold", tag = "nodes", operation_id = "end_hold",
    responses((status = 204, description = "There is no hold any more."))
)]
pub(crate) async fn end_hold(call: Call) -> Result<StatusCode, Failure> {
    call.write(|records| Ok(rules::end_hold(records))).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Shut the whole cluster down.
///
/// The VMs shut down in the reverse order of their starts, and then all nodes go off. When the servers are switched on again, the
/// VMs start by themselves. `GET /v1/availability` shows the progress.
#[utoipa::path(
    put, path = "/v1/cluster/shutdown", tag = "nodes", operation_id = "shut_down_cluster",
    responses(
        (status = 200, description = "The shutdown has begun.", body = Progress),
        (status = 409, description = "The nodes are going off already.", body = Problem, content_type = "application/problem+json"),
    )
)]
pub(crate) async fn shut_down(call: Call) -> Result<Json<Progress>, Failure> {
    let (api, creator) = (&call.api, call.client.name());
    let before = api.records()?;
    // The nodes may go off before this one has read the new record.
    let after = before.after(&site::request(&before, creator, now())?);
    let progress = after.and_then(|it| Progress::of(&it, api.cluster(&before).names));
    let progress =
        progress.ok_or_else(|| Failure::conflict("a newer release has begun a shutdown"))?;
    call.write(|records| Ok(site::request(records, creator, now())?)).await?;
    Ok(Json(progress))
}

/// Cancel the shutdown of the cluster.
///
/// The VMs start again. After a shutdown, this ends the wait for the battery and for missing nodes.
#[utoipa::path(
    delete, path = "/v1/cluster/shutdown", tag = "nodes", operation_id = "cancel_cluster_shutdown",
    responses(
        (status = 204, description = "There is no shutdown any more."),
        (status = 409, description = "The nodes are going off already.", body = Problem, content_type = "application/problem+json"),
    )
)]
pub(crate) async fn cancel_shutdown(call: Call) -> Result<StatusCode, Failure> {
    call.write(|records| Ok(site::cancel(records)?)).await?;
    Ok(StatusCode::NO_CONTENT)
}
