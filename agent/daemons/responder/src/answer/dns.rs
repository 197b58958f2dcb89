//! DNS: answers questions about the VMs of a tenant, and decides which questions are forwarded.

mod message; // the wire format

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;
use trilith_node::vm_networks::answers::{DOMAIN, Tenant};

pub(crate) use message::{Code, Query, Transport, encode, is_failure};

use crate::data::Client;

/// Record types.
const A: u16 = 1;
const PTR: u16 = 12;
const AAAA: u16 = 28;
const IXFR: u16 = 251;
const AXFR: u16 = 252;
const ANY: u16 = 255;
/// The class of all records here.
const INTERNET: u16 = 1;

/// The type and the data of a record.
type Record = (u16, Vec<u8>);

/// The action for a message.
#[derive(Debug)]
pub(crate) enum Decision {
    /// Send this answer.
    Reply(Vec<u8>),
    /// Ask the resolvers.
    Forward(Query),
    /// Send nothing, because the message is not a query.
    Ignore,
}

/// The result of looking up a name in the data of a tenant.
enum Found {
    /// The name exists and has these records of all types.
    Records(Vec<Record>),
    /// The name is in a zone of the tenant and does not exist.
    Missing,
    /// The name is in no zone of the tenant.
    Foreign,
}

/// Decides about a message from a VM.
pub(crate) fn decide(client: Client<'_>, message: &[u8], transport: Transport) -> Decision {
    let query = match Query::parse(message, transport) {
        Ok(query) => query,
        Err(reply) => return reply.map_or(Decision::Ignore, Decision::Reply),
    };
    // Resolvers may permit zone transfers to the address of a node. That permission is not meant for its VMs.
    if query.class != INTERNET || matches!(query.kind, AXFR | IXFR) {
        return Decision::Reply(query.reply(Code::Refused, &[]));
    }
    match find(client, &query.name, query.kind) {
        Found::Records(mut records) => {
            records.retain(|(kind, _)| query.kind == *kind || query.kind == ANY);
            Decision::Reply(query.reply(Code::NoError, &records))
        }
        Found::Missing => Decision::Reply(query.reply(Code::NoSuchName, &[])),
        Found::Foreign => Decision::Forward(query),
    }
}

fn find(client: Client<'_>, name: &str, kind: u16) -> Found {
    let names = &client.tenant.names;
    // A short name such as `dev` can also be a top-level domain, whose other records a validating resolver needs.
    let is_address = matches!(kind, A | AAAA);
    let in_domain =
        || names.get(&format!("{name}.{}", client.router.domain)).filter(|_| is_address);
    if let Some(addresses) = names.get(name).or_else(in_domain) {
        return Found::Records(addresses.iter().map(address_record).collect());
    }
    if let Some(prefix) = reverse_prefix(name) {
        return find_reverse(client.tenant, prefix);
    }
    let zones = &client.tenant.zones;
    let is_parent = || names.keys().any(|full| is_below(full, name));
    let is_own = zones.iter().any(|zone| is_below(name, zone));
    // These domains exist, because NXDOMAIN would also deny all names below them (RFC 8020).
    if name == DOMAIN || zones.contains(name) || (is_own && is_parent()) {
        return Found::Records(Vec::new());
    }
    if is_own { Found::Missing } else { Found::Foreign }
}

fn is_below(name: &str, domain: &str) -> bool {
    name.strip_suffix(domain).is_some_and(|start| start.ends_with('.'))
}

fn address_record(address: &IpAddr) -> Record {
    match address {
        IpAddr::V4(address) => (A, address.octets().into()),
        IpAddr::V6(address) => (AAAA, address.octets().into()),
    }
}

fn find_reverse(tenant: &Tenant, prefix: IpNet) -> Found {
    let is_address = prefix.prefix_len() == prefix.max_prefix_len();
    let owners = tenant.names.iter().filter(|(_, all)| is_address && all.contains(&prefix.addr()));
    let records: Vec<_> = owners.filter_map(|(name, _)| Some((PTR, encode(name)?))).collect();
    if !records.is_empty() {
        Found::Records(records)
    } else if !tenant.subnets.iter().any(|subnet| subnet.contains(&prefix)) {
        Found::Foreign
    } else if is_address {
        Found::Missing
    } else {
        Found::Records(Vec::new())
    }
}

/// The addresses for which a reverse name stands, such as 10.1.0.0/16 for `1.10.in-addr.arpa`.
fn reverse_prefix(name: &str) -> Option<IpNet> {
    if let Some(labels) = name.strip_suffix(".in-addr.arpa") {
        let (bits, length) = reverse_bits(labels, 10, 8)?;
        IpNet::new(Ipv4Addr::from_bits(u32::try_from(bits >> 96).ok()?).into(), length).ok()
    } else {
        let (bits, length) = reverse_bits(name.strip_suffix(".ip6.arpa")?, 16, 4)?;
        IpNet::new(Ipv6Addr::from_bits(bits).into(), length).ok()
    }
}

/// The bits of labels with `width` bits each, from the highest bit on, and their number.
fn reverse_bits(labels: &str, radix: u32, width: u8) -> Option<(u128, u8)> {
    labels.rsplit('.').try_fold((0, 0), |(bits, length), label| {
        let value = u128::from_str_radix(label, radix).ok().filter(|it| it >> width == 0)?;
        Some((bits | value << 128_u8.checked_sub(length + width)?, length + width))
    })
}
