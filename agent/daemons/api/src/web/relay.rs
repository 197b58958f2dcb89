//! Follows redirects for browsers, which cannot send their cookie to another node, and for clients of `api.name`, which do not
//! trust the certificates of nodes. The other node gets the token, and checks it again.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use axum::BoxError;
use axum::body::{Body, HttpBody as _, to_bytes};
use axum::extract::Request;
use axum::http::header::{AUTHORIZATION, CONNECTION, LOCATION, UPGRADE};
use axum::http::{StatusCode, Uri};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use tokio::io::copy_bidirectional;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tracing::info;
use trilith_cluster::access::tickets;
use trilith_http::browser::REPEATABLE;
use trilith_http::listen::probe;

use crate::access::{Identity, identify};
use crate::api::Api;
use crate::door::Client;
use crate::failure::Failure;
use crate::tls::Presented;

/// Timeout of a connection with another node.
const CONNECT: Duration = Duration::from_secs(5);

/// The client for the API of other nodes.
pub(crate) struct Relay {
    pub(crate) tls: TlsConnector,
    pub(crate) port: u16,
}

impl Relay {
    /// Returns the answer of this node, or of the node to which it refers.
    pub(super) async fn answer(
        &self,
        api: &Api,
        client: &Client,
        request: Request,
        next: Next,
    ) -> Response {
        let (parts, body) = request.into_parts();
        let (here, body) = if body.size_hint().upper().is_some_and(|size| size <= REPEATABLE) {
            let Ok(body) = to_bytes(body, usize::MAX).await else {
                return Failure::bad("the request is incomplete").into_response();
            };
            (next.run(Request::from_parts(parts.clone(), body.clone().into())).await, body.into())
        } else if let Err(elsewhere) = api.may_change(&parts.uri) {
            // A file can be read only once, and only coordinators take files.
            (elsewhere.into_response(), body)
        } else {
            return next.run(Request::from_parts(parts, body)).await;
        };
        let Some(node) = referred(&here) else { return here };
        let (who, from) = (client.name(), client.from);
        // The other node logs changes and consoles with the address of this one.
        if !parts.method.is_safe() || parts.headers.contains_key(UPGRADE) {
            info!(operator = who, %from, "{who} from {from}: {} {}: passed to {node}", parts.method, parts.uri);
        }
        self.send(node, Request::from_parts(parts, body)).await.into_response()
    }

    async fn send(&self, node: IpAddr, mut request: Request) -> Result<Response, Failure> {
        // A WebSocket has taken this already.
        let upgrade = request.extensions_mut().remove::<OnUpgrade>();
        let connect = async {
            let stream = TcpStream::connect((node, self.port)).await?;
            stream.set_nodelay(true)?;
            probe(&(&stream).into())?;
            self.tls.connect(node.into(), stream).await
        };
        let stream = timeout(CONNECT, connect).await.map_err(io::Error::from).flatten();
        let stream = stream
            .map_err(|error| Failure::away(format!("cannot reach the node at {node}: {error}")))?;
        let mut answer = trilith_http::send(stream, request).await.map_err(|error| {
            Failure::internal(format!(
                "it is unknown whether the node at {node} has carried out the request: {error}"
            ))
        })?;
        if answer.status() == StatusCode::TEMPORARY_REDIRECT {
            return Err(Failure::away(format!(
                "the node at {node} refers to a third one: try again"
            )));
        }
        if let Some(near) = upgrade.filter(|_| answer.status() == StatusCode::SWITCHING_PROTOCOLS) {
            // An error is a broken connection, which the client notices.
            tokio::spawn(join(near, hyper::upgrade::on(&mut answer)));
        } else {
            answer.headers_mut().remove(CONNECTION);
        }
        Ok(answer.map(Body::new))
    }
}

/// The holder of the valid token of a request under `api.name`. A ticket is left to the route, because a check uses it up.
pub(super) fn under_name(api: &Api, client: &Client, request: &Request) -> Option<Identity> {
    let text = request.headers().get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?.1.trim();
    let is_named = request.extensions().get::<Presented>() == Some(&Presented::Name);
    if !is_named || text.starts_with(tickets::PREFIX) {
        return None;
    }
    identify(api, client, request).ok()
}

/// Copies the bytes of a console in both directions.
async fn join(near: OnUpgrade, far: OnUpgrade) -> Result<(), BoxError> {
    let (mut near, mut far) = (TokioIo::new(near.await?), TokioIo::new(far.await?));
    copy_bidirectional(&mut near, &mut far).await?;
    Ok(())
}

/// The address of the node to which an answer refers.
fn referred(answer: &Response) -> Option<IpAddr> {
    let location = answer
        .headers()
        .get(LOCATION)
        .filter(|_| answer.status() == StatusCode::TEMPORARY_REDIRECT)?;
    Uri::try_from(location.as_bytes()).ok()?.host()?.trim_matches(['[', ']']).parse().ok()
}
