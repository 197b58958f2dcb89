//! TCP with mutual TLS between the keepers, and the options of its sockets. The callers limit the
//! time of each step.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio_rustls::TlsStream;
use trilith_http::listen::bind;
use trilith_node::services::owned::keeper::SECRETS;
use trilith_tls::{Ends, is_of};

/// The traffic class with DSCP CS6, for network control (RFC 4594).
const TRAFFIC_CLASS: u32 = 48 << 2;
/// `TC_PRIO_INTERACTIVE`, for the queues of this node.
const PRIORITY: u32 = 6;

/// Connections whose ends prove their names.
pub trait Transport: Sized + 'static {
    /// A port that accepts connections.
    type Listener: 'static;
    /// A connection before its handshake.
    type Socket: Send + 'static;
    /// A connection after its handshake.
    type Stream: AsyncRead + AsyncWrite + Unpin + 'static;

    /// Reads the certificate of this node.
    fn open() -> io::Result<Self>;
    /// Opens a port.
    fn listen(address: SocketAddr) -> io::Result<Self::Listener>;
    /// Waits for the next connection, and returns it with the address of its client.
    fn accept(
        listener: &mut Self::Listener,
    ) -> impl Future<Output = io::Result<(Self::Socket, SocketAddr)>>;
    /// Connects to a port.
    fn connect(address: SocketAddr) -> impl Future<Output = io::Result<Self::Socket>> + Send;
    /// The address at which an accepted connection has arrived.
    fn own_address(socket: &Self::Socket) -> io::Result<SocketAddr>;
    /// The handshake of a client. It fails unless the server has this name. The connection ends
    /// when a packet is not acknowledged within `ack_timeout`.
    fn client_handshake(
        &self,
        socket: Self::Socket,
        name: String,
        ack_timeout: Duration,
    ) -> impl Future<Output = io::Result<Self::Stream>>;
    /// The handshake of a server. It accepts every member of the cluster.
    fn server_handshake(
        &self,
        socket: Self::Socket,
    ) -> impl Future<Output = io::Result<Self::Stream>>;
    /// Whether the other end has this name.
    fn is_of(stream: &Self::Stream, name: &str) -> bool;
}

/// The transport of a real node.
pub struct Tls(Ends);

impl Transport for Tls {
    type Listener = TcpListener;
    type Socket = TcpStream;
    type Stream = TlsStream<TcpStream>;

    fn open() -> io::Result<Self> {
        Ends::undated(Path::new(SECRETS)).map(Self)
    }

    fn listen(address: SocketAddr) -> io::Result<TcpListener> {
        let listener = bind(address)?;
        prioritise(&SockRef::from(&listener), address)?;
        Ok(listener)
    }

    async fn accept(listener: &mut TcpListener) -> io::Result<(TcpStream, SocketAddr)> {
        listener.accept().await
    }

    async fn connect(address: SocketAddr) -> io::Result<TcpStream> {
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        prioritise(&SockRef::from(&socket), address)?;
        socket.connect(address).await
    }

    fn own_address(socket: &TcpStream) -> io::Result<SocketAddr> {
        socket.local_addr()
    }

    async fn client_handshake(
        &self,
        socket: TcpStream,
        name: String,
        ack_timeout: Duration,
    ) -> io::Result<Self::Stream> {
        socket.set_nodelay(true)?;
        SockRef::from(&socket).set_tcp_user_timeout(Some(ack_timeout))?;
        let handshake = self.0.client.connect(name.try_into().map_err(io::Error::other)?, socket);
        handshake.await.map(TlsStream::Client)
    }

    async fn server_handshake(&self, socket: TcpStream) -> io::Result<Self::Stream> {
        prioritise(&SockRef::from(&socket), socket.local_addr()?)?;
        self.0.server.accept(socket).await.map(TlsStream::Server)
    }

    fn is_of(stream: &Self::Stream, name: &str) -> bool {
        is_of(stream.get_ref().1, name)
    }
}

/// Marks the packets of a socket, so that queues can send them before bulk traffic.
fn prioritise(socket: &SockRef<'_>, address: SocketAddr) -> io::Result<()> {
    if address.is_ipv4() {
        socket.set_tos_v4(TRAFFIC_CLASS)
    } else {
        socket.set_tclass_v6(TRAFFIC_CLASS)
    }?;
    // Setting the class resets the priority.
    socket.set_priority(PRIORITY)
}
