//! Changes the leader of Postgres: by a switchover from the member on this node, or by an election after a fence.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use serde_json::json;
use tokio::net::TcpStream;
use tracing::info;
use trilith_cluster::fencing::database::{LEADER, SYNC, obsolete};
use trilith_cluster::rollout::majors::postgres::{IDENTIFIER, OUTDATED};
use trilith_host::net::Stream;
use trilith_http::HttpError;
use trilith_node::render::rollout::settings::{PATRONI, Settings};
use trilith_node::services::owned::rollout::SECRETS;
use trilith_types::names::NodeName;
use trilith_zookeeper::{ANY, Change, Options, Store, StoreError};
use zookeeper_client::Error;

use crate::tls::{self, Endpoints};

/// The time limit for the switchover. Patroni answers once the new leader is running.
const LIMIT: Duration = Duration::from_mins(1);

/// The timeout of the session for an election. An attempt to connect to the fenced node takes two fifths of it.
const SESSION: Duration = Duration::from_secs(4);

/// Why a request to Patroni failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PatroniError {
    #[error("Patroni: {0}")]
    Http(#[from] HttpError),
    #[error("the request is malformed: {0}")]
    Request(#[from] axum::http::Error),
    #[error("the settings have no address of Patroni on this node")]
    NoAddress,
}

/// Hands the leadership over to another member.
pub(crate) async fn switch(
    address: Option<SocketAddr>,
    from: &NodeName,
    to: &NodeName,
) -> Result<(), PatroniError> {
    let body = json!({ "leader": from, "candidate": to }).to_string();
    let request = Request::post("/switchover").header("host", "cluster");
    let request = request.header("content-type", "application/json").body(Body::from(body))?;
    ask(address, request).await
}

/// Fails unless the member on this node has the leader's lock and accepts writes.
pub(crate) async fn check_leader(address: Option<SocketAddr>) -> Result<(), PatroniError> {
    ask(address, Request::get("/primary").header("host", "cluster").body(Body::empty())?).await
}

async fn ask(address: Option<SocketAddr>, request: Request<Body>) -> Result<(), PatroniError> {
    let address = address.ok_or(PatroniError::NoAddress)?;
    let stream = connect(address).await.map_err(HttpError::Connect)?;
    trilith_http::ask(stream, request, LIMIT).await?;
    Ok(())
}

async fn connect(address: SocketAddr) -> io::Result<Stream> {
    if let Some(endpoints) = trilith_host::model::<dyn Endpoints>() {
        return endpoints.patroni(address).await;
    }
    let stream = TcpStream::connect(address).await?;
    Ok(Box::new(tls::connect(address.ip().into(), stream).await?))
}

/// The access to Patroni's entries in ZooKeeper.
pub(crate) struct Election {
    /// Whether commits wait for a replica.
    pub(crate) synchronous: bool,
    options: Options,
    folder: Option<String>,
    coordinators: BTreeSet<String>,
}

impl Election {
    pub(crate) fn new(settings: &Settings) -> Self {
        let (servers, accounts) = (settings.zookeeper.clone(), Vec::new());
        let coordinators = settings.nodes.values().filter(|node| node.coordinator);
        Self {
            synchronous: settings.commits.synchronous,
            options: Options { servers, certificates: SECRETS.into(), accounts, session: SESSION },
            folder: settings.database.clone(),
            coordinators: coordinators.map(|node| node.name.to_string()).collect(),
        }
    }

    /// Makes the members accept only the database with this system identifier. None of them may be running.
    pub(crate) async fn adopt(&self, identifier: &str) -> Result<(), StoreError> {
        let folder = self.folder.as_ref().ok_or(Error::NoAuth)?;
        let store = Store::connect_as(&self.options, PATRONI).await?;
        let (path, data) = (format!("{folder}/{IDENTIFIER}"), identifier.as_bytes().to_vec());
        store.session().write(Change::Replace { path, data, version: ANY }).await?;
        for entry in OUTDATED {
            let removal = Change::Delete { path: format!("{folder}/{entry}"), version: ANY };
            match store.session().write(removal).await {
                Ok(()) | Err(Error::NoNode) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Removes the entries that keep the members from electing a leader without this fenced node.
    pub(crate) async fn begin_without(&self, fenced: &NodeName) -> Result<(), StoreError> {
        let Some(folder) = &self.folder else { return Ok(()) };
        let store = Store::connect_as(&self.options, PATRONI).await?;
        for entry in [SYNC, LEADER] {
            let path = format!("{folder}/{entry}");
            let (content, state) = match store.session().get(&path).await {
                Err(Error::NoNode) => continue,
                found => found?,
            };
            if obsolete(entry, &content, fenced.as_str(), &self.coordinators) {
                let removal = Change::Delete { path: path.clone(), version: state.version };
                store.session().write(removal).await?;
                info!("{path} is removed, so that Postgres elects a leader without {fenced}");
            }
        }
        Ok(())
    }
}
