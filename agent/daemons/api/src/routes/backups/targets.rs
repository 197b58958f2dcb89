//! `/v1/targets`: the targets of the cluster file, for clients without that file.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use serde::Serialize;
use trilith_cluster::backups::owner::is_foreign;
use utoipa::ToSchema;

use super::writable;
use crate::api::Shared;
use crate::backups::owner;
use crate::call::Call;
use crate::failure::Failure;
use crate::records::Writer;
use crate::request::Path;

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
    /// Whether it has the backups of another cluster or of an earlier time, which are only read.
    read_only: bool,
    /// Whether another installation of this cluster owns it. It is only read until it is taken over.
    foreign: bool,
}

/// List the targets for backups.
#[utoipa::path(
    get, path = "/v1/targets", tag = "backups", operation_id = "list_targets",
    responses((status = 200, description = "The targets.", body = TargetList))
)]
pub(super) async fn list(State(api): State<Shared>) -> Json<TargetList> {
    let targets = api.settings.backups.targets.iter();
    let targets = targets.map(|(name, it)| TargetView {
        name: name.to_string(),
        read_only: it.is_read_only(),
        foreign: api.records().is_ok_and(|records| is_foreign(&records, name)),
    });
    Json(TargetList { targets: targets.collect() })
}

/// Take a target over from another installation of this cluster.
///
/// That one makes no more backups there, and the retention of this one applies to its backups.
#[utoipa::path(
    put, path = "/v1/targets/{target}/owner", tag = "backups", operation_id = "take_over_target",
    params(("target" = String, Path, description = "The name of the target.")),
    responses((status = 204, description = "This installation owns the target."))
)]
pub(super) async fn take_over(
    call: Call,
    Path(target): Path<String>,
) -> Result<StatusCode, Failure> {
    let target = writable(&call, &target)?;
    if !call.plan {
        owner::take_over(&Writer::new(&call.api, call.client.name()), target).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}
