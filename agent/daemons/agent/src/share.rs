//! Copies releases between nodes: serves the contents of this node's slots to other nodes, through `trilith-share`,
//! which may read them, and fetches other nodes' contents for this node's updater. The agent only forwards the
//! requests, and rejects clients that are not nodes of the cluster.

use std::path::Path as File;
use std::str::FromStr as _;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::header::{HOST, RANGE};
use axum::http::{HeaderMap, Request, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use axum::{Json, Router};
use hyper::body::Incoming;
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::time::timeout;
use trilith_lifecycle::update::peers::{Held, NODES, RELEASES, SOCKET, Shared};
use trilith_node::peers::PORT;
use trilith_types::names::{NodeId, RootHash};
use trilith_types::status::{NodeStatus, update};

use crate::peers::{Dialer, http};

/// Timeout for the head of an answer: a node with many clients lets them wait.
const LIMIT: Duration = Duration::from_secs(30);

/// An error response.
type Refusal = (StatusCode, String);

/// The path parameters of a release's part. They are parsed before use, so that only a well-formed path is forwarded.
#[derive(serde::Deserialize)]
struct Named {
    root: String,
    part: String,
}

impl Named {
    /// The path of the part on the other side.
    fn path(self) -> Result<String, Refusal> {
        let bad = |error: &dyn ToString| (StatusCode::BAD_REQUEST, error.to_string());
        let root = RootHash::try_from(self.root).map_err(|error| bad(&error))?;
        let part = Held::from_str(&self.part).map_err(|error| bad(&error))?;
        Ok(format!("{RELEASES}/{root}/{part}"))
    }
}

/// The routes for other nodes of the cluster.
pub(crate) fn routes(status: watch::Receiver<NodeStatus>) -> Router {
    Router::new()
        .route(RELEASES, get(list))
        .route(&format!("{RELEASES}/{{root}}/{{part}}"), get(give))
        .with_state(status)
}

async fn list(State(status): State<watch::Receiver<NodeStatus>>) -> Json<Shared> {
    // Read before the slots: a slot gets its name before the updater reports the end of the download. In the other
    // order, a release could be missing from both.
    let fetching = status.borrow().update.as_ref().and_then(update::State::told);
    let shared = async {
        let answer = slots(RELEASES, &HeaderMap::new()).await.ok()?;
        serde_json::from_slice(&trilith_http::body(answer.into_body()).await.ok()?).ok()
    };
    // `trilith-share` is missing on a node that is not installed, which has no slots.
    let shared: Shared = shared.await.unwrap_or_default();
    Json(Shared { fetching, ..shared })
}

async fn give(Path(named): Path<Named>, headers: HeaderMap) -> Result<Response, Refusal> {
    let answer = slots(&named.path()?, &headers).await?;
    Ok(answer.map(Body::new).into_response())
}

/// Requests a path from `trilith-share`.
async fn slots(path: &str, headers: &HeaderMap) -> Result<Response<Incoming>, Refusal> {
    let away = |why: String| {
        (StatusCode::SERVICE_UNAVAILABLE, format!("no answer by trilith-share: {why}"))
    };
    let request = request(path, headers)?;
    let talk = async {
        let stream = UnixStream::connect(File::new(SOCKET)).await;
        let stream = stream.map_err(|error| error.to_string())?;
        trilith_http::send(stream, request).await.map_err(|error| error.to_string())
    };
    let answer = timeout(LIMIT, talk).await.map_err(|_| away("no answer".into()))?;
    answer.map_err(away)
}

/// Builds a request that takes only the range header of the original one.
pub(crate) fn request(path: &str, headers: &HeaderMap) -> Result<Request<Body>, Refusal> {
    let request = Request::get(path).header(HOST, "trilith");
    let request = match headers.get(RANGE) {
        Some(range) => request.header(RANGE, range),
        None => request,
    };
    let malformed = |_| (StatusCode::BAD_REQUEST, "the request is malformed".into());
    request.body(Body::empty()).map_err(malformed)
}

/// The routes on the local socket, by which the updater queries other nodes.
pub(crate) fn local(dialer: watch::Receiver<Option<Dialer>>) -> Router {
    Router::new()
        .route(NODES, get(nodes))
        .route(&format!("{NODES}/{{id}}{RELEASES}"), get(ask_list))
        .route(&format!("{NODES}/{{id}}{RELEASES}/{{root}}/{{part}}"), get(ask))
        .with_state(dialer)
}

type Dialing = State<watch::Receiver<Option<Dialer>>>;

fn dialing(State(dialer): &Dialing) -> Result<Dialer, Refusal> {
    let dialer = dialer.borrow().clone();
    let reason = || "this node has no certificate to connect to other nodes".to_owned();
    dialer.ok_or_else(|| (StatusCode::SERVICE_UNAVAILABLE, reason()))
}

async fn nodes(dialer: Dialing) -> Result<Response, Refusal> {
    Ok(Json(dialing(&dialer)?.nodes()).into_response())
}

async fn ask_list(dialer: Dialing, Path(id): Path<NodeId>) -> Result<Response, Refusal> {
    pass_on(&dialing(&dialer)?, id, request(RELEASES, &HeaderMap::new())?).await
}

async fn ask(
    dialer: Dialing,
    Path((id, root, part)): Path<(NodeId, String, String)>,
    headers: HeaderMap,
) -> Result<Response, Refusal> {
    let path = Named { root, part }.path()?;
    pass_on(&dialing(&dialer)?, id, request(&path, &headers)?).await
}

/// Forwards a request to another node and returns its answer unchanged.
async fn pass_on(
    dialer: &Dialer,
    node: NodeId,
    request: Request<Body>,
) -> Result<Response, Refusal> {
    let answer = timeout(LIMIT, http::open(dialer, (node, PORT), request)).await;
    let answer = answer.map_err(|_| (StatusCode::GATEWAY_TIMEOUT, "no answer".to_owned()))?;
    let answer = answer.map_err(|error| (StatusCode::BAD_GATEWAY, error.to_string()))?;
    let code = answer.status();
    Ok((code, Body::new(answer.into_body())).into_response())
}
