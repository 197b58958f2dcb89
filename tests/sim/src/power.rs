//! The services that the controller reaches itself: management controllers (BMCs) with Redfish, the UPS, DNS and Patroni.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::body::Body;
use hyper::body::Incoming;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::io::duplex;
use trilith_controller::Endpoints;
use trilith_host::net::Stream;
use trilith_host::{Boxed, Parts};
use trilith_types::names::Host;

use crate::world::process::Process;
use crate::world::server::Server;
use crate::world::units::Unit;
use crate::world::world;

pub mod acme; // a certificate authority
mod bmc; // Redfish, and the power of the servers
pub mod dns; // the site's DNS server
mod patroni; // the leader of Postgres
#[cfg(test)]
mod tests;
pub mod ups; // the UPS, and its NUT server

pub use bmc::{cuts, identity, refuse};
pub use patroni::{patroni_leader, patroni_role};

/// The status and the body of a response.
type Answer = (StatusCode, Value);

/// The unit `patroni` of a coordinator.
pub fn units(server: &Server) -> Vec<Unit> {
    server.is_coordinator.then(patroni::unit).into_iter().collect()
}

/// Gives a process its connections to BMCs and Patroni.
pub fn provide(parts: &Parts) {
    parts.add::<dyn Endpoints>(Arc::new(Services));
    parts.add::<dyn trilith_api::Authority>(Arc::new(Services));
    parts.add::<dyn trilith_dns::Model>(Arc::new(Services));
}

struct Services;

impl Endpoints for Services {
    fn bmc(&self, host: &Host, _: u16) -> Boxed<io::Result<Stream>> {
        Box::pin(bmc::connect(Process::current().server.id, host.clone()))
    }

    fn ups(&self) -> Boxed<io::Result<Stream>> {
        Box::pin(ups::connect(Process::current().server.id))
    }

    fn patroni(&self, address: SocketAddr) -> Boxed<io::Result<Stream>> {
        Box::pin(std::future::ready(patroni::connect(address)))
    }
}

/// A connection to an HTTP server. `answer` gets the method with the path, as in `GET /`, and the body.
fn serve<F: Future<Output = Answer> + Send + 'static>(
    answer: impl Fn(String, Value) -> F + Copy + Send + Sync + 'static,
) -> Stream {
    let (near, far) = duplex(4096);
    let service = service_fn(move |request: Request<Incoming>| -> Boxed<Result<_, !>> {
        Box::pin(async move {
            let line = format!("{} {}", request.method(), request.uri().path());
            let body = axum::body::to_bytes(Body::new(request.into_body()), 4096).await;
            let body = serde_json::from_slice(&body.unwrap_or_default()).unwrap_or_default();
            let (status, body) = answer(line, body).await;
            let mut response = Response::new(body.to_string());
            *response.status_mut() = status;
            Ok(response)
        })
    });
    tokio::spawn(
        Builder::new().auto_date_header(false).serve_connection(TokioIo::new(far), service),
    );
    Box::new(near)
}

/// Reports a request that the model lacks.
fn unknown(service: &str, request: &str, body: &Value) -> Answer {
    world().violate(format_args!("model: {service} has no model of {request} {body}"));
    (StatusCode::NOT_FOUND, Value::Null)
}
