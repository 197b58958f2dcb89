//! Finds the interfaces of the floating addresses and of the VMs, by the addresses that this node
//! has on them.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::time::Duration;

use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use nix::net::if_::InterfaceFlags;
use nix::sys::socket::LinkAddr;
use tokio::sync::watch;
use trilith_node::render::keeper::Settings;

use crate::log::thread;
use crate::node::publish;

/// The time between two readings of the interfaces.
const PERIOD: Duration = Duration::from_secs(1);

/// An interface.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Link {
    /// Its name.
    pub name: String,
    /// Its index.
    pub index: usize,
    /// Its address for packet sockets; `None`: it is simulated.
    pub hardware: Option<LinkAddr>,
    /// Whether it is up and has a carrier.
    pub works: bool,
    /// Whether it has its floating address.
    pub has_address: bool,
}

/// The interfaces that exist.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Links {
    /// The interface for each floating address.
    pub floating: BTreeMap<IpAddr, Link>,
    /// The interface of the VMs.
    pub upstream: Option<Link>,
}

impl Links {
    pub(crate) fn read(settings: &Settings) -> io::Result<Self> {
        let entries: Vec<InterfaceAddress> = getifaddrs()?.collect();
        let floating = settings.floating.iter().filter_map(|(floating, own)| {
            let link = find_link(&entries, *own, Some(*floating))?;
            Some((*floating, link))
        });
        let upstream = settings.upstream.and_then(|own| find_link(&entries, own, None));
        Ok(Self { floating: floating.collect(), upstream })
    }

    /// The indexes of the interfaces. One that is created again has another index.
    pub(crate) fn indexes(&self) -> Vec<usize> {
        self.floating.values().chain(&self.upstream).map(|link| link.index).collect()
    }
}

/// The interface that has the node's address `own`. `floating`: the floating address that belongs
/// on it.
fn find_link(entries: &[InterfaceAddress], own: IpAddr, floating: Option<IpAddr>) -> Option<Link> {
    let name = &entries.iter().find(|entry| ip_address(entry) == Some(own))?.interface_name;
    let mut entries_of_link = entries.iter().filter(|entry| entry.interface_name == *name);
    let has_address =
        entries_of_link.clone().any(|entry| floating.is_some() && ip_address(entry) == floating);
    let (hardware, flags) =
        entries_of_link.find_map(|entry| Some((*entry.address?.as_link_addr()?, entry.flags)))?;
    Some(Link {
        name: name.clone(),
        index: hardware.ifindex(),
        hardware: Some(hardware),
        works: flags.contains(InterfaceFlags::IFF_RUNNING),
        has_address,
    })
}

fn ip_address(entry: &InterfaceAddress) -> Option<IpAddr> {
    let address = entry.address?;
    let v4 = address.as_sockaddr_in().map(|it| it.ip().into());
    v4.or_else(|| Some(address.as_sockaddr_in6()?.ip().into()))
}

/// Follows the interfaces in a thread of its own: the kernel lets it wait while other programs
/// change interfaces.
#[expect(
    clippy::disallowed_methods,
    reason = "polling each second needs no recovery from lost netlink events"
)]
pub(crate) fn follow(settings: &Settings) -> io::Result<watch::Receiver<Links>> {
    let settings = settings.clone();
    let (sender, links) = watch::channel(Links::default());
    thread("links", move || {
        loop {
            if let Ok(links) = Links::read(&settings) {
                publish(&sender, links);
            }
            std::thread::sleep(PERIOD);
        }
    })?;
    Ok(links)
}
