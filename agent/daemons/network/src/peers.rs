//! Requests from the new node of a VM to other nodes, over mutual TLS: it copies the tracked connections from the old node,
//! and sends notices. A connection has one request and one answer, each a line of JSON.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::{spawn_blocking, spawn_local};
use tokio::time::{sleep, timeout};
use trilith_http::listen::{AGAIN, HANDSHAKES, HANDSHAKES_EACH, Handshakes, bind};
use trilith_node::ports::CONNECTIONS;
use trilith_node::services::owned::networks::SECRETS;
use trilith_node::vm_networks::Arrival;
use trilith_node::vm_networks::notices::{LIFETIME, Notice};
use trilith_node::vm_networks::settings::Settings;
use trilith_tls::{Ends, is_of};
use trilith_types::names::MacAddr;

use crate::conntrack::{self, Connection};
use crate::kernel::Kernel;

/// The time limit of a whole exchange.
const LIMIT: Duration = Duration::from_secs(20);
/// The longest request in bytes.
const REQUEST: u64 = 4096;
/// The longest answer in bytes, which holds 300,000 connections.
const ANSWER: u64 = 64 << 20;

/// A request. A node closes the connection if its release does not know the request.
#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
enum Request {
    /// Asks for the connections of these addresses; without addresses, for all of the zone.
    Connections { zone: u16, addresses: Vec<IpAddr> },
    /// Redirects a port to the sender. The answer is `null`.
    Notice(Notice),
}

/// The other nodes.
pub(crate) struct Peers {
    ends: Ends,
    /// The name in the certificate of each node, by its address, and the permits for requests to it. With more
    /// handshakes at once, as for a VM with many cards, the node would end the oldest ones.
    nodes: BTreeMap<IpAddr, (String, Semaphore)>,
    own: IpAddr,
    /// The addresses that NAT gives to connections on this node.
    shared: Vec<IpAddr>,
}

impl Peers {
    /// Reads the certificate of this node.
    pub(crate) fn new(settings: &Settings) -> Result<Self> {
        Ok(Self {
            ends: Ends::read(Path::new(SECRETS))?,
            nodes: settings
                .nodes
                .values()
                .map(|node| (node.address, (node.name.clone(), Semaphore::new(HANDSHAKES_EACH))))
                .collect(),
            own: settings.nodes.get(&settings.node).context("the settings lack this node")?.address,
            shared: settings.upstream.iter().map(ipnet::IpNet::addr).collect(),
        })
    }

    /// Starts the server.
    pub(crate) fn serve(self: &Rc<Self>) -> io::Result<()> {
        spawn_local(Rc::clone(self).listen(bind(SocketAddr::new(self.own, CONNECTIONS))?));
        Ok(())
    }

    async fn listen(self: Rc<Self>, listener: TcpListener) {
        let mut handshakes = Handshakes::default();
        loop {
            let Ok((stream, from)) = listener.accept().await else {
                // There may be no free descriptor.
                sleep(AGAIN).await;
                continue;
            };
            handshakes.make_room(from, HANDSHAKES);
            let accept = timeout(LIMIT, Rc::clone(&self).accept(stream, from.ip().to_canonical()));
            handshakes.add(from, spawn_local(accept).abort_handle());
        }
    }

    /// Authenticates a node. The answer has its own task, so that further connections cannot end it.
    async fn accept(self: Rc<Self>, stream: TcpStream, from: IpAddr) -> Result<()> {
        let begin = Instant::now();
        let mut stream = self.ends.server.accept(stream).await?;
        ensure!(self.nodes.get(&from).is_some_and(|(name, _)| is_of(stream.get_ref().1, name)));
        spawn_local(timeout(LIMIT, async move {
            match read(&mut stream, REQUEST).await? {
                Request::Connections { zone, addresses } => {
                    write(&mut stream, &self.connections(zone, &addresses).await?).await?;
                }
                Request::Notice(notice) => {
                    ensure!(begin.elapsed() < LIFETIME);
                    Kernel::open()?.redirect(&notice, from)?;
                    write(&mut stream, &()).await?;
                }
            }
            Ok(())
        }));
        Ok(())
    }

    async fn connections(&self, zone: u16, addresses: &[IpAddr]) -> Result<Vec<Connection>> {
        let mut all = spawn_blocking(move || conntrack::list(zone)).await??;
        // A connection with this node's address cannot go on elsewhere.
        all.retain(|it| !self.shared.contains(&it.reply.to.ip()));
        all.retain(|it| {
            addresses.is_empty()
                || [it.original.from, it.reply.from].iter().any(|end| addresses.contains(&end.ip()))
        });
        Ok(all)
    }

    /// Sends a notice, and logs a failure.
    pub(crate) async fn notify(self: Rc<Self>, node: IpAddr, notice: Notice) {
        let (mac, request) = (notice.arrived, Request::Notice(notice));
        let sent = timeout(LIFETIME, self.ask::<()>(node, &request)).await;
        if let Err(error) = sent.context("no answer").flatten() {
            eprintln!("{node} gets the new place of {mac} only by BGP: {error:#}");
        }
    }

    /// Copies the connections of a port that has arrived, and logs the result.
    pub(crate) async fn fetch(self: Rc<Self>, mac: MacAddr, arrival: Arrival) {
        let Some(from) = arrival.from else { return };
        match timeout(LIMIT, self.copy(from, &arrival)).await.context("no answer").flatten() {
            Ok(count) => eprintln!("copied {count} connections of {mac} from {from}"),
            Err(error) => eprintln!("cannot copy the connections of {mac} from {from}: {error:#}"),
        }
    }

    async fn copy(&self, from: IpAddr, arrival: &Arrival) -> Result<usize> {
        let (zone, addresses) = (arrival.zone, arrival.addresses.clone());
        let all: Vec<Connection> =
            self.ask(from, &Request::Connections { zone, addresses }).await?;
        Ok(spawn_blocking(move || conntrack::create(zone, &all).map(|()| all.len())).await??)
    }

    async fn ask<T: DeserializeOwned>(&self, node: IpAddr, request: &Request) -> Result<T> {
        let (name, permits) = self.nodes.get(&node).context("this is no node")?;
        let _permit = permits.acquire().await?;
        let stream = TcpStream::connect((node, CONNECTIONS)).await?;
        stream.set_nodelay(true)?;
        let mut stream = self.ends.client.connect(name.clone().try_into()?, stream).await?;
        write(&mut stream, request).await?;
        Ok(read(&mut stream, ANSWER).await?)
    }
}

async fn read<T: DeserializeOwned>(from: impl AsyncRead + Unpin, longest: u64) -> io::Result<T> {
    let mut line = Vec::new();
    BufReader::new(from.take(longest)).read_until(b'\n', &mut line).await?;
    Ok(serde_json::from_slice(&line)?)
}

async fn write(mut to: impl AsyncWrite + Unpin, message: &impl Serialize) -> io::Result<()> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    to.write_all(&line).await?;
    to.flush().await
}
