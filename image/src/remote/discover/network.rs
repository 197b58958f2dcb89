//! Proposes the network of a new cluster: from options, or else from the network of this computer.

use std::net::{IpAddr, Ipv4Addr};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use ipnet::Ipv4Net;
use trilith_protocol::discover::lan::{self, Addresses};
use trilith_types::names::{BadValue, Host};

use super::{computer, note_kept, probe};

/// The values that replace those of this computer.
#[derive(Debug, Args)]
pub(super) struct Given {
    /// IPv4 subnet of the nodes [default: that of this computer]
    #[arg(long, value_name = "PREFIX", conflicts_with = "json")]
    subnet: Option<Ipv4Net>,
    /// Router of the subnet [default: that of this computer]
    #[arg(long, value_name = "ADDRESS", conflicts_with = "json")]
    gateway: Option<Ipv4Addr>,
    /// Floating address; node 1 gets the next address, and so on [default: the
    /// highest addresses that nobody answers on]
    #[arg(long, value_name = "ADDRESS", conflicts_with = "json")]
    floating: Option<Ipv4Addr>,
    /// DNS resolvers [default: those of this computer, else the router]
    #[arg(long, value_name = "ADDRESS,…", value_delimiter = ',', conflicts_with = "json")]
    dns: Vec<IpAddr>,
    /// Time servers [default: those of this computer, else Debian's]
    #[arg(long, value_name = "HOST,…", value_delimiter = ',', conflicts_with = "json")]
    #[arg(value_parser = host)]
    ntp: Vec<Host>,
}

/// The nodes that need addresses.
#[derive(Debug, Clone, Copy)]
pub(super) struct Nodes<'a> {
    /// The interface of this computer that leads to them.
    pub(super) interface: &'a str,
    /// The highest ID.
    pub(super) last_id: u16,
    /// Whether the cluster file has had no real node.
    pub(super) are_first: bool,
}

fn host(text: &str) -> Result<Host, BadValue> {
    Host::try_from(text.to_owned())
}

impl Given {
    fn has_addresses(&self) -> bool {
        self.subnet.is_some() || self.gateway.is_some() || self.floating.is_some()
    }

    /// Replaces the lines about the network that are still those of the template. A cluster that has
    /// nodes may run with those, so only options change them there.
    pub(super) fn complete(&self, mut text: String, nodes: Nodes<'_>) -> Result<String> {
        let Nodes { interface, last_id, are_first } = nodes;
        let mut dns = (!self.dns.is_empty()).then(|| self.dns.clone());
        let mut time = (!self.ntp.is_empty()).then(|| self.ntp.clone());
        let addresses = if lan::is_unedited(&text) && (are_first || self.has_addresses()) {
            Some(self.addresses(interface, last_id)?)
        } else {
            note_kept("--subnet, --gateway or --floating", self.has_addresses());
            None
        };
        if let Some(addresses) = addresses {
            text = addresses.write(&text);
            eprintln!("{}", addresses.describe(last_id));
            let gateway = addresses.gateway;
            let resolvers = dns.get_or_insert_with(|| lan::dns(&computer::resolvers(), gateway));
            let is_online = gateway.is_some() && !resolvers.is_empty();
            time.get_or_insert_with(|| lan::time(&computer::time_servers(), is_online));
        }
        if let Some(servers) = dns {
            match lan::with_dns(&text, &servers) {
                Some(changed) => {
                    eprintln!("DNS servers: {}", lan::list(&servers));
                    text = changed;
                }
                None => note_kept("--dns", !self.dns.is_empty()),
            }
        }
        if let Some(servers) = time {
            match lan::with_time(&text, &servers) {
                Some(changed) => {
                    eprintln!("time servers: {}", lan::list(&servers));
                    text = changed;
                }
                None => note_kept("--ntp", !self.ntp.is_empty()),
            }
        }
        Ok(text)
    }

    /// Chooses the addresses.
    fn addresses(&self, interface: &str, last_id: u16) -> Result<Addresses> {
        let own = computer::addresses()?;
        let near = own.iter().find(|(name, _)| name == interface).map(|(_, address)| *address);
        let subnet = self.subnet.or(near).map(|subnet| subnet.trunc()).with_context(|| {
            format!(
                "nothing is written, because {interface} has no IPv4 address: run the command \
                 again with --subnet, --gateway and --floating"
            )
        })?;
        let is_inside = |address: &Ipv4Addr| subnet.contains(address);
        let own: Vec<Ipv4Addr> = own.iter().map(|(_, it)| it.addr()).filter(is_inside).collect();
        let gateway = self.gateway.or_else(|| computer::gateways().into_iter().find(is_inside));
        // A DNS server or the router may be switched off just now.
        let resolvers = computer::resolvers().into_iter().chain(self.dns.iter().copied());
        let known: Vec<IpAddr> =
            own.iter().copied().chain(gateway).map(IpAddr::V4).chain(resolvers).collect();
        let is_known = |address: &Ipv4Addr| known.contains(&IpAddr::V4(*address));

        let floating = if let Some(floating) = self.floating {
            let wanted: Vec<Ipv4Addr> = lan::block(floating, last_id).collect();
            let is_near = |address: &&Ipv4Addr| !own.is_empty() && is_inside(address);
            let near: Vec<Ipv4Addr> = wanted.iter().filter(is_near).copied().collect();
            let answered = probe::ask(&near).answered;
            for address in &wanted {
                ensure!(is_inside(address), "{address} is outside of {subnet}: change --floating");
                let is_used = is_known(address) || answered.contains(address);
                ensure!(!is_used, "{address} is in use: change --floating");
            }
            floating
        } else {
            let candidates = own.first().map_or_default(|own| lan::candidates(subnet, *own));
            let mut free = probe::ask(&candidates).silent;
            free.retain(|address| !is_known(address));
            lan::choose(&free, last_id).with_context(|| {
                format!(
                    "nothing is written, because this computer finds no free addresses in \
                     {subnet}: run the command again with --floating, or with another --subnet"
                )
            })?
        };
        Ok(Addresses { subnet, gateway, floating })
    }
}
