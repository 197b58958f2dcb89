//! PVC's API (`/api/v1`), as an adapter for its clients and for clusters that send their VMs.
//!
//! The adapter reads only data that every role may read. Each change is a request to Trilith's own API with the identity
//! of the client, so roles, checks and the log are the same. Its own URLs are never logged: PVC's clients put the keys of
//! other clusters there.
//!
//! `trilith-api` listens, identifies the client, and gives the adapter a [`Backend`] with each request.

use std::pin::Pin;

use axum::Json;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use serde_json::{Value, json};

use ask::Ask;
pub use backend::{Backend, Records};
pub use failure::Failure;

mod acl; // the rules of networks
mod ask; // a request, and the requests that carry it out
mod backend; // what the adapter needs from `trilith-api`
mod ceph; // pools, OSDs, and the state of Ceph
mod cluster; // status, faults and tasks
mod failure; // errors as answers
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

/// The routes of PVC's API.
pub struct Adapter {
    table: Vec<Route>,
}

fn route<F>(pattern: &'static str, arguments: &'static str, run: fn(Ask) -> F) -> Route
where
    F: Future<Output = Answer> + Send + 'static,
{
    Route { pattern, arguments, run: Box::new(move |ask| Box::pin(run(ask))) }
}

impl Default for Adapter {
    fn default() -> Self {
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
        Self { table: parts.into_iter().flat_map(|part| part()).collect() }
    }
}

impl Adapter {
    /// Answers a request of an identified client.
    pub async fn serve(&self, backend: Box<dyn Backend>, request: Request) -> Response {
        self.answer(backend, request).await.map_or_else(Failure::into_response, response)
    }

    async fn answer(&self, backend: Box<dyn Backend>, request: Request) -> Answer {
        let path = request.uri().path().strip_prefix(BASE).map(|path| path.trim_matches('/'));
        let path = path.ok_or_else(|| Failure::missing("path", request.uri().path()))?;
        let line = format!("{} /{path}", request.method());
        let found = self.table.iter().find_map(|it| Some((it, names_in(&line, it.pattern)?)));
        let (route, names) = found.ok_or_else(|| others::refusal(path))?;
        (route.run)(Ask::new(backend, names, route.arguments, request).await?).await
    }
}

/// The response with the JSON of an [`Answer`].
fn response(answer: Value) -> Response {
    match answer["task_id"].as_str().map(|id| format!("{BASE}/tasks/{id}")) {
        Some(task) => (StatusCode::ACCEPTED, [("location", task)], Json(answer)).into_response(),
        None if answer["metrics"].is_string() => {
            let text = ceph::text(&answer["metrics"]).to_owned();
            ([("content-type", "text/plain; version=0.0.4")], text).into_response()
        }
        None => Json(answer).into_response(),
    }
}

/// The names that a request has for each `*`; `None`: it does not match the pattern.
fn names_in(line: &str, pattern: &str) -> Option<Vec<String>> {
    let pairs = || line.split('/').zip(pattern.split('/'));
    let fits = line.split('/').count() == pattern.split('/').count()
        && pairs().all(|(it, want)| want == "*" || it == want);
    fits.then(|| pairs().filter(|(_, want)| *want == "*").map(|(it, _)| it.to_owned()).collect())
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
