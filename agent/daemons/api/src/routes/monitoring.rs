//! The overview, alerts, history, logs, graphs and metrics. The monitor of the node has the answers.

use axum::Extension;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::Uri;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use trilith_cluster::access::Role;
use trilith_cluster::alerts::api::{Acknowledgement, AlertList, Command, Deliveries, NewSilence};
use trilith_cluster::history::{
    Graph, GraphList, GraphRange, HistoryPage, LogSearch, Logs, Search,
};
use trilith_cluster::overview::Overview;
use trilith_cluster::replicas;
use trilith_node::render::monitor::METRICS;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::access::Outcome;
use crate::api::{Api, Shared, now, path};
use crate::call::Call;
use crate::door::Client;
use crate::failure::Failure;
use crate::monitor;
use crate::request::{Params, Path, Strict};

type Answer = Result<Response, Failure>;

const ELSEWHERE: &str = "A coordinator answers: `Location` has its URL.";

pub(super) fn routes() -> OpenApiRouter<Shared> {
    OpenApiRouter::new()
        .routes(routes!(overview))
        .routes(routes!(observations))
        .routes(routes!(alerts))
        .routes(routes!(acknowledge))
        .routes(routes!(test))
        .routes(routes!(silence))
        .routes(routes!(unsilence))
        .routes(routes!(history))
        .routes(routes!(logs))
        .routes(routes!(graphs))
        .routes(routes!(graph))
        .routes(routes!(metrics))
}

/// Show the state of the cluster.
///
/// It is at most some seconds old.
#[utoipa::path(
    get, path = "/v1/overview", tag = "monitoring", operation_id = "get_overview",
    responses((status = 200, description = "The overview.", body = Overview))
)]
async fn overview() -> Answer {
    monitor::get("/v1/overview").await.map(json)
}

/// Read the observations of the monitors.
///
/// `trilith status` joins them with the answers of the agents. Other programs should use the overview.
#[utoipa::path(
    get, path = "/v1/observations", tag = "monitoring", operation_id = "get_observations",
    responses((status = 200, description = "The observations.", body = Object), (status = 307, description = ELSEWHERE))
)]
async fn observations(State(api): State<Shared>, uri: Uri) -> Answer {
    pass_on(&api, &uri).await
}

/// List the open alerts and the silences.
#[utoipa::path(
    get, path = "/v1/alerts", tag = "monitoring", operation_id = "list_alerts",
    responses((status = 200, description = "The alerts.", body = AlertList), (status = 307, description = ELSEWHERE))
)]
async fn alerts(State(api): State<Shared>, uri: Uri) -> Answer {
    pass_on(&api, &uri).await
}

/// Acknowledge an alert.
///
/// It is not repeated, unless it gets worse. Its end is still sent.
#[utoipa::path(
    post, path = "/v1/alerts/{id}/acknowledge", tag = "monitoring", operation_id = "acknowledge_alert",
    params(("id" = String, Path, description = "The ID of the alert.")),
    responses((status = 200, description = "The alerts after the change.", body = AlertList))
)]
async fn acknowledge(call: Call, Path(id): Path<String>) -> Answer {
    command(
        &call,
        Command::Acknowledge(id, Acknowledgement { by: call.client.name().to_owned(), at: now() }),
    )
    .await
}

/// Send a test message to every receiver.
#[utoipa::path(
    post, path = "/v1/alerts/test", tag = "monitoring", operation_id = "test_alerts",
    responses((status = 200, description = "The result for each receiver.", body = Deliveries))
)]
async fn test(call: Call) -> Answer {
    call.api.may_change(&call.uri)?;
    if call.plan {
        return Ok(axum::Json(Deliveries::default()).into_response());
    }
    monitor::post("/test", &()).await.map(json)
}

/// Silence alerts for some time.
#[utoipa::path(
    post, path = "/v1/silences", tag = "monitoring", operation_id = "create_silence",
    request_body = NewSilence,
    responses((status = 200, description = "The alerts after the change. The new silence is the last one.", body = AlertList))
)]
async fn silence(call: Call, Strict(new): Strict<NewSilence>) -> Answer {
    check_node(&call.api, new.node.as_ref().map(ToString::to_string).as_deref())?;
    let id = format!("{:.8}", trilith_host::uuid().to_string());
    let node = new.node.as_ref().map_or_default(|node| format!(" of {node}"));
    let outcome = Outcome(format!(
        "silence {id} for {}{node}, {} s",
        new.alert.as_deref().unwrap_or("all alerts"),
        new.seconds
    ));
    let silence = new.begin(id, call.client.name().to_owned(), now()).map_err(Failure::bad)?;
    Ok((Extension(outcome), command(&call, Command::Silence(silence)).await?).into_response())
}

