//! DHCP for IPv4 (RFC 2131). A port always gets its recorded address, so a release or a decline changes nothing.

use std::net::Ipv4Addr;

use ipnet::{IpNet, Ipv4Net};
use smoltcp::wire::{DhcpFlags, DhcpMessageType, DhcpOption, DhcpPacket, DhcpRepr};
use trilith_node::vm_networks::answers::{METADATA, Port, Tenant};

use super::{DNS_SERVERS, LEASE, ipv4};

/// Options by number (RFC 2132, RFC 3442).
const MASK: u8 = 1;
const ROUTER: u8 = 3;
const DNS: u8 = 6;
const HOST_NAME: u8 = 12;
const DOMAIN_NAME: u8 = 15;
const MTU: u8 = 26;
const NTP: u8 = 42;
const LEASE_TIME: u8 = 51;
const CLIENT_ID: u8 = 61;
const ROUTES: u8 = 121;

/// The size of an IP packet that every client accepts.
const SMALLEST_LIMIT: u16 = 576;
/// The size of the DHCP header, which the options follow.
const HEADER: usize = 240;
/// The bytes of a packet without the options that are listed here: the IP, UDP and DHCP headers, the message type, the
/// server identifier and the end mark.
const OVERHEAD: usize = 20 + 8 + HEADER + 3 + 6 + 1;
/// The size of a BOOTP message. Some clients ignore shorter messages (RFC 1542, 2.1).
const SMALLEST_MESSAGE: usize = 300;
/// The longest client identifier that is returned (RFC 6842). With it, the other options still fit in the smallest limit.
const LONGEST_ID: usize = 64;

type Options = Vec<(u8, Vec<u8>)>;

/// A DHCP message with its IP addresses.
#[derive(Debug)]
pub(super) struct Reply {
    pub(super) from: Ipv4Addr,
    pub(super) to: Ipv4Addr,
    pub(super) message: Vec<u8>,
}

/// The IPv4 address of a port.
#[derive(Debug, Clone, Copy)]
struct Own {
    address: Ipv4Net,
    gateway: Option<Ipv4Addr>,
    is_default: bool,
}

impl Own {
    fn of(port: &Port) -> Option<Self> {
        port.addresses.iter().find_map(|it| {
            let IpNet::V4(address) = it.address else { return None };
            Some(Self { address, gateway: it.gateway.and_then(ipv4), is_default: it.is_default })
        })
    }

    fn server(self) -> Ipv4Addr {
        self.gateway.unwrap_or(self.address.network())
    }
}

/// The answer to a DHCP message, if any.
pub(super) fn answer(port: &Port, tenant: Option<&Tenant>, message: &[u8]) -> Option<Reply> {
    let own = Own::of(port)?;
    let packet = DhcpPacket::new_checked(message).ok()?;
    let plain = without_client_id(message)?;
    let plain = DhcpPacket::new_checked(plain.as_slice()).ok()?;
    let request = DhcpRepr::parse(&plain).ok()?;
    if request.client_hardware_address.0 != port.mac.0 || !request.relay_agent_ip.is_unspecified() {
        return None;
    }
    let kind = kind(&request, own)?;
    let id = packet.options().find(|it| it.kind == CLIENT_ID && it.data.len() <= LONGEST_ID);
    let mut options: Options = id.map(|id| (CLIENT_ID, id.data.to_vec())).into_iter().collect();
    let mut given = Ipv4Addr::UNSPECIFIED;
    if kind != DhcpMessageType::Nak {
        if request.message_type != DhcpMessageType::Inform {
            given = own.address.addr();
            options.push((LEASE_TIME, LEASE.to_be_bytes().into()));
        }
        options.extend(settings(port, own));
        let room = room(port, &request, &options);
        options.extend(tenant.and_then(|tenant| routes(tenant, own, room)));
    }
    let message = emit(&request, kind, own.server(), given, &options)?;
    Some(Reply { from: own.server(), to: destination(&packet, kind, given), message })
}

/// A message for smoltcp, which refuses a client identifier of 7 bytes unless it is an Ethernet address. The identifier is
/// opaque (RFC 2132, 9.14).
fn without_client_id(message: &[u8]) -> Option<Vec<u8>> {
    let mut plain = message.get(..HEADER)?.to_vec();
    let packet = DhcpPacket::new_unchecked(message);
    for option in packet.options().filter(|it| it.kind != CLIENT_ID) {
        plain.extend([option.kind, u8::try_from(option.data.len()).ok()?]);
        plain.extend_from_slice(option.data);
    }
    Some(plain)
}

