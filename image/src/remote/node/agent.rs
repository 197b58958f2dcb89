//! The connection to the agent of a node, over mutual TLS with an operator certificate.

use std::error::Error;
use std::fmt;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::SendRequest;
use hyper::header::{CONTENT_TYPE, HOST};
use hyper::{Request, Response, StatusCode};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore};
use serde::Serialize;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio::runtime::Runtime;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use trilith_config::operators::PORT;
use trilith_config::secrets::Secret;
use trilith_http::listen::BUSY_HANDSHAKE;

use crate::remote::token::file::token;

/// Timeout of a new connection.
const CONNECT: Duration = Duration::from_secs(5);
/// Timeout of an answer. Disks may take half a minute to report their health.
const ANSWER: Duration = Duration::from_mins(1);

/// The description of a connection that ends without a reason. An agent that restarts causes this, and so does a revoked
/// certificate.
const CLOSED: &str = "the connection was closed; only if this happens every time, the node does not accept the operator certificate";

/// A connection to a node's agent.
pub(crate) struct Agent {
    runtime: Runtime,
    sender: Sender,
    host: String,
}

/// The same connection for asynchronous requests.
pub(crate) type Sender = SendRequest<Full<Bytes>>;

/// The context of an error of TLS.
#[derive(Debug, thiserror::Error)]
#[error(
    "the node does not accept the operator certificate, which has expired or belongs to another cluster; \
     `trilith cluster operator` creates a new one"
)]
struct CertificateRefused;

/// A refused request, with the node's reason.
#[derive(Debug)]
pub(crate) struct Refusal {
    pub(crate) code: StatusCode,
    pub(crate) why: String,
}

impl Refusal {
    /// Whether another node may accept the request: this one cannot answer it at the moment.
    pub(crate) fn is_of_this_node(&self) -> bool {
        self.code == StatusCode::SERVICE_UNAVAILABLE
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the node refused the request ({}): {}", self.code, self.why)
    }
}

impl Error for Refusal {}

impl Agent {
    /// Connects to the first address that answers. The node's certificate must have the name `host`.
    pub(crate) fn connect(host: &str, addresses: &[IpAddr], operator: &Secret) -> Result<Self> {
        Self::connect_to(host, &with_port(addresses), operator)
    }

    /// Like [`Agent::connect`], with the ports of the addresses.
    pub(crate) fn connect_to(
        host: &str,
        addresses: &[SocketAddr],
        operator: &Secret,
    ) -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let tls = connector(operator)?;
        let sender = runtime.block_on(open_patiently(host, addresses, &tls))?;
        Ok(Self { runtime, sender, host: host.to_owned() })
    }

    /// Sends a GET request and returns the whole answer.
    pub(crate) fn get(&mut self, path: &str) -> Result<Bytes> {
        let answer = self.ask(path)?;
        let body = self.runtime.block_on(answer.into_body().collect());
        Ok(body.context("the connection was closed before the end of the answer")?.to_bytes())
    }

    /// Sends a GET request and calls `each` for every line of the answer as it arrives.
    pub(crate) fn lines(
        &mut self,
        path: &str,
        mut each: impl FnMut(&str) -> Result<()>,
    ) -> Result<()> {
        let mut body = self.ask(path)?.into_body();
        let mut rest = Vec::new();
        while let Some(frame) = self.runtime.block_on(body.frame()) {
            let frame = frame.context("the connection was closed before the end of the answer")?;
            rest.extend_from_slice(frame.data_ref().map_or_default(AsRef::as_ref));
            while let Some(end) = rest.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = rest.drain(..=end).collect();
                each(String::from_utf8_lossy(&line).trim_end())?;
            }
        }
        Ok(())
    }

    /// Sends a POST request with JSON and returns the whole answer.
    pub(crate) fn say(&mut self, path: &str, what: &impl Serialize) -> Result<Bytes> {
        self.post(path, "application/json", serde_json::to_vec(what)?)
    }

    /// Sends a POST request with content of this type and returns the whole answer.
    pub(crate) fn post(&mut self, path: &str, kind: &str, content: Vec<u8>) -> Result<Bytes> {
        let request = Request::post(path).header(CONTENT_TYPE, kind).header(HOST, &self.host);
        let answer = self.put(request.body(Full::new(content.into()))?)?;
        let body = self.runtime.block_on(answer.into_body().collect());
        Ok(body.context("the connection was closed before the end of the answer")?.to_bytes())
    }

    fn ask(&mut self, path: &str) -> Result<Response<Incoming>> {
        let request = Request::get(path).header(HOST, &self.host).body(Full::default())?;
        self.put(request)
    }

    fn put(&mut self, request: Request<Full<Bytes>>) -> Result<Response<Incoming>> {
        self.runtime.block_on(send(&mut self.sender, request))
    }
}

