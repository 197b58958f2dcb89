//! `/v1/tenants`: the tenants of networks.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use trilith_cluster::networks::api::TenantList;

use super::{change, parse};
use crate::api::Shared;
use crate::call::Call;
use crate::failure::Failure;
use crate::request::Path;

/// List the tenants.
#[utoipa::path(
    get, path = "/v1/tenants", tag = "networks", operation_id = "list_tenants",
    responses((status = 200, description = "All tenants, sorted by name.", body = TenantList))
)]
pub(super) async fn list(State(api): State<Shared>) -> Result<Json<TenantList>, Failure> {
    Ok(Json(TenantList { tenants: api.records()?.networks.tenants.values().cloned().collect() }))
}

/// Create a tenant.
#[utoipa::path(
    put, path = "/v1/tenants/{name}", tag = "networks", operation_id = "create_tenant",
    params(("name" = String, Path, description = "The name of the tenant.")),
    responses((status = 204, description = "The tenant exists."))
)]
pub(super) async fn put(call: Call, Path(name): Path<String>) -> Result<StatusCode, Failure> {
    let name = parse(name)?;
    change(&call, |it, _| it.add_tenant(&name)).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Delete a tenant that has nothing.
#[utoipa::path(
    delete, path = "/v1/tenants/{name}", tag = "networks", operation_id = "delete_tenant",
    params(("name" = String, Path, description = "The name of the tenant.")),
    responses((status = 204, description = "The tenant is deleted."))
)]
pub(super) async fn delete(call: Call, Path(name): Path<String>) -> Result<StatusCode, Failure> {
    let name = parse(name)?;
    change(&call, |it, _| it.remove_tenant(&name)).await?;
    Ok(StatusCode::NO_CONTENT)
}
