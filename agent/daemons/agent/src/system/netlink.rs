//! The adapter for the network: rtnetlink for links, addresses and routes, `/proc/sys` for kernel parameters, and a
//! packet socket for ARP. One file has the NICs that were chosen by name. `ethtool` changes the settings of NICs.

mod apply; // converts a step into a message to the kernel
mod arp; // checks by ARP whether an IPv4 address is in use (RFC 5227)
mod bond; // converts a bond's parameters
mod cards; // the settings of NICs
mod connection; // sends requests and reads the answers
mod device; // a NIC's PCI address and driver, from `/sys`
mod events; // the kernel's change events
mod known; // stores the NICs that were chosen by name
mod neighbours; // the kernel's table of neighbours
#[cfg(test)]
mod netns; // tests on the real kernel, each in its own network namespace
mod observe; // converts the kernel's messages into `Observed`
mod sysctl; // reads and writes parameters in `/proc/sys`

use std::collections::BTreeSet;
use std::io;
use std::time::{Duration, Instant};

use ipnet::IpNet;
use tracing::debug;
use trilith_node::network::{Desired, Network, Observed, Probe, Step, sysctl_paths};
use trilith_types::names::IfName;

use crate::reconcile::{Host, HostError};
use arp::ArpError;
use connection::Connection;
use events::Events;

pub(crate) use device::speed;
pub(crate) use neighbours::is_resolved;

/// How long the answer to an ARP probe is valid: long enough for the plan that requested it, and short enough that an
/// address is soon tried again after its holder has left.
const PROBE_LIFE: Duration = Duration::from_secs(10);

/// A failed request to the kernel.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NetlinkError {
    /// The netlink socket cannot be opened.
    #[error("cannot open a netlink socket")]
    Open(#[source] io::Error),
    /// The connection was lost; the next observation opens another.
    #[error("the netlink connection was lost")]
    Lost,
    /// Every attempt to read a list was interrupted by changes.
    #[error("{0} kept changing while they were read")]
    Interrupted(&'static str),
    /// The kernel refused a request.
    #[error("the kernel refused{}", detail.as_ref().map_or_default(|text| format!(" ({text})")))]
    Refused {
        /// The kernel's error text, if there is one.
        detail: Option<String>,
        /// The error number.
        #[source]
        source: io::Error,
    },
    /// The link does not exist.
    #[error("there is no link {0}")]
    NoLink(IfName),
    /// A kernel parameter could not be written.
    #[error("cannot write /proc/sys/{path}")]
    Sysctl {
        /// The path below `/proc/sys`.
        path: String,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// An ARP probe failed.
    #[error("cannot check addresses by ARP")]
    Arp(#[source] ArpError),
}

/// The host's network. Connects at the first observation, and again after the connection was lost.
#[derive(Debug, Default)]
pub(crate) struct Netlink {
    connection: Option<Connection>,
    events: Option<Events>,
    probes: Vec<(Probe, Instant)>,
    /// Whether it stores the NICs that it finds by name.
    stores: bool,
}

impl Netlink {
    /// Creates the adapter without a connection.
    pub(crate) fn new() -> Self {
        Self::default()
    }

    /// Creates the adapter that configures the network, and so stores which NICs it uses.
    pub(crate) fn storing() -> Self {
        Self { stores: true, ..Self::default() }
    }

    /// The connection for requests.
    fn connection(&mut self) -> Result<&Connection, NetlinkError> {
        if self.connection.as_ref().is_some_and(Connection::is_lost) {
            self.connection = None;
        }
        match &mut self.connection {
            Some(connection) => Ok(connection),
            none => Ok(none.insert(Connection::open().map_err(NetlinkError::Open)?)),
        }
    }

    /// Discards earlier events, which the following observation covers. Events are received before the observation
    /// begins, so that no change is missed.
    fn listen(&mut self, desired: &Desired) -> Result<(), NetlinkError> {
        let routes: BTreeSet<IpNet> =
            desired.routes.iter().map(|route| route.destination).collect();
        match &mut self.events {
            Some(events) => events.forget(routes),
            none => *none = Some(Events::open(routes).map_err(NetlinkError::Open)?),
        }
        Ok(())
    }

    async fn look(&mut self, desired: &Desired) -> Result<Observed, NetlinkError> {
        self.listen(desired)?;
        let mut observed = observe::observe(self.connection()?).await?;
        observed.known = known::read();
        observed.cards = cards::read();
        if self.stores {
            known::update(desired, &observed);
        }
        observed.sysctls = sysctl::read(sysctl_paths(desired, &observed));
        self.probes.retain(|(_, at)| at.elapsed() < PROBE_LIFE);
        observed.probes = self.probes.iter().map(|(probe, _)| probe.clone()).collect();
        Ok(observed)
    }

    fn remember(&mut self, probes: Vec<Probe>) {
        self.probes.retain(|(old, _)| {
            !probes.iter().any(|new| new.link == old.link && new.address == old.address)
        });
        let now = Instant::now();
        self.probes.extend(probes.into_iter().map(|probe| (probe, now)));
    }

    async fn carry_out(&mut self, step: &Step) -> Result<(), NetlinkError> {
        match step {
            Step::SetSysctl { path, value } => sysctl::write(path, value),
            Step::Probe(targets) => {
                let (probes, failed) = arp::probe(targets).await.map_err(NetlinkError::Arp)?;
                self.remember(probes);
                failed.map_or(Ok(()), |error| Err(NetlinkError::Arp(error)))
            }
            Step::AddAddress { link, address } => {
                apply::apply(self.connection()?, step).await?;
                if let IpNet::V4(address) = address {
                    // The probe's answer is used up: adding the address again needs a new probe.
                    let ip = address.addr();
                    self.probes.retain(|(old, _)| old.link != *link || old.address != ip);
                    announce(link, ip);
                }
                Ok(())
            }
            _ => apply::apply(self.connection()?, step).await,
        }
    }
}

/// Announces the new holder of the address to the neighbours. A failure is only logged: neighbours can also look the
/// address up themselves.
fn announce(link: &IfName, address: std::net::Ipv4Addr) {
    if let Err(error) = arp::announce(link, address) {
        debug!(%link, %address, %error, "cannot announce the address by ARP");
    }
}

impl Host<Network> for Netlink {
    async fn observe(&mut self, desired: &Desired) -> Result<Observed, HostError> {
        Ok(self.look(desired).await?)
    }

    async fn apply(&mut self, step: &Step) -> Result<(), HostError> {
        match step {
            Step::SetCard(setting) => cards::set(setting).await,
            _ => Ok(self.carry_out(step).await?),
        }
    }

    async fn changed(&mut self) {
        // Before the first observation there are no events, and none are needed.
        let Some(events) = &mut self.events else { return std::future::pending().await };
        if events.changed().await.is_err() {
            self.events = None;
        }
    }
}
