//! The real API on each node, and the requests of an operator to it.
//!
//! | Purpose | Request | Body |
//! |---|---|---|
//! | create a VM | `POST /v1/vms` | [`small_vm`] |
//! | move it | `POST /v1/vms/NAME/move` | `{}` or `{"to": "n2"}` |
//! | delete it | `DELETE /v1/vms/NAME` | |
//! | follow a change | `GET /v1/tasks/KEY`, with its `Idempotency-Key` | |
//! | back up all VMs | `POST /v1/targets/nas/backups` | `{"vms": []}` |
//! | follow a job | `GET /v1/jobs/ID` | |
//! | read the status | `GET /v1/overview`, or [`headline`] | |
//! | list the alerts | `GET /v1/alerts` | |
//!
//! The smallest VM has the description `{"memory": 1048576, "firmware": "bios"}`, and needs neither an image nor a `seed`.
//! The API still writes a seed volume for it. Its QEMU only reads that volume, so Ceph shows no watcher, and it has no
//! backups. [`small_vm`] therefore adds an empty disk.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow};
use axum::Router;
use axum::body::{Body, Bytes};
use axum::http::header::{CONTENT_TYPE, LOCATION};
use axum::http::{Request, Response, StatusCode, Uri};
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};
use trilith_api::Client;
use trilith_cluster::overview::Overview;
use trilith_config::operators::{Operator, Right};
use trilith_types::names::NodeId;

use crate::world::process::Process;
use crate::world::server::Server;
use crate::world::units::Unit;
use crate::world::{State, world};

mod monitor; // the overview and the alerts
#[cfg(test)]
mod tests;

/// The name of the target in [`backup_settings`].
pub const TARGET: &str = "nas";

/// The time for which the operator waits for the answer of one node.
const PATIENCE: Duration = Duration::from_mins(1);
/// The most nodes that one request asks.
const HOPS: usize = 4;
/// The address of the operator's computer.
const OPERATOR: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);

/// The API of a server with its routes, since its last start.
#[derive(Default)]
struct Served(State<Option<(Arc<Process>, Router)>>);

/// The API and the monitor.
pub fn units(_: &Server) -> Vec<Unit> {
    let (after, restart) = (Duration::from_secs(2), Duration::from_secs(1));
    vec![
        Unit { name: "api", after, restart, run: || Box::pin(run()) },
        Unit { name: monitor::UNIT, after, restart, run: || Box::pin(monitor::run()) },
    ]
}

async fn run() -> Result<()> {
    let settings = trilith_api::settings().map_err(|error| anyhow!(error))?;
    let (process, (routes, follower)) = (Process::current(), trilith_api::start(settings));
    let served = process.server.model::<Served>();
    served.0.with(|served| *served = Some((process, routes)));
    match follower.await {}
}

/// The section `backups` of the cluster file: each night at 02:00 to [`TARGET`], where the last two backups stay.
pub fn backup_settings() -> &'static str {
    "backups:
  targets:
    nas: {nfs: \"192.0.2.20:/backups\"}
  schedules:
    nightly: {to: nas, keep: {last: 2}}
"
}

/// The request for a VM that starts at once, with BIOS, an empty disk of 1 GiB and no network. `memory` is in bytes.
pub fn small_vm(name: &str, memory: u64) -> Value {
    let spec = json!({"memory": memory, "firmware": "bios", "disks": [{"size": 1 << 30}]});
    json!({"names": [name], "spec": spec})
}

/// Sends a request with the certificate of an operator who has all rights, and follows redirects. `key`: its
/// `Idempotency-Key`, a UUID. Returns the status and the body, which is null unless it is JSON.
///
/// # Errors
/// There is no answer. The request may have been carried out, or may still be.
pub async fn request(
    mut node: NodeId,
    method: &str,
    path: &str,
    body: Option<Value>,
    key: Option<&str>,
) -> Result<(u16, Value), String> {
    let (body, mut path) = (body.map(|it| it.to_string()), path.to_owned());
    for _ in 0..HOPS {
        let request = message(method, &path, body.clone(), key)?;
        let late = |_| format!("node {node} does not answer within {} s", PATIENCE.as_secs());
        let response = timeout(PATIENCE, exchange(node, request)).await.map_err(late)??;
        if response.status() != StatusCode::TEMPORARY_REDIRECT {
            let body = serde_json::from_slice(response.body()).unwrap_or_default();
            return Ok((response.status().as_u16(), body));
        }
        (node, path) = location(&response).ok_or("a redirect leads to no node")?;
    }
    Err(format!("{HOPS} nodes have referred to another one"))
}

