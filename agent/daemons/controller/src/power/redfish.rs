//! A management controller with Redfish. Its certificate must have the fingerprint in the cluster file, before it gets the
//! password.

use std::fmt::Display;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use axum::body::{Body, Bytes};
use axum::http::{Method, Request, Response, StatusCode, Uri};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use trilith_cluster::fencing::bmc::{self, Server, Servers};
use trilith_host::net::Stream;
use trilith_node::render::rollout::settings::BmcEntry;
use trilith_types::names::{Host, NodeId, hex};

use super::logins::{password, refused};
use super::{LIMIT, PowerError, last_line};
use crate::tls::Endpoints;

const PORT: u16 = 443;
/// The time limit for a connection with its handshake.
const CONNECT: Duration = Duration::from_secs(5);
/// The most servers behind one BMC, as in an enclosure for blades.
const MOST: usize = 32;
/// The most redirects of one request. Older BMCs redirect each path without a final slash.
const REDIRECTS: usize = 3;

/// One server of the BMC.
pub(crate) struct Redfish<'a> {
    bmc: &'a BmcEntry,
    /// The path of its `ComputerSystem`.
    system: String,
    /// The path that takes commands for the power.
    reset: String,
}

impl<'a> Redfish<'a> {
    pub(super) async fn open(
        node: NodeId,
        bmc: &'a BmcEntry,
        servers: &Servers,
    ) -> Result<Self, PowerError> {
        let all = ask(bmc, "/redfish/v1/Systems", None).await?;
        let members = all["Members"].as_array().into_iter().flatten();
        let paths: Vec<&str> =
            members.filter_map(|it| it["@odata.id"].as_str()).take(MOST).collect();
        let mut problem =
            "its BMC has no server: check `bmc.address` in the cluster file".to_owned();
        for path in paths {
            let system = ask(bmc, path, None).await?;
            let reset = system["Actions"]["#ComputerSystem.Reset"]["target"].as_str();
            match (bmc::identify(node, &Server::of_redfish(&system), servers), reset) {
                (Ok(()), Some(reset)) => {
                    return Ok(Self { bmc, system: path.to_owned(), reset: reset.to_owned() });
                }
                (Ok(()), None) => return Err(failed("it offers no command for the power")),
                (Err(why), _) => problem = why,
            }
        }
        Err(PowerError::Failed(problem))
    }

    pub(super) async fn set(&self, on: bool) -> Result<(), PowerError> {
        let command = json!({ "ResetType": if on { "On" } else { "ForceOff" } });
        ask(self.bmc, &self.reset, Some(command)).await.map(drop)
    }

    pub(super) async fn is_on(&self) -> Result<bool, PowerError> {
        let system = ask(self.bmc, &self.system, None).await?;
        bmc::system_is_on(&system).ok_or_else(|| failed("it does not report the power"))
    }
}

/// Reads a path, or sends a command to it. An answer that is no JSON is null.
async fn ask(bmc: &BmcEntry, path: &str, command: Option<Value>) -> Result<Value, PowerError> {
    let mut place = (PORT, path.to_owned());
    for _ in 0..=REDIRECTS {
        let answer = timeout(LIMIT, send(bmc, &place, command.as_ref())).await;
        let answer = answer.map_err(|_| failed("no answer in time"))??;
        match answer.status() {
            code if code.is_success() => {
                return Ok(serde_json::from_slice(answer.body()).unwrap_or_default());
            }
            StatusCode::UNAUTHORIZED => return Err(refused(&bmc.login)),
            code => place = redirect(&answer, &host(bmc), place.0).ok_or_else(|| failed(code))?,
        }
    }
    Err(failed("too many redirects"))
}

/// The port and the path at which a request must be repeated; `None`: there is no redirect to HTTPS on the same host.
fn redirect<B>(answer: &Response<B>, host: &str, port: u16) -> Option<(u16, String)> {
    let repeats = matches!(answer.status().as_u16(), 301 | 302 | 307 | 308);
    let to: Uri =
        answer.headers().get("location").filter(|_| repeats)?.to_str().ok()?.parse().ok()?;
    let path = to.path_and_query()?.to_string();
    let Some(other) = to.host() else { return Some((port, path)) };
    let is_same = to.scheme_str() == Some("https") && other.eq_ignore_ascii_case(host);
    is_same.then(|| (to.port_u16().unwrap_or(PORT), path))
}

