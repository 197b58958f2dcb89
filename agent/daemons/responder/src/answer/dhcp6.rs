//! DHCP for IPv6 (RFC 8415). The first address association of a request gets the recorded address of the port.

use std::net::Ipv6Addr;

use trilith_node::vm_networks::answers::Port;

use super::{LEASE, dns, ipv6, ipv6_dns_servers, length_field};

/// Message types.
const SOLICIT: u8 = 1;
const ADVERTISE: u8 = 2;
const REQUEST: u8 = 3;
const CONFIRM: u8 = 4;
const RENEW: u8 = 5;
const REBIND: u8 = 6;
const REPLY: u8 = 7;
const RELEASE: u8 = 8;
const DECLINE: u8 = 9;
const INFORMATION_REQUEST: u8 = 11;

/// Options by number (also RFC 3646, RFC 4075, RFC 5908).
const CLIENT_ID: u16 = 1;
const SERVER_ID: u16 = 2;
const IA_NA: u16 = 3;
const ADDRESS: u16 = 5;
const PREFERENCE: u16 = 7;
const STATUS: u16 = 13;
const RAPID_COMMIT: u16 = 14;
const DNS: u16 = 23;
const SEARCH_LIST: u16 = 24;
const IA_PD: u16 = 25;
const SNTP: u16 = 31;
const NTP: u16 = 56;
const NTP_ADDRESS: u16 = 1;

/// Status codes.
const SUCCESS: u16 = 0;
const NO_ADDRESSES: u16 = 2;
const NOT_ON_LINK: u16 = 4;
const NO_PREFIXES: u16 = 6;

/// The start of a DUID that consists of an Ethernet address.
const DUID_LL: [u8; 4] = [0, 3, 0, 1];
/// The longest DUID in bytes.
const LONGEST_ID: usize = 130;
/// The largest number of associations of each kind, and of withdrawn addresses, in an answer. It keeps the answer below the
/// smallest MTU.
const MOST: usize = 4;

/// The options of a message or of an association.
#[derive(Debug)]
pub(super) struct Options<'a>(Vec<(u16, &'a [u8])>);

impl<'a> Options<'a> {
    pub(super) fn parse(mut bytes: &'a [u8]) -> Option<Self> {
        let mut options = Vec::new();
        while !bytes.is_empty() {
            let (code, rest) = bytes.split_first_chunk()?;
            let (length, rest) = rest.split_first_chunk()?;
            let (data, rest) = rest.split_at_checked(u16::from_be_bytes(*length).into())?;
            options.push((u16::from_be_bytes(*code), data));
            bytes = rest;
        }
        Some(Self(options))
    }

    fn all(&self, code: u16) -> impl Iterator<Item = &'a [u8]> {
        self.0.iter().filter(move |option| option.0 == code).map(|option| option.1)
    }

    pub(super) fn first(&self, code: u16) -> Option<&'a [u8]> {
        self.all(code).next()
    }
}

/// The answer to a DHCP message, if any. The server's DUID consists of `mac`, so it is the same on every node.
pub(super) fn answer(port: &Port, mac: [u8; 6], message: &[u8]) -> Option<Vec<u8>> {
    let own = port.addresses.iter().find_map(|it| ipv6(it.address.addr()))?;
    let (&[kind, transaction @ ..], options) = message.split_first_chunk::<4>()?;
    let (options, duid) = (Options::parse(options)?, [&DUID_LL[..], &mac].concat());
    if !is_valid(kind, &options, &duid) {
        return None;
    }
    let lease = || Some([associations(kind, &options, own)?, settings(port)].concat());
    let (kind, body) = match kind {
        SOLICIT if options.first(RAPID_COMMIT).is_some() => {
            (REPLY, [option(RAPID_COMMIT, &[]), lease()?].concat())
        }
        // With the highest preference, the client does not wait for other servers.
        SOLICIT => (ADVERTISE, [option(PREFERENCE, &[u8::MAX]), lease()?].concat()),
        REQUEST | RENEW | REBIND => (REPLY, lease()?),
        CONFIRM => (REPLY, confirmation(&options, own)?),
        RELEASE | DECLINE => (REPLY, status(SUCCESS)),
        INFORMATION_REQUEST => (REPLY, settings(port)),
        _ => return None,
    };
    let client = options.first(CLIENT_ID).map_or_default(|id| option(CLIENT_ID, id));
    Some([&[kind][..], &transaction, &client, &option(SERVER_ID, &duid), &body].concat())
}

