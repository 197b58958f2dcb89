//! The serial console and the screen of a VM, over an HTTP upgrade, and tickets for them.

use std::io;

use axum::extract::{Request, State};
use axum::http::header::{CONNECTION, UPGRADE};
use axum::http::{HeaderValue, StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use hyper_util::rt::TokioIo;
use tokio::io::copy_bidirectional;
use tracing::info;
use trilith_cluster::access::tickets::{LIFETIME, TicketView};
use trilith_cluster::vms::api::{CONSOLE, SCREEN, ViewState};
use trilith_host::net::connect_unix;
use trilith_host::task::spawn;
use trilith_types::names::VmId;
use trilith_types::vms;

use crate::access::refused;
use crate::api::{Api, Shared, random};
use crate::call::Call;
use crate::claims::Busy;
use crate::door::Client;
use crate::failure::Failure;
use crate::request::Path;
use crate::web::Pipe;

/// Serves `connect_console`.
pub(crate) async fn console(
    State(api): State<Shared>,
    Path(name): Path<String>,
    Extension(client): Extension<Client>,
    request: Request,
) -> Result<Response, Failure> {
    connect(api, (name, client), (CONSOLE, vms::console), request).await
}

/// Serves `connect_screen`.
pub(crate) async fn screen(
    State(api): State<Shared>,
    Path(name): Path<String>,
    Extension(client): Extension<Client>,
    request: Request,
) -> Result<Response, Failure> {
    connect(api, (name, client), (SCREEN, vms::screen), request).await
}

/// Serves `create_ticket`.
pub(crate) async fn ticket(
    call: Call,
    Path(name): Path<String>,
) -> Result<Json<TicketView>, Failure> {
    let Call { api, client, plan, uri, .. } = &call;
    let vm = running_here(api, client, &name, uri)?;
    call.expect(api.records()?.vm_named(&name)?)?;
    let url = api.url(api.settings.node, &format!("/v1/vms/{name}"))?;
    let mut view = TicketView { ticket: None, lifetime: LIFETIME, url };
    if let Some(issuer) = client.identity.as_ref().filter(|_| !plan) {
        let full = || Failure::conflict("too many tickets are unused: try again in a minute");
        view.ticket = Some(api.tickets.issue(issuer.for_ticket(vm), &random()?).ok_or_else(full)?);
    }
    Ok(Json(view))
}

/// The ID of a VM that runs on this node, and whose console the client may open. For a VM on another node, the error refers
/// to that node.
fn running_here(api: &Api, client: &Client, name: &str, uri: &Uri) -> Result<VmId, Failure> {
    let records = api.records()?;
    let vm = records.vm_named(name);
    // The holder of a ticket must not learn which other VMs exist.
    if client.ticket().is_some_and(|own| !vm.as_ref().is_ok_and(|vm| vm.value.id == *own)) {
        return Err(Failure::new(StatusCode::FORBIDDEN, "the ticket is for another VM"));
    }
    let vm = vm?;
    client.may_control(&vm.value)?;
    let view = api.view(&records, vm);
    if !matches!(view.state, ViewState::Running | ViewState::Paused | ViewState::Stopping) {
        return Err(Failure::conflict(format!("{name} does not run")));
    }
    match view.node.and_then(|node| api.node(node.as_str())) {
        Some(node) if node != api.settings.node => Err(api.elsewhere(node, uri)),
        _ => Ok(view.id),
    }
}

/// Changes the protocol of a connection, and joins it with a socket of the VM.
async fn connect(
    api: Shared,
    (name, client): (String, Client),
    (protocol, socket): (&'static str, fn(&VmId) -> String),
    request: Request,
) -> Result<Response, Failure> {
    let vm = running_here(&api, &client, &name, request.uri())?;
    if request.headers().get(UPGRADE) != Some(&HeaderValue::from_static(protocol)) {
        let reason = format!("a console needs the header `Upgrade: {protocol}`");
        return Err(Failure::new(StatusCode::UPGRADE_REQUIRED, reason));
    }
    let path = socket(&vm);
    // A screen can have several viewers.
    let key = if protocol == SCREEN { trilith_host::uuid().to_string() } else { path.clone() };
    let claim = api.consoles.claim(&key, client.name()).map_err(|busy| match busy {
        Busy::By(user) => Failure::conflict(format!(
            "{user} uses the console of {name}; if that connection was lost, try again after 15 seconds"
        )),
        Busy::Others => Failure::conflict("too many consoles are open on this node"),
    })?;
    let socket = connect_unix(path).await;
    let mut socket = socket.map_err(|error| {
        Failure::internal(format!("cannot open the console of {name}: {error}"))
    })?;
    let pipe = Pipe::of(&request);
    let upgrade = hyper::upgrade::on(request);
    spawn(async move {
        let talk = async {
            if let Some(mut pipe) = pipe {
                return copy_bidirectional(&mut pipe, &mut socket).await;
            }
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
