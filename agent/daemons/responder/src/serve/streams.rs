//! TCP connections from VMs, for DNS and metadata.

use std::net::IpAddr;
use std::time::Duration;

use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use socket2::{SockRef, Socket};
use tokio::net::TcpStream;
use tokio::task::yield_now;
use tokio::time::timeout;
use trilith_node::vm_networks::answers::METADATA;

use super::datagrams::LARGEST;
use super::forward::{self, read_message, write_message};
use super::limits::Purpose;
use super::tenants::Vrf;
use super::user_data;
use crate::answer::dns::{Decision, Transport};
use crate::answer::metadata::{Document, document};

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
    let Ok(socket) = SockRef::from(&stream).try_clone() else { return };
    let (vrf, socket) = (&vrf, &socket);
    let service = service_fn(move |request: Request<Incoming>| async move {
        Ok::<_, !>(response(content(vrf, socket, from, &request).await))
    });
    let mut builder = http1::Builder::new();
    builder.keep_alive(false).half_close(true).max_buf_size(LARGEST_HEAD);
    builder.timer(TokioTimer::new()).header_read_timeout(PATIENCE);
    let connection = builder.serve_connection(TokioIo::new(stream), service);
    // Errors are caused by the client, which must not be able to fill the journal.
    let _served = timeout(user_data::LIMIT + PATIENCE, connection).await;
}

/// A media type and a text, or the status of an error.
type Content = Result<(&'static str, String), StatusCode>;

async fn content(vrf: &Vrf, socket: &Socket, from: IpAddr, request: &Request<Incoming>) -> Content {
    let find = || {
        let data = vrf.shared.data.borrow();
        document(&data.answers, data.client(&vrf.name, from)?.port, request.uri().path())
    };
    let found = find().ok_or(StatusCode::NOT_FOUND)?;
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        return Err(StatusCode::METHOD_NOT_ALLOWED);
    }
    let vm = match found {
        Document::Text(kind, text) => return Ok((kind, text)),
        Document::UserData(vm) => vm,
    };
    // A failure is not 404, with which a VM would finish its first boot without its settings.
    let later = StatusCode::SERVICE_UNAVAILABLE;
    let _permit = vrf.permit(Purpose::UserData, from).ok_or(later)?;
    let text = vrf.shared.user_data.fetch(&vm).await.map_err(|_| later)?;
    // Another VM may have got the address meanwhile.
    if find() != Some(Document::UserData(vm)) {
        return Err(later);
    }
    let text = text.ok_or(StatusCode::NOT_FOUND)?;
    // Containers and VPN clients behind a VM with NAT ask from its address. The VM cannot route this answer to them.
    socket.set_ttl_v4(1).map_err(|_| later)?;
    Ok(("application/octet-stream", text))
}

fn response(content: Content) -> Response<String> {
    let mut response = Response::default();
    match content {
        Ok((kind, text)) => {
            response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
            *response.body_mut() = text;
        }
        Err(status) => *response.status_mut() = status,
    }
    response
}
