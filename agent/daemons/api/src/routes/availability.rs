//! High availability: the primary, fenced nodes, and the hold.

use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use trilith_core::cluster::fencing::{
    self, Availability, FENCES, Fence, HANDOVER, HOLD, Hold, LONGEST_HOLD, NEVER_REPORTED, NewHold,
    Node,
};
use trilith_core::cluster::keeper::Handover;
use trilith_core::cluster::vms::api::Problem;
use trilith_core::types::names::NodeId;
use trilith_zookeeper::Change;

use crate::api::{Api, Shared, now};
use crate::call::Call;
use crate::failure::Failure;
use crate::places::keepers;
use crate::records::Records;
use crate::request::{Path, Strict};

/// The time in which a new primary must have reported.
const PATIENCE: Duration = Duration::from_secs(5);

/// Show the state of high availability.
#[utoipa::path(
    get, path = "/v1/availability", tag = "nodes", operation_id = "get_availability",
    responses((status = 200, description = "The present state.", body = Availability))
)]
pub(crate) async fn get(State(api): State<Shared>) -> Result<Json<Availability>, Failure> {
    Ok(Json(view(&api, &*api.records()?)))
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
    call.write(|records| {
        if let Some(why) = objection(keepers(api, records).get(&to)) {
            return Err(Failure::conflict(format!("{name} cannot be the primary: {why}")));
        }
        let before = records.handover.as_ref();
        let handover =
            Handover { to, number: before.map_or(1, |it| it.value.number.wrapping_add(1)) };
        Ok(vec![api.put(HANDOVER.to_owned(), &handover, before.map(|it| it.version))])
    })
    .await?;
    let is_done =
        |records: &Records| call.plan || fencing::primary(&keepers(api, records)) == Some(to);
    api.records.wait(PATIENCE, |state| state.as_deref().is_ok_and(is_done)).await;
    let records = api.records()?;
    if !is_done(&records) {
        return Err(Failure::conflict(format!(
            "{name} has not become the primary: check its links, and `trilith node {name} logs --unit trilith-keeper.service`"
        )));
    }
    Ok(Json(view(api, &records)))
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
    // A node that was removed from the cluster file is known by its last report.
    let known = api.records()?;
    let removed = known.nodes.iter().filter(|(id, _)| !api.settings.nodes.contains_key(id));
    let removed = removed.filter(|(_, it)| it.name.as_str() == name).map(|(id, _)| *id).max();
    let id = api.node(&name).or(removed).ok_or_else(|| Failure::missing("node", &name))?;
    call.write(|records| {
        let (witness, power) = (Some(call.client.name().to_owned()), Some(now()));
        let Some(old) = records.fences.get(&id.to_string()) else {
            let boot = silent_boot(api, records, id)
                .map_err(|why| Failure::conflict(format!("{name} is not fenced: {why}")))?;
            let fence =
                Fence { boot, since: now(), power, witness, unchecked: true, ..Fence::default() };
            return Ok(vec![api.put(format!("{FENCES}/{id}"), &fence, None)]);
        };
        let fence = Fence { power, witness, ..old.value.clone() };
        let change = api.put(format!("{FENCES}/{id}"), &fence, Some(old.version));
        Ok(old.value.power.is_none().then_some(change).into_iter().collect())
    })
    .await?;
    Ok(Json(view(api, &*api.records()?)))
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
    if !(1..=LONGEST_HOLD).contains(&seconds) {
        return Err(Failure::bad("a hold lasts from one second to 7 days"));
    }
    let hold = Hold { until: now() + seconds, creator: call.client.name().to_owned() };
    let version = |records: &Records| records.hold.as_ref().map(|it| it.version);
    call.write(|records| Ok(vec![call.api.put(HOLD.to_owned(), &hold, version(records))])).await?;
    Ok(Json(hold))
}

/// End the hold.
#[utoipa::path(
    delete, path = "/v1/hold", tag = "nodes", operation_id = "end_hold",
    responses((status = 204, description = "There is no hold any more."))
)]
pub(crate) async fn end_hold(call: Call) -> Result<StatusCode, Failure> {
    let delete = |version| Change::Delete { path: HOLD.to_owned(), version };
    call.write(|records| Ok(records.hold.iter().map(|it| delete(it.version)).collect())).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// The last boot of a node that does not answer.
fn silent_boot(api: &Api, records: &Records, id: NodeId) -> Result<String, &'static str> {
    if records.alive.contains(&id) && !fencing::silent(&keepers(api, records)).contains(&id) {
        return Err("it answers");
    }
    let boot = records.nodes.get(&id).map(|report| report.boot.clone());
    boot.filter(|boot| !boot.is_empty()).ok_or(NEVER_REPORTED)
}

fn objection<'a>(node: Option<&'a Node<'_>>) -> Option<&'a str> {
    match node.filter(|node| node.coordinator) {
        None => Some("it is no coordinator"),
        Some(node) if !node.alive => Some("it does not answer"),
        Some(node) if node.keeper().is_none() => Some("it needs a newer release"),
        Some(node) => node.illness(),
    }
}

/// The state of high availability.
pub(crate) fn view(api: &Api, records: &Records) -> Availability {
    let nodes = keepers(api, records);
    let name = |id: NodeId| Some(api.settings.nodes.get(&id)?.name.clone());
    let fence =
        |id: &NodeId| Some((name(*id)?, records.fences.get(&id.to_string())?.value.clone()));
    let unprotected = nodes.iter().filter(|(_, node)| !node.is_protected());
    Availability {
        primary: fencing::primary(&nodes).and_then(name),
        hold: records.hold.as_ref().map(|it| it.value.clone()).filter(|it| now() < it.until),
        silent: fencing::silent(&nodes).into_iter().filter_map(name).collect(),
        fences: nodes.keys().filter_map(fence).collect(),
        unprotected: unprotected.filter_map(|(id, _)| name(*id)).collect(),
        bmcs: records.bmcs.iter().filter_map(|(id, why)| Some((name(*id)?, why.clone()))).collect(),
        fencing_off: fencing::unconfirmed(&nodes)
            .map(|all| all.into_iter().filter_map(name).collect()),
        ill: nodes
            .iter()
            .filter_map(|(id, it)| Some((name(*id)?, it.illness()?.to_owned())))
            .collect(),
    }
}
