//! The sockets in the VRF of a tenant: DNS, NTP and metadata. They answer only the addresses of ports on this node.

use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::rc::Rc;
use std::time::SystemTime;

use socket2::{Domain, Socket, Type};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinSet, spawn_local, yield_now};
use tokio::time::sleep;
use trilith_protocol::clock::ntp;

use super::datagrams::{Datagrams, Ends};
use super::limits::{Permit, Purpose};
use super::{FIRST_PAUSE, Shared, forward, insist, streams};
use crate::answer::dns::{self, Decision, Query, Transport};

/// The size of the kernel's buffers for a TCP connection in bytes.
const BUFFER: usize = 32 * 1024;

/// The VRF of a tenant.
#[derive(Clone)]
pub(super) struct Vrf {
    pub(super) shared: Rc<Shared>,
    pub(super) name: Rc<str>,
}

/// Starts the services of a tenant. They end when the result is dropped; requests in progress end by their time limits.
pub(super) fn start(shared: &Rc<Shared>, name: &str) -> JoinSet<()> {
    let vrf = Vrf { shared: Rc::clone(shared), name: name.into() };
    let mut tasks = JoinSet::new();
    tasks.spawn_local(vrf.clone().serve_dns());
    tasks.spawn_local(vrf.clone().serve_ntp());
    tasks.spawn_local(vrf.clone().accept("DNS by TCP", 53, streams::dns));
    tasks.spawn_local(vrf.accept("metadata", 80, streams::metadata));
    tasks
}

impl Vrf {
    /// Decides about a DNS message from an address.
    pub(super) fn decide(&self, from: IpAddr, message: &[u8], transport: Transport) -> Decision {
        let data = self.shared.data.borrow();
        let client = data.client(&self.name, from);
        client.map_or(Decision::Ignore, |client| dns::decide(client, message, transport))
    }

    /// Returns `None` if the address is unknown, or its VM has reached a limit.
    pub(super) fn permit(&self, purpose: Purpose, from: IpAddr) -> Option<Permit> {
        self.shared.limits.permit(purpose, self.shared.data.borrow().client(&self.name, from)?)
    }

    async fn serve_dns(self) {
        let open = || Datagrams::new(self.bind(Type::DGRAM, 53)?);
        let socket = Rc::new(insist("DNS by UDP", &self.name, open).await);
        loop {
            let (message, ends) = socket.receive().await;
            match self.decide(ends.client(), &message, Transport::Udp) {
                Decision::Reply(answer) => socket.send(&answer, ends),
                Decision::Forward(query) => self.forward(query, &socket, ends),
                Decision::Ignore => {}
            }
        }
    }

    /// Forwards a question in a task of its own. A question over the limit gets no error, so that the client asks again.
    fn forward(&self, query: Query, socket: &Rc<Datagrams>, ends: Ends) {
        let Some(permit) = self.permit(Purpose::Question, ends.client()) else { return };
        let (shared, socket) = (Rc::clone(&self.shared), Rc::clone(socket));
        spawn_local(async move {
            socket.send(&forward::ask(&shared, &query).await, ends);
            drop(permit);
        });
    }

    async fn serve_ntp(self) {
        let socket =
            insist("NTP", &self.name, || Datagrams::new(self.bind(Type::DGRAM, 123)?)).await;
        loop {
            let (request, ends) = socket.receive().await;
            if self.shared.data.borrow().client(&self.name, ends.client()).is_some()
                && let Ok(now) = SystemTime::UNIX_EPOCH.elapsed()
                && let Some(answer) = ntp::answer(&request, now)
            {
                socket.send(&answer, ends);
            }
        }
    }

    /// Serves each permitted connection in a task of its own, and closes the others.
    async fn accept<F>(self, purpose: &str, port: u16, serve: fn(Self, TcpStream, IpAddr) -> F)
    where
        F: Future<Output = ()> + 'static,
    {
        let listener = insist(purpose, &self.name, || self.listen(port)).await;
        loop {
            yield_now().await;
            let Ok((stream, from)) = listener.accept().await else {
                // Without a free file descriptor, the next attempt would fail at once.
                sleep(FIRST_PAUSE).await;
                continue;
            };
            let Some(permit) = self.permit(Purpose::Connection, from.ip()) else { continue };
            let served = serve(self.clone(), stream, from.ip());
            spawn_local(async move {
                served.await;
                drop(permit);
            });
        }
    }

    fn listen(&self, port: u16) -> io::Result<TcpListener> {
        let socket = self.bind(Type::STREAM, port)?;
        socket.set_recv_buffer_size(BUFFER)?;
        socket.set_send_buffer_size(BUFFER)?;
        // Without this limit, the kernel would keep the unsent data of a closed connection for minutes.
        socket.set_tcp_user_timeout(Some(streams::PATIENCE))?;
        socket.listen(128)?;
        TcpListener::from_std(socket.into())
    }

    /// A socket for both families on all addresses of the VRF.
    fn bind(&self, kind: Type, port: u16) -> io::Result<Socket> {
        let socket = Socket::new(Domain::IPV6, kind.nonblocking(), None)?;
        socket.set_only_v6(false)?;
        socket.set_reuse_address(true)?;
        socket.bind_device(Some(self.name.as_bytes()))?;
        socket.bind(&SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)).into())?;
        Ok(socket)
    }
}