/// Prepares TLS with an operator certificate, for connections to any number of nodes.
pub(crate) fn connector(operator: &Secret) -> Result<TlsConnector> {
    ensure!(
        token(operator).is_none(),
        "this command needs an operator certificate: tokens are only for VMs, images and rights"
    );
    api_connector(operator)
}

/// Like [`connector`], also for a file with a token, which the API accepts.
pub(crate) fn api_connector(credential: &Secret) -> Result<TlsConnector> {
    Ok(TlsConnector::from(tls(credential)?))
}

/// Connects to the first address that answers. The node's certificate must have the name `host`.
/// `limit` is the timeout of each address and of the TLS handshake.
pub(crate) async fn open(
    host: &str,
    addresses: &[IpAddr],
    tls: &TlsConnector,
    limit: Duration,
) -> Result<Sender> {
    Ok(trilith_http::connect(dial(host, &with_port(addresses), tls, limit).await?).await?)
}

/// Like [`open`], with the ports of the addresses, and with time for a busy node.
pub(crate) async fn open_patiently(
    host: &str,
    addresses: &[SocketAddr],
    tls: &TlsConnector,
) -> Result<Sender> {
    let stream = dial_patiently(host, addresses, tls, CONNECT, BUSY_HANDSHAKE).await?;
    Ok(trilith_http::connect(stream).await?)
}

/// Like [`open`], with the ports of the addresses, and without HTTP.
pub(crate) async fn dial(
    host: &str,
    addresses: &[SocketAddr],
    tls: &TlsConnector,
    limit: Duration,
) -> Result<TlsStream<TcpStream>> {
    dial_patiently(host, addresses, tls, limit, limit).await
}

/// Like [`dial`], with another timeout for the TLS handshake.
pub(crate) async fn dial_patiently(
    host: &str,
    addresses: &[SocketAddr],
    tls: &TlsConnector,
    limit: Duration,
    handshake: Duration,
) -> Result<TlsStream<TcpStream>> {
    let name = ServerName::try_from(host.to_owned())?;
    let stream = reach(addresses, limit).await?;
    let talk = timeout(handshake, tls.connect(name, stream)).await;
    talk.context("the TLS handshake timed out")?.map_err(failed_handshake)
}

/// The addresses with the port for operators.
fn with_port(addresses: &[IpAddr]) -> Vec<SocketAddr> {
    addresses.iter().map(|ip| SocketAddr::new(*ip, PORT)).collect()
}

/// Sends a GET request and returns the whole answer.
pub(crate) async fn get(sender: &mut Sender, host: &str, path: &str) -> Result<Bytes> {
    let request = Request::get(path).header(HOST, host).body(Full::default())?;
    let body = send(sender, request).await?.into_body().collect().await;
    Ok(body.context("the connection was closed before the end of the answer")?.to_bytes())
}

/// Sends a request, and returns the answer if the node accepts the request.
async fn send(sender: &mut Sender, request: Request<Full<Bytes>>) -> Result<Response<Incoming>> {
    let answer = timeout(ANSWER, sender.send_request(request)).await;
    let answer = answer.context("the node did not answer in time")?.map_err(broken)?;
    let code = answer.status();
    if code.is_success() {
        return Ok(answer);
    }
    let body = answer.into_body().collect().await?.to_bytes();
    let why = String::from_utf8_lossy(&body).trim().to_owned();
    Err(Refusal { code, why }.into())
}

/// Describes a failed TLS handshake.
pub(crate) fn failed_handshake(error: io::Error) -> anyhow::Error {
    if is_of_tls(&error) {
        return anyhow!(error).context(CertificateRefused);
    }
    anyhow!(error).context("the connection was closed during the TLS handshake")
}

/// Describes the end of a connection before the answer. With TLS 1.3, a node refuses a client certificate only after
/// the handshake is complete for the client (RFC 8446).
pub(crate) fn broken(error: hyper::Error) -> anyhow::Error {
    let cause = error.source().and_then(|cause| cause.downcast_ref::<io::Error>());
    if cause.is_some_and(is_of_tls) {
        return anyhow!(error).context(CertificateRefused);
    }
    anyhow!(error).context(CLOSED)
}

