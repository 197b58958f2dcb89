//! Sends one HTTP request to a service of one of the cluster's nodes, over mutual TLS.

use std::time::Duration;

use axum::body::Body;
use axum::http::header::HOST;
use axum::http::{HeaderValue, Request, Response, StatusCode};
use hyper::body::Incoming;
use hyper::client::conn::http1::SendRequest;
use tokio::time::timeout;
use trilith_http::BodyError;
use trilith_types::names::NodeId;

use super::{DialError, Dialer, tls};

/// A failed request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AskError {
    #[error(transparent)]
    Dial(#[from] DialError),
    #[error("{}", tls::explain(.0))]
    Talk(hyper::Error),
    #[error(transparent)]
    Body(#[from] BodyError),
    #[error("no answer within {} s", .0.as_secs())]
    Late(Duration),
    #[error("the service refused the request ({code}): {text}")]
    Refused { code: StatusCode, text: String },
}

/// Opens a connection for several requests. It closes when the sender is dropped.
pub(super) async fn connect(
    dialer: &Dialer,
    node: NodeId,
    port: u16,
) -> Result<SendRequest<Body>, AskError> {
    trilith_http::connect(dialer.dial(node, port).await?).await.map_err(AskError::Talk)
}

/// Sends one request over a separate connection and returns the answer as a stream: the connection ends with its body.
pub(crate) async fn open(
    dialer: &Dialer,
    (node, port): (NodeId, u16),
    request: Request<Body>,
) -> Result<Response<Incoming>, AskError> {
    trilith_http::send(dialer.dial(node, port).await?, request).await.map_err(AskError::Talk)
}

/// Sends one request over a separate connection and returns the text of a successful answer.
pub(crate) async fn ask(
    dialer: &Dialer,
    node: (NodeId, u16),
    mut request: Request<Body>,
    limit: Duration,
) -> Result<String, AskError> {
    // HTTP requires the header; the certificate identifies the server.
    request.headers_mut().insert(HOST, HeaderValue::from_static("cluster"));
    let talk = async {
        let answer = open(dialer, node, request).await?;
        let code = answer.status();
        let body = trilith_http::body(answer.into_body()).await?;
        let text = String::from_utf8_lossy(&body).into_owned();
        if code.is_success() {
            Ok(text)
        } else {
            Err(AskError::Refused { code, text: text.trim().to_owned() })
        }
    };
    timeout(limit, talk).await.map_err(|_| AskError::Late(limit))?
}
