//! Opens connections to a peer, or uses the one that it keeps waiting here.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use socket2::SockRef;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::sync::{Mutex, Notify, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::{TlsConnector, TlsStream};
use trilith_cluster::records::Refusal;
use trilith_cluster::replicas::peers::Peer;
use trilith_cluster::replicas::protocol::{Answer, Greeting, LONGEST, Question};
use trilith_config::secrets::Secret;
use trilith_http::listen::{HANDSHAKE, HANDSHAKES_EACH, probe};
use trilith_types::names::VmId;

use super::tls::{Ends, key_of};
use crate::claims::Claims;
use crate::work::WorkError;

/// The head start of each address over the next one.
const HEAD_START: Duration = Duration::from_secs(1);
/// Time limit of an answer.
const ANSWER: Duration = Duration::from_secs(40);
/// Maximum of rounds that a node receives at the same time. Each takes up to 300 MiB.
const RECEIVES: usize = 12;

/// The connections of this node. Peers are known here by their keys.
pub(crate) struct Links {
    ends: Option<Ends>,
    /// The position of the address to try first.
    first: Mutex<BTreeMap<String, usize>>,
    waiting: Mutex<BTreeMap<String, Connection>>,
    arrived: Notify,
    /// A peer ends the oldest handshakes of an address that has more than four.
    dials: Mutex<BTreeMap<String, Arc<Semaphore>>>,
    /// The VMs whose rounds this node receives.
    pub(crate) receiving: Claims<VmId>,
}

/// A connection with a peer.
pub(crate) struct Connection(pub(crate) Box<BufReader<TlsStream<TcpStream>>>);

impl Connection {
    pub(super) fn new(stream: impl Into<TlsStream<TcpStream>>) -> Self {
        Self(BufReader::new(stream.into()).into())
    }

    pub(crate) async fn send(
        &mut self,
        message: &(impl Serialize + Sync),
    ) -> Result<(), WorkError> {
        self.0.write_all(format!("{}\n", json!(message)).as_bytes()).await.map_err(broken)?;
        self.0.flush().await.map_err(broken)
    }

    pub(super) async fn read<T: DeserializeOwned>(
        &mut self,
        limit: Duration,
    ) -> Result<T, WorkError> {
        let mut line = String::new();
        let read = timeout(limit, (&mut self.0).take(LONGEST).read_line(&mut line)).await;
        if read.map_err(broken)?.map_err(broken)? == 0 {
            return Err(broken(io::ErrorKind::UnexpectedEof));
        }
        // The error of the parser could contain a secret.
        serde_json::from_str(&line).map_err(|_| {
            WorkError::failed("cannot parse a message of the peer, which may have a newer release")
        })
    }

    /// Sends a message, and reads its answer. Only a refusal has the status 409.
    async fn ask(
        &mut self,
        peer: &Peer,
        message: &(impl Serialize + Sync),
    ) -> Result<Answer, WorkError> {
        self.send(message).await?;
        let text = |verb, reason: String| {
            format!("{} {verb}: {:.500}", peer.name, reason.replace(char::is_control, " "))
        };
        match self.read(ANSWER).await? {
            Answer::Refused(reason) => Err(Refusal::Conflict(text("refuses", reason)).into()),
            Answer::Failed(reason) => Err(WorkError::failed(text("has failed", reason))),
            answer => Ok(answer),
        }
    }
}

/// The failure of a connection.
pub(crate) fn broken(error: impl Into<io::Error>) -> WorkError {
    WorkError::failed(format!("the connection to the peer has ended ({})", error.into().kind()))
}

impl Links {
    pub(crate) fn new(secret: Option<&Secret>) -> Self {
        Self {
            ends: secret.and_then(Ends::new),
            first: Mutex::default(),
            waiting: Mutex::default(),
            arrived: Notify::new(),
            dials: Mutex::default(),
            receiving: Claims::new(RECEIVES),
        }
    }

