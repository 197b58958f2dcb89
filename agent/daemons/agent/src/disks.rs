//! The API with which an operator replaces disks, and rebuilds the monitor's store from them.

use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Json, Router, middleware};
use trilith_node::ceph::osds::command::{Answer, Command, PATH};
use trilith_node::ceph::rebuild::{self, Order, Progress};

use crate::configuration::only_admins;
use crate::system::{ceph, osds};

/// The routes for operators.
pub(crate) fn routes() -> Router {
    Router::new()
        .route(PATH, post(obey))
        .route(rebuild::PATH, get(progress).post(order))
        .route_layer(middleware::from_fn(only_admins))
}

async fn obey(Json(command): Json<Command>) -> Result<Json<Answer>, (StatusCode, String)> {
    osds::obey(&command).await.map(Json).map_err(|reason| (StatusCode::CONFLICT, reason))
}

async fn order(Json(order): Json<Order>) -> Result<(), (StatusCode, String)> {
    ceph::rebuild::order(order).map_err(|reason| (StatusCode::CONFLICT, reason))
}

async fn progress() -> Result<Json<Progress>, (StatusCode, String)> {
    let progress = ceph::rebuild::progress();
    progress.map(Json).map_err(|reason| (StatusCode::INTERNAL_SERVER_ERROR, reason))
}