/// Reads the overview from a node. Returns whether all is well, and the headline with all problems.
///
/// A monitor makes the overview every 5 s, and another one copies it 5 s later; each keeps it for up to 30 s. Most
/// differences between records and QEMUs are problems only after `alerts.wait`.
///
/// # Errors
/// The node does not answer, or has no overview.
pub async fn headline(node: NodeId) -> Result<(bool, String), String> {
    let (status, body) = request(node, "GET", "/v1/overview", None, None).await?;
    if status != StatusCode::OK.as_u16() {
        return Err(format!("status {status}: {}", body["detail"]));
    }
    let Overview { headline, attention, .. } =
        serde_json::from_value(body).map_err(|error| error.to_string())?;
    let is_well = headline.starts_with("All well");
    let further = attention.into_iter().skip(1).map(|problem| problem.text);
    let texts: Vec<String> = [headline].into_iter().chain(further).collect();
    Ok((is_well, texts.join("; ")))
}

fn message(
    method: &str,
    path: &str,
    body: Option<String>,
    key: Option<&str>,
) -> Result<Request<Body>, String> {
    let operator = Operator { name: "admin:sim".into(), right: Right::Upgrade };
    let client = Client::operator(OPERATOR.into(), operator);
    let mut request = Request::builder().method(method).uri(path).extension(client);
    if let Some(key) = key {
        request = request.header("Idempotency-Key", key);
    }
    if body.is_some() {
        request = request.header(CONTENT_TYPE, "application/json");
    }
    request.body(body.map_or_else(Body::empty, Body::from)).map_err(|error| error.to_string())
}

/// Carries a request to a node, and its answer back. The routes run in a task of the API's process.
async fn exchange(node: NodeId, request: Request<Body>) -> Result<Response<Bytes>, String> {
    // The handshake needs both directions.
    pass(Some(node), None).await;
    pass(None, Some(node)).await;
    let server = world().server(node);
    let (boot, api) = (server.power(), server.model::<Served>().0.with(|it| it.clone()));
    let (process, routes) = api
        .filter(|(process, _)| !process.has_ended())
        .ok_or_else(|| format!("node {node} refuses the connection"))?;
    let answer = process.spawn(async move {
        let pending = TowerToHyperService::new(routes).call(request);
        let Ok(response) = pending.await;
        let (head, body) = response.into_parts();
        let body = axum::body::to_bytes(body, usize::MAX).await;
        body.map(|body| Response::from_parts(head, body))
    });
    let answer = answer.await;
    if let Some(error) = answer.as_ref().err().filter(|error| error.is_panic()) {
        world().violate(format_args!("panic: {process}: {error}"));
    }
    let answer = answer.ok().and_then(Result::ok);
    pass(Some(node), None).await;
    let answer = answer.filter(|_| server.power() == boot);
    answer.ok_or_else(|| format!("node {node} has closed the connection"))
}

/// Waits until a packet has crossed the upstream network. `None` is the operator's computer.
async fn pass(from: Option<NodeId>, to: Option<NodeId>) {
    let world = world();
    let mut changes = world.network.watch();
    loop {
        if let Some(delay) = world.network.outside_delay(from, to) {
            return sleep(delay).await;
        }
        // The world has the sender.
        let _ = changes.changed().await;
    }
}

/// The node and the path to which a redirect leads.
fn location(response: &Response<Bytes>) -> Option<(NodeId, String)> {
    let url: Uri = response.headers().get(LOCATION)?.to_str().ok()?.parse().ok()?;
    let address: IpAddr = url.host()?.parse().ok()?;
    Some((world().owner(address)?.0, url.path_and_query()?.to_string()))
}
