//! The listeners: a Unix socket for the API of this node, and mutual TLS for the other nodes.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use anyhow::{Context as _, Result};
use axum::{Extension, Router};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use tokio::net::{TcpStream, UnixListener};
use tokio::time::timeout;
use trilith_http::listen::{HANDSHAKE, bind, http_server};
use trilith_node::ports::MONITOR;
use trilith_node::render::monitor::SOCKET;

use crate::monitor::Monitor;
use crate::routes;

/// Answers until the program ends.
pub(crate) async fn run(monitor: &'static Monitor) -> Result<()> {
    // The socket of an earlier process may be missing.
    let _ = fs::remove_file(SOCKET);
    let local = UnixListener::bind(SOCKET).with_context(|| format!("cannot listen on {SOCKET}"))?;
    fs::set_permissions(SOCKET, Permissions::from_mode(0o660))?;
    tokio::spawn(axum::serve(local, routes::for_api().with_state(monitor)).into_future());
    // The firewall admits only nodes.
    let mut listener = bind((monitor.own.address, MONITOR).into())
        .with_context(|| format!("cannot listen on port {MONITOR}"))?;
    let routes = [routes::for_nodes(), routes::for_coordinators()].map(|it| it.with_state(monitor));
    loop {
        let (stream, _) = axum::serve::Listener::accept(&mut listener).await;
        tokio::spawn(answer(monitor, stream, routes.clone()));
    }
}

/// Answers the requests of one connection, if it is from a node.
async fn answer(
    monitor: &Monitor,
    stream: TcpStream,
    [for_nodes, for_coordinators]: [Router; 2],
) -> Option<()> {
    let stream = timeout(HANDSHAKE, monitor.tls.server.accept(stream)).await.ok()?.ok()?;
    let (id, node) = monitor
        .settings
        .nodes
        .iter()
        .find(|(_, node)| trilith_tls::is_of(stream.get_ref().1, &node.host))?;
    let routes = if node.coordinator { for_coordinators } else { for_nodes };
    let service = TowerToHyperService::new(routes.layer(Extension(*id)));
    http_server().serve_connection(TokioIo::new(stream), service).await.ok()
}
