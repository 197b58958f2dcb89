//! `/v1`: the cluster and the node that answers.

use std::sync::LazyLock;

use axum::Json;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use trilith_cluster::vms::api::About;
use trilith_types::architecture::Architecture;

use crate::api::Shared;
use crate::failure::Failure;

/// What every node can do.
const EVERYWHERE: [&str; 11] = [
    "vms",
    "images",
    "consoles",
    "screens",
    "events",
    "tasks",
    "templates",
    "trash",
    "volumes",
    "timeouts",
    "copies",
];
/// What only coordinators can do.
const CHANGES: &str = "changes";

/// Serves `about`.
pub(crate) async fn get(State(api): State<Shared>) -> Result<Json<About>, Failure> {
    let own = api.settings.nodes.get(&api.settings.node);
    let own = own.ok_or_else(|| Failure::internal("the settings do not contain this node"))?;
    let can = EVERYWHERE.into_iter().chain(own.coordinator.then_some(CHANGES));
    Ok(Json(About {
        cluster: api.settings.cluster.clone(),
        node: own.name.clone(),
        release: api.release.clone(),
        architecture: Some(Architecture::NATIVE),
        can: can.map(str::to_owned).collect(),
    }))
}

/// Serves `get_openapi`.
pub(crate) async fn openapi() -> Response {
    // Plain values can always be serialised.
    static DOCUMENT: LazyLock<String> =
        LazyLock::new(|| trilith_endpoints::document().to_json().unwrap_or_default());
    ([(CONTENT_TYPE, "application/json")], DOCUMENT.as_str()).into_response()
}
