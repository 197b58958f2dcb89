//! The server of the peer API: provides this node's facts and status to the other nodes of the cluster.
//!
//! `GET /v1/facts` answers at once. With `If-None-Match` and `Prefer: wait=SECONDS` (RFC 7240, 4.3) it answers when the
//! facts differ from the client's version, or with 304 after that time. `GET /v1/status` is the whole status. The agent
//! adds more routes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::header::{CONTENT_TYPE, ETAG, IF_NONE_MATCH};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;
use trilith_node::peers::{Facts, Members, PORT};
use trilith_types::names::NodeId;
use trilith_types::status::NodeStatus;

use super::door::{Client, TlsListener};
use super::tls;

/// The path of the facts.
pub(super) const FACTS: &str = "/v1/facts";
/// The header with the client's maximum wait (RFC 7240).
pub(super) const PREFER: &str = "prefer";

/// The maximum time that a request waits for changed facts.
const LONGEST_WAIT: Duration = Duration::from_mins(5);
/// Additional connections, besides two for each node of the cluster.
const SPARE: usize = 16;

/// The serialized facts with their entity tag.
#[derive(Clone, Default, PartialEq)]
struct Told {
    tag: String,
    json: String,
}

/// The data sources of the routes.
#[derive(Clone)]
struct Answers {
    told: watch::Receiver<Told>,
    status: watch::Receiver<NodeStatus>,
}

/// Creates the listener for the other nodes of the cluster. When a node connects, its nudge wakes the client that
/// follows it, because the node is evidently up.
pub(super) fn door(
    circle: Members,
    tls: Arc<ServerConfig>,
    nudges: BTreeMap<NodeId, Arc<Notify>>,
) -> Rc<TlsListener> {
    let most = circle.others.len() * 2 + SPARE;
    let judge = Box::new(move |certificate: &CertificateDer<'_>, _| {
        let node = tls::who(certificate, &circle);
        let node = node.ok_or("the certificate names no other node of this cluster")?;
        if let Some(nudge) = nudges.get(&node) {
            nudge.notify_one();
        }
        Ok(Client::Node(node))
    });
    Rc::new(TlsListener {
        name: "peers",
        port: PORT,
        most,
        tls,
        judge,
        refused: RefCell::default(),
    })
}

/// Listens on the node's addresses until dropped.
pub(super) async fn serve(
    door: Rc<TlsListener>,
    addresses: Vec<IpAddr>,
    status: watch::Receiver<NodeStatus>,
    more: Router,
) {
    let (tell, told) = watch::channel(Told::default());
    let routes = Router::new()
        .route(FACTS, get(give_facts))
        .route("/v1/status", get(give_status))
        .with_state(Answers { told, status: status.clone() })
        .merge(more);
    let mut tasks = JoinSet::new();
    for ip in addresses {
        tasks.spawn_local(Rc::clone(&door).listen(ip, routes.clone()));
    }
    follow_status(status, &tell).await;
}

/// Serializes the facts again after each change of the status.
async fn follow_status(mut status: watch::Receiver<NodeStatus>, tell: &watch::Sender<Told>) {
    let boot = crate::boot::id();
    loop {
        let facts = Facts::of(&status.borrow_and_update(), &boot);
        // Serializing plain values cannot fail.
        let json = facts.and_then(|facts| serde_json::to_string(&facts).ok()).unwrap_or_default();
        let told = Told { tag: tag(&json), json };
        tell.send_if_modified(|old| {
            let news = *old != told;
            *old = told;
            news
        });
        if status.changed().await.is_err() {
            return;
        }
    }
}

/// The entity tag of this text. If two agents compute different tags for the same text, the only cost is one more
/// answer.
fn tag(json: &str) -> String {
    use std::hash::{DefaultHasher, Hasher as _};
    let mut hasher = DefaultHasher::new();
    hasher.write(json.as_bytes());
    format!("\"{:016x}\"", hasher.finish())
}

async fn give_facts(State(mut answers): State<Answers>, headers: HeaderMap) -> Response {
    let seen = headers.get(IF_NONE_MATCH).and_then(|tag| tag.to_str().ok()).unwrap_or_default();
    let news = answers.told.wait_for(|told| !told.json.is_empty() && told.tag != seen);
    // A timeout is no error: the answer is the current state.
    let _ = timeout(patience(&headers), news).await;
    let Told { tag, json } = answers.told.borrow().clone();
    match json.is_empty() {
        true => (StatusCode::SERVICE_UNAVAILABLE, "this node has no node bundle").into_response(),
        false if tag == seen => StatusCode::NOT_MODIFIED.into_response(),
        false => ([(ETAG, tag), (CONTENT_TYPE, "application/json".into())], json).into_response(),
    }
}

/// The client's maximum wait; zero if the header is missing.
fn patience(headers: &HeaderMap) -> Duration {
    let preferences = headers.get(PREFER).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let wait =
        preferences.split(',').find_map(|one| one.trim().strip_prefix("wait=")?.parse().ok());
    wait.map_or(Duration::ZERO, Duration::from_secs).min(LONGEST_WAIT)
}

async fn give_status(State(answers): State<Answers>) -> Json<NodeStatus> {
    Json(answers.status.borrow().clone())
}
