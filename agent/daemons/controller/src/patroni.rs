//! Requests a switchover from the Patroni member on this node, which is the leader.

use std::net::SocketAddr;
use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use serde_json::json;
use tokio::net::TcpStream;
use trilith_core::types::names::NodeName;
use trilith_http::HttpError;

use crate::tls;

/// The time limit for the switchover. Patroni answers once the new leader is running.
const LIMIT: Duration = Duration::from_mins(1);

/// Why the switchover failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PatroniError {
    #[error("Patroni: {0}")]
    Http(#[from] HttpError),
    #[error("the request is malformed: {0}")]
    Request(#[from] axum::http::Error),
    #[error("the settings have no address of Patroni on this node")]
    NoAddress,
}

/// Hands the leadership over to another member.
pub(crate) async fn switch(
    address: Option<SocketAddr>,
    from: &NodeName,
    to: &NodeName,
) -> Result<(), PatroniError> {
    let address = address.ok_or(PatroniError::NoAddress)?;
    let stream = TcpStream::connect(address).await.map_err(HttpError::Connect)?;
    let stream = tls::connect(address.ip().into(), stream).await.map_err(HttpError::Connect)?;
    let body = json!({ "leader": from, "candidate": to }).to_string();
    let request = Request::post("/switchover").header("host", "cluster");
    let request = request.header("content-type", "application/json").body(Body::from(body))?;
    trilith_http::ask(stream, request, LIMIT).await?;
    Ok(())
}
