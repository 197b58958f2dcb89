//! Requests to the agent of this node, to the nodes of the cluster, and to servers outside of it.

use std::error::Error;
use std::fmt;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Result, anyhow, bail, ensure};
use axum::http::StatusCode;
use reqwest::header::CONTENT_TYPE;
use reqwest::redirect::Policy;
use reqwest::{Client, Method, RequestBuilder};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio_rustls::TlsConnector;
use trilith_node::ports::MONITOR;
use trilith_node::render::monitor::Node;
use trilith_node::services::owned::monitor::SECRETS;
use trilith_tls::Ends;
use trilith_types::answers::{LONGEST, TooLong};
use trilith_types::names::NodeId;
use trilith_types::status::NodeStatus;

use crate::monitor::Monitor;

/// The time limit of requests that make the other side work.
pub(crate) const SLOW: Duration = Duration::from_secs(20);
/// The time limit of other requests in the cluster.
const QUICK: Duration = Duration::from_secs(4);

/// The clients. They keep their connections.
pub(crate) struct Clients {
    agent: Client,
    /// With the certificate of this node. The node's own name leads to the loopback address.
    pub(crate) cluster: Client,
    /// Without a certificate, for the API.
    pub(crate) anonymous: Client,
}

/// An answer that is no success, with its text.
#[derive(Debug)]
pub(crate) struct Refused(pub(crate) StatusCode, pub(crate) String);

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.1.is_empty() { self.0.fmt(f) } else { f.write_str(&self.1) }
    }
}

impl Error for Refused {}

impl Clients {
    pub(crate) fn new(tls: &Ends, own: &Node) -> Result<Self> {
        let client = |tls: &TlsConnector| {
            let client = Client::builder().tls_backend_preconfigured((**tls.config()).clone());
            client
                .no_proxy()
                .redirect(Policy::none())
                .connect_timeout(QUICK / 2)
                .pool_max_idle_per_host(1)
        };
        Ok(Self {
            agent: client(&tls.client)
                .timeout(QUICK / 2)
                .unix_socket("/run/trilith/agent.sock")
                .build()?,
            anonymous: client(&trilith_tls::anonymous(SECRETS.as_ref())?).timeout(QUICK).build()?,
            cluster: client(&tls.client)
                .timeout(QUICK)
                .resolve(&own.host, (Ipv4Addr::LOCALHOST, 0).into())
                .build()?,
        })
    }
}

impl Monitor {
    /// A request to the agent of this node.
    pub(crate) fn agent(&self, path: &str) -> RequestBuilder {
        self.clients.agent.get(format!("http://trilith{path}"))
    }

    /// The status of this node.
    pub(crate) async fn status(&self) -> Result<NodeStatus> {
        json(self.agent("/v1/status")).await
    }

    /// A request to a port of a node.
    pub(crate) fn request(
        &self,
        method: Method,
        (id, port): (NodeId, u16),
        path: &str,
    ) -> RequestBuilder {
        let address =
            SocketAddr::new(self.settings.nodes.get(&id).unwrap_or(&self.own).address, port);
        self.clients.cluster.request(method, format!("https://{address}{path}"))
    }

    /// A question to the monitor of a node.
    pub(crate) fn get(&self, id: NodeId, path: &str) -> RequestBuilder {
        self.request(Method::GET, (id, MONITOR), path)
    }

    /// A request with JSON to the monitor of a node.
    pub(crate) fn post(&self, id: NodeId, path: &str, body: &impl Serialize) -> RequestBuilder {
        with_json(self.request(Method::POST, (id, MONITOR), path), body)
    }

    /// Sends a request to one coordinator after the other, until one succeeds. The error is that of the first.
    pub(crate) async fn any<T: DeserializeOwned>(
        &self,
        request: impl Fn(NodeId) -> RequestBuilder,
    ) -> Result<T> {
        first(self.coordinators().into_iter().map(request).collect()).await
    }
}

/// Sends requests until one succeeds. The error is that of the first.
async fn first<T: DeserializeOwned>(requests: Vec<RequestBuilder>) -> Result<T> {
    let mut failure = None;
    for request in requests {
        match json(request).await {
            Ok(answer) => return Ok(answer),
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    Err(failure.unwrap_or_else(|| anyhow!("there is no coordinator")))
}

/// A client for servers outside of the cluster, which trusts the authorities of the system.
pub(crate) fn outside(redirects: Policy) -> Result<Client> {
    Ok(Client::builder()
        .user_agent("trilith")
        .referer(false)
        .redirect(redirects)
        .connect_timeout(QUICK * 2)
        .timeout(SLOW)
        .build()?)
}

fn with_json(request: RequestBuilder, body: &impl Serialize) -> RequestBuilder {
    // Serializing plain values cannot fail.
    request
        .header(CONTENT_TYPE, "application/json")
        .body(serde_json::to_vec(body).unwrap_or_default())
}

/// Sends a request, and reads the JSON of a successful answer.
pub(crate) async fn json<T: DeserializeOwned>(request: RequestBuilder) -> Result<T> {
    Ok(serde_json::from_str(&text(request).await?)?)
}

/// Sends a request, and returns the text of a successful answer. Errors do not contain the URL, which may be a secret.
pub(crate) async fn text(request: RequestBuilder) -> Result<String> {
    let reason = |error: reqwest::Error| {
        if error.is_timeout() {
            anyhow!("no answer in time")
        } else {
            anyhow!("{}", anyhow!(error.without_url()).root_cause())
        }
    };
    let (mut answer, mut body) = (request.send().await.map_err(reason)?, Vec::new());
    while let Some(part) = answer.chunk().await.map_err(reason)? {
        body.extend_from_slice(&part);
        ensure!(body.len() <= LONGEST, TooLong);
    }
    let text = String::from_utf8_lossy_owned(body);
    if !answer.status().is_success() {
        bail!(Refused(answer.status(), text));
    }
    Ok(text)
}

/// The error for a request with a wrong value.
pub(crate) fn bad(reason: impl Into<String>) -> Refused {
    Refused(StatusCode::BAD_REQUEST, reason.into())
}

/// Whether a request has failed without any packet from the other side.
pub(crate) fn is_unreachable(error: &reqwest::Error) -> bool {
    let causes = std::iter::successors(error.source(), |it| (*it).source());
    let mut kinds = causes.filter_map(|it| it.downcast_ref().map(io::Error::kind));
    error.is_timeout()
        || kinds.any(|it| matches!(it, ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable))
}
