//! Copies the tracked connections of a VM from its old node, over mutual TLS. The client sends one request as a line of JSON,
//! and the server answers with a list.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{spawn_blocking, spawn_local};
use tokio::time::{sleep, timeout};
use trilith_core::node::render::networks::Settings;
use trilith_core::node::render::ports::CONNECTIONS;
use trilith_core::node::services::owned::networks::SECRETS;
use trilith_core::node::vm_networks::Arrival;
use trilith_core::types::names::MacAddr;
use trilith_http::listen::{AGAIN, HANDSHAKES, Handshakes, bind};
use trilith_tls::{Ends, is_of};

use crate::conntrack::{self, Connection};

/// The time limit of a whole exchange.
const LIMIT: Duration = Duration::from_secs(20);
/// The longest request in bytes.
const REQUEST: u64 = 4096;
/// The longest answer in bytes, which holds 300,000 connections.
const ANSWER: u64 = 64 << 20;

/// The connections that a node asks for.
#[derive(Debug, Serialize, Deserialize)]
struct Request {
    zone: u16,
    /// Empty: all of the zone.
    addresses: Vec<IpAddr>,
}

/// The other nodes.
pub(crate) struct Peers {
    ends: Ends,
    /// The name in the certificate of each node, by its address.
    names: BTreeMap<IpAddr, String>,
    own: IpAddr,
    /// The addresses that NAT gives to connections on this node.
    shared: Vec<IpAddr>,
}

impl Peers {
    /// Reads the certificate of this node.
    pub(crate) fn new(settings: &Settings) -> Result<Self> {
        Ok(Self {
            ends: Ends::read(Path::new(SECRETS))?,
            names: settings.nodes.values().map(|node| (node.address, node.name.clone())).collect(),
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
            let answer = timeout(LIMIT, Rc::clone(&self).answer(stream, from.ip().to_canonical()));
            handshakes.add(from, spawn_local(answer).abort_handle());
        }
    }

    async fn answer(self: Rc<Self>, stream: TcpStream, from: IpAddr) -> Result<()> {
        stream.set_nodelay(true)?;
        let mut stream = self.ends.server.accept(stream).await?;
        ensure!(self.names.get(&from).is_some_and(|name| is_of(stream.get_ref().1, name)));
        let Request { zone, addresses } = read(&mut stream, REQUEST).await?;
        let mut all = spawn_blocking(move || conntrack::list(zone)).await??;
        // A connection with this node's address cannot go on elsewhere.
        all.retain(|it| !self.shared.contains(&it.reply.to.ip()));
        all.retain(|it| {
            addresses.is_empty()
                || [it.original.from, it.reply.from].iter().any(|end| addresses.contains(&end.ip()))
        });
        Ok(write(&mut stream, &all).await?)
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
        let name = self.names.get(&from).context("this is no node")?.clone();
        let stream = TcpStream::connect((from, CONNECTIONS)).await?;
        stream.set_nodelay(true)?;
        let mut stream = self.ends.client.connect(name.try_into()?, stream).await?;
        let zone = arrival.zone;
        write(&mut stream, &Request { zone, addresses: arrival.addresses.clone() }).await?;
        let all: Vec<Connection> = read(&mut stream, ANSWER).await?;
        Ok(spawn_blocking(move || conntrack::create(zone, &all).map(|()| all.len())).await??)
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