/// Whether a message has the identifiers that its type requires (RFC 8415, 16).
fn is_valid(kind: u8, options: &Options<'_>, duid: &[u8]) -> bool {
    let (client, server) = (options.first(CLIENT_ID), options.first(SERVER_ID));
    let is_complete = match kind {
        SOLICIT | CONFIRM | REBIND => client.is_some() && server.is_none(),
        INFORMATION_REQUEST => server.is_none_or(|id| id == duid),
        _ => client.is_some() && server == Some(duid),
    };
    is_complete && client.is_none_or(|id| id.len() <= LONGEST_ID)
}

/// The answers to the associations of a request. Further addresses and delegated prefixes are refused.
fn associations(kind: u8, options: &Options<'_>, own: Ipv6Addr) -> Option<Vec<u8>> {
    let mut all = Vec::new();
    if let Some(first) = options.first(IA_NA) {
        let timers = [(LEASE / 2).to_be_bytes(), (LEASE / 5 * 4).to_be_bytes()];
        let mut data = [first.get(..4)?, timers.as_flattened(), &address(own, LEASE)].concat();
        if matches!(kind, RENEW | REBIND) {
            // The lifetime 0 withdraws an address that the port no longer has.
            let others = addresses(first)?.into_iter().filter(|it| *it != own);
            data.extend(others.take(MOST).flat_map(|other| address(other, 0)));
        }
        all.extend(option(IA_NA, &data));
    }
    for (code, granted, reason) in [(IA_NA, 1, NO_ADDRESSES), (IA_PD, 0, NO_PREFIXES)] {
        for refused in options.all(code).take(MOST).skip(granted) {
            all.extend(option(code, &[refused.get(..4)?, &[0; 8], &status(reason)].concat()));
        }
    }
    Some(all)
}

/// The status for a client that asks whether its addresses are still correct. Any other than the recorded address is reported as
/// not on the link, so that the client asks for a new one.
fn confirmation(options: &Options<'_>, own: Ipv6Addr) -> Option<Vec<u8>> {
    let used = options.all(IA_NA).map(addresses).collect::<Option<Vec<_>>>()?.concat();
    let code = if used.iter().all(|it| *it == own) { SUCCESS } else { NOT_ON_LINK };
    (!used.is_empty()).then(|| status(code))
}

/// The addresses in an association, which follow its ID and two timers.
fn addresses(association: &[u8]) -> Option<Vec<Ipv6Addr>> {
    let options = Options::parse(association.get(12..)?)?;
    options.all(ADDRESS).map(|data| data.first_chunk::<16>().map(|it| (*it).into())).collect()
}

/// The options for DNS and NTP.
fn settings(port: &Port) -> Vec<u8> {
    let servers = ipv6_dns_servers(port);
    let mut all = if servers.is_empty() { Vec::new() } else { option(DNS, &servers) };
    let Some(router) = &port.router else { return all };
    if let Some(domain) = dns::encode(&router.domain) {
        all.extend(option(SEARCH_LIST, &domain));
    }
    if let Some(gateway) = port.addresses.iter().find_map(|it| ipv6(it.gateway?)) {
        all.extend(option(NTP, &option(NTP_ADDRESS, &gateway.octets())));
        // Many clients support only this older option.
        all.extend(option(SNTP, &gateway.octets()));
    }
    all
}

fn address(address: Ipv6Addr, lifetime: u32) -> Vec<u8> {
    let lifetime = lifetime.to_be_bytes();
    option(ADDRESS, &[&address.octets()[..], &lifetime, &lifetime].concat())
}

fn status(code: u16) -> Vec<u8> {
    option(STATUS, &code.to_be_bytes())
}

pub(super) fn option(code: u16, data: &[u8]) -> Vec<u8> {
    [&code.to_be_bytes()[..], &length_field(data.len()), data].concat()
}
