//! The API with which an operator replaces disks.

use axum::http::StatusCode;
use axum::routing::post;
use axum::{Json, Router, middleware};
use trilith_core::node::ceph::osds::command::{Answer, Command, PATH};

use crate::configuration::only_admins;
use crate::system::osds;

/// The routes for operators.
pub(crate) fn routes() -> Router {
    Router::new().route(PATH, post(obey)).route_layer(middleware::from_fn(only_admins))
}

async fn obey(Json(command): Json<Command>) -> Result<Json<Answer>, (StatusCode, String)> {
    osds::obey(&command).await.map(Json).map_err(|reason| (StatusCode::CONFLICT, reason))
}