/// Whether a request has failed because a certificate was not accepted.
pub(crate) fn is_of_certificate(error: &anyhow::Error) -> bool {
    error.is::<CertificateRefused>()
}

/// Whether an error comes from TLS, and not from the connection below it.
fn is_of_tls(error: &io::Error) -> bool {
    error.get_ref().is_some_and(<dyn Error + Send + Sync>::is::<rustls::Error>)
}

/// Connects to the first address that answers within the limit. TCP keepalive detects a node that
/// fails without closing the connection. The error is that of the first address, because later ones can be former addresses.
async fn reach(addresses: &[SocketAddr], limit: Duration) -> Result<TcpStream> {
    let mut first = None;
    for address in addresses {
        let error = match timeout(limit, TcpStream::connect(address)).await {
            Ok(Ok(stream)) => {
                let probes = TcpKeepalive::new()
                    .with_time(Duration::from_secs(5))
                    .with_interval(Duration::from_secs(2));
                SockRef::from(&stream).set_tcp_keepalive(&probes.with_retries(3))?;
                return Ok(stream);
            }
            Ok(Err(error)) => anyhow!(error).context(format!("cannot connect to {address}")),
            Err(_) => anyhow!("no answer from {address}"),
        };
        first.get_or_insert(error);
    }
    Err(first.context("the cluster file has no upstream address for it: use --address IP")?)
}

/// Creates the TLS configuration from the output of `trilith cluster operator`: the key, its certificate, and the
/// certificates of the authority. A file with a token has only the last.
fn tls(credential: &Secret) -> Result<Arc<ClientConfig>> {
    let text = credential.reveal().as_bytes();
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text).collect();
    let certificates = certificates.context("the operator certificate is not in PEM format")?;
    let has_token = token(credential).is_some();
    ensure!(!certificates.is_empty(), "the operator file contains no certificate");
    let (own, authority) = certificates.split_at(usize::from(!has_token));
    let mut roots = RootCertStore::empty();
    for certificate in authority {
        roots.add(certificate.clone())?;
    }
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])?
        .with_root_certificates(roots);
    if has_token {
        return Ok(Arc::new(config.with_no_client_auth()));
    }
    let key =
        PrivateKeyDer::from_pem_slice(text).context("the operator file contains no private key")?;
    Ok(Arc::new(config.with_client_auth_cert(own.to_vec(), key)?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::release::block_on;

    #[test]
    fn a_node_that_has_accepted_the_connection_gets_more_time() {
        let busy = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .unwrap();
        let config = config.with_root_certificates(RootCertStore::empty()).with_no_client_auth();
        let (tls, addresses) = (TlsConnector::from(Arc::new(config)), [busy.local_addr().unwrap()]);
        let (since, limit) = (std::time::Instant::now(), Duration::from_millis(100));
        let ended = block_on(dial_patiently("n1", &addresses, &tls, limit, limit * 2)).map(drop);
        assert_eq!(ended.unwrap_err().to_string(), "the TLS handshake timed out");
        assert!(since.elapsed() >= limit * 2);
    }

    #[test]
    fn a_node_that_is_off_is_reported_with_its_first_address() {
        let deaf = || {
            let socket = tokio::net::TcpSocket::new_v4().unwrap();
            socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
            socket
        };
        let sockets = [deaf(), deaf()];
        let addresses = sockets.each_ref().map(|it| it.local_addr().unwrap());
        let error = block_on(reach(&addresses, Duration::from_secs(10))).unwrap_err();
        assert_eq!(error.to_string(), format!("cannot connect to {}", addresses[0]));
    }

    #[test]
    fn a_closed_connection_is_not_reported_as_a_refused_certificate() {
        let alert = rustls::Error::AlertReceived(rustls::AlertDescription::CertificateExpired);
        assert!(is_of_certificate(&failed_handshake(io::Error::other(alert)).context("node n1")));
        let reset = failed_handshake(io::ErrorKind::ConnectionReset.into());
        assert!(!reset.to_string().contains("certificate"), "{reset}");
        let answer = block_on(async {
            let (near, far) = tokio::io::duplex(1024);
            let mut sender: Sender = trilith_http::connect(near).await?;
            drop(far);
            get(&mut sender, "n1", "/").await
        });
        let error = answer.unwrap_err();
        assert_eq!(error.to_string(), CLOSED);
        assert!(error.is::<hyper::Error>(), "an upload is repeated only after such an error");
    }
}
