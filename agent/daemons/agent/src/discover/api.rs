//! The API of a server that waits to be found: `GET` of its hardware, and `POST` of its node
//! bundle. It also has the routes for troubleshooting, with which an operator follows the
//! installation.

use std::path::{Path, PathBuf};
use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Json, Router, middleware};
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::info;
use trilith_core::cluster::discover::{BUNDLE, SERVER};
use trilith_core::config::bundle::edition::fingerprint;
use trilith_core::config::secrets::Secret;
use trilith_core::lifecycle::install::progress::accepts_bundle;
use trilith_core::types::problem::Problem;
use trilith_core::types::status::NodeStatus;

use super::hardware;
use crate::bundle::{self, Reading};
use crate::configuration::{Refusal, only_admins};
use crate::diagnosis;
use crate::error::chain;
use crate::report::Report;
use crate::system::files::{Ids, Staged};
use crate::system::memory::Memory;

/// The source of a received bundle, in messages.
const SENDER: &str = "the operator";
/// The time in which the agent must use a received bundle. The operator waits a minute for the answer.
const USED: Duration = Duration::from_secs(45);

/// Where a received bundle goes.
#[derive(Clone)]
pub(crate) struct Inbox {
    /// The file in which the agent finds it.
    pub(crate) place: PathBuf,
    /// The agent's state, which the bundle must agree with.
    pub(crate) memory: Memory,
}

/// Creates the routes.
pub(super) fn routes(report: &Report, inbox: Inbox) -> Router {
    Router::new()
        .route(BUNDLE, post(accept))
        .layer(middleware::from_fn(only_admins))
        .route(SERVER, get(hardware::describe))
        .with_state((inbox, report.subscribe()))
        .merge(diagnosis::routes(report.subscribe(), report.redactor()))
}

/// Stores the bundle where the agent looks for bundles from an operator. Answers with the status once the bundle is in
/// force, so that no later status is about an earlier bundle.
///
/// The first bundle enrolls the machine, so a further one must be for the same node and from the same authority.
async fn accept(
    State((inbox, mut status)): State<(Inbox, watch::Receiver<NodeStatus>)>,
    Json(text): Json<Secret>,
) -> Result<Json<NodeStatus>, Refusal> {
    let Inbox { place, memory } = inbox;
    if !accepts_bundle(&status.borrow()) {
        return Err((StatusCode::CONFLICT, "it already uses another node bundle".into()));
    }
    let wanted = match bundle::judge(Path::new(SENDER), text.reveal().to_owned(), &memory) {
        Reading::Good(found) => {
            [found.edition.to_string(), fingerprint(&found.configuration.cluster_file)].map(Some)
        }
        Reading::Bad { problems } => return Err(unusable(&problems)),
        Reading::Nothing => return Err(unusable(&[])),
    };
    info!("discover: received the node bundle");
    let stored = Staged::new(&place, text.reveal(), 0o600, Ids::us()).and_then(Staged::replace);
    stored.map_err(|error| (StatusCode::INTERNAL_SERVER_ERROR, chain(&error).to_string()))?;
    let [edition, file] = wanted;
    let is_used = |it: &NodeStatus| it.bundle.edition == edition && it.bundle.cluster_file == file;
    drop(timeout(USED, status.wait_for(is_used)).await);
    let now = status.borrow().clone();
    if is_used(&now) { Ok(Json(now)) } else { Err(unusable(&now.bundle.problems)) }
}

fn unusable(problems: &[Problem]) -> Refusal {
    let reasons: Vec<String> = problems.iter().map(ToString::to_string).collect();
    (StatusCode::BAD_REQUEST, format!("it does not use the node bundle: {}", reasons.join("; ")))
}
