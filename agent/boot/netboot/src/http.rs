//! Requests to a netboot server: plain HTTP, each on its own connection and with a time limit.

use std::future::Future;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{CONTENT_TYPE, HOST, RANGE};
use hyper::{Method, Request, Response, StatusCode};
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::time::timeout;
use trilith_lifecycle::netboot::split_url;

/// How long a server may send nothing. It holds a request for a bundle for up to 20 s.
pub(crate) const SILENCE: Duration = Duration::from_secs(30);

/// A netboot server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Source {
    /// URL of the server, for messages.
    pub(crate) url: String,
    address: SocketAddr,
    folder: String,
}

impl Source {
    /// Parses the URL of a server. Returns `None` if it has another form.
    pub(crate) fn new(url: &str) -> Option<Self> {
        let (address, folder) = split_url(url)?;
        Some(Self { url: url.trim().to_owned(), address, folder })
    }

    /// Whether the server has an IPv6 address.
    pub(crate) fn is_ipv6(&self) -> bool {
        self.address.is_ipv6()
    }

    /// Requests a file, from byte `from` on.
    pub(crate) async fn get(&self, name: &str, from: u64) -> Result<Response<Incoming>> {
        let mut request = Request::builder().method(Method::GET);
        if from > 0 {
            request = request.header(RANGE, format!("bytes={from}-"));
        }
        self.send(name, request, Bytes::new()).await
    }

    /// Requests a short file, and returns its contents.
    pub(crate) async fn short(&self, name: &str) -> Result<Bytes> {
        let (status, body) = whole(self.get(name, 0).await?).await?;
        if status != StatusCode::OK {
            bail!("{}{name}: {status}", self.url);
        }
        Ok(body)
    }

    /// Sends JSON, and returns the status and the short answer.
    pub(crate) async fn post(&self, name: &str, body: &Value) -> Result<(StatusCode, Bytes)> {
        let request = Request::builder().method(Method::POST);
        let request = request.header(CONTENT_TYPE, "application/json");
        whole(self.send(name, request, body.to_string().into()).await?).await
    }

    async fn send(
        &self,
        name: &str,
        request: hyper::http::request::Builder,
        body: Bytes,
    ) -> Result<Response<Incoming>> {
        let request = request.uri(format!("{}{name}", self.folder));
        let request = request.header(HOST, self.address.to_string()).body(Full::new(body))?;
        let asking = async {
            let stream = TcpStream::connect(self.address).await?;
            anyhow::Ok(trilith_http::send(stream, request).await?)
        };
        in_time(asking).await.with_context(|| format!("{}{name}", self.url))
    }
}

/// Runs a future, and fails if it takes longer than [`SILENCE`].
pub(crate) async fn in_time<T>(future: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(SILENCE, future).await.context("the server sends nothing any more")?
}

async fn whole(response: Response<Incoming>) -> Result<(StatusCode, Bytes)> {
    let status = response.status();
    let body = in_time(async { Ok(trilith_http::body(response.into_body()).await?) }).await?;
    Ok((status, body))
}
