//! The listeners for clients with an operator's certificate: one serves [`crate::diagnosis`] to operators, the other the
//! metrics to collectors such as Prometheus.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use axum::extract::Request;
use axum::middleware::{self, Next};
use axum::response::Response;
use axum::{Extension, Router};
use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;
use tracing::info;
use trilith_cluster::access::operators::FILE;
use trilith_cluster::history::Entry;
use trilith_config::operators::{Operator, PORT, who};
use trilith_config::secrets::certificate::Certificate;
use trilith_lifecycle::update::source;

use super::door::{Client, Judge, Refusal, TlsListener};
use super::revoked::Revoked;

/// Maximum of concurrent connections: one operator may use several.
const MOST: usize = 16;

/// Creates the listener for operators.
pub(super) fn door(tls: Arc<ServerConfig>) -> Rc<TlsListener> {
    listener("operators", PORT, tls, true)
}

/// Creates the listener for operators on a server that is not part of the cluster yet.
pub(super) fn discover_door(tls: Arc<ServerConfig>, port: u16) -> Rc<TlsListener> {
    listener("discover", port, tls, true)
}

/// Creates the listener for metrics collectors. It does not log their connections, because a collector may open one for
/// each query.
pub(super) fn metrics_door(tls: Arc<ServerConfig>, port: u16) -> Rc<TlsListener> {
    listener("metrics", port, tls, false)
}

fn listener(name: &'static str, port: u16, tls: Arc<ServerConfig>, logs: bool) -> Rc<TlsListener> {
    let revoked = Revoked::new(Path::new(FILE));
    let judge: Box<Judge> = Box::new(move |certificate, from| {
        let operator = operator(certificate)?;
        if revoked.contains(&operator) {
            return Err("the certificates of this operator were revoked");
        }
        if logs {
            let (name, from) = (&operator.name, from.ip());
            info!(operator = name, %from, "operators: {name} connected from {from}");
        }
        Ok(Client::Operator(operator))
    });
    let refused = RefCell::new(BTreeMap::new());
    Rc::new(TlsListener { name, port, most: MOST, tls, judge, refused })
}

/// The operator that a verified certificate identifies.
fn operator(certificate: &CertificateDer<'_>) -> Result<Operator, Refusal> {
    let certificate = Certificate::from_der(certificate).ok();
    certificate.as_ref().and_then(who).ok_or("the certificate is not an operator's")
}

/// Adds to the routes for operators that each change is logged with its outcome.
pub(super) fn logged(routes: Router) -> Router {
    routes.layer(middleware::from_fn(log_change))
}

async fn log_change(
    Extension(client): Extension<Client>,
    Extension(from): Extension<SocketAddr>,
    request: Request,
    next: Next,
) -> Response {
    let is_change = !request.method().is_safe();
    let what = format!("{} {}", request.method(), request.uri().path());
    // An upload has hundreds of pieces, and its listing is logged.
    let is_piece = request.uri().path().strip_prefix(source::PATH).is_some_and(|it| !it.is_empty());
    let response = next.run(request).await;
    if let Client::Operator(Operator { name, .. }) = client
        && is_change
        && !(is_piece && response.status().is_success())
    {
        let (from, status) = (from.ip(), response.status());
        let audit = Entry::audit((&name, from), &what, status.as_u16(), &status.to_string());
        info!(target: "audit", operator = name, %from, audit, "operators: {name} from {from}: {what}: {status}");
    }
    response
}
