//! The HTTP client for `object_store`. It limits the time without progress, and turns each failure into an `io::Error` of the
//! right kind. The library would take any page of a proxy for an empty list, and any 404 for a missing file.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use async_trait::async_trait;
use object_store::ClientOptions;
use object_store::client::{HttpClient, HttpConnector, HttpError, HttpErrorKind};
use object_store::client::{HttpRequest, HttpResponse, HttpService};
use reqwest::{Body, Certificate, Client, StatusCode, Url, redirect};
use roxmltree::{Document, Node};
use tokio::time::timeout;

use crate::cipher::LARGEST;
use crate::store::may_pass;

/// The bytes per second of the slowest upload, whose progress cannot be seen: one of eight at half a Mbit/s.
const SLOWEST: u64 = 8000;
/// A listing or a deletion may take so many times as long as other requests. The work of the store grows with its files.
const MANY_FILES: u32 = 20;

#[derive(Debug, Clone)]
pub(super) struct Transport {
    client: Client,
    /// The longest silence of a server.
    pub(super) patience: Duration,
}

impl Transport {
    pub(super) fn new(url: &Url, authority: Option<&str>, patience: Duration) -> Result<Self> {
        let mut client = Client::builder().no_proxy().redirect(redirect::Policy::none());
        if let Some(text) = authority {
            let all = Certificate::from_pem_bundle(text.as_bytes()).unwrap_or_default();
            ensure!(!all.is_empty(), "the authority of the S3 store is no certificate in PEM");
            client = client.tls_certs_only(all);
        } else if url.scheme() == "http" {
            // reqwest would load the authorities of the system, and fail if there are none.
            client = client.tls_certs_only([]);
        }
        let client = client.connect_timeout(patience / 3).build();
        Ok(Self { client: client.context("cannot prepare TLS for the S3 store")?, patience })
    }

    /// Sends a request once. Returns the answer if it reports success.
    pub(super) async fn send(&self, request: HttpRequest) -> io::Result<(HttpResponse, Vec<u8>)> {
        let server = request.uri().authority().map_or_default(ToString::to_string);
        let query = request.uri().query().unwrap_or_default().to_owned();
        let (head, body) =
            self.exchange(request).await.map_err(|error| silence(&server, &error))?;
        if !head.status().is_success() {
            return Err(refusal(head.status(), &String::from_utf8_lossy(&body)));
        }
        if query.split('&').any(|it| it == "list-type=2") && !is_list(&body) {
            return Err(no_list());
        }
        Ok((head, body))
    }

    async fn exchange(&self, request: HttpRequest) -> Result<(HttpResponse, Vec<u8>)> {
        let upload = Duration::from_secs(request.body().content_length() as u64 / SLOWEST);
        let is_for_many = request.uri().query().is_some_and(|it| !it.starts_with("versionId="));
        let limit = upload + self.patience * if is_for_many { MANY_FILES } else { 1 };
        let sent = self.client.execute(request.map(Body::wrap).try_into()?);
        let (mut answer, mut body) = (timeout(limit, sent).await??, Vec::new());
        while let Some(chunk) = timeout(self.patience, answer.chunk()).await?? {
            body.extend_from_slice(&chunk);
            ensure!(body.len() as u64 <= LARGEST, "the answer is too long");
        }
        let mut head = HttpResponse::new(Vec::new().into());
        (*head.status_mut(), *head.headers_mut()) = (answer.status(), answer.headers().clone());
        Ok((head, body))
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        match self.send(request).await {
            Ok((head, body)) => Ok(head.map(|_| body.into())),
            // The library repeats any request after this kind. All of ours can be repeated.
            Err(error) if may_pass(error.kind()) => {
                Err(HttpError::new(HttpErrorKind::Connect, error))
            }
            Err(error) => Err(HttpError::new(HttpErrorKind::Unknown, error)),
        }
    }
}

/// The error for a request without a whole answer.
fn silence(server: &str, error: &anyhow::Error) -> io::Error {
    let reason = error.root_cause();
    if error.is::<tokio::time::error::Elapsed>() {
        io::Error::new(ErrorKind::TimedOut, format!("no answer from {server} in time"))
    } else if is_untrusted(error.as_ref()) {
        let text = format!("cannot trust {server}: {reason}; check its name and its authority");
        io::Error::new(ErrorKind::PermissionDenied, text)
    } else {
        io::Error::new(ErrorKind::NotConnected, format!("no answer from {server}: {reason}"))
    }
}

fn is_untrusted(error: &(dyn Error + 'static)) -> bool {
    // The `source` of an `io::Error` skips the error that it contains.
    let inner = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
    matches!(error.downcast_ref(), Some(rustls::Error::InvalidCertificate(_)))
        || inner.map_or_else(|| error.source().is_some_and(is_untrusted), |it| is_untrusted(it))
}

/// The error for an answer that reports a failure.
fn refusal(status: StatusCode, body: &str) -> io::Error {
    let document = Document::parse(body).ok();
    let [code, message] = ["Code", "Message"].map(|name| {
        document.as_ref().and_then(|it| text(it.root_element(), name)).unwrap_or_default()
    });
    let (kind, advice) = match (code, status.as_u16()) {
        ("NoSuchKey" | "NoSuchVersion", _) => (ErrorKind::NotFound, ""),
        ("NoSuchBucket", _) => (ErrorKind::InvalidInput, ": create the bucket"),
        ("QuotaExceeded" | "XMinioAdminBucketQuotaExceeded", _) | (_, 507) => {
            (ErrorKind::StorageFull, "")
        }
        (_, 301 | 401 | 403) => (
            ErrorKind::PermissionDenied,
            ": check the address, the region, the keys and the clocks",
        ),
        ("RequestTimeout", _) | (_, 408 | 429 | 500 | 502..) => (ErrorKind::ResourceBusy, ""),
        _ => (ErrorKind::Other, ""),
    };
    let words = format!("{code:.80} {message:.200}");
    io::Error::new(kind, format!("the S3 store answers {status} {:?}{advice}", words.trim()))
}

/// Whether an answer is a page of a list that says whether more follows, and how to get that.
fn is_list(body: &[u8]) -> bool {
    let document = str::from_utf8(body).ok().and_then(|it| Document::parse(it).ok());
    document.is_some_and(|it| match text(it.root_element(), "IsTruncated") {
        Some("false") => true,
        Some("true") => text(it.root_element(), "NextContinuationToken").is_some(),
        _ => false,
    })
}

pub(super) fn no_list() -> io::Error {
    io::Error::other("the S3 store has sent no valid list")
}

/// The text in the child of an element that has this name.
pub(super) fn text<'a>(node: Node<'a, '_>, name: &str) -> Option<&'a str> {
    node.children().find(|it| it.has_tag_name(name))?.text()
}
