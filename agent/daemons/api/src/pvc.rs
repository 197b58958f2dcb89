//! PVC's API (`/api/v1`), as an adapter for its clients and for clusters that send their VMs.
//!
//! The adapter reads only data that every role may read. Each change is a request to [`crate::routes`] with
//! the identity of the client, so roles, checks and the log are the same. Its own URLs are never logged: PVC's clients put the
//! keys of other clusters there.

use std::pin::Pin;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json, Router};
use serde_json::{Value, json};
pub(crate) use trilith_types::pvc::PORT;

use crate::access;
use crate::api::Shared;
use crate::call::Call;
use crate::door::Client;
use crate::failure::Failure;
use crate::transfer::patient::patient;
use ask::Ask;

mod acl; // the rules of networks
mod ask; // a request, and the requests that carry it out
mod ceph; // pools, OSDs, and the state of Ceph
mod cluster; // status, faults and tasks
mod metrics; // the status for Prometheus
mod networks; // networks and their addresses
mod nodes; // nodes, the primary, and drains
mod objects; // the objects that exist only for these clients
mod others; // the better ways for routes that are not offered
mod parts; // the templates and scripts from which profiles are made
mod pools; // further names of pools
mod profiles; // templates as profiles of the provisioner
mod receive; // VMs that a PVC cluster sends
mod snapshots; // snapshots of single volumes
mod vms; // VMs
mod volumes; // volumes and the disks of VMs

/// The beginning of all paths.
const BASE: &str = "/api/v1";
/// The release of PVC whose API this is. A sending cluster compares it.
const VERSION: &str = "1.0.3";

/// The JSON of an answer. With the field `task_id`, its status is 202. The field `metrics` is sent as plain text.
type Answer = Result<Value, Failure>;
type Work = Pin<Box<dyn Future<Output = Answer> + Send>>;

/// A route with the function that answers it.
struct Route {
    /// The method and the path, in which `*` stands for a name.
    pattern: &'static str,
    /// The names of all arguments. Those of booleans end with `?`, and those of lists with `+`.
    arguments: &'static str,
    run: Box<dyn Fn(Ask) -> Work + Send + Sync>,
}

/// The state of the adapter.
struct Adapter {
    api: Shared,
    /// The routes of Trilith's own API.
    own: Router,
    table: Vec<Route>,
}

fn route<F>(pattern: &'static str, arguments: &'static str, run: fn(Ask) -> F) -> Route
where
    F: Future<Output = Answer> + Send + 'static,
{
    Route { pattern, arguments, run: Box::new(move |ask| Box::pin(run(ask))) }
}

/// The routes of the adapter; `None`: this node does not offer them. `own`: the routes of Trilith's API.
pub(crate) fn routes(api: Shared, own: Router) -> Option<Router> {
    if api.settings.pvc.clients.is_empty() || !api.is_coordinator() {
        return None;
    }
    let parts = [
        acl::routes,
        ceph::routes,
        cluster::routes,
        networks::routes,
        nodes::routes,
        parts::routes,
        pools::routes,
        profiles::routes,
        receive::routes,
        snapshots::routes,
        vms::routes,
        volumes::routes,
    ];
    let table = parts.into_iter().flat_map(|part| part()).collect();
    Some(Router::new().fallback(serve).with_state(Arc::new(Adapter { api, own, table })))
}

async fn serve(
    State(adapter): State<Arc<Adapter>>,
    Extension(mut client): Extension<Client>,
    request: Request,
) -> Response {
    adapter.api.records.wake().await;
    let key = request.headers().get("x-api-key").and_then(|key| key.to_str().ok());
    if let Err(refusal) = access::by_key(&adapter.api, &mut client, key.unwrap_or_default()) {
        return access::last(refused(&refusal));
    }
    match Call::finish(answer(adapter, client, request.map(patient))).await {
        Ok(answer) => match answer["task_id"].as_str().map(|id| format!("{BASE}/tasks/{id}")) {
            Some(task) => {
                (StatusCode::ACCEPTED, [("location", task)], Json(answer)).into_response()
            }
            None if answer["metrics"].is_string() => (
                [("content-type", "text/plain; version=0.0.4")],
                ceph::text(&answer["metrics"]).to_owned(),
            )
                .into_response(),
            None => Json(answer).into_response(),
        },
        Err(failure) => refused(&failure),
    }
}

async fn answer(adapter: Arc<Adapter>, client: Client, request: Request) -> Answer {
    let path = request.uri().path().strip_prefix(BASE).map(|path| path.trim_matches('/'));
    let path = path.ok_or_else(|| Failure::missing("path", request.uri().path()))?;
    let line = format!("{} /{path}", request.method());
    let found = adapter.table.iter().find_map(|it| Some((it, names_in(&line, it.pattern)?)));
    let (route, names) = found.ok_or_else(|| others::refusal(path))?;
    (route.run)(Ask::new(Arc::clone(&adapter), client, names, route.arguments, request).await?)
        .await
}

/// The names that a request has for each `*`; `None`: it does not match the pattern.
fn names_in(line: &str, pattern: &str) -> Option<Vec<String>> {
    let pairs = || line.split('/').zip(pattern.split('/'));
    let fits = line.split('/').count() == pattern.split('/').count()
        && pairs().all(|(it, want)| want == "*" || it == want);
    fits.then(|| pairs().filter(|(_, want)| *want == "*").map(|(it, _)| it.to_owned()).collect())
}

fn refused(failure: &Failure) -> Response {
    let body = Json(message(failure));
    match failure {
        Failure::Refused { status, .. } => (*status, body).into_response(),
        Failure::Elsewhere(url) => {
            (StatusCode::TEMPORARY_REDIRECT, [("location", url)], body).into_response()
        }
    }
}

/// An answer with a text for people.
fn message(text: impl std::fmt::Display) -> Value {
    json!({"message": text.to_string()})
}

/// An answer that also names the parts of the request that have no effect here.
fn partly(text: &str, left_out: &[String]) -> Value {
    if left_out.is_empty() {
        return message(text);
    }
    message(format!(
        "{text} Not applied, because Trilith has no such setting: {}.",
        left_out.join(", ")
    ))
}

/// The refusal of something that the adapter does not offer.
fn instead(way: &str) -> Failure {
    Failure::new(
        StatusCode::NOT_IMPLEMENTED,
        format!("Trilith does not offer this through PVC's API: {way}"),
    )
}
