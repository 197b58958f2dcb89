//! Finds the servers that wait for a cluster, and reads their hardware.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::net::{Ipv6Addr, SocketAddr, SocketAddrV6, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use nix::ifaddrs::getifaddrs;
use nix::net::if_::{InterfaceFlags, if_nametoindex};
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;
use trilith_config::secrets::Secret;
use trilith_protocol::discover::{ANSWER, Found, GROUP, HOST, PORT, QUESTION, SERVER, Server};

use crate::exit;
use crate::remote::node::agent;

/// How often the servers are asked, because a packet can be lost.
const QUESTIONS: u32 = 3;
/// The time for the answers to one question.
const PERIOD: Duration = Duration::from_secs(1);

/// The interfaces of this computer, by their index.
type Interfaces = BTreeMap<u32, String>;

/// Asks on these interfaces, or on all, and returns the servers that answer. A server that does not
/// accept the operator is reported and left out.
pub(crate) fn search(asked: &[String], operator: &Secret) -> Result<Vec<Found>> {
    let interfaces = interfaces(asked)?;
    let addresses = ask(&interfaces)?;
    let tls = agent::connector(operator)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut answers = runtime.block_on(read_all(addresses, &tls));
    answers.sort_by_key(|(address, _)| (address.scope_id(), *address.ip()));
    let mut all: Vec<Found> = Vec::new();
    for (address, server) in answers {
        let interface = interfaces.get(&address.scope_id()).cloned().unwrap_or_default();
        let address = *address.ip();
        match server {
            // A server answers once for each card in a network of this computer.
            Ok(server) if all.iter().any(|it| it.server.machine() == server.machine()) => {}
            Ok(server) => all.push(Found { interface, address, server }),
            Err(error) if !agent::is_of_certificate(&error) => exit::note(&format!(
                "cannot read the server {address}%{interface}, so run the command again: {error:#}"
            )),
            Err(error) => exit::note(&format!(
                "the server {address}%{interface} waits for another cluster, its clock is wrong, \
                 or its medium is older than 30 days: {error:#}"
            )),
        }
    }
    all.sort_by_key(|found| found.server.machine().macs.first().copied());
    Ok(all)
}

/// The address of a server, for a new connection.
pub(crate) fn address(found: &Found) -> Result<SocketAddr> {
    let index = if_nametoindex(found.interface.as_str())
        .with_context(|| format!("there is no interface {} any more", found.interface))?;
    Ok(SocketAddrV6::new(found.address, PORT, 0, index).into())
}

/// The interfaces that are up and support multicast; of these, only those in `asked`, if it has
/// any.
fn interfaces(asked: &[String]) -> Result<Interfaces> {
    let needed = InterfaceFlags::IFF_UP | InterfaceFlags::IFF_MULTICAST;
    let all = getifaddrs().context("cannot list the network interfaces")?;
    let usable = all.filter(|found| found.flags.contains(needed));
    let usable: BTreeSet<String> = usable.map(|found| found.interface_name).collect();
    for name in asked {
        ensure!(
            usable.contains(name),
            "the interface {name} does not exist, is down, or does not support multicast"
        );
    }
    let chosen = usable.into_iter().filter(|name| asked.is_empty() || asked.contains(name));
    // An interface that has been removed meanwhile is left out.
    Ok(chosen.filter_map(|name| Some((if_nametoindex(name.as_str()).ok()?, name))).collect())
}

/// Asks on these interfaces, and returns the addresses that answer.
fn ask(interfaces: &Interfaces) -> Result<BTreeSet<SocketAddrV6>> {
    let socket = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0));
    let socket = socket.context("cannot search without IPv6 on this computer")?;
    let mut answers = BTreeSet::new();
    for _ in 0..QUESTIONS {
        for index in interfaces.keys() {
            // An interface without a link-local address, such as one without a cable, reaches no
            // server.
            let _unreachable = socket.send_to(QUESTION, SocketAddrV6::new(GROUP, PORT, 0, *index));
        }
        let end = Instant::now() + PERIOD;
        while let Some(address) = receive(&socket, end)? {
            answers.insert(address);
        }
    }
    Ok(answers)
}

/// Returns the address of the next answer, or `None` if there is none until `end`.
fn receive(socket: &UdpSocket, end: Instant) -> Result<Option<SocketAddrV6>> {
    // One byte more than the answer, to recognise longer ones.
    let mut text = [0; ANSWER.len() + 1];
    loop {
        let rest = end.saturating_duration_since(Instant::now());
        if rest.is_zero() {
            return Ok(None);
        }
        socket.set_read_timeout(Some(rest))?;
        match socket.recv_from(&mut text) {
            Ok((length, SocketAddr::V6(from))) if text.get(..length) == Some(ANSWER) => {
                return Ok(Some(from));
            }
            Ok(_) => {}
            Err(error) => match error.kind() {
                ErrorKind::WouldBlock | ErrorKind::TimedOut | ErrorKind::Interrupted => {}
                _ => return Err(error).context("cannot receive the answers of servers"),
            },
        }
    }
}

/// Reads the hardware of all servers at the same time.
async fn read_all(
    addresses: BTreeSet<SocketAddrV6>,
    tls: &TlsConnector,
) -> Vec<(SocketAddrV6, Result<Server>)> {
    let mut reading = JoinSet::new();
    for address in addresses {
        let tls = tls.clone();
        reading.spawn(async move { (address, read(address, &tls).await) });
    }
    reading.join_all().await
}

async fn read(address: SocketAddrV6, tls: &TlsConnector) -> Result<Server> {
    let mut sender = agent::open_patiently(HOST, &[address.into()], tls).await?;
    let answer = agent::get(&mut sender, HOST, SERVER).await?;
    serde_json::from_slice(&answer).context("cannot read its hardware data")
}
