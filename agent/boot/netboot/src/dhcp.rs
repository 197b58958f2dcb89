//! DHCP messages (RFC 2131), as far as a client needs them to boot.

use std::net::Ipv4Addr;

use anyhow::{Context as _, Result, anyhow};
use smoltcp::wire::{DhcpMessageType, DhcpOption, DhcpPacket, DhcpRepr, EthernetAddress};
use trilith_lifecycle::netboot::lease::Times;
use trilith_lifecycle::netboot::{ARCHITECTURE, VENDOR_CLASS};

/// Options by number (RFC 2132, RFC 4578).
const ROUTERS: u8 = 3;
const VENDOR: u8 = 60;
const BOOT_FILE: u8 = 67;
const CLIENT_ARCHITECTURE: u8 = 93;

/// Subnet mask, router, lease time, server, T1, T2, vendor class, boot file.
const WANTED: [u8; 8] = [1, ROUTERS, 51, 54, 58, 59, VENDOR, BOOT_FILE];

/// A DHCP client.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Client {
    /// MAC address of the NIC.
    pub(crate) mac: [u8; 6],
    /// Transaction ID.
    pub(crate) number: u32,
}

/// The types of answers from a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The client may ask for this address.
    Offer,
    /// The client has the address.
    Given,
    /// The client must not use the address.
    Refused,
}

/// An answer from a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Answer {
    /// Type of the answer.
    pub(crate) kind: Kind,
    /// The address with its prefix length; a proxy gives none.
    pub(crate) address: Option<(Ipv4Addr, u8)>,
    /// The first of the routers.
    pub(crate) router: Option<Ipv4Addr>,
    /// When the lease is renewed and when it ends; `None`: never.
    pub(crate) times: Option<Times>,
    /// Address of the server.
    pub(crate) server: Option<Ipv4Addr>,
    /// The URL of a netboot server.
    pub(crate) url: Option<String>,
}

/// The address that a message requests.
#[derive(Debug, Clone, Copy)]
enum Requested {
    /// Any.
    Any,
    /// The address that a server offered: address and server.
    Offered(Ipv4Addr, Ipv4Addr),
    /// The present address of the NIC.
    Own(Ipv4Addr),
}

impl Client {
    /// Asks for an address, and for a netboot server.
    pub(crate) fn discover(self) -> Result<Vec<u8>> {
        self.message(DhcpMessageType::Discover, Requested::Any)
    }

    /// Accepts the address that a server offered.
    pub(crate) fn request(self, address: Ipv4Addr, server: Ipv4Addr) -> Result<Vec<u8>> {
        self.message(DhcpMessageType::Request, Requested::Offered(address, server))
    }

    /// Renews the lease of the NIC's address (RFC 2131, table 4).
    pub(crate) fn renew(self, address: Ipv4Addr) -> Result<Vec<u8>> {
        self.message(DhcpMessageType::Request, Requested::Own(address))
    }

    fn message(self, kind: DhcpMessageType, requested: Requested) -> Result<Vec<u8>> {
        let none = Ipv4Addr::UNSPECIFIED;
        let (own, offered) = match requested {
            Requested::Any => (none, None),
            Requested::Offered(address, server) => (none, Some((address, server))),
            Requested::Own(address) => (address, None),
        };
        let architecture = ARCHITECTURE.to_be_bytes();
        let mac = EthernetAddress(self.mac);
        let message = DhcpRepr {
            message_type: kind,
            transaction_id: self.number,
            secs: 0,
            client_hardware_address: mac,
            client_ip: own,
            your_ip: none,
            server_ip: none,
            router: None,
            subnet_mask: None,
            relay_agent_ip: none,
            // Without an address, the client receives only broadcasts.
            broadcast: own.is_unspecified(),
            requested_ip: offered.map(|(address, _)| address),
            client_identifier: Some(mac),
            server_identifier: offered.map(|(_, server)| server),
            parameter_request_list: Some(&WANTED),
            dns_servers: None,
            max_size: Some(1400),
            lease_duration: None,
            renew_duration: None,
            rebind_duration: None,
            additional_options: &[
                DhcpOption { kind: VENDOR, data: VENDOR_CLASS.as_bytes() },
                DhcpOption { kind: CLIENT_ARCHITECTURE, data: &architecture },
            ],
        };
        let mut bytes = vec![0; message.buffer_len()];
        let mut packet = DhcpPacket::new_unchecked(bytes.as_mut_slice());
        message.emit(&mut packet).map_err(|_| anyhow!("a DHCP message cannot be written"))?;
        Ok(bytes)
    }

    /// Parses an answer. Returns `None` if it is not for this client.
    pub(crate) fn read(self, bytes: &[u8]) -> Option<Answer> {
        let packet = DhcpPacket::new_checked(bytes).ok()?;
        let message = DhcpRepr::parse(&packet).ok()?;
        let mine = message.transaction_id == self.number
            && message.client_hardware_address == EthernetAddress(self.mac);
        let kind = match message.message_type {
            DhcpMessageType::Offer => Kind::Offer,
            DhcpMessageType::Ack => Kind::Given,
            DhcpMessageType::Nak => Kind::Refused,
            _ => return None,
        };
        let prefix = |mask: Ipv4Addr| u8::try_from(u32::from(mask).leading_ones()).ok();
        let prefix = message.subnet_mask.and_then(prefix);
        let given = Some(message.your_ip).filter(|address| !address.is_unspecified());
        mine.then(|| Answer {
            kind,
            address: given.and_then(|address| Some((address, prefix?))),
            router: router(&packet),
            times: Times::new(
                message.lease_duration,
                message.renew_duration,
                message.rebind_duration,
            ),
            server: message.server_identifier,
            url: url(&packet),
        })
    }
}

fn option<'a>(packet: &'a DhcpPacket<&[u8]>, kind: u8) -> Option<&'a [u8]> {
    packet.options().find(|option| option.kind == kind).map(|option| option.data)
}

/// The first router of a list, which is in order of preference (RFC 2132, 3.5). smoltcp parses only lists with one
/// router.
fn router(packet: &DhcpPacket<&[u8]>) -> Option<Ipv4Addr> {
    let first: [u8; 4] = *option(packet, ROUTERS)?.first_chunk()?;
    Some(first.into())
}

/// The boot file, if it is an HTTP URL: from the option, else from the field in the header. Other DHCP servers name
/// other kinds of files.
fn url(packet: &DhcpPacket<&[u8]>) -> Option<String> {
    let text = match option(packet, BOOT_FILE) {
        Some(text) => std::str::from_utf8(text).ok()?,
        None => packet.get_boot_file().ok()?,
    };
    let text = text.trim_end_matches('\0');
    text.starts_with("http://").then(|| text.to_owned())
}

/// Parses a MAC address.
pub(crate) fn mac(text: &str) -> Result<[u8; 6]> {
    let mac = trilith_types::names::MacAddr::try_from(text.to_owned());
    Ok(mac.context("the NIC has a malformed MAC address")?.0)
}

#[cfg(test)]
mod tests;
