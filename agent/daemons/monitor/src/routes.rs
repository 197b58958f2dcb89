//! The routes. Those below `/v1` have the form of the public API, which passes them on. Monitors of different releases use the
//! others among themselves.

use std::time::Instant;

use anyhow::{Context as _, anyhow};
use axum::extract::{DefaultBodyLimit, Path, Query, RawQuery, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use trilith_cluster::alerts::Ledger;
use trilith_cluster::alerts::api::{AlertList, Command, Refusal};
use trilith_cluster::history::{Entry, Kind};
use trilith_types::answers::LONGEST;
use trilith_types::names::NodeId;

use crate::client::{Refused, json};
use crate::monitor::{Leaving, Monitor, now};
use crate::{gather, graphs, history, lead, logs, measure, notify};

type Own = State<&'static Monitor>;
type Routes = Router<&'static Monitor>;

const NO_LEADER: &str =
    "the coordinators are choosing which of them sends the alerts: try again in a moment";

/// The routes for every node.
pub(crate) fn for_nodes() -> Routes {
    let leaving = async |it: Own, Extension(id), RawQuery(query), Json(is_fenced): Json<bool>| {
        let is_off = query.as_deref() == Some("off") && !is_fenced;
        it.state().leaving.insert(id, Leaving { since: Instant::now(), is_fenced, is_off });
    };
    Router::new()
        .route("/v1/overview", get(async |it: Own| reply(it.overview())))
        .route("/leaving", post(leaving))
        .route("/audit", post(audit))
}

/// The routes for coordinators.
pub(crate) fn for_coordinators() -> Routes {
    let recorded = async |it: Own| {
        reply(it.state().recorded.get().context("the API has not sent the records"))
    };
    let prometheus = async |it: Own, RawQuery(query)| {
        graphs::ask(&it, &query.unwrap_or_default()).await.map_err(|it| failure(&it))
    };
    for_nodes()
        .route("/metrics", get(async |it: Own| measure::text(&it)))
        .route("/report", get(async |it: Own| Json(gather::report(&it).await)))
        .route("/standing", get(async |it: Own| Json(it.standing())))
        .route("/copy", get(async |it: Own| Json(it.state().copied.clone())).post(copy))
        .route("/ledger", post(absorb))
        .route("/command", post(obey))
        .route("/recorded", get(recorded))
        .route("/send", post(send))
        .route("/tested", post(async |it: Own, Json(results)| notify::note(&it, results)))
        .route("/journal", post(async |it: Own, Json(search)| reply(logs::own(&it, &search).await)))
        .route("/prometheus", get(prometheus))
        .layer(DefaultBodyLimit::max(LONGEST))
}

/// The routes for the API of this node.
pub(crate) fn for_api() -> Routes {
    let graph = async |it: Own, name: Path<String>, Query(range)| {
        reply(graphs::read(&it, &name, range).await)
    };
    Router::new()
        .route("/v1/overview", get(async |it: Own| reply(it.overview())))
        .route(
            "/v1/observations",
            get(async |it: Own| reply(it.overview().map(|_| it.state().copied.observed.clone()))),
        )
        .route("/v1/alerts", get(async |it: Own| reply(to_leader(&it, (None, false)).await)))
        .route(
            "/v1/history",
            get(async |it: Own, Query(search)| reply(history::search(&it, search).await)),
        )
        .route("/v1/graphs", get(async || Json(graphs::list())))
        .route("/v1/graphs/{name}", get(graph))
        .route("/logs", post(async |it: Own, Json(search)| reply(logs::all(&it, &search).await)))
        .route("/command", post(async |it: Own, Json(order)| reply(to_leader(&it, order).await)))
        .route("/test", post(async |it: Own| reply(notify::test(&it).await)))
        .route("/recorded", post(async |it: Own, Json(recorded)| it.state().recorded.set(recorded)))
        .route(
            "/history",
            post(async |it: Own, all: Json<Vec<Entry>>| reply(history::store(&it, &all).await)),
        )
        .layer(DefaultBodyLimit::max(LONGEST))
}

/// A command, and whether it is only checked.
type Order = (Option<Command>, bool);

async fn to_leader(monitor: &Monitor, order: Order) -> anyhow::Result<AlertList> {
    let leader = monitor.state().leader.context(NO_LEADER)?;
    let answer = json(monitor.post(leader, "/command", &order)).await;
    answer.map_err(|error| if error.is::<Refused>() { error } else { anyhow!(NO_LEADER) })
}

async fn obey(monitor: Own, Json(order): Json<Order>) -> Response {
    let (is_change, result) = (order.0.is_some(), command(&monitor, order));
    if is_change && result.is_ok() {
        lead::share(&monitor).await;
    }
    reply(result)
}

/// Sends for the leader.
async fn send(monitor: Own, Json(order): Json<notify::Order>) -> Response {
    reply(notify::send(&monitor, &order).await)
}

/// Takes a change of the ledger from the leader.
async fn copy(monitor: Own, Extension(from): Extension<NodeId>, Json(ledger): Json<Ledger>) {
    let mut state = monitor.state();
    if state.leader == Some(from) {
        state.copied.ledger = ledger;
    }
}

fn command(monitor: &Monitor, (command, is_plan): Order) -> anyhow::Result<AlertList> {
    anyhow::ensure!(monitor.standing().leads, NO_LEADER);
    let ledger = &mut monitor.state().copied.ledger;
    let ledger = if is_plan { &mut ledger.clone() } else { ledger };
    command.map_or(Ok(()), |it| ledger.apply(it, now())).map_err(|refusal| {
        Refused(
            if refusal == Refusal::Full { StatusCode::CONFLICT } else { StatusCode::NOT_FOUND },
            refusal.to_string(),
        )
    })?;
    Ok(ledger.list(now()))
}

async fn absorb(monitor: Own, Json(other): Json<Ledger>) -> Response {
    reply(
        monitor
            .standing()
            .leads
            .then(|| monitor.state().copied.ledger.absorb(other))
            .context(NO_LEADER),
    )
}

/// Stores requests from the journal of a node. The ID names the node, so it cannot displace the events of others.
async fn audit(
    monitor: Own,
    Extension(node): Extension<NodeId>,
    Json(all): Json<Vec<Entry>>,
) -> Response {
    let all: Vec<Entry> = all
        .into_iter()
        .map(|it| Entry { id: format!("node-{node}:{}", it.id), kind: Kind::Audit, ..it })
        .collect();
    reply(history::store(&monitor, &all).await)
}

fn reply(result: anyhow::Result<impl serde::Serialize>) -> Response {
    result.map(Json).map_err(|error| failure(&error)).into_response()
}

fn failure(error: &anyhow::Error) -> impl IntoResponse + use<> {
    let status =
        error.downcast_ref().map_or(StatusCode::SERVICE_UNAVAILABLE, |Refused(status, _)| *status);
    (status, format!("{error:#}"))
}
