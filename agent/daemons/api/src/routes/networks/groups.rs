//! `/v1/security-groups`: rules for the connections of ports.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use trilith_cluster::networks::api::{GroupList, GroupRules};
use trilith_types::networks::{Group, Records};

use super::{change, parse};
use crate::api::Shared;
use crate::call::Call;
use crate::failure::Failure;
use crate::request::{Path, Strict};

/// List the security groups.
#[utoipa::path(
    get, path = "/v1/security-groups", tag = "networks", operation_id = "list_security_groups",
    responses((status = 200, description = "All groups, sorted by name.", body = GroupList))
)]
pub(super) async fn list(State(api): State<Shared>) -> Result<Json<GroupList>, Failure> {
    Ok(Json(GroupList { groups: api.records()?.networks.groups.values().cloned().collect() }))
}

/// Show a security group.
#[utoipa::path(
    get, path = "/v1/security-groups/{name}", tag = "networks", operation_id = "get_security_group",
    params(("name" = String, Path, description = "The name of the group.")),
    responses((status = 200, description = "The group.", body = Group))
)]
pub(super) async fn get(
    State(api): State<Shared>,
    Path(name): Path<String>,
) -> Result<Json<Group>, Failure> {
    find(&api.records()?.networks, &name)
}

/// Create a security group, or replace its rules.
///
/// Connections that are open stay open.
#[utoipa::path(
    put, path = "/v1/security-groups/{name}", tag = "networks", operation_id = "save_security_group",
    params(("name" = String, Path, description = "The name of the group.")),
    request_body = GroupRules,
    responses((status = 200, description = "The group.", body = Group))
)]
pub(super) async fn put(
    call: Call,
    Path(name): Path<String>,
    Strict(rules): Strict<GroupRules>,
) -> Result<Json<Group>, Failure> {
    let name = parse(name)?;
    find(&change(&call, |it, _| it.put_group(&name, &rules)).await?, name.as_str())
}

/// Delete a security group that nothing refers to.
#[utoipa::path(
    delete, path = "/v1/security-groups/{name}", tag = "networks", operation_id = "delete_security_group",
    params(("name" = String, Path, description = "The name of the group.")),
    responses((status = 204, description = "The group is deleted."))
)]
pub(super) async fn delete(call: Call, Path(name): Path<String>) -> Result<StatusCode, Failure> {
    let name = parse(name)?;
    change(&call, |it, records| it.remove_group(&name, &records.all_vms())).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn find(records: &Records, name: &str) -> Result<Json<Group>, Failure> {
    records.groups.get(name).cloned().map(Json).ok_or_else(|| Failure::missing("group", name))
}
