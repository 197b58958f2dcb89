//! `/v1/security-groups`: rules for the connections of ports.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use trilith_cluster::networks::api::{GroupList, GroupRules};
use trilith_cluster::networks::changes::ObjectChanges as _;
use trilith_types::networks::{Group, Records};

use super::{change, parse};
use crate::api::Shared;
use crate::call::Call;
use crate::failure::Failure;
use crate::request::{Path, Strict};

/// Serves `list_security_groups`.
pub(super) async fn list(State(api): State<Shared>) -> Result<Json<GroupList>, Failure> {
    Ok(Json(GroupList { groups: api.records()?.networks.groups.values().cloned().collect() }))
}

/// Serves `get_security_group`.
pub(super) async fn get(
    State(api): State<Shared>,
    Path(name): Path<String>,
) -> Result<Json<Group>, Failure> {
    find(&api.records()?.networks, &name)
}

/// Serves `save_security_group`.
pub(super) async fn put(
    call: Call,
    Path(name): Path<String>,
    Strict(rules): Strict<GroupRules>,
) -> Result<Json<Group>, Failure> {
    let name = parse(name)?;
    find(&change(&call, |it, _| it.put_group(&name, &rules)).await?, name.as_str())
}

/// Serves `delete_security_group`.
pub(super) async fn delete(call: Call, Path(name): Path<String>) -> Result<StatusCode, Failure> {
    let name = parse(name)?;
    change(&call, |it, records| it.remove_group(&name, &records.all_vms())).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn find(records: &Records, name: &str) -> Result<Json<Group>, Failure> {
    records.groups.get(name).cloned().map(Json).ok_or_else(|| Failure::missing("group", name))
}
