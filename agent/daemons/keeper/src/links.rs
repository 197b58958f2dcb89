//! Finds the interfaces of the floating addresses and of the VMs, by the addresses that this node has on them.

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

/// The time between two looks.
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
        let all: Vec<InterfaceAddress> = getifaddrs()?.collect();
        let find = |own: IpAddr, floating: Option<IpAddr>| {
            let name = &all.iter().find(|it| address(it) == Some(own))?.interface_name;
            let mut same = all.iter().filter(|it| it.interface_name == *name);
            let has_address = same.clone().any(|it| floating.is_some() && address(it) == floating);
            let (hardware, flags) =
                same.find_map(|it| Some((*it.address?.as_link_addr()?, it.flags)))?;
            let works = flags.contains(InterfaceFlags::IFF_RUNNING);
            let (index, hardware) = (hardware.ifindex(), Some(hardware));
            Some(Link { name: name.clone(), index, hardware, works, has_address })
        };
        let floating = settings.floating.iter();
        let floating = floating.filter_map(|(it, own)| Some((*it, find(*own, Some(*it))?)));
        let upstream = settings.upstream.and_then(|own| find(own, None));
        Ok(Self { floating: floating.collect(), upstream })
    }

    /// The indexes of the interfaces. One that is created again has another index.
    pub(crate) fn identities(&self) -> Vec<usize> {
        self.floating.values().chain(&self.upstream).map(|link| link.index).collect()
    }
}

fn address(entry: &InterfaceAddress) -> Option<IpAddr> {
    let address = entry.address?;
    let v4 = address.as_sockaddr_in().map(|it| it.ip().into());
    v4.or_else(|| Some(address.as_sockaddr_in6()?.ip().into()))
}

/// Follows the interfaces in a thread of its own: the kernel lets it wait while other programs change interfaces.
#[expect(
    clippy::disallowed_methods,
    reason = "a look each second needs no recovery from lost netlink events"
)]
pub(crate) fn follow(settings: &Settings) -> io::Result<watch::Receiver<Links>> {
    let (settings, (sender, links)) = (settings.clone(), watch::channel(Links::default()));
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
