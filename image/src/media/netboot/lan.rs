//! The network interface that `trilith netboot` serves.

use std::net::IpAddr;

use anyhow::{Context as _, Result};
use ipnet::IpNet;
use nix::ifaddrs::getifaddrs;
use nix::sys::socket::{SockaddrIn6, SockaddrStorage};

/// An interface with one of its addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Lan {
    /// Name of the interface.
    pub(crate) interface: String,
    /// Address of the interface, with the prefix length of the subnet.
    pub(crate) address: IpNet,
}

impl Lan {
    /// Returns the address of an interface whose subnet contains `near`, or else its first one, IPv4 before IPv6.
    pub(crate) fn of(interface: &str, near: Option<IpAddr>) -> Result<Self> {
        let all = getifaddrs().context("cannot list the network interfaces")?;
        let own = all.filter(|found| found.interface_name == interface);
        let ip = |address: SockaddrStorage| -> Option<IpAddr> {
            let v6 = address
                .as_sockaddr_in6()
                .map(SockaddrIn6::ip)
                .filter(|ip| !ip.is_unicast_link_local());
            v6.map(IpAddr::from).or_else(|| Some(address.as_sockaddr_in()?.ip().into()))
        };
        let nets =
            own.filter_map(|it| IpNet::with_netmask(ip(it.address?)?, ip(it.netmask?)?).ok());
        let best = nets
            .min_by_key(|net| (!near.is_some_and(|it| net.contains(&it)), net.addr().is_ipv6()));
        let address = best.with_context(|| {
            format!("the interface {interface} has no address, which netboot needs")
        })?;
        Ok(Self { interface: interface.to_owned(), address })
    }
}
