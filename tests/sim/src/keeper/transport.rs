//! TCP between the keepers, with a handshake in the place of TLS.
//!
//! These are most of the messages in a cluster. Without a fault on its way, a message goes straight to its reader and needs
//! no task and no timer.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{sleep, timeout};
use trilith_keeper::Transport;

use super::server;
use crate::world::network::Route;
use crate::world::server::Power;
use crate::world::{State, world};

/// The time after which a request for a connection is sent again.
const SYN_AGAIN: Duration = Duration::from_secs(1);
/// `TCP_USER_TIMEOUT` of accepted connections ([`trilith_http::listen::probe`]).
const PATIENCE: Duration = Duration::from_secs(11);

/// The transport of the calling process.
pub(super) struct Plain;

/// The open ports in one boot.
#[derive(Default)]
struct Ports(State<BTreeMap<SocketAddr, UnboundedSender<Socket>>>);

/// One end of a connection.
pub(super) struct Socket {
    end: End,
    /// The address of the server.
    address: SocketAddr,
}

/// The part of a socket that stays in the kernel until its packets have arrived.
#[derive(Clone)]
struct End {
    /// The direction from the client, and the one from the server.
    flows: Arc<State<[Flow; 2]>>,
    /// The index of the direction in which this end writes.
    own: usize,
    route: Route,
    boot: Power,
    /// The time for which a packet may be without an acknowledgement.
    patience: Duration,
}

/// One direction. Positions count its bytes, and the close of the writer as one more.
#[derive(Default)]
struct Flow {
    /// The bytes from `read` on.
    data: VecDeque<u8>,
    read: usize,
    arrived: usize,
    acknowledged: usize,
    sent: usize,
    reader: Option<Waker>,
    is_closed: bool,
    /// The reason for which the writer's kernel has ended the connection.
    error: Option<io::ErrorKind>,
}

impl Flow {
    fn wake(&mut self) {
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }
}

impl End {
    /// Uses the direction in which this end writes, and the one from which it reads.
    fn with<R>(&self, work: impl FnOnce(&mut Flow, &mut Flow) -> R) -> R {
        self.flows.with(|[up, down]| if self.own == 0 { work(up, down) } else { work(down, up) })
    }

    /// Whether its server has had power since the connection began.
    fn exists(&self) -> bool {
        world().servers[&self.route.from].power() == self.boot
    }

    /// Sends everything up to a position.
    fn send(&self, position: usize) {
        let world = world();
        let delay = world.network.delay(self.route);
        if delay == Some(Duration::ZERO) && world.network.delay(self.route.back()) == delay {
            let is_open = self.arrive(position);
            self.acknowledge(position, is_open);
        } else {
            // A packet that is on its way arrives, even if its sender gives up before.
            let limit = self.patience + delay.unwrap_or_default();
            let end = self.clone();
            tokio::spawn(timeout(limit, async move {
                tokio::join!(end.carry(position), end.give_up(position));
            }));
        }
    }

    async fn carry(&self, position: usize) {
        let world = world();
        world.network.pass(self.route).await;
        if self.exists() {
            let is_open = self.arrive(position);
            world.network.pass(self.route.back()).await;
            self.acknowledge(position, is_open);
        }
    }

    async fn give_up(&self, position: usize) {
        sleep(self.patience).await;
        if self.with(|own, _| own.acknowledged < position) {
            self.fail(io::ErrorKind::TimedOut);
        }
    }

    /// Returns whether the other end still has the connection.
    fn arrive(&self, position: usize) -> bool {
        self.with(|own, other| {
            own.arrived = own.arrived.max(position);
            own.wake();
            !other.is_closed && other.error.is_none()
        })
    }

    fn acknowledge(&self, position: usize, is_open: bool) {
        if is_open {
            self.with(|own, _| own.acknowledged = own.acknowledged.max(position));
        } else {
            self.fail(io::ErrorKind::ConnectionReset);
        }
    }

