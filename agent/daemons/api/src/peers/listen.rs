//! Accepts the connections of peers, and of clusters with an invitation.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};
use trilith_cluster::backups::jobs::AUTOMATIC;
use trilith_cluster::replicas::changes::peers::{admitted, put};
use trilith_cluster::replicas::protocol::{Answer, Greeting};
use trilith_http::listen::{AGAIN, HANDSHAKE, HANDSHAKES, Handshakes, bind};
use trilith_node::ports::REPLICATION;
use trilith_types::names::ClusterName;

use super::answer::{MOST, answer, failure};
use super::link::Connection;
use super::tls::key_of;
use crate::api::{Shared, now};
use crate::records::{Records, Writer};
use crate::work::WorkError;

/// Listens on one address, until an error.
pub(super) async fn listen(api: &Shared, ip: IpAddr) {
    let Err(error) = accept(api, ip).await;
    warn!("cannot listen for peers on {ip}, port {REPLICATION}: {error}");
    // Nothing reports that the cause has passed.
    sleep(AGAIN).await;
}

async fn accept(api: &Shared, ip: IpAddr) -> std::io::Result<!> {
    let listener = bind(SocketAddr::new(ip, REPLICATION))?;
    let (mut checks, mut answers, mut handshakes) =
        (JoinSet::new(), JoinSet::new(), Handshakes::default());
    loop {
        // Cancel-safe: `accept` and `join_next` are documented as cancel-safe.
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, from)) => {
                    handshakes.make_room(from, HANDSHAKES);
                    handshakes.add(from, checks.spawn(greet(Arc::clone(api), stream)));
                }
                Err(error) if error.kind() == std::io::ErrorKind::ConnectionAborted => {}
                Err(error) => return Err(error),
            },
            Some(checked) = checks.join_next() => {
                if let Some((peer, connection)) = checked.ok().flatten().filter(|_| answers.len() < MOST) {
                    answers.spawn(answer(Arc::clone(api), peer, connection));
                }
            }
            Some(_) = answers.join_next() => {}
        }
    }
}

/// Identifies a peer. Returns its connection if a question follows.
async fn greet(api: Shared, stream: TcpStream) -> Option<(ClusterName, Connection)> {
    let stream =
        timeout(HANDSHAKE, api.peers.ends().ok()?.server.accept(stream)).await.ok()?.ok()?;
    let (key, mut connection) = (key_of(stream.get_ref().1)?, Connection::new(stream));
    let greeting = connection.read(HANDSHAKE).await.ok()?;
    let peer = admit(&api, &key, &greeting).await;
    connection.send(&peer.as_ref().map_or_else(failure, |_| Answer::Done)).await.ok()?;
    let name = peer.ok()?;
    match greeting {
        Greeting::Asks => return Some((name, connection)),
        Greeting::Waits => api.peers.keep(key, connection).await,
        Greeting::Join(_) => info!("the peer {name} has joined with the key {key}"),
    }
    None
}

/// Finds the peer with a key or an invitation, and notes what has changed.
async fn admit(api: &Shared, key: &str, greeting: &Greeting) -> Result<ClusterName, WorkError> {
    let writer = Writer::new(api, AUTOMATIC);
    let peer = |records: &Records| admitted(api.cluster(records), key, greeting, now());
    let name = peer(&*writer.records()?)?.name;
    writer.write(|records| Ok(put(records, &peer(records)?))).await?;
    Ok(name)
}
