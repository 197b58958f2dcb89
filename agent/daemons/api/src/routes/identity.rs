//! `/v1/identity`: the client as the cluster has identified it.

use axum::{Extension, Json};
use trilith_cluster::access::Role;
use trilith_endpoints::IdentityView;

use crate::door::Client;

/// Serves `get_identity`.
pub(crate) async fn get(Extension(client): Extension<Client>) -> Json<IdentityView> {
    let role = Role::ALL.into_iter().rfind(|role| client.may(Some(*role)).is_ok());
    Json(IdentityView { name: client.name().to_owned(), role: role.unwrap_or(Role::Viewer) })
}
