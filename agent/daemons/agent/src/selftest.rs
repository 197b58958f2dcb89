//! The API with which `trilith cluster test` measures this node. The node chooses the addresses and the load itself.

use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::post;
use axum::{Json, Router, middleware};
use tokio::sync::watch;
use trilith_cluster::selftest::probes::{self, HOST, Host, LINKS, Link, OSD, POWER, Writes};
use trilith_config::cluster_file::load_bundled;
use trilith_types::status::NodeStatus;

use crate::configuration::{Access, only_admins};
use crate::controller;
use crate::error::chain;
use crate::system::{reach, selftest};

/// The routes for operators.
pub(crate) fn routes(status: watch::Receiver<NodeStatus>, access: Access) -> Router {
    Router::new()
        .route(HOST, post(host).with_state(status))
        .route(OSD, post(osd))
        .route(LINKS, post(links).with_state(access))
        .route(POWER, post(controller::check_power))
        .route_layer(middleware::from_fn(only_admins))
}

async fn host(State(status): State<watch::Receiver<NodeStatus>>) -> Json<Host> {
    let kvm = status.borrow().values("libvirt").and_then(|it| Some(it.kvm.as_ref()?.works));
    let osds = status.borrow().values("osds").map_or_default(|it| it.osds.clone());
    Json(selftest::host(kvm, &osds).await)
}

async fn osd(Json(number): Json<u32>) -> Json<Writes> {
    Json(selftest::osd(number).await)
}

async fn links(State(access): State<Access>) -> Result<Json<Vec<Link>>, (StatusCode, String)> {
    let routes = access.in_force().and_then(|it| {
        load_bundled(&it.cluster_file).ok().map(|config| probes::routes(&config, it.node))
    });
    let routes =
        routes.ok_or_else(|| (StatusCode::CONFLICT, "this node has no bundle yet".to_owned()))?;
    let links = reach::measure(&routes).await;
    links.map(Json).map_err(|error| (StatusCode::INTERNAL_SERVER_ERROR, chain(&error).to_string()))
}
