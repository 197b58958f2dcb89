//! A TLS listener on this node's addresses that accepts only clients with an authorized certificate.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;

use axum::http::StatusCode;
use axum::{Extension, Router};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tracing::{info, warn};
use trilith_config::operators::Operator;
use trilith_http::listen::{AGAIN, BUSY_HANDSHAKE, HANDSHAKES, Handshakes, bind, http_server};
use trilith_types::names::NodeId;

use super::tls;
use crate::error::chain;
use crate::wake;

/// Maximum of remembered refusals. They are remembered so that each is logged once.
const REFUSALS: usize = 256;

/// Why a client with a valid certificate of the cluster is rejected.
pub(super) type Refusal = &'static str;

/// An authenticated client. The routes find it among the request's extensions, with its [`SocketAddr`].
#[derive(Debug, Clone)]
pub(crate) enum Client {
    /// Another node.
    Node(NodeId),
    /// An operator.
    Operator(Operator),
}

/// Decides which client (node or operator) a verified certificate authenticates, or why it is rejected.
pub(super) type Judge = dyn Fn(&CertificateDer<'_>, SocketAddr) -> Result<Client, Refusal>;

/// A TLS listener: its port, its limits, and the clients that it accepts.
pub(super) struct TlsListener {
    /// The name of the service, for the log.
    pub(super) name: &'static str,
    pub(super) port: u16,
    /// Maximum of concurrent connections of accepted clients on each address.
    pub(super) most: usize,
    pub(super) tls: Arc<ServerConfig>,
    pub(super) judge: Box<Judge>,
    pub(super) refused: RefCell<BTreeMap<IpAddr, String>>,
}

impl TlsListener {
    /// Logs a refusal once for each address and reason.
    fn refuse(&self, from: SocketAddr, reason: &str) {
        let mut refused = self.refused.borrow_mut();
        let news = refused.get(&from.ip()).is_none_or(|before| before != reason);
        if refused.len() >= REFUSALS {
            refused.clear();
        }
        if news {
            refused.insert(from.ip(), reason.to_owned());
            warn!(from = %from.ip(), "{}: {} is refused: {reason}", self.name, from.ip());
        }
    }

    /// Does the TLS handshake and checks the certificate. A rejected client gets the reason as an answer.
    async fn check(self: Rc<Self>, stream: TcpStream, from: SocketAddr) -> Option<Admitted> {
        let handshake = TlsAcceptor::from(Arc::clone(&self.tls)).accept(stream);
        let stream = match timeout(BUSY_HANDSHAKE, handshake).await {
            Ok(Ok(stream)) => stream,
            Ok(Err(error)) => {
                self.refuse(from, &tls::explain(&error));
                return None;
            }
            Err(_) => {
                self.refuse(from, "the client did not finish the TLS handshake in time");
                return None;
            }
        };
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let judged = certificate
            .map_or(Err("the client presented no certificate"), |it| (self.judge)(it, from));
        match judged {
            Ok(guest) => {
                self.refused.borrow_mut().remove(&from.ip());
                Some(Admitted { stream, from, guest })
            }
            Err(reason) => {
                self.refuse(from, reason);
                let routes = Router::new().fallback((StatusCode::FORBIDDEN, reason));
                // This counts as a handshake, so it has the same timeout.
                let _ = timeout(BUSY_HANDSHAKE, serve(stream, routes, false)).await;
                None
            }
        }
    }

    /// Listens on one address until dropped.
    pub(super) async fn listen(self: Rc<Self>, ip: IpAddr, routes: Router) {
        let (name, port) = (self.name, self.port);
        loop {
            match bind(SocketAddr::new(ip, port)) {
                Ok(listener) => {
                    info!("{name}: listening on {ip}, port {port}");
                    return self.accept(&listener, &routes).await;
                }
                Err(error) => {
                    warn!("{name}: cannot listen on {ip}, port {port}: {}", chain(&error));
                    sleep(AGAIN).await;
                }
            }
        }
    }

    /// Accepts connections until dropped. If accepting fails, as with too many open files, the open connections stay.
    async fn accept(self: &Rc<Self>, listener: &TcpListener, routes: &Router) {
        let (mut checks, mut guests) = (JoinSet::new(), JoinSet::new());
        let mut handshakes = Handshakes::default();
        let mut deaf = None;
        loop {
            // Cancel-safe: `accept` and `join_next` are documented as cancel-safe; the deadline is an absolute time.
            tokio::select! {
                accepted = listener.accept(), if deaf.is_none() => match accepted {
                    Ok((stream, from)) => {
                        if let Some(ended) = handshakes.make_room(from, self.most.max(HANDSHAKES)) {
                            self.refuse(ended, "too many unfinished TLS handshakes");
                        }
                        let check = checks.spawn_local(Rc::clone(self).check(stream, from));
                        handshakes.add(from, check);
                    }
                    // The client disconnected before it was accepted.
                    Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                    Err(error) => {
                        warn!("{}: cannot accept: {}", self.name, chain(&error));
                        deaf = Some(Instant::now() + AGAIN);
                    }
                },
                Some(checked) = checks.join_next() => match checked {
                    Ok(Some(admitted)) if guests.len() < self.most => {
                        let Admitted { stream, from, guest } = admitted;
                        let routes = routes.clone().layer(Extension(guest)).layer(Extension(from));
                        guests.spawn_local(serve(stream, routes, true));
                    }
                    Ok(Some(admitted)) => self.refuse(admitted.from, "too many connections"),
                    // The client was rejected, or its handshake was ended to make room.
                    Ok(None) | Err(_) => {}
                },
                Some(_) = guests.join_next() => {}
                () = wake::at(deaf), if deaf.is_some() => deaf = None,
            }
        }
    }
}

/// A client with an authorized certificate.
struct Admitted {
    stream: TlsStream<TcpStream>,
    from: SocketAddr,
    guest: Client,
}

/// Answers the requests of one connection until it ends.
async fn serve(stream: TlsStream<TcpStream>, routes: Router, keep_alive: bool) {
    let talk = http_server()
        .keep_alive(keep_alive)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(routes));
    // A broken connection is no error of this node; the client notices it.
    let _ = talk.await;
}
