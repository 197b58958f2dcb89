//! The networks between the servers: cuts and delays of their ports, and TCP connections.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, ReadHalf, WriteHalf};
use tokio::io::{duplex, split};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use trilith_config::cluster_file::{Config, NetworkName};
use trilith_host::net::{Address, Stream};
use trilith_types::names::NodeId;

use super::process::BUFFER;
use super::server::{Power, Server};
use super::{State, world};
use crate::keeper;

/// The time after which TCP gives up, with the nodes' value of `tcp_retries2`.
const RETRIES: Duration = Duration::from_secs(102);

/// A fault of the way from one node to another. A field that is `None` matches every node or network.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Disturbance {
    /// The sender.
    pub from: Option<NodeId>,
    /// The receiver.
    pub to: Option<NodeId>,
    /// The network.
    pub network: Option<NetworkName>,
    /// The delay of each packet; `None`: all packets are lost.
    pub delay: Option<Duration>,
}

/// One direction between two nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Route {
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// The network.
    pub network: NetworkName,
}

/// All networks.
pub struct Network {
    pub(super) addresses: BTreeMap<IpAddr, (NodeId, NetworkName)>,
    servers: BTreeMap<NodeId, Arc<Server>>,
    witness: Option<NodeId>,
    disturbances: State<Vec<Disturbance>>,
    changed: watch::Sender<()>,
}

impl Route {
    /// The other direction.
    #[must_use]
    pub fn back(self) -> Self {
        Self { from: self.to, to: self.from, ..self }
    }
}

impl Disturbance {
    fn hits(&self, route: Route) -> bool {
        route.from != route.to
            && self.from.is_none_or(|from| from == route.from)
            && self.to.is_none_or(|to| to == route.to)
            && self.network.is_none_or(|network| network == route.network)
    }
}

impl Network {
    pub(super) fn new(config: &Config, servers: BTreeMap<NodeId, Arc<Server>>) -> Self {
        let mut addresses = BTreeMap::new();
        for (node, name) in config.nodes.values().flat_map(|it| NetworkName::ALL.map(|n| (it, n))) {
            let own = node.network(name).into_iter().flat_map(|it| &it.addresses);
            addresses.extend(own.map(|it| (it.address.addr(), (node.id, name))));
        }
        Self {
            addresses,
            servers,
            witness: config.nodes.values().find(|it| it.witness).map(|it| it.id),
            disturbances: State::default(),
            changed: watch::Sender::default(),
        }
    }

    /// Begins a fault. Faults may overlap.
    pub fn disturb(&self, disturbance: Disturbance) {
        self.disturbances.with(|all| all.push(disturbance));
        self.wake();
    }

    /// Ends a fault.
    pub fn heal(&self, disturbance: Disturbance) {
        self.disturbances.with(|all| {
            all.iter().position(|it| *it == disturbance).map(|index| all.remove(index))
        });
        self.wake();
    }

    /// Tells the watchers that packets may pass differently.
    pub fn wake(&self) {
        self.changed.send_replace(());
    }

    /// Shows that a fault has begun or ended, or that a server has come or gone.
    pub fn watch(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// The present delay of a packet; `None`: it is lost, or one of the servers is down.
    pub fn delay(&self, route: Route) -> Option<Duration> {
        if !(self.servers[&route.from].is_up() && self.servers[&route.to].is_up()) {
            return None;
        }
        if self.witness == Some(route.to) && keeper::ignores(&self.servers[&route.to], route.from) {
            return None;
        }
        self.disturbances
            .with(|all| all.iter().filter(|it| it.hits(route)).map(|it| it.delay).sum())
    }

    /// Like [`Self::delay`], on the upstream network between a node and a machine outside of the cluster (`None`).
    pub fn outside_delay(&self, from: Option<NodeId>, to: Option<NodeId>) -> Option<Duration> {
        if !from.into_iter().chain(to).all(|node| self.servers[&node].is_up()) {
            return None;
        }
        let hits = |it: &&Disturbance| {
            it.from.is_none_or(|node| Some(node) == from)
                && it.to.is_none_or(|node| Some(node) == to)
                && it.network.is_none_or(|network| network == NetworkName::Upstream)
        };
        self.disturbances.with(|all| all.iter().filter(hits).map(|it| it.delay).sum())
    }

    /// Whether packets pass in both directions.
    pub fn connects(&self, route: Route) -> bool {
        self.delay(route).is_some() && self.delay(route.back()).is_some()
    }

    /// Waits until a packet has arrived that is repeated with growing pauses, as TCP does.
    pub async fn pass(&self, route: Route) {
        let (begin, mut pause) = (Instant::now(), Duration::from_millis(200));
        loop {
            match self.delay(route) {
                Some(Duration::ZERO) => return,
                Some(delay) => return sleep(delay).await,
                None => sleep(pause).await,
            }
            pause = begin.elapsed().min(Duration::from_mins(2));
        }
    }
}

/// Connects a program on a server to a socket of that server, or to the TCP port of any node.
pub async fn connect(from: Arc<Server>, address: Address) -> io::Result<Stream> {
    let (near, far) = duplex(BUFFER);
    let remote = match &address {
        Address::Tcp(socket) if !socket.ip().is_loopback() => socket.ip(),
        Address::Tcp(_) | Address::Unix(_) => {
            from.accept(&address, Box::new(far))?;
            return Ok(Box::new(near));
        }
    };
    let world = world();
    let (to, network) = world.owner(remote).ok_or(io::ErrorKind::HostUnreachable)?;
    let (route, (inner, accepted)) = (Route { from: from.id, to, network }, duplex(BUFFER));
    let handshake = async {
        world.network.pass(route).await;
        world.network.pass(route.back()).await;
    };
    timeout(RETRIES, handshake).await?;
    let to = world.server(to);
    to.accept(&address, Box::new(accepted))?;
    let ((requests, to_client), (answers, to_server)) = (split(far), split(inner));
    let there = carry(requests, to_server, route, from.power());
    let back = carry(answers, to_client, route.back(), to.power());
    tokio::spawn(async move { tokio::try_join!(there, back) });
    Ok(Box::new(near))
}

/// Carries one direction of a connection. `boot` is that of the sender.
async fn carry(
    mut from: ReadHalf<DuplexStream>,
    mut to: WriteHalf<DuplexStream>,
    route: Route,
    boot: Power,
) -> io::Result<()> {
    let (world, mut data) = (world(), Vec::with_capacity(512));
    loop {
        data.clear();
        from.read_buf(&mut data).await?;
        let passed = timeout(RETRIES, world.network.pass(route)).await;
        // A server without power closes no connection. The other end notices that when it sends.
        if world.servers[&route.from].power() != boot {
            return Ok(());
        }
        passed?;
        if data.is_empty() {
            return to.shutdown().await;
        }
        to.write_all(&data).await?;
    }
}
