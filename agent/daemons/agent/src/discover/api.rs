//! The API of a server that waits to be found: `GET` of its hardware, and `POST` of its node
//! bundle. It also has the routes for troubleshooting, with which an operator follows the
//! installation.

use std::path::{Path, PathBuf};
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::{self, Next};
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Json, Router};
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::{info, warn};
use trilith_config::edition::fingerprint;
use trilith_config::secrets::Secret;
use trilith_lifecycle::install::progress::{INSTALLED, accepts_bundle};
use trilith_lifecycle::install::{FOLDER, FOLLOWED};
use trilith_protocol::discover::{BUNDLE, SERVER};
use trilith_types::problem::Problem;
use trilith_types::status::NodeStatus;

use super::hardware;
use crate::bundle::{self, Reading};
use crate::configuration::{Refusal, only_admins};
use crate::diagnosis;
use crate::error::chain;
use crate::report::Report;
use crate::system::files::{self, FileError, Ids, Staged};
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
        .layer(middleware::from_fn_with_state(report.subscribe(), release_reboot))
}

/// Makes the installer delay its reboot until the operator has read its last report.
fn hold_reboot() -> Result<(), FileError> {
    let folder = Path::new(FOLDER);
    files::make_folder(folder, 0o700, Ids::us())?;
    Staged::new(&folder.join(FOLLOWED), "", 0o600, Ids::us())?.replace()
}

/// Ends that delay when a request gets the last report.
async fn release_reboot(
    State(status): State<watch::Receiver<NodeStatus>>,
    request: Request,
    next: Next,
) -> Response {
    let is_last = shows_the_end(request.uri().path(), &status.borrow());
    let response = next.run(request).await;
    if is_last && let Err(error) = files::remove(&Path::new(FOLDER).join(FOLLOWED)) {
        warn!("discover: the reboot is delayed: {}", chain(&error));
    }
    response
}

/// Whether the answer for this path has the installer's last report.
fn shows_the_end(path: &str, status: &NodeStatus) -> bool {
    path == "/v1/status" && status.installation.as_deref().is_some_and(|it| it.ends_with(INSTALLED))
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
    if bundle::in_memory()
        && let Err(error) = hold_reboot()
    {
        warn!("discover: the operator may miss the end of the installation: {}", chain(&error));
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_status_with_the_last_report_releases_the_reboot() {
        let report = Report::new();
        let status = report.subscribe();
        let shows = |path: &str| shows_the_end(path, &status.borrow());
        assert!(!shows("/v1/status"));
        report.set_installation(Some("installing on sda: creating boot entries".into()));
        assert!(!shows("/v1/status"));
        report.set_installation(Some(format!("installing on sda: {INSTALLED}")));
        assert!(shows("/v1/status") && !shows("/v1/disks"));
    }
}
