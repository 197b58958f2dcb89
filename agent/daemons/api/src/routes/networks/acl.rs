//! `/v1/networks/NAME/acl`: the rules at the border of a managed network.

use axum::Json;
use trilith_cluster::networks::api::{NetworkView, NewAclRule};
use trilith_cluster::networks::settings::{NetworkSettings as _, SettingChanges as _};
use trilith_types::names::NetName;

use super::nets::edit;
use crate::call::Call;
use crate::failure::Failure;
use crate::request::{Path, Strict};

/// Serves `add_acl_rule`.
pub(super) async fn add(
    call: Call,
    Path(name): Path<String>,
    Strict(request): Strict<NewAclRule>,
) -> Result<Json<NetworkView>, Failure> {
    edit(&call, name, |it, name| it.network_mut(name)?.add_rule(&request)).await
}

/// Serves `remove_acl_rule`.
pub(super) async fn remove(
    call: Call,
    Path((name, rule)): Path<(String, NetName)>,
) -> Result<Json<NetworkView>, Failure> {
    edit(&call, name, |it, name| it.network_mut(name)?.remove_rule(&rule)).await
}
