//! `/v1/targets`: the targets of the cluster file, for clients without that file.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use trilith_cluster::backups::owner::is_foreign;
use trilith_endpoints::{TargetList, TargetView};

use super::writable;
use crate::api::Shared;
use crate::backups::owner;
use crate::call::Call;
use crate::failure::Failure;
use crate::records::Writer;
use crate::request::Path;

/// Serves `list_targets`.
pub(super) async fn list(State(api): State<Shared>) -> Json<TargetList> {
    let targets = api.settings.backups.targets.iter();
    let targets = targets.map(|(name, it)| TargetView {
        name: name.to_string(),
        read_only: it.is_read_only(),
        foreign: api.records().is_ok_and(|records| is_foreign(&records, name)),
    });
    Json(TargetList { targets: targets.collect() })
}

/// Serves `take_over_target`.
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