/// The BMC as the host of a URL.
fn host(bmc: &BmcEntry) -> String {
    match &bmc.login.address {
        Host::Address(IpAddr::V6(address)) => format!("[{address}]"),
        other => other.to_string(),
    }
}

async fn send(
    bmc: &BmcEntry,
    (port, path): &(u16, String),
    command: Option<&Value>,
) -> Result<Response<Bytes>, PowerError> {
    let login = &bmc.login;
    let account = BASE64_STANDARD.encode(format!("{}:{}", login.user, password(login)?));
    let stream = timeout(CONNECT, connect(bmc, *port)).await;
    let stream = stream.map_err(|_| failed("no connection"))??;
    let host = if *port == PORT { host(bmc) } else { format!("{}:{port}", host(bmc)) };
    let request =
        Request::builder().method(if command.is_some() { Method::POST } else { Method::GET });
    let request =
        request.uri(path).header("host", host).header("authorization", format!("Basic {account}"));
    let request =
        request.header("accept", "application/json").header("content-type", "application/json");
    let request = request.body(command.map_or_else(Body::empty, |it| it.to_string().into()));
    let answer = trilith_http::send(stream, request.map_err(failed)?).await.map_err(failed)?;
    let (head, body) = answer.into_parts();
    // Only a success needs its body, and some BMCs cut the others short.
    let body = if head.status.is_success() {
        trilith_http::body(body).await.map_err(failed)?
    } else {
        Bytes::new()
    };
    Ok(Response::from_parts(head, body))
}

/// Connects to a BMC that has the expected certificate.
async fn connect(bmc: &BmcEntry, port: u16) -> Result<Stream, PowerError> {
    if let Some(endpoints) = trilith_host::model::<dyn Endpoints>() {
        return endpoints.bmc(&bmc.login.address, port).await.map_err(failed);
    }
    let stream = handshake(&bmc.login.address, port).await?;
    check_certificate(bmc, &stream)?;
    Ok(Box::new(stream))
}

async fn handshake(host: &Host, port: u16) -> Result<TlsStream<TcpStream>, PowerError> {
    let stream = TcpStream::connect((host.to_string(), port)).await.map_err(failed)?;
    let client = trilith_tls::unchecked::config().map_err(failed)?;
    let name = host.to_string().try_into().map_err(failed)?;
    TlsConnector::from(Arc::new(client)).connect(name, stream).await.map_err(|error| {
        PowerError::Failed(format!(
            "TLS with its BMC fails ({error}): update its firmware and give it a new certificate with at least 2048 bits, or write `protocol: ipmi` below `bmc`"
        ))
    })
}

fn check_certificate(bmc: &BmcEntry, stream: &TlsStream<TcpStream>) -> Result<(), PowerError> {
    let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let certificate = certificate.ok_or_else(|| failed("it has no certificate"))?;
    let found = hex(digest(&SHA256, certificate).as_ref());
    let state = match &bmc.fingerprint {
        Some(expected) if expected.as_str() == found => return Ok(()),
        Some(_) => "has changed",
        None => "is not in the cluster file",
    };
    Err(PowerError::Failed(format!(
        "the certificate of its BMC {state}: if the BMC's own web page has the same, write `fingerprint: {found}` below `bmc`"
    )))
}

fn failed(why: impl Display) -> PowerError {
    PowerError::Failed(format!(
        "its BMC does not answer or refuses ({}): check address, user, password, and that Redfish is on",
        last_line(why.to_string().as_bytes())
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirects_are_followed_only_to_https_on_the_same_host() {
        let next = |code: u16, to: &str| {
            let answer = Response::builder().status(code).header("location", to).body(()).unwrap();
            redirect(&answer, "bmc", PORT)
        };
        assert_eq!(next(308, "/redfish/v1/Systems/"), Some((443, "/redfish/v1/Systems/".into())));
        assert_eq!(next(301, "https://BMC:8443/a/"), Some((8443, "/a/".into())));
        for (code, to) in [(308, "https://other/a"), (308, "http://bmc/a"), (303, "/a")] {
            assert_eq!(next(code, to), None, "{to}");
        }
    }
}