/// End a silence.
#[utoipa::path(
    delete, path = "/v1/silences/{id}", tag = "monitoring", operation_id = "end_silence",
    params(("id" = String, Path, description = "The ID of the silence.")),
    responses((status = 200, description = "The alerts after the change.", body = AlertList))
)]
async fn unsilence(call: Call, Path(id): Path<String>) -> Answer {
    command(&call, Command::Unsilence(id)).await
}

/// Search past tasks, requests and alerts.
#[utoipa::path(
    get, path = "/v1/history", tag = "monitoring", operation_id = "search_history", params(Search),
    responses((status = 200, description = "The newest events.", body = HistoryPage), (status = 307, description = ELSEWHERE))
)]
async fn history(State(api): State<Shared>, uri: Uri, _: Params<Search>) -> Answer {
    pass_on(&api, &uri).await
}

/// Search the journals of all nodes.
///
/// Every operator certificate may do so, but only tokens with the role `admin`.
#[utoipa::path(
    get, path = "/v1/logs", tag = "monitoring", operation_id = "search_logs", params(LogSearch),
    responses((status = 200, description = "The newest lines.", body = Logs), (status = 307, description = ELSEWHERE))
)]
async fn logs(
    State(api): State<Shared>,
    client: Extension<Client>,
    uri: Uri,
    Params(mut search): Params<LogSearch>,
) -> Answer {
    api.may_change(&uri)?;
    client.may(client.has_token().then_some(Role::Admin))?;
    check_node(&api, search.node.as_deref())?;
    // A VM that no longer exists is found by its name alone.
    if let Some(vm) = api
        .records()?
        .all_vms()
        .into_iter()
        .find(|vm| Some(vm.name.as_str()) == search.vm.as_deref())
    {
        search.vm = Some(format!("{} {}", vm.name, vm.id));
    }
    monitor::post("/logs", &search).await.map(json)
}

/// List the graphs.
#[utoipa::path(
    get, path = "/v1/graphs", tag = "monitoring", operation_id = "list_graphs",
    responses((status = 200, description = "The graphs, without values.", body = GraphList))
)]
async fn graphs() -> Answer {
    monitor::get("/v1/graphs").await.map(json)
}

/// Read a graph.
#[utoipa::path(
    get, path = "/v1/graphs/{name}", tag = "monitoring", operation_id = "get_graph",
    params(("name" = String, Path, description = "The name of the graph."), GraphRange),
    responses((status = 200, description = "The graph.", body = Graph), (status = 307, description = ELSEWHERE))
)]
async fn graph(State(api): State<Shared>, uri: Uri, _: Params<GraphRange>) -> Answer {
    pass_on(&api, &uri).await
}

/// Read the metrics of this node, and those of replication.
#[utoipa::path(
    get, path = "/v1/metrics", tag = "monitoring", operation_id = "get_metrics",
    responses((status = 200, description = "The text format of Prometheus.", body = String))
)]
async fn metrics(State(api): State<Shared>) -> Result<String, Failure> {
    // The file is in memory, and missing while the monitor does not run.
    Ok(replicas::changes::all(&api.records()?.snapshot, now()).metrics()
        + &trilith_host::fs::read_to_string(METRICS).unwrap_or_default())
}

fn check_node(api: &Api, name: Option<&str>) -> Result<(), Failure> {
    name.filter(|name| api.node(name).is_none())
        .map_or(Ok(()), |name| Err(Failure::missing("node", name)))
}

/// Passes a question on to the monitor of a coordinator.
async fn pass_on(api: &Api, uri: &Uri) -> Answer {
    api.may_change(uri)?;
    monitor::get(path(uri)).await.map(json)
}

async fn command(call: &Call, command: Command) -> Answer {
    call.api.may_change(&call.uri)?;
    monitor::post("/command", &(command, call.plan)).await.map(json)
}

fn json(body: Bytes) -> Response {
    ([(CONTENT_TYPE, "application/json")], body).into_response()
}
