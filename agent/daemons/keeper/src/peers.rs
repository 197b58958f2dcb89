//! The connections between the keepers: from each node to each coordinator, over each network, with
//! mutual TLS. A client sends its [`Peer`] and then requests.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use tokio::io::{AsyncBufRead, AsyncWrite, BufReader, split};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use trilith_host::task::{JoinSet, spawn_local};
use trilith_http::listen::{HANDSHAKE, HANDSHAKES, Handshakes};
use trilith_node::ports::KEEPER;
use trilith_node::render::keeper::Settings;
use trilith_protocol::keeper::Peer;
use trilith_types::names::NodeId;

use crate::log::log;
use crate::node::Shared;
use crate::transport::Transport;
use crate::wire;

/// The time between two attempts to connect. TCP's own pauses would grow beyond the time of a
/// lease.
const RETRY_PERIOD: Duration = Duration::from_millis(250);
/// The time after which a connection ends whose packets are not acknowledged.
const ACK_TIMEOUT: Duration = Duration::from_secs(2);
/// The time after which a connection without messages ends, and an attempt to connect.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3);
/// The longest message in bytes.
const MAX_MESSAGE_BYTES: u64 = 4096;

/// What all connections share.
struct Peers<T> {
    node: Shared,
    transport: T,
    /// The name in the certificate of each node.
    names: BTreeMap<NodeId, String>,
    /// [`Settings::storage`].
    storage: Option<IpAddr>,
}

/// Starts the clients, and on a coordinator the servers.
pub(crate) fn start<T: Transport>(settings: &Settings, node: &Shared) -> io::Result<()> {
    let node = Rc::clone(node);
    let transport = T::open()?;
    let peers = Rc::new(Peers {
        node,
        transport,
        names: settings.names.clone(),
        storage: settings.storage,
    });
    for (voter, addresses) in &settings.voters {
        for address in addresses.iter().map(|ip| SocketAddr::new(*ip, KEEPER)) {
            if *voter == settings.node {
                spawn_local(Rc::clone(&peers).listen(T::listen(address)?));
            } else {
                spawn_local(Rc::clone(&peers).stay_connected(*voter, address));
            }
        }
    }
    Ok(())
}

async fn connect<T: Transport>(address: SocketAddr) -> io::Result<T::Socket> {
    timeout(IDLE_TIMEOUT, T::connect(address)).await?
}

/// Begins attempts until one ends. They overlap, so that a slow path works, and one that returns is
/// used at once.
async fn first_to_end<T: Send + 'static, F>(mut attempt: impl FnMut() -> F) -> io::Result<T>
where
    F: Future<Output = io::Result<T>> + Send + 'static,
{
    let mut attempts = JoinSet::new();
    loop {
        attempts.spawn(attempt());
        if let Ok(Some(ended)) = timeout(RETRY_PERIOD, attempts.join_next()).await {
            return ended?;
        }
    }
}

impl<T: Transport> Peers<T> {
    /// Keeps a connection to a coordinator.
    async fn stay_connected(self: Rc<Self>, voter: NodeId, address: SocketAddr) {
        let mut has_logged = false;
        loop {
            let attempted_at = Instant::now();
            let mut has_answered = false;
            let Err(error) = self.request_leases(voter, address, &mut has_answered).await;
            if has_answered || !has_logged {
                log(format!("no connection to the coordinator at {}: {error}", address.ip()));
                has_logged = true;
            }
            sleep_until(attempted_at + RETRY_PERIOD).await;
        }
    }

    /// Sends the requests of this node over one connection and counts the answers, until an error
    /// ends it.
    async fn request_leases(
        &self,
        voter: NodeId,
        address: SocketAddr,
        has_answered: &mut bool,
    ) -> io::Result<!> {
        let socket = first_to_end(|| connect::<T>(address)).await?;
        let name = self.names.get(&voter).cloned().unwrap_or_default();
        let handshake = self.transport.client_handshake(socket, name, ACK_TIMEOUT);
        let (reader, mut writer) = split(timeout(IDLE_TIMEOUT, handshake).await??);
        let mut reader = BufReader::with_capacity(256, reader);
        let me = self.node.borrow().me.clone();
        wire::write(&mut writer, &me).await?;
        let mut requests = self.node.borrow().requests.subscribe();
        self.node.borrow_mut().hurry();
        let send = async {
            loop {
                wire::write(&mut writer, &requests.recv().await.map_err(io::Error::other)?).await?;
            }
        };
        let count = async {
            loop {
                let answer =
                    timeout(IDLE_TIMEOUT, wire::read(&mut reader, MAX_MESSAGE_BYTES)).await??;
                self.node.borrow_mut().count(voter, answer);
                *has_answered = true;
            }
        };
        tokio::select! { ended = send => ended, ended = count => ended }
    }

    async fn listen(self: Rc<Self>, mut listener: T::Listener) {
        let mut handshakes = Handshakes::default();
        loop {
            let Ok((socket, client)) = T::accept(&mut listener).await else {
                sleep(RETRY_PERIOD).await;
                continue;
            };
            handshakes.make_room(client, HANDSHAKES.max(self.names.len()));
            handshakes.add(client, spawn_local(Rc::clone(&self).admit(socket)).abort_handle());
        }
    }

    /// Checks that a client is the node that it names, and then answers it in a task of its own.
    async fn admit(self: Rc<Self>, socket: T::Socket) -> io::Result<()> {
        let over_storage = Some(T::own_address(&socket)?.ip().to_canonical()) == self.storage;
        let stream = timeout(HANDSHAKE, self.transport.server_handshake(socket)).await??;
        let mut stream = BufReader::with_capacity(256, stream);
        let peer: Peer =
            timeout(IDLE_TIMEOUT, wire::read(&mut stream, MAX_MESSAGE_BYTES)).await??;
        let name = self.names.get(&peer.node).ok_or(io::ErrorKind::PermissionDenied)?;
        if !T::is_of(stream.get_ref(), name) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        spawn_local(self.answer(peer, over_storage, stream));
        Ok(())
    }

    async fn answer(
        self: Rc<Self>,
        peer: Peer,
        over_storage: bool,
        mut stream: impl AsyncBufRead + AsyncWrite + Unpin,
    ) -> io::Result<!> {
        loop {
            let request =
                timeout(IDLE_TIMEOUT, wire::read(&mut stream, MAX_MESSAGE_BYTES)).await??;
            let answer = self.node.borrow_mut().answer(&peer, request, over_storage);
            if let Some(answer) = answer {
                timeout(IDLE_TIMEOUT, wire::write(&mut stream, &answer)).await??;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use socket2::SockRef;
    use tokio::net::TcpListener;

    use super::*;
    use crate::transport::Tls;

    /// The second attempt is slow, and all others hang.
    async fn numbered(number: u32) -> io::Result<u32> {
        sleep(RETRY_PERIOD * if number == 2 { 2 } else { 200 }).await;
        Ok(number)
    }

    #[tokio::test]
    async fn a_slow_attempt_succeeds_while_others_hang() {
        let mut number = 0;
        let attempt = || {
            number += 1;
            numbered(number)
        };
        assert_eq!(first_to_end(attempt).await.unwrap(), 2);
    }

    #[tokio::test]
    async fn a_connection_has_the_class_and_the_priority() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = connect::<Tls>(listener.local_addr().unwrap()).await.unwrap();
        let socket = SockRef::from(&stream);
        assert_eq!((socket.tos_v4().unwrap() >> 2, socket.priority().unwrap()), (48, 6));
    }
}
