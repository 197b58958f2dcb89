//! `/v1/targets`: the targets of the cluster file, for clients without that file.

use axum::Json;
use axum::extract::State;
use serde::Serialize;
use utoipa::ToSchema;

use crate::api::Shared;

/// The targets for backups, sorted by name.
#[derive(Serialize, ToSchema)]
pub(super) struct TargetList {
    /// The targets.
    targets: Vec<TargetView>,
}

/// A target for backups.
#[derive(Serialize, ToSchema)]
struct TargetView {
    /// Its name.
    name: String,
    /// Whether it has the backups of another cluster, which are only read.
    read_only: bool,
}

/// List the targets for backups.
#[utoipa::path(
    get, path = "/v1/targets", tag = "backups", operation_id = "list_targets",
    responses((status = 200, description = "The targets.", body = TargetList))
)]
pub(super) async fn list(State(api): State<Shared>) -> Json<TargetList> {
    let targets = api.settings.backups.targets.iter();
    let targets = targets
        .map(|(name, it)| TargetView { name: name.to_string(), read_only: it.from.is_some() });
    Json(TargetList { targets: targets.collect() })
}
