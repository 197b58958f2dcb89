//! High availability: the primary, fenced nodes, the hold, and the shutdown of the cluster.

use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use axum::{Json, Router};
use trilith_cluster::fencing::{self, Availability, Hold, NewHold};
use trilith_cluster::records::Key;
use trilith_cluster::shutdown::site::{self, Progress};
use trilith_cluster::vms::changes::availability::{self as rules, view};
use trilith_cluster::vms::changes::places::keepers;

use super::handler::router;
use crate::api::{Shared, now};
use crate::call::Call;
use crate::failure::Failure;
use crate::records::Records;
use crate::request::{Path, Strict};

/// The time in which a new primary must have reported.
const PATIENCE: Duration = Duration::from_secs(5);

/// The routes of this module.
pub(super) fn routes() -> Router<Shared> {
    router! {
        get_availability => get,
        make_primary => hand_over,
        confirm_off => confirm_off,
        hold => hold,
        end_hold => end_hold,
        shut_down_cluster => shut_down,
        cancel_cluster_shutdown => cancel_shutdown,
    }
}

/// Serves `get_availability`.
pub(crate) async fn get(State(api): State<Shared>) -> Result<Json<Availability>, Failure> {
    let records = api.records()?;
    Ok(Json(view(api.cluster(&records), now())))
}

/// Serves `make_primary`.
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

/// Serves `confirm_off`.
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

/// Serves `hold`.
pub(crate) async fn hold(
    call: Call,
    Strict(NewHold { seconds }): Strict<NewHold>,
) -> Result<Json<Hold>, Failure> {
    let hold = rules::hold(seconds, call.client.name(), now())?;
    call.write(|records| Ok(records.put_at(&Key::hold(), &hold))).await?;
    Ok(Json(hold))
}

/// Serves `end_hold`.
pub(crate) async fn end_hold(call: Call) -> Result<StatusCode, Failure> {
    call.write(|records| Ok(rules::end_hold(records))).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Serves `shut_down_cluster`.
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

/// Serves `cancel_cluster_shutdown`.
pub(crate) async fn cancel_shutdown(call: Call) -> Result<StatusCode, Failure> {
    call.write(|records| Ok(site::cancel(records)?)).await?;
    Ok(StatusCode::NO_CONTENT)
}
