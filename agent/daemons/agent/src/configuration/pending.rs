//! Pending bundles between nodes. A node asks each coordinator that becomes reachable for its own.
//! A coordinator also sends a new one to its node at once: the node may have returned in the
//! meantime, or only the operator cannot reach it.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Context as _;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{Request, StatusCode};
use axum::routing::{get, post};
use axum::{Json, Router};
use tokio::sync::watch;
use tracing::warn;
use trilith_cluster::apply::pending::{PATH, to_ask};
use trilith_config::edition::Edition;
use trilith_config::pending_bundle::PendingBundle;
use trilith_node::peers::PORT;
use trilith_types::names::NodeId;

use super::{Access, Change, Refusal};
use crate::error::chain;
use crate::peers::http::{self, AskError};
use crate::peers::{Dialer, View, Views};
use crate::system::pending::PendingBundles;
use crate::wake;

/// Timeout of a coordinator's answer.
const LIMIT: Duration = Duration::from_secs(30);

/// The routes for the other nodes of the cluster.
pub(crate) fn routes(access: Access, bundles: PendingBundles) -> Router {
    let own: Router = Router::new().route(PATH, post(take)).with_state(access);
    let stored = Router::new().route(&format!("{PATH}/{{node}}/{{edition}}"), get(give));
    stored.with_state(bundles).merge(own)
}

/// Takes the pending bundle of this node from a coordinator.
async fn take(
    State(access): State<Access>,
    Json(bundle): Json<PendingBundle>,
) -> Result<(), Refusal> {
    let stops = |_| (StatusCode::SERVICE_UNAVAILABLE, "the agent is stopping".to_owned());
    access.requests.send(Change::Pending(bundle)).await.map_err(stops)
}

/// Sends a pending bundle to its node. A node that does not answer asks for it when it returns.
pub(super) async fn pass_on(dialer: Dialer, bundle: PendingBundle) {
    // Serializing plain values cannot fail.
    let body = serde_json::to_string(&bundle).unwrap_or_default();
    let request = Request::post(PATH).header(CONTENT_TYPE, "application/json");
    if let Ok(request) = request.body(Body::from(body)) {
        let _ = http::ask(&dialer, (bundle.node, PORT), request, LIMIT).await;
    }
}

/// Returns the pending bundle of a node if it is newer than the edition in the path.
async fn give(
    State(bundles): State<PendingBundles>,
    Path((node, edition)): Path<(NodeId, Edition)>,
) -> Result<Json<PendingBundle>, Refusal> {
    let found = bundles.get(node);
    let found =
        found.map_err(|error| (StatusCode::INTERNAL_SERVER_ERROR, chain(&error).to_string()))?;
    let newer = found.filter(|bundle| bundle.edition > edition);
    newer.map(Json).ok_or_else(|| (StatusCode::NOT_FOUND, "there is no newer bundle".to_owned()))
}

/// Asks each coordinator that becomes reachable for the pending bundle of this node, until the
/// agent stops. None is reachable before this node's network has settled
/// ([`crate::peers::Talk::run`]).
pub(crate) async fn follow(
    access: Access,
    mut views: watch::Receiver<Views>,
) -> anyhow::Result<()> {
    let mut asked = BTreeMap::new();
    loop {
        let reachable = reachable(&views.borrow_and_update());
        for (id, since) in to_ask(&reachable, &asked) {
            match access.ask(id).await {
                Ok(()) => {
                    asked.insert(id, since);
                }
                // The coordinator is asked again when any view changes.
                Err(error) => warn!("cannot ask node {id} for a newer bundle: {error:#}"),
            }
        }
        wake::changed(&mut views).await;
    }
}

/// The reachable coordinators, with the time since which they are.
fn reachable(views: &Views) -> BTreeMap<NodeId, u64> {
    let since = |view: &View| match view {
        View::Reachable { since, .. } => Some(*since),
        View::Unreachable { .. } => None,
    };
    views.iter().filter_map(|(id, view)| Some((*id, since(view)?))).collect()
}

impl Access {
    /// Asks a coordinator for a bundle of this node that is newer than the one in force, and passes
    /// it on.
    async fn ask(&self, coordinator: NodeId) -> anyhow::Result<()> {
        let dialer = self.dialer.borrow().clone().context("this node has no certificate")?;
        let path = match &*self.in_force.borrow() {
            Some(it) => format!("{PATH}/{}/{}", it.node, it.edition),
            None => return Ok(()),
        };
        let request = Request::get(path).body(Body::empty())?;
        match http::ask(&dialer, (coordinator, PORT), request, LIMIT).await {
            Ok(text) => {
                let bundle = serde_json::from_str(&text).context("cannot parse the answer")?;
                Ok(self.requests.send(Change::Pending(bundle)).await?)
            }
            // There is none. An agent of an older release gives the same answer, because it does
            // not have the path.
            Err(AskError::Refused { code: StatusCode::NOT_FOUND, .. }) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}
