//! `/v1/networks/NAME/acl`: the rules at the border of a managed network.

use axum::Json;
use trilith_cluster::networks::api::{NetworkView, NewAclRule};
use trilith_types::names::NetName;

use super::nets::edit;
use crate::call::Call;
use crate::failure::Failure;
use crate::request::{Path, Strict};

/// Add a rule to the ACL of a managed network.
///
/// The first matching rule that accepts or drops decides about a new connection across the border of the network. Without
/// one, the connection passes.
#[utoipa::path(
    post, path = "/v1/networks/{name}/acl", tag = "networks", operation_id = "add_acl_rule",
    params(("name" = String, Path, description = "The name of the network.")),
    request_body = NewAclRule,
    responses((status = 200, description = "The network.", body = NetworkView))
)]
pub(super) async fn add(
    call: Call,
    Path(name): Path<String>,
    Strict(request): Strict<NewAclRule>,
) -> Result<Json<NetworkView>, Failure> {
    edit(&call, name, |it, name| it.network_mut(name)?.add_rule(&request)).await
}

/// Remove a rule from the ACL of a network.
#[utoipa::path(
    delete, path = "/v1/networks/{name}/acl/{rule}", tag = "networks", operation_id = "remove_acl_rule",
    params(
        ("name" = String, Path, description = "The name of the network."),
        ("rule" = String, Path, description = "The name of the rule."),
    ),
    responses((status = 200, description = "The network.", body = NetworkView))
)]
pub(super) async fn remove(
    call: Call,
    Path((name, rule)): Path<(String, NetName)>,
) -> Result<Json<NetworkView>, Failure> {
    edit(&call, name, |it, name| it.network_mut(name)?.remove_rule(&rule)).await
}
