//! Finds netboot servers over IPv6. The kernel takes an address from router advertisements (RFC 4862), so `DHCPv6` is only
//! asked for the URL, and there is no lease (RFC 8415, 18.2.6).

use std::net::{Ipv6Addr, SocketAddrV6};
use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::net::UdpSocket;
use tokio::time::{Instant, timeout_at};
use trilith_lifecycle::netboot::VENDOR_CLASS;

use crate::http::Source;
use crate::links::Nic;
use crate::{lease, say};

/// All servers and relays on a link.
const SERVERS: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 1, 2);
/// How long answers are collected.
const PATIENCE: Duration = Duration::from_secs(2);

/// Types of messages.
const REPLY: u8 = 7;
const INFORMATION_REQUEST: u8 = 11;

/// Options. The last is from RFC 5970.
const REQUESTED: u16 = 6;
const ELAPSED_TIME: u16 = 8;
const USER_CLASS: u16 = 15;
const BOOT_URL: u16 = 59;

/// The servers with IPv6 addresses, of those on the kernel's command line and those named on the link. None while the NIC
/// has no address.
pub(crate) async fn servers(nic: &Nic, named: &[&str]) -> Result<Vec<Source>> {
    let table = std::fs::read_to_string("/proc/net/if_inet6").unwrap_or_default();
    let Some(own) = address(&table, nic.index) else { return Ok(Vec::new()) };
    let mut urls: Vec<String> = named.iter().map(|&url| url.to_owned()).collect();
    let socket =
        UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 546)).await.context("no socket for DHCPv6")?;
    let [_, number @ ..] = lease::number(nic).to_be_bytes();
    socket.send_to(&request(number)?, SocketAddrV6::new(SERVERS, 547, 0, nic.index)).await?;
    let (until, mut bytes) = (Instant::now() + PATIENCE, [0; 2048]);
    while let Ok(received) = timeout_at(until, socket.recv(&mut bytes)).await {
        urls.extend(url(&bytes[..received?], number).filter(|url| !urls.contains(url)));
    }
    let sources: Vec<_> =
        urls.iter().filter_map(|url| Source::new(url)).filter(Source::is_ipv6).collect();
    if !sources.is_empty() {
        say(&format!("{} ({}) has {own}, servers: {}", nic.name, nic.mac, urls.join(" ")));
    }
    Ok(sources)
}

/// An address of a NIC that is not link-local, from the text of `/proc/net/if_inet6`.
fn address(table: &str, index: u32) -> Option<Ipv6Addr> {
    table.lines().find_map(|line| {
        let mut numbers = line.split_whitespace().map(|it| u128::from_str_radix(it, 16).ok());
        let address = Ipv6Addr::from(numbers.next()??);
        (numbers.next()?? == u128::from(index) && !address.is_unicast_link_local())
            .then_some(address)
    })
}

fn request(number: [u8; 3]) -> Result<Vec<u8>> {
    let sized =
        |data: &[u8]| anyhow::Ok([&u16::try_from(data.len())?.to_be_bytes()[..], data].concat());
    let class = sized(VENDOR_CLASS.as_bytes())?;
    let mut message = [&[INFORMATION_REQUEST][..], &number].concat();
    for (code, data) in
        [(REQUESTED, &BOOT_URL.to_be_bytes()[..]), (ELAPSED_TIME, &[0, 0]), (USER_CLASS, &class)]
    {
        message.extend(code.to_be_bytes());
        message.extend(sized(data)?);
    }
    Ok(message)
}

/// The URL in the reply to the request with this number.
fn url(message: &[u8], number: [u8; 3]) -> Option<String> {
    let mut options = message.strip_prefix(&[REPLY])?.strip_prefix(&number)?;
    loop {
        let (code, rest) = options.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let (data, rest) = rest.split_at_checked(u16::from_be_bytes(*length).into())?;
        if u16::from_be_bytes(*code) == BOOT_URL {
            return String::from_utf8(data.to_vec()).ok();
        }
        options = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_reply_to_the_own_request_has_a_url() {
        let reply = b"\x07abc\0\x02\0\x01x\0\x3b\0\x04http";
        assert_eq!(url(reply, *b"abc").as_deref(), Some("http"));
        assert_eq!(url(reply, *b"abd"), None);
        assert!((0..reply.len()).all(|end| url(&reply[..end], *b"abc").is_none()));
    }
}
