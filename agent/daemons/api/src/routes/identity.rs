//! `/v1/identity`: the client as the cluster has identified it.

use axum::{Extension, Json};
use serde::Serialize;
use trilith_cluster::access::Role;
use utoipa::ToSchema;

use crate::door::Client;

/// A client of the API.
#[derive(Serialize, ToSchema)]
pub(crate) struct IdentityView {
    /// The name in its certificate, `token:NAME`, `user:NAME` or `oidc:NAME~TAG`.
    name: String,
    /// Its role.
    role: Role,
}

/// Show the name and the role of this client.
#[utoipa::path(
    get, path = "/v1/identity", tag = "cluster", operation_id = "get_identity",
    responses((status = 200, description = "The client.", body = IdentityView))
)]
pub(crate) async fn get(Extension(client): Extension<Client>) -> Json<IdentityView> {
    let role = Role::ALL.into_iter().rfind(|role| client.may(Some(*role)).is_ok());
    Json(IdentityView { name: client.name().to_owned(), role: role.unwrap_or(Role::Viewer) })
}
