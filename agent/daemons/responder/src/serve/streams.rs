//! TCP connections from VMs, for DNS and metadata.

use std::convert::Infallible;
use std::future::ready;
use std::net::IpAddr;
use std::time::Duration;

use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::task::yield_now;
use tokio::time::timeout;
use trilith_core::node::vm_networks::answers::METADATA;

use super::datagrams::LARGEST;
use super::forward::{self, read_message, write_message};
use super::tenants::Vrf;
use crate::answer::dns::{Decision, Transport};
use crate::answer::metadata::document;

/// The time that a VM has to send a request, or to receive an answer.
pub(super) const PATIENCE: Duration = Duration::from_secs(10);
/// The size of the largest HTTP request in bytes. hyper permits no smaller limit.
const LARGEST_HEAD: usize = 8192;

/// Answers DNS queries one after the other, until the client is idle or sends something else.
pub(super) async fn dns(vrf: Vrf, mut stream: TcpStream, from: IpAddr) {
    while let Ok(Ok(message)) = timeout(PATIENCE, read_message(&mut stream, LARGEST)).await {
        let answer = match vrf.decide(from, &message, Transport::Tcp) {
            Decision::Reply(answer) => answer,
            Decision::Forward(query) => forward::ask(&vrf.shared, &query).await,
            Decision::Ignore => return,
        };
        let Ok(Ok(())) = timeout(PATIENCE, write_message(&mut stream, &answer)).await else {
            return;
        };
        yield_now().await;
    }
}

/// Answers one HTTP request, if the connection is to the address of the metadata service.
pub(super) async fn metadata(vrf: Vrf, stream: TcpStream, from: IpAddr) {
    if !stream.local_addr().is_ok_and(|own| own.ip().to_canonical() == METADATA) {
        return;
    }
    let service = service_fn(|request| ready(Ok::<_, Infallible>(respond(&vrf, from, &request))));
    let mut builder = http1::Builder::new();
    builder.keep_alive(false).half_close(true).max_buf_size(LARGEST_HEAD);
    // Errors are caused by the client, which must not be able to fill the journal.
    let _served = timeout(PATIENCE, builder.serve_connection(TokioIo::new(stream), service)).await;
}

fn respond(vrf: &Vrf, from: IpAddr, request: &Request<Incoming>) -> Response<String> {
    let mut response = Response::default();
    let data = vrf.shared.data.borrow();
    let client = data.client(&vrf.name, from);
    match client.and_then(|it| document(&data.answers, it.port, request.uri().path())) {
        None => *response.status_mut() = StatusCode::NOT_FOUND,
        Some((kind, text)) if matches!(*request.method(), Method::GET | Method::HEAD) => {
            response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
            *response.body_mut() = text;
        }
        Some(_) => *response.status_mut() = StatusCode::METHOD_NOT_ALLOWED,
    }
    response
}
