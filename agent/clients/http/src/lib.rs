//! HTTP/1 requests over a connected stream: a Unix socket, TCP or TLS. [`listen`] is for servers.
//!
//! Every program of the nodes and `trilith` use this client. Requests need a `Host` header (RFC 9112, 3.2); a service on a
//! Unix socket accepts any value.

pub mod browser; // rules for servers that browsers use
pub mod listen; // TCP listeners with limits for each client

use std::error::Error;
use std::io;
use std::time::Duration;

use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use hyper::body::{Body, Bytes, Incoming};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use trilith_types::answers::{LONGEST, TooLong};

/// Why a response cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    /// It is longer than [`LONGEST`].
    #[error(transparent)]
    Long(#[from] TooLong),
    /// The connection ended before the response did.
    #[error("the connection broke during the response")]
    Broken(#[source] Box<dyn Error + Send + Sync>),
}

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    /// There is no connection.
    #[error("cannot connect: {0}")]
    Connect(#[from] io::Error),
    /// The connection failed before the response.
    #[error("the request failed: {0}")]
    Talk(#[from] hyper::Error),
    /// The response cannot be read.
    #[error(transparent)]
    Body(#[from] BodyError),
    /// There was no complete response within this time.
    #[error("no answer within {} s", .0.as_secs())]
    Late(Duration),
    /// The status of the response is not a success.
    #[error("it refused the request ({code}): {text}")]
    Refused {
        /// The status.
        code: StatusCode,
        /// The text of the response.
        text: String,
    },
}

/// Opens an HTTP connection for several requests. It closes when the sender and the last response are dropped.
///
/// # Errors
/// The stream is closed already.
pub async fn connect<S, B>(stream: S) -> hyper::Result<SendRequest<B>>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    B: Body + Send + 'static,
    B::Data: Send,
    B::Error: Into<Box<dyn Error + Send + Sync>>,
{
    let (sender, connection) = handshake(TokioIo::new(stream)).await?;
    // Its errors also appear in the request and in the response.
    trilith_host::task::spawn(connection.with_upgrades());
    Ok(sender)
}

/// Returns the raw connection after a response that has changed the protocol (RFC 9110, 15.2.2).
///
/// # Errors
/// The response has not changed the protocol, or the connection has broken.
pub async fn upgraded(
    response: Response<Incoming>,
) -> hyper::Result<impl AsyncRead + AsyncWrite + Unpin + Send + 'static> {
    Ok(TokioIo::new(hyper::upgrade::on(response).await?))
}

/// Sends one request. The connection closes with the response.
///
/// # Errors
/// The connection fails before the response begins.
pub async fn send<S, B>(stream: S, request: Request<B>) -> hyper::Result<Response<Incoming>>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    B: Body + Send + 'static,
    B::Data: Send,
    B::Error: Into<Box<dyn Error + Send + Sync>>,
{
    connect(stream).await?.send_request(request).await
}

/// Reads the whole body of a response.
///
/// # Errors
/// It is longer than [`LONGEST`], or the connection breaks.
pub async fn body<B>(body: B) -> Result<Bytes, BodyError>
where
    B: Body,
    B::Error: Into<Box<dyn Error + Send + Sync>>,
{
    match Limited::new(body, LONGEST).collect().await {
        Ok(body) => Ok(body.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => Err(TooLong.into()),
        Err(error) => Err(BodyError::Broken(error)),
    }
}

/// Sends one request, and returns the body of a successful response.
///
/// # Errors
/// The request fails, is refused, or takes longer than `limit`.
pub async fn ask<S, B>(stream: S, request: Request<B>, limit: Duration) -> Result<Bytes, HttpError>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    B: Body + Send + 'static,
    B::Data: Send,
    B::Error: Into<Box<dyn Error + Send + Sync>>,
{
    let talk = async {
        let response = send(stream, request).await?;
        let code = response.status();
        let body = body(response.into_body()).await?;
        if code.is_success() {
            return Ok(body);
        }
        Err(HttpError::Refused { code, text: String::from_utf8_lossy(&body).trim().to_owned() })
    };
    timeout(limit, talk).await.map_err(|_| HttpError::Late(limit))?
}

#[cfg(test)]
mod tests {
    use http_body_util::{Empty, Full};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;

    /// Asks a server that sends this response and closes the connection.
    async fn answer(response: &'static str) -> Result<Bytes, String> {
        let (client, mut server) = duplex(1024);
        tokio::spawn(async move {
            let mut request = [0; 1024];
            let _read = server.read(&mut request).await;
            let _written = server.write_all(response.as_bytes()).await;
        });
        let request = Request::get("/").header("host", "test").body(Empty::<Bytes>::new()).unwrap();
        ask(client, request, Duration::from_secs(9)).await.map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn a_response_is_read_whole_or_fails_with_the_reason() {
        let good = answer("HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nhi").await;
        assert_eq!(good.as_deref(), Ok(&b"hi"[..]));
        let refused = answer("HTTP/1.1 404 Not Found\r\ncontent-length: 5\r\n\r\nnone\n").await;
        assert_eq!(refused, Err("it refused the request (404 Not Found): none".into()));
        let broken = answer("HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nhi").await;
        assert_eq!(broken, Err("the connection broke during the response".into()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_server_fails_after_the_limit() {
        let (client, _server) = duplex(1024);
        let request = Request::get("/").header("host", "test").body(Empty::<Bytes>::new()).unwrap();
        let error = ask(client, request, Duration::from_secs(9)).await.unwrap_err();
        assert_eq!(error.to_string(), "no answer within 9 s");
    }

    #[tokio::test]
    async fn a_body_above_the_limit_is_an_error_with_the_limit() {
        let of = |length| Full::new(Bytes::from(vec![b'x'; length]));
        assert_eq!(body(of(LONGEST)).await.unwrap().len(), LONGEST);
        let error = body(of(LONGEST + 1)).await.unwrap_err();
        assert_eq!(error.to_string(), "the answer is longer than 16 MiB, the limit for answers");
    }
}