    /// The key of this cluster.
    pub(crate) fn ends(&self) -> Result<&Ends, Refusal> {
        self.ends.as_ref().ok_or_else(|| {
            Refusal::conflict("the node bundles lack the key for peers: run `trilith apply`")
        })
    }

    /// Asks a peer. The status of an error is 409 only if the peer has refused this question.
    pub(crate) async fn ask(
        &self,
        peer: &Peer,
        question: &Question,
    ) -> Result<(Answer, Connection), WorkError> {
        let mut connection = match &peer.key {
            None => return Err(WorkError::failed("it has not used its invitation")),
            Some(key) if peer.addresses.is_empty() => {
                timeout(HANDSHAKE, self.take(key)).await.map_err(|_| {
                    WorkError::failed(format!("there is no connection from {}", peer.name))
                })?
            }
            Some(_) => self
                .dial(peer, &Greeting::Asks)
                .await
                .map_err(|it| WorkError::failed(it.to_string()))?,
        };
        Ok((connection.ask(peer, question).await?, connection))
    }

    /// Keeps a connection of a peer for the next question.
    pub(super) async fn keep(&self, key: String, connection: Connection) {
        self.waiting.lock().await.insert(key, connection);
        self.arrived.notify_waiters();
    }

    async fn take(&self, key: &str) -> Connection {
        loop {
            let (arrived, found) = (self.arrived.notified(), self.waiting.lock().await.remove(key));
            // A waiting connection has something to read only at its end.
            if let Some(mut it) = found
                && it.0.fill_buf().now_or_never().is_none()
            {
                return it;
            }
            arrived.await;
        }
    }

    /// Connects to the first address of a peer that answers with its key. That address stays the first one.
    pub(crate) async fn dial(
        &self,
        peer: &Peer,
        greeting: &Greeting,
    ) -> Result<Connection, WorkError> {
        let (key, mut tries, mut errors) =
            (peer.key.clone().unwrap_or_default(), JoinSet::new(), Vec::new());
        let dials = Arc::clone(
            self.dials
                .lock()
                .await
                .entry(key.clone())
                .or_insert_with(|| Semaphore::new(HANDSHAKES_EACH - 1).into()),
        );
        let _permit = dials.acquire().await;
        let first = self.first.lock().await.get(&key).copied().unwrap_or(0);
        for (turn, (at, address)) in (0..).zip(
            peer.addresses
                .iter()
                .cloned()
                .enumerate()
                .cycle()
                .skip(first)
                .take(peer.addresses.len()),
        ) {
            let (tls, key) = (self.ends()?.client.clone(), key.clone());
            tries.spawn(async move {
                sleep(HEAD_START * turn).await;
                let done = timeout(HANDSHAKE, connect(&address, &tls, key)).await;
                (
                    at,
                    done.unwrap_or_else(|late| Err(late.into()))
                        .map_err(|error| format!("{address}: {error}")),
                )
            });
        }
        while let Some(Ok((at, done))) = tries.join_next().await {
            match done {
                Ok(mut connection) => {
                    let answer = connection.ask(peer, greeting).await;
                    self.first.lock().await.insert(key, at + usize::from(answer.is_err()));
                    return answer.map(|_| connection);
                }
                Err(error) => errors.push(error),
            }
        }
        errors.sort();
        Err(WorkError::failed(format!("cannot connect to {} ({})", peer.name, errors.join("; "))))
    }
}

async fn connect(address: &str, tls: &TlsConnector, key: String) -> io::Result<Connection> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true).and_then(|()| probe(&SockRef::from(&stream)))?;
    let stream = tls.connect(stream.peer_addr()?.ip().into(), stream).await?;
    if key_of(stream.get_ref().1) != Some(key) {
        return Err(io::Error::other("it has another key than in its invitation"));
    }
    Ok(Connection::new(stream))
}
