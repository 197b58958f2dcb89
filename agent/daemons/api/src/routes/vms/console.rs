//! The serial console and the screen of a VM, over an HTTP upgrade.

use std::io;

use axum::Extension;
use axum::extract::{Request, State};
use axum::http::header::{CONNECTION, UPGRADE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Response};
use hyper_util::rt::TokioIo;
use tokio::io::copy_bidirectional;
use tokio::net::UnixStream;
use tracing::info;
use trilith_core::cluster::vms::api::{CONSOLE, Problem, SCREEN, ViewState};
use trilith_core::types::names::VmId;
use trilith_core::types::vms;
use uuid::Uuid;

use super::find;
use crate::access::refused;
use crate::api::Shared;
use crate::claims::Busy;
use crate::door::Client;
use crate::failure::Failure;
use crate::request::Path;

/// Connect to the serial console of a VM.
///
/// The connection changes to the protocol `trilith-console`: the raw bytes of the serial port in both directions. Only
/// the VM's node has the console; the others refer to it.
#[utoipa::path(
    get, path = "/v1/vms/{name}/console", tag = "vms", operation_id = "connect_console",
    params(
        ("name" = String, Path, description = "The name of the VM."),
        ("Upgrade" = String, Header, description = "`trilith-console`"),
    ),
    responses(
        (status = 101, description = "The connection is the console."),
        (status = 307, description = "The node of the VM answers: `Location` has its URL."),
        (status = 409, description = "The VM is off, or its console is in use.", body = Problem, content_type = "application/problem+json"),
        (status = 426, description = "The header `Upgrade` is missing.", body = Problem, content_type = "application/problem+json"),
    )
)]
pub(crate) async fn console(
    State(api): State<Shared>,
    Path(name): Path<String>,
    Extension(client): Extension<Client>,
    request: Request,
) -> Result<Response, Failure> {
    connect(api, (name, client), (CONSOLE, vms::console), request).await
}

/// Connect to the screen of a VM.
///
/// The connection changes to the protocol `trilith-screen`: VNC without a password. Only the VM's node has the screen; the
/// others refer to it.
#[utoipa::path(
    get, path = "/v1/vms/{name}/screen", tag = "vms", operation_id = "connect_screen",
    params(
        ("name" = String, Path, description = "The name of the VM."),
        ("Upgrade" = String, Header, description = "`trilith-screen`"),
    ),
    responses(
        (status = 101, description = "The connection is the screen."),
        (status = 307, description = "The node of the VM answers: `Location` has its URL."),
        (status = 409, description = "The VM is off.", body = Problem, content_type = "application/problem+json"),
        (status = 426, description = "The header `Upgrade` is missing.", body = Problem, content_type = "application/problem+json"),
    )
)]
pub(crate) async fn screen(
    State(api): State<Shared>,
    Path(name): Path<String>,
    Extension(client): Extension<Client>,
    request: Request,
) -> Result<Response, Failure> {
    connect(api, (name, client), (SCREEN, vms::screen), request).await
}

/// Changes the protocol of a connection, and joins it with a socket of the VM.
async fn connect(
    api: Shared,
    (name, client): (String, Client),
    (protocol, socket): (&'static str, fn(&VmId) -> String),
    request: Request,
) -> Result<Response, Failure> {
    let records = api.records()?;
    let vm = find(&records, &name)?;
    let view = api.view(&records, vm);
    if !matches!(view.state, ViewState::Running | ViewState::Paused | ViewState::Stopping) {
        return Err(Failure::conflict(format!("{name} does not run")));
    }
    let own = api.settings.nodes.iter().find(|(_, node)| Some(&node.name) == view.node.as_ref());
    if let Some((node, _)) = own.filter(|(node, _)| **node != api.settings.node) {
        return Err(api.elsewhere(*node, request.uri()));
    }
    if request.headers().get(UPGRADE) != Some(&HeaderValue::from_static(protocol)) {
        let reason = format!("a console needs the header `Upgrade: {protocol}`");
        return Err(Failure::new(StatusCode::UPGRADE_REQUIRED, reason));
    }
    let path = socket(&view.id);
    // A screen can have several viewers.
    let key = if protocol == SCREEN { Uuid::new_v4().to_string() } else { path.clone() };
    let claim = api.consoles.claim(&key, client.name()).map_err(|busy| match busy {
        Busy::By(user) => Failure::conflict(format!(
            "{user} uses the console of {name}; if that connection was lost, try again after 15 seconds"
        )),
        Busy::Others => Failure::conflict("too many consoles are open on this node"),
    })?;
    let socket = UnixStream::connect(path).await;
    let mut socket = socket.map_err(|error| {
        Failure::internal(format!("cannot open the console of {name}: {error}"))
    })?;
    let upgrade = hyper::upgrade::on(request);
    tokio::spawn(async move {
        let talk = async {
            let stream = upgrade.await.map_err(io::Error::other)?;
            copy_bidirectional(&mut TokioIo::new(stream), &mut socket).await
        };
        // An error is a broken connection, which also ends the console.
        tokio::select! {
            _ = talk => {}
            () = refused(&api, &client) => {}
        }
        info!("{} has left the console of {name}", client.name());
        drop(claim);
    });
    let headers = [(CONNECTION, "upgrade"), (UPGRADE, protocol)];
    Ok((StatusCode::SWITCHING_PROTOCOLS, headers).into_response())
}
