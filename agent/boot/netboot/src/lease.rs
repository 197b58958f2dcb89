//! The DHCP lease for the download, and the URLs of the netboot servers.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context as _, Result};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::UdpSocket;
use tokio::time::{Instant, sleep, timeout_at};
use trilith_lifecycle::netboot::lease::{Next, Times};

use crate::backoff::Backoff;
use crate::dhcp::{self, Answer, Client, Kind};
use crate::http::Source;
use crate::links::{self, Links, Nic};
use crate::{dhcp6, say};

/// How long the client waits for answers. Proxies answer a little later than other servers, and servers may first check
/// whether an address is in use (RFC 2131, 2.2), which takes dnsmasq three seconds.
const PATIENCE: Duration = Duration::from_secs(5);

/// How long the client waits for further answers once it has an address and a netboot server.
const OTHERS: Duration = Duration::from_millis(500);

/// The netboot servers, and the address from which this machine reaches them.
pub(crate) struct Found {
    /// The netboot servers.
    pub(crate) sources: Vec<Source>,
    /// `None`: the address is of IPv6, and the kernel keeps it.
    lease: Option<Lease>,
}

/// An address that a server gave to a NIC.
struct Lease {
    nic: Nic,
    address: (Ipv4Addr, u8),
    router: Option<Ipv4Addr>,
    /// The DHCP server that gave the address.
    server: Ipv4Addr,
    /// When the address was requested.
    asked: Instant,
    /// `None`: the lease never ends.
    times: Option<Times>,
}

/// Gets a lease on the first NIC on which a DHCP server names a netboot server. Any lease is enough if the kernel's
/// command line names one. Tries forever, because the machine cannot boot without it.
pub(crate) async fn take(links: &Links, named: &[&str]) -> Result<Found> {
    let (mut backoff, mut lonely) = (Backoff::new(), false);
    loop {
        links.bring_up_new().await;
        for nic in links.connected() {
            match on(links, &nic, named).await {
                Ok(Some(found)) => return Ok(found),
                Ok(None) => say(&format!("{}: no DHCP server names a netboot server", nic.name)),
                Err(error) => say(&format!("{}: {error:#}", nic.name)),
            }
        }
        if links.connected().is_empty() {
            if !std::mem::replace(&mut lonely, true) {
                say("no NIC is connected, or the kernel has no driver for it; waiting for one");
            }
            // Drivers may still be loading, and the check is cheap.
            backoff.progress();
        }
        backoff.wait().await;
    }
}

/// Keeps the NIC's address: renews the lease, removes the address when the lease ends, and then gets a new lease.
/// Returns only with a lease that names other netboot servers.
pub(crate) async fn keep(links: &Links, mut found: Found, named: &[&str]) -> Result<Found> {
    loop {
        let Some(lease) = &mut found.lease else { return std::future::pending().await };
        let Some(times) = lease.times else { return std::future::pending().await };
        let (server, patience) = match times.next(lease.asked.elapsed()) {
            Next::Wait(time) => {
                sleep(time).await;
                continue;
            }
            Next::Renew(patience) => (lease.server, patience),
            Next::Rebind(patience) => (Ipv4Addr::BROADCAST, patience),
            Next::End => {
                let next = lease.replace(links, named).await?;
                if next.sources != found.sources {
                    return Ok(next);
                }
                found = next;
                continue;
            }
        };
        let until = Instant::now() + patience;
        if let Err(error) = lease.renew(server, until).await {
            // The same server, or later any server, is asked again until the lease ends.
            say(&format!("{}: the lease is not renewed yet: {error:#}", lease.nic.name));
            tokio::time::sleep_until(until).await;
        }
    }
}

impl Lease {
    /// Renews the lease. A refusal ends it.
    async fn renew(&mut self, server: Ipv4Addr, until: Instant) -> Result<()> {
        let (socket, client) = conversation(&self.nic)?;
        let asked = Instant::now();
        socket.send_to(&client.renew(self.address.0)?, (server, 67)).await?;
        let answers = answers(&socket, client, until, last_word).await?;
        let answer = answers.into_iter().find(|answer| answer.kind != Kind::Offer);
        let answer = answer.context("no DHCP server answers")?;
        if answer.kind == Kind::Refused {
            say(&format!("{}: the DHCP server refuses to renew {}", self.nic.name, self.address.0));
            self.times = Times::new(Some(0), None, None);
            return Ok(());
        }
        (self.asked, self.times) = (asked, answer.times);
        self.server = answer.server.unwrap_or(self.server);
        Ok(())
    }

    /// Removes the address, which another machine may get from now on, and gets a new lease.
    async fn replace(&self, links: &Links, named: &[&str]) -> Result<Found> {
        let Self { nic, address, .. } = self;
        links.forget(nic, *address).await;
        say(&format!("{}: the lease of {} has ended, asking for a new one", nic.name, address.0));
        take(links, named).await
    }
}

