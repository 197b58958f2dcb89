//! The connections between the keepers: from each node to each coordinator, over each network, with mutual TLS. A client
//! sends its [`Peer`] and then requests.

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

/// The time between two attempts to connect. TCP's own pauses would grow beyond the time of a lease.
const AGAIN: Duration = Duration::from_millis(250);
/// The time after which a connection ends whose packets are not acknowledged.
const UNACKNOWLEDGED: Duration = Duration::from_secs(2);
/// The time after which a connection without messages ends, and an attempt to connect.
const IDLE: Duration = Duration::from_secs(3);
/// The longest message in bytes.
const LONGEST: u64 = 4096;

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
    let (node, transport) = (Rc::clone(node), T::open()?);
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
                spawn_local(Rc::clone(&peers).follow(*voter, address));
            }
        }
    }
    Ok(())
}

async fn connect<T: Transport>(address: SocketAddr) -> io::Result<T::Socket> {
    timeout(IDLE, T::connect(address)).await?
}

/// Begins attempts until one ends. They overlap, so that a slow path works, and one that returns is used at once.
async fn first<T: Send + 'static, F>(mut attempt: impl FnMut() -> F) -> io::Result<T>
where
    F: Future<Output = io::Result<T>> + Send + 'static,
{
    let mut attempts = JoinSet::new();
    loop {
        attempts.spawn(attempt());
        if let Ok(Some(ended)) = timeout(AGAIN, attempts.join_next()).await {
            return ended?;
        }
    }
}

impl<T: Transport> Peers<T> {
    /// Keeps a connection to a coordinator.
    async fn follow(self: Rc<Self>, voter: NodeId, address: SocketAddr) {
        let mut logged = false;
        loop {
            let (begin, mut has_answered) = (Instant::now(), false);
            let Err(error) = self.ask(voter, address, &mut has_answered).await;
            if has_answered || !logged {
                log(format!("no connection to the coordinator at {}: {error}", address.ip()));
                logged = true;
            }
            sleep_until(begin + AGAIN).await;
        }
    }

    async fn ask(
        &self,
        voter: NodeId,
        address: SocketAddr,
        has_answered: &mut bool,
    ) -> io::Result<!> {
        let socket = first(|| connect::<T>(address)).await?;
        let name = self.names.get(&voter).cloned().unwrap_or_default();
        let handshake = self.transport.client_handshake(socket, name, UNACKNOWLEDGED);
        let (from, mut to) = split(timeout(IDLE, handshake).await??);
        let (mut from, me) = (BufReader::with_capacity(256, from), self.node.borrow().me.clone());
        wire::write(&mut to, &me).await?;
        let mut requests = self.node.borrow().requests.subscribe();
        self.node.borrow_mut().hurry();
        let send = async {
            loop {
                wire::write(&mut to, &requests.recv().await.map_err(io::Error::other)?).await?;
            }
        };
        let count = async {
            loop {
                let answer = timeout(IDLE, wire::read(&mut from, LONGEST)).await??;
                self.node.borrow_mut().count(voter, answer);
                *has_answered = true;
            }
        };
        tokio::select! { ended = send => ended, ended = count => ended }
    }

    async fn listen(self: Rc<Self>, mut listener: T::Listener) {
        let mut handshakes = Handshakes::default();
        loop {
            let Ok((socket, from)) = T::accept(&mut listener).await else {
                sleep(AGAIN).await;
                continue;
            };
            handshakes.make_room(from, HANDSHAKES.max(self.names.len()));
            handshakes.add(from, spawn_local(Rc::clone(&self).admit(socket)).abort_handle());
        }
    }

    /// Checks that a client is the node that it names, and then answers it in a task of its own.
    async fn admit(self: Rc<Self>, socket: T::Socket) -> io::Result<()> {
        let over_storage = Some(T::own_address(&socket)?.ip().to_canonical()) == self.storage;
        let stream = timeout(HANDSHAKE, self.transport.server_handshake(socket)).await??;
        let mut stream = BufReader::with_capacity(256, stream);
        let peer: Peer = timeout(IDLE, wire::read(&mut stream, LONGEST)).await??;
        let name = self.names.get(&peer.node).ok_or(io::ErrorKind::PermissionDenied)?;
        T::is_of(stream.get_ref(), name).then_some(()).ok_or(io::ErrorKind::PermissionDenied)?;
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
            let request = timeout(IDLE, wire::read(&mut stream, LONGEST)).await??;
            let answer = self.node.borrow_mut().answer(&peer, request, over_storage);
            if let Some(answer) = answer {
                timeout(IDLE, wire::write(&mut stream, &answer)).await??;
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
        sleep(AGAIN * if number == 2 { 2 } else { 200 }).await;
        Ok(number)
    }

    #[tokio::test]
    async fn a_slow_attempt_succeeds_while_others_hang() {
        let mut number = 0;
        let attempt = || {
            number += 1;
            numbered(number)
        };
        assert_eq!(first(attempt).await.unwrap(), 2);
    }

    #[tokio::test]
    async fn a_connection_has_the_class_and_the_priority() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = connect::<Tls>(listener.local_addr().unwrap()).await.unwrap();
        let socket = SockRef::from(&stream);
        assert_eq!((socket.tos_v4().unwrap() >> 2, socket.priority().unwrap()), (48, 6));
    }
}
