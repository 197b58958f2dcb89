//! The routes, one module for each object, and the OpenAPI document that is made from them. Each route needs a row in
//! [`trilith_cluster::access::routes`].

use std::sync::{Arc, LazyLock};

use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;
use axum::{Router, middleware};
use trilith_cluster::vms::api::Problem;
use trilith_cluster::vms::api::events::Event;
use utoipa::OpenApi as _;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::access;
use crate::api::Shared;
use crate::failure::Failure;

mod about; // the cluster and this node
pub(crate) mod availability; // the primary, fenced nodes, and the hold
mod backups; // backups and their jobs
mod document; // parts of the OpenAPI document that routes have in common
pub(crate) mod events; // the stream of all changes
mod identity; // the name and the role of a client
mod images; // images
mod imports; // VMs that arrive from PVC
mod monitoring; // the overview, alerts, history and metrics
mod networks; // networks of VMs, and all that belongs to them
mod nodes; // nodes with their capacity, and their drain
mod oidc; // signing in at the site's identity provider
mod operators; // people whose certificates are revoked
mod peers; // peer clusters
mod people; // people, their credentials and their sign-ins
pub(crate) mod pools; // the space in Ceph
mod pvc_objects; // objects that exist only for PVC's clients
mod recovery; // the recovery kit
pub(crate) mod replicas; // replicated VMs
mod shares; // storage for other hosts
mod tasks; // changes with their progress
mod templates; // saved options for new VMs
#[cfg(test)]
mod tests;
mod tokens; // tokens
pub(crate) mod vms; // VMs
mod volumes; // volumes that are no part of a VM

/// The description of the API in the OpenAPI document.
const DESCRIPTION: &str = "\
VMs, images, networks and nodes of a Trilith cluster. Every node answers, on port 443, clients with a token or with the \
certificate of an operator. The roles are `viewer`, `user`, `admin` and `owner`; each includes those before it.

Errors have the media type `application/problem+json` (RFC 9457). A node that cannot carry out a request answers with \
status 307 and the URL of another node.";

/// The general part of the OpenAPI document.
#[derive(utoipa::OpenApi)]
#[openapi(info(title = "Trilith", version = "1", description = DESCRIPTION), components(schemas(Event, Problem)))]
struct Document;

/// The routes with their documentation.
fn documented() -> OpenApiRouter<Shared> {
    OpenApiRouter::with_openapi(Document::openapi())
        .routes(routes!(about::get))
        .merge(vms::routes())
        .routes(routes!(events::stream))
        .routes(routes!(tasks::list))
        .routes(routes!(tasks::get, tasks::cancel))
        .routes(routes!(templates::list))
        .routes(routes!(templates::get, templates::put, templates::delete))
        .merge(images::routes())
        .merge(imports::routes())
        .routes(routes!(pvc_objects::replace))
        .merge(volumes::routes())
        .merge(shares::routes())
        .merge(backups::routes())
        .routes(routes!(recovery::get))
        .merge(peers::routes())
        .merge(replicas::routes())
        .merge(monitoring::routes())
        .merge(networks::routes())
        .routes(routes!(pools::list))
        .routes(routes!(pools::usage))
        .routes(routes!(pools::clean))
        .routes(routes!(nodes::list))
        .routes(routes!(nodes::drain::drain))
        .routes(routes!(nodes::drain::undrain))
        .routes(routes!(nodes::cpu::accept))
        .merge(availability::routes())
        .routes(routes!(tokens::list, tokens::create))
        .routes(routes!(tokens::revoke))
        .merge(people::routes())
        .routes(routes!(identity::get))
        .merge(oidc::routes())
        .routes(routes!(operators::list))
        .routes(routes!(operators::revoke, operators::restore))
}

/// All routes. They need the [`crate::door::Client`] among the request's extensions.
pub(crate) fn all(api: Shared) -> Router {
    // Creating the OpenAPI document is slow, and tests and the simulator start many APIs in one process.
    static ROUTES: LazyLock<Router<Shared>> = LazyLock::new(unguarded);
    let check = middleware::from_fn_with_state(Arc::clone(&api), access::check);
    ROUTES.clone().with_state(api).layer(check)
}

/// The routes without their state, and without the check of access.
fn unguarded() -> Router<Shared> {
    let (routes, document) = documented().split_for_parts();
    // Plain values can always be serialised.
    let document = document::complete(document).to_json().unwrap_or_default();
    let document = move || async move { ([(CONTENT_TYPE, "application/json")], document) };
    routes
        .route("/v1/openapi.json", get(document))
        .fallback(|| async { Failure::new(StatusCode::NOT_FOUND, "there is no such path") })
        .method_not_allowed_fallback(|| async {
            Failure::new(StatusCode::METHOD_NOT_ALLOWED, "this path has other methods")
        })
}