/// Gets a lease on one NIC and sets the address, or else tries IPv6. Returns `None` if no netboot server is known there.
async fn on(links: &Links, nic: &Nic, named: &[&str]) -> Result<Option<Found>> {
    let Some((lease, urls)) = ask(nic, named).await? else {
        let sources = dhcp6::servers(nic, named).await?;
        return Ok((!sources.is_empty()).then_some(Found { sources, lease: None }));
    };
    let (ip, prefix) = lease.address;
    links.address(nic, lease.address, lease.router).await?;
    say(&format!("{} ({}) has {ip}/{prefix}, servers: {}", nic.name, nic.mac, urls.join(" ")));
    let sources: Vec<_> = urls.iter().filter_map(|url| Source::new(url)).collect();
    if sources.is_empty() {
        say("none of these URLs has a numeric address, such as http://10.0.0.1:29812/");
        links.forget(nic, lease.address).await;
        return Ok(None);
    }
    Ok(Some(Found { sources, lease: Some(lease) }))
}

/// Runs one DHCP exchange on a NIC. Returns the lease, and the URLs of netboot servers.
async fn ask(nic: &Nic, named: &[&str]) -> Result<Option<(Lease, Vec<String>)>> {
    let (socket, client) = conversation(nic)?;
    socket.send_to(&client.discover()?, (Ipv4Addr::BROADCAST, 67)).await?;
    let offers = answers(&socket, client, Instant::now() + PATIENCE, |offers| {
        let any = |what: fn(&Answer) -> bool| offers.iter().any(what);
        let complete =
            any(|it| it.address.is_some()) && (!named.is_empty() || any(|it| it.url.is_some()));
        complete.then_some(OTHERS)
    })
    .await?;
    let mut urls: Vec<String> = named.iter().map(|&url| url.to_owned()).collect();
    for url in offers.iter().filter_map(|offer| offer.url.clone()) {
        if !urls.contains(&url) {
            urls.push(url);
        }
    }
    // Among the servers that offer an address, one that names a netboot server is preferred.
    let giving = |offer: &&Answer| offer.address.is_some() && offer.server.is_some();
    let best = offers.iter().filter(giving).max_by_key(|offer| offer.url.is_some());
    let Some((best, false)) = best.map(|best| (best, urls.is_empty())) else { return Ok(None) };
    let (Some((address, _)), Some(server)) = (best.address, best.server) else { return Ok(None) };
    let asked = Instant::now();
    socket.send_to(&client.request(address, server)?, (Ipv4Addr::BROADCAST, 67)).await?;
    let last = answers(&socket, client, asked + PATIENCE, last_word).await?;
    let last = last.into_iter().find(|it| it.kind == Kind::Given && it.address.is_some());
    let last =
        last.with_context(|| format!("{server} offered {address} and then did not grant it"))?;
    let address = last.address.context("no address")?;
    let Answer { router, times, .. } = last;
    let lease = Lease { nic: nic.clone(), address, router, server, asked, times };
    Ok(Some((lease, urls)))
}

/// Ends the wait once the address is granted or refused.
fn last_word(answers: &[Answer]) -> Option<Duration> {
    answers.last().is_some_and(|last| last.kind != Kind::Offer).then_some(Duration::ZERO)
}

/// Collects answers until the deadline. Once the answers are sufficient, `enough` returns how much longer to wait for
/// others.
async fn answers(
    socket: &UdpSocket,
    client: Client,
    mut until: Instant,
    enough: impl Fn(&[Answer]) -> Option<Duration>,
) -> Result<Vec<Answer>> {
    let (mut all, mut bytes) = (Vec::new(), [0; 2048]);
    while let Ok(received) = timeout_at(until, socket.recv(&mut bytes)).await {
        let Some(answer) = client.read(&bytes[..received?]) else { continue };
        all.push(answer);
        if let Some(longer) = enough(&all) {
            until = until.min(Instant::now() + longer);
        }
    }
    Ok(all)
}

/// A socket on a NIC, and the DHCP client for it.
fn conversation(nic: &Nic) -> Result<(UdpSocket, Client)> {
    // udev may have renamed the NIC.
    let nic = links::nics().into_iter().find(|it| it.index == nic.index);
    let nic = nic.context("the NIC is gone")?;
    let socket = socket(&nic).context("no socket for DHCP")?;
    Ok((socket, Client { mac: dhcp::mac(&nic.mac)?, number: number(&nic) }))
}

/// A socket that sends and receives broadcasts on a NIC without an address.
fn socket(nic: &Nic) -> Result<UdpSocket> {
    let socket = Socket::new(Domain::IPV4, Type::DGRAM, Some(Protocol::UDP))?;
    socket.bind_device(Some(nic.name.as_bytes()))?;
    socket.set_broadcast(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&std::net::SocketAddr::from((Ipv4Addr::UNSPECIFIED, 68)).into())?;
    Ok(UdpSocket::from_std(socket.into())?)
}

/// A transaction ID that no other machine in the network uses at the same time: it is random.
pub(crate) fn number(nic: &Nic) -> u32 {
    let [a, b, c, d, ..] = *uuid::Uuid::new_v4().as_bytes();
    u32::from_be_bytes([a, b, c, d]) ^ nic.index
}
