//! Consoles and events over a WebSocket (RFC 6455). A browser cannot change to other protocols, and has only six ordinary
//! connections to a host for all of its tabs.
//!
//! Binary messages carry the bytes of the stream. A browser hides the answer to a failed handshake from the page, so a
//! refusal is sent as a single text message with the problem in JSON.

use std::sync::{Arc, Mutex, PoisonError};

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use axum::BoxError;
use axum::body::{Body, to_bytes};
use axum::extract::{MatchedPath, Request};
use axum::http::header::{
    CONNECTION, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION, UPGRADE,
};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Response};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use futures_util::{SinkExt as _, StreamExt as _};
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use tokio::io::{
    AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, DuplexStream, duplex, split,
};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio_websockets::{Limits, Message, ServerBuilder, WebSocketStream};
use trilith_cluster::vms::api::{CONSOLE, SCREEN};

use crate::failure::Failure;

/// The constant of the handshake (RFC 6455, 1.3).
const GUID: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
/// The size of buffers, and of the longest message from a client.
const BUFFER: usize = 64 << 10;
/// Limits the open sockets of a node. The listener does not count connections that have changed their protocol.
static OPEN: Semaphore = Semaphore::const_new(512);

type Messages = WebSocketStream<TokioIo<Upgraded>>;

/// The bytes of a WebSocket, among the extensions of its request. A console uses them instead of the connection.
#[derive(Clone)]
pub(crate) struct Pipe(Arc<Mutex<Option<DuplexStream>>>);

impl Pipe {
    /// Takes the bytes; `None`: the request is for no WebSocket.
    pub(crate) fn of(request: &Request) -> Option<DuplexStream> {
        request.extensions().get::<Self>()?.0.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}

/// A WebSocket that a client has requested.
pub(super) struct Socket {
    accept: String,
    upgrade: OnUpgrade,
    pipe: DuplexStream,
    _place: SemaphorePermit<'static>,
}

impl Socket {
    /// Turns the request for a WebSocket into the one that other clients send. `None`: it is another request.
    pub(super) fn take(request: &mut Request) -> Result<Option<Self>, Failure> {
        let protocol = match request.extensions().get().map(MatchedPath::as_str) {
            Some("/v1/vms/{name}/console") => Some(CONSOLE),
            Some("/v1/vms/{name}/screen") => Some(SCREEN),
            Some("/v1/events") => None,
            _ => return Ok(None),
        };
        let headers = request.headers_mut();
        if !headers.get(UPGRADE).is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(b"websocket"))
        {
            return Ok(None);
        }
        let is_known = headers.get(SEC_WEBSOCKET_VERSION).is_some_and(|it| it == "13");
        let key = headers.get(SEC_WEBSOCKET_KEY).filter(|_| is_known);
        let key = key.ok_or_else(|| Failure::bad("a WebSocket needs a key and the version 13"))?;
        let accept = BASE64_STANDARD
            .encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, &[key.as_bytes(), GUID].concat()));
        let place = OPEN
            .try_acquire()
            .map_err(|_| Failure::away("too many pages are open on this node"))?;
        if let Some(protocol) = protocol {
            headers.insert(UPGRADE, HeaderValue::from_static(protocol));
        }
        let (pipe, far) = duplex(BUFFER);
        request.extensions_mut().insert(Pipe(Arc::new(Mutex::new(Some(far)))));
        Ok(Some(Self { accept, upgrade: hyper::upgrade::on(request), pipe, _place: place }))
    }

    /// Completes the handshake, and passes on the answer of the route.
    pub(super) fn open(self, answer: Response) -> Response {
        // Strangers get no socket, and `trilith web` asks another node.
        let plain = [
            StatusCode::UNAUTHORIZED,
            StatusCode::TEMPORARY_REDIRECT,
            StatusCode::SERVICE_UNAVAILABLE,
        ];
        if plain.contains(&answer.status()) {
            return answer;
        }
        let headers =
            [(CONNECTION, "upgrade"), (UPGRADE, "websocket"), (SEC_WEBSOCKET_ACCEPT, &self.accept)];
        let response = (StatusCode::SWITCHING_PROTOCOLS, headers).into_response();
        // An error is a broken connection, which the client notices.
        tokio::spawn(self.talk(answer));
        response
    }

    async fn talk(self, mut answer: Response) -> Result<(), BoxError> {
        let server = ServerBuilder::new().limits(Limits::default().max_payload_len(Some(BUFFER)));
        let mut messages = server.serve(TokioIo::new(self.upgrade.await?));
        if let Some(other_node) = answer.extensions_mut().remove::<OnUpgrade>() {
            join(&mut messages, TokioIo::new(other_node.await?)).await?;
        } else if answer.status() == StatusCode::SWITCHING_PROTOCOLS {
            join(&mut messages, self.pipe).await?;
        } else if answer.status().is_success() {
            stream(&mut messages, answer.into_body()).await?;
        } else {
            let problem = to_bytes(answer.into_body(), BUFFER).await?;
            messages.send(Message::text(String::from_utf8_lossy(&problem).into_owned())).await?;
        }
        Ok(messages.send(Message::close(None, "")).await?)
    }
}

/// Copies bytes in both directions until one side ends.
async fn join(messages: &mut Messages, bytes: impl AsyncRead + AsyncWrite) -> Result<(), BoxError> {
    let ((mut sink, mut source), (mut reader, mut writer)) = (messages.split(), split(bytes));
    let input = async {
        while let Some(message) = source.next().await.transpose()? {
            if message.is_binary() || message.is_text() {
                writer.write_all(message.as_payload()).await?;
                writer.flush().await?;
            }
        }
        Ok(())
    };
    let output = async {
        let mut buffer = vec![0; BUFFER];
        while let length @ 1.. = reader.read(&mut buffer).await? {
            sink.send(Message::binary(buffer[..length].to_vec())).await?;
        }
        Ok(())
    };
    tokio::select! {
        ended = input => ended,
        ended = output => ended,
    }
}

/// Sends a body until it ends or the client leaves.
async fn stream(messages: &mut Messages, body: Body) -> Result<(), BoxError> {
    let mut parts = body.into_data_stream();
    loop {
        // Cancel-safe: `next` takes no item from a stream unless it returns it.
        tokio::select! {
            part = parts.next() => match part {
                Some(part) => messages.send(Message::binary(part?)).await?,
                None => return Ok(()),
            },
            message = messages.next() => if message.transpose()?.is_none() {
                return Ok(());
            },
        }
    }
}
