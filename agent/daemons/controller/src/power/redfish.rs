//! A management controller with Redfish. Its certificate must have the fingerprint in the cluster file, before it gets the
//! password.

use std::fmt::Display;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{Method, Request};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use trilith_core::cluster::fencing::bmc::{self, Server, Servers};
use trilith_core::node::render::rollout::settings::BmcEntry;
use trilith_core::types::names::{Host, NodeId, hex};
use trilith_http::HttpError;

use super::{LIMIT, PowerError, last_line, password};

const PORT: u16 = 443;
/// The time limit for a connection with its handshake.
const CONNECT: Duration = Duration::from_secs(5);
/// The most servers behind one BMC, as in an enclosure for blades.
const MOST: usize = 32;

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
    let login = &bmc.login;
    let account = BASE64_STANDARD.encode(format!("{}:{}", login.user, password(login)?));
    let stream =
        timeout(CONNECT, connect(&login.address)).await.map_err(|_| failed("no connection"))?;
    let stream = stream.map_err(failed)?;
    check_certificate(bmc, &stream)?;
    let host = match &login.address {
        Host::Address(IpAddr::V6(address)) => format!("[{address}]"),
        other => other.to_string(),
    };
    let request =
        Request::builder().method(if command.is_some() { Method::POST } else { Method::GET });
    let request =
        request.uri(path).header("host", host).header("authorization", format!("Basic {account}"));
    let request =
        request.header("accept", "application/json").header("content-type", "application/json");
    let request = request.body(command.map_or_else(Body::empty, |it| it.to_string().into()));
    match trilith_http::ask(stream, request.map_err(failed)?, LIMIT).await {
        Ok(answer) => Ok(serde_json::from_slice(&answer).unwrap_or_default()),
        Err(HttpError::Refused { code, .. }) => Err(failed(code)),
        Err(error) => Err(failed(error)),
    }
}

async fn connect(host: &Host) -> io::Result<TlsStream<TcpStream>> {
    let stream = TcpStream::connect((host.to_string(), PORT)).await?;
    let client = trilith_tls::unchecked::config().map_err(io::Error::other)?;
    let name = host.to_string().try_into().map_err(io::Error::other)?;
    TlsConnector::from(Arc::new(client)).connect(name, stream).await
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