    fn fail(&self, error: io::ErrorKind) {
        self.with(|own, other| {
            own.error.get_or_insert(error);
            other.wake();
        });
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        let position = self.end.with(|own, _| {
            (own.is_closed, own.sent) = (true, own.sent + 1);
            own.error.is_none().then_some(own.sent)
        });
        if let Some(position) = position.filter(|_| self.end.exists()) {
            self.end.send(position);
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.end.with(|own, other| {
            let count = (other.arrived - other.read).min(other.data.len()).min(buffer.remaining());
            buffer.put_slice(&other.data.make_contiguous()[..count]);
            other.data.drain(..count);
            other.read += count;
            if count > 0 || (other.is_closed && other.arrived == other.sent) {
                return Poll::Ready(Ok(()));
            }
            other.reader = Some(context.waker().clone());
            own.error.map_or(Poll::Pending, |error| Poll::Ready(Err(error.into())))
        })
    }
}

/// The messages are too small to fill a buffer before the connection ends.
impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        let position = self.end.with(|own, _| {
            if let Some(error) = own.error {
                return Err(io::Error::from(error));
            }
            own.data.extend(data);
            own.sent += data.len();
            Ok(own.sent)
        })?;
        self.end.send(position);
        Poll::Ready(Ok(data.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Err(io::ErrorKind::Unsupported.into()))
    }
}

impl Transport for Plain {
    type Listener = UnboundedReceiver<Socket>;
    type Socket = Socket;
    type Stream = Socket;

    fn open() -> io::Result<Self> {
        Ok(Self)
    }

    fn listen(address: SocketAddr) -> io::Result<Self::Listener> {
        let (port, listener) = unbounded_channel();
        drop(server().model::<Ports>().0.with(|ports| ports.insert(address, port)));
        Ok(listener)
    }

    async fn accept(listener: &mut Self::Listener) -> io::Result<(Socket, SocketAddr)> {
        let socket = listener.recv().await.ok_or(io::ErrorKind::NotConnected)?;
        let from = client_address(socket.end.route).ok_or(io::ErrorKind::AddrNotAvailable)?;
        Ok((socket, SocketAddr::new(from, 0)))
    }

    async fn connect(address: SocketAddr) -> io::Result<Socket> {
        let (world, client) = (world(), server());
        let (to, network) = world.owner(address.ip()).ok_or(io::ErrorKind::HostUnreachable)?;
        let (route, listener) = (Route { from: client.id, to, network }, world.server(to));
        loop {
            let delays = world.network.delay(route).zip(world.network.delay(route.back()));
            let boot = listener.power();
            sleep(delays.map_or(SYN_AGAIN, |(there, back)| there + back)).await;
            if delays.is_some() && listener.power() == boot {
                break;
            }
        }
        let port = listener.model::<Ports>().0.with(|ports| ports.get(&address).cloned());
        let port = port.filter(|it| !it.is_closed()).ok_or(io::ErrorKind::ConnectionRefused)?;
        let flows = Arc::<State<[Flow; 2]>>::default();
        let socket = |own, route, boot| {
            let end = End { flows: Arc::clone(&flows), own, route, boot, patience: PATIENCE };
            Socket { end, address }
        };
        drop(port.send(socket(1, route.back(), listener.power())));
        Ok(socket(0, route, client.power()))
    }

    fn own_address(socket: &Socket) -> io::Result<SocketAddr> {
        Ok(socket.address)
    }

    async fn client_handshake(
        &self,
        mut socket: Socket,
        name: String,
        patience: Duration,
    ) -> io::Result<Socket> {
        socket.end.patience = patience;
        socket.write_u8(0).await?;
        socket.read_u8().await?;
        Self::is_of(&socket, &name).then_some(socket).ok_or(io::ErrorKind::InvalidData.into())
    }

    async fn server_handshake(&self, mut socket: Socket) -> io::Result<Socket> {
        socket.read_u8().await?;
        socket.write_u8(0).await?;
        Ok(socket)
    }

    /// The certificate of a node is for its full name.
    fn is_of(stream: &Socket, name: &str) -> bool {
        let world = world();
        name == format!("{}.{}", world.servers[&stream.end.route.to].name, world.config.domain)
    }
}

/// The address of the receiver of a route.
fn client_address(route: Route) -> Option<IpAddr> {
    let world = world();
    let network = world.config.nodes[&route.to].network(route.network)?;
    Some(network.addresses.first()?.address.addr())
}
