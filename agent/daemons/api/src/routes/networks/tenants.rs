//! `/v1/tenants`: the tenants of networks.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use trilith_cluster::networks::api::TenantList;
use trilith_cluster::networks::changes::ObjectChanges as _;

use super::{change, parse};
use crate::api::Shared;
use crate::call::Call;
use crate::failure::Failure;
use crate::request::Path;

/// Serves `list_tenants`.
pub(super) async fn list(State(api): State<Shared>) -> Result<Json<TenantList>, Failure> {
    Ok(Json(TenantList { tenants: api.records()?.networks.tenants.values().cloned().collect() }))
}

/// Serves `create_tenant`.
pub(super) async fn put(call: Call, Path(name): Path<String>) -> Result<StatusCode, Failure> {
    let name = parse(name)?;
    change(&call, |it, _| it.add_tenant(&name)).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Serves `delete_tenant`.
pub(super) async fn delete(call: Call, Path(name): Path<String>) -> Result<StatusCode, Failure> {
    let name = parse(name)?;
    change(&call, |it, _| it.remove_tenant(&name)).await?;
    Ok(StatusCode::NO_CONTENT)
}
