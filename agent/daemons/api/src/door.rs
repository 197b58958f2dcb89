//! The TLS listener of the API. An operator's certificate or a valid token gives a lasting connection. Other clients get a
//! single answer within the time limit of a handshake, so that strangers cannot keep others out.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};

use axum::{Extension, Router};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use rustls::pki_types::CertificateDer;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::server::TlsStream;
use tracing::{info, warn};
use trilith_cluster::access::quotas::CONNECTIONS;
use trilith_config::operators::{Operator, who};
use trilith_config::secrets::certificate::Certificate;
use trilith_http::listen::{AGAIN, BUSY_HANDSHAKE, HANDSHAKES, Handshakes, bind, http_server};

use crate::access::Identity;
use crate::quotas::Admission;
use crate::tls::{Presented, Tls};

/// Maximum of concurrent handshakes of one client. A browser opens six connections at once, and further ones for its tabs.
const EACH: usize = 16;
/// Maximum of remembered refusals. They are remembered so that each is logged once.
const REFUSALS: usize = 256;

/// The client of a request. The routes find it among the request's extensions.
#[derive(Debug, Clone)]
pub struct Client {
    /// Its address.
    pub(crate) from: IpAddr,
    /// `None`: it has neither an operator's certificate nor a valid token.
    pub(crate) identity: Option<Identity>,
    /// Counts the connection once it has a certificate or a request with a valid token.
    pub(crate) identified: Arc<Admission>,
}

impl Client {
    /// An operator whose certificate was verified, on a connection that counts for no quota.
    pub fn operator(from: IpAddr, operator: Operator) -> Self {
        Self { from, identity: Some(operator.into()), identified: Arc::default() }
    }

    /// Its name for records and the log: that in the operator's certificate, or `token:NAME`.
    pub(crate) fn name(&self) -> &str {
        self.identity.as_ref().map_or("nobody", |identity| identity.name.as_str())
    }
}

/// A connection whose requests are being answered, until it ends.
type Talk = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The listener, for all addresses of the node.
pub(crate) struct Door {
    tls: Arc<Tls>,
    routes: Router,
    refused: Mutex<BTreeMap<IpAddr, String>>,
}

impl Door {
    pub(crate) fn new(tls: Arc<Tls>, routes: Router) -> Arc<Self> {
        Arc::new(Self { tls, routes, refused: Mutex::default() })
    }

    /// Logs a refusal once for each address and reason.
    fn refuse(&self, from: IpAddr, reason: &str) {
        let mut refused = self.refused.lock().unwrap_or_else(PoisonError::into_inner);
        let news = refused.get(&from).is_none_or(|before| before != reason);
        if refused.len() >= REFUSALS {
            refused.clear();
        }
        if news {
            refused.insert(from, reason.to_owned());
            warn!(%from, "{from} is refused: {reason}");
        }
    }

    /// Listens on one address until dropped.
    pub(crate) async fn listen(self: Arc<Self>, ip: IpAddr, port: u16) {
        loop {
            match bind(SocketAddr::new(ip, port)) {
                Ok(listener) => {
                    info!("listening on {ip}, port {port}");
                    return self.accept(&listener).await;
                }
                Err(error) => warn!("cannot listen on {ip}, port {port}: {error}"),
            }
            sleep(AGAIN).await;
        }
    }

    /// Accepts connections until dropped.
    async fn accept(self: &Arc<Self>, listener: &TcpListener) {
        let (mut checks, mut guests) = (JoinSet::new(), JoinSet::new());
        let (mut handshakes, connections) = (Handshakes::default(), Arc::default());
        loop {
            // Cancel-safe: `accept` and `join_next` are documented as cancel-safe.
            tokio::select! {
                accepted = listener.accept() => match accepted {
                    Ok((stream, from)) => {
                        if let Some(ended) = handshakes.make_room_within(from, EACH, CONNECTIONS.max(HANDSHAKES)) {
                            self.refuse(ended.ip(), "too many unfinished TLS handshakes");
                        }
                        let admission = Admission::new(&connections);
                        let check = checks.spawn(Arc::clone(self).check(stream, from.ip(), admission));
                        handshakes.add(from, check);
                    }
                    // The client disconnected before it was accepted.
                    Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                    Err(error) => {
                        warn!("cannot accept connections: {error}");
                        sleep(AGAIN).await;
                    }
                },
                Some(checked) = checks.join_next() => {
                    // Otherwise the client has its answer, or its handshake was ended to make room.
                    if let Ok(Some(talk)) = checked {
                        guests.spawn(talk);
                    }
                }
                Some(_) = guests.join_next() => {}
            }
        }
    }

    /// Does the TLS handshake. Returns the connection of an identified client, and answers one request of any other.
    async fn check(
        self: Arc<Self>,
        stream: TcpStream,
        from: IpAddr,
        admission: Arc<Admission>,
    ) -> Option<Talk> {
        let (stream, presented) =
            match timeout(BUSY_HANDSHAKE, Box::pin(self.tls.accept(stream))).await {
                Ok(Ok((_, Presented::Proof))) => return None,
                Ok(Ok(accepted)) => accepted,
                Ok(Err(error)) => {
                    self.refuse(from, &explain(&error));
                    return None;
                }
                Err(_) => {
                    self.refuse(from, "the client did not finish the TLS handshake in time");
                    return None;
                }
            };
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let identity = certificate.and_then(identity);
        let is_admitted = identity.as_ref().is_some_and(|it| admission.admit(&it.name).is_ok());
        let client = Client { from, identity, identified: Arc::clone(&admission) };
        let mut talk: Talk = Box::pin(serve(stream, self.routes.clone(), client, presented));
        if is_admitted {
            return Some(talk);
        }
        // This counts as a handshake, so it has the same timeout.
        tokio::select! {
            () = &mut talk => None,
            () = admission.granted.notified() => Some(talk),
            () = sleep(BUSY_HANDSHAKE) => None,
        }
    }
}

/// The operator that a verified certificate identifies.
fn identity(certificate: &CertificateDer<'_>) -> Option<Identity> {
    who(&Certificate::from_der(certificate).ok()?).map(Identity::from)
}

/// The reason of a failed handshake: the error of the TLS library, if there is one.
fn explain(error: &io::Error) -> String {
    error.get_ref().map_or_else(|| error.to_string(), ToString::to_string)
}

/// Answers the requests of one connection until it ends.
async fn serve(stream: TlsStream<TcpStream>, routes: Router, client: Client, presented: Presented) {
    let routes = routes.layer((Extension(client), Extension(presented)));
    let talk = http_server()
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(routes))
        .with_upgrades();
    // A broken connection is no error of this node; the client notices it.
    let _ = talk.await;
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rustls::ServerConfig;
    use rustls::crypto::aws_lc_rs::default_provider;
    use rustls::server::ResolvesServerCertUsingSni;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_handshake_may_be_slow_but_not_endless() {
        let tls = ServerConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(ResolvesServerCertUsingSni::new()));
        let listener = bind(SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
        let _silent = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (stream, from) = listener.accept().await.unwrap();
        let door = Door::new(Tls::new(Arc::new(tls), None), Router::new());
        let mut check = Box::pin(door.check(stream, from.ip(), Admission::new(&Arc::default())));
        assert!(timeout(Duration::from_secs(20), &mut check).await.is_err());
        assert!(timeout(Duration::from_secs(20), check).await.unwrap().is_none());
    }
}