/// The type of the answer (RFC 2131, 4.3).
fn kind(request: &DhcpRepr<'_>, own: Own) -> Option<DhcpMessageType> {
    let is_for_us = request.server_identifier.is_none_or(|server| server == own.server());
    let is_own = request.requested_ip.unwrap_or(request.client_ip) == own.address.addr();
    match request.message_type {
        DhcpMessageType::Discover => Some(DhcpMessageType::Offer),
        DhcpMessageType::Request if is_for_us && is_own => Some(DhcpMessageType::Ack),
        DhcpMessageType::Request if is_for_us => Some(DhcpMessageType::Nak),
        DhcpMessageType::Inform => Some(DhcpMessageType::Ack),
        _ => None,
    }
}

/// The IP address to which the answer is sent (RFC 2131, 4.1).
fn destination(request: &DhcpPacket<&[u8]>, kind: DhcpMessageType, given: Ipv4Addr) -> Ipv4Addr {
    if kind == DhcpMessageType::Nak {
        Ipv4Addr::BROADCAST
    } else if !request.client_ip().is_unspecified() {
        request.client_ip()
    } else if request.flags().contains(DhcpFlags::BROADCAST) || given.is_unspecified() {
        Ipv4Addr::BROADCAST
    } else {
        given
    }
}

/// The options that configure the VM, except for its routes.
fn settings(port: &Port, own: Own) -> Options {
    let gateway = own.gateway.map(|gateway| gateway.octets().to_vec());
    let servers = port.dns.iter().copied().filter_map(ipv4).take(DNS_SERVERS);
    let options = [
        (MASK, Some(own.address.netmask().octets().into())),
        (ROUTER, gateway.clone().filter(|_| own.is_default)),
        (DNS, Some(servers.flat_map(|server| server.octets()).collect())),
        (MTU, u16::try_from(port.mtu).ok().map(|mtu| mtu.to_be_bytes().into())),
        (HOST_NAME, Some(port.name.to_string().into())),
        (DOMAIN_NAME, port.router.as_ref().map(|router| router.domain.clone().into())),
        (NTP, gateway.filter(|_| port.router.is_some())),
    ];
    let present = options.into_iter().filter_map(|(kind, data)| Some((kind, data?)));
    present.filter(|(_, data)| !data.is_empty()).collect()
}

/// The largest size of the data of one more option.
fn room(port: &Port, request: &DhcpRepr<'_>, options: &Options) -> usize {
    let mtu = u16::try_from(port.mtu).unwrap_or(u16::MAX);
    let limit = request.max_size.unwrap_or_default().min(mtu).max(SMALLEST_LIMIT);
    let used: usize = options.iter().map(|(_, data)| 2 + data.len()).sum();
    usize::from(limit).saturating_sub(OVERHEAD + used + 2).min(u8::MAX.into())
}

/// The classless static routes that fit. A client that uses them ignores the router option, so they include the default route.
fn routes(tenant: &Tenant, own: Own, room: usize) -> Option<(u8, Vec<u8>)> {
    let gateway = own.gateway?.octets();
    let mut targets = vec![IpNet::V4(METADATA.into())];
    if own.is_default {
        targets.push(IpNet::V4(Ipv4Net::default()));
    } else {
        targets.extend(tenant.subnets.iter().filter(|it| **it != IpNet::V4(own.address.trunc())));
    }
    let mut data = Vec::new();
    for target in targets {
        let IpNet::V4(target) = target else { continue };
        let (length, network) = (target.prefix_len(), target.network().octets());
        let route = [&[length][..], &network[..length.div_ceil(8).into()], &gateway].concat();
        if data.len() + route.len() > room {
            break;
        }
        data.extend(route);
    }
    (!data.is_empty()).then_some((ROUTES, data))
}

fn emit(
    request: &DhcpRepr<'_>,
    kind: DhcpMessageType,
    server: Ipv4Addr,
    given: Ipv4Addr,
    options: &Options,
) -> Option<Vec<u8>> {
    let none = Ipv4Addr::UNSPECIFIED;
    let options: Vec<_> =
        options.iter().map(|(kind, data)| DhcpOption { kind: *kind, data }).collect();
    let reply = DhcpRepr {
        message_type: kind,
        transaction_id: request.transaction_id,
        secs: 0,
        client_hardware_address: request.client_hardware_address,
        client_ip: if kind == DhcpMessageType::Ack { request.client_ip } else { none },
        your_ip: given,
        server_ip: none,
        router: None,
        subnet_mask: None,
        relay_agent_ip: none,
        broadcast: request.broadcast,
        requested_ip: None,
        client_identifier: None,
        server_identifier: Some(server),
        parameter_request_list: None,
        dns_servers: None,
        max_size: None,
        lease_duration: None,
        renew_duration: None,
        rebind_duration: None,
        additional_options: &options,
    };
    let mut bytes = vec![0; reply.buffer_len().max(SMALLEST_MESSAGE)];
    reply.emit(&mut DhcpPacket::new_unchecked(bytes.as_mut_slice())).ok()?;
    Some(bytes)
}
