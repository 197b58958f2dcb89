//! Carries out steps.

use std::io;
use std::net::IpAddr;

use ipnet::IpNet;
use nix::errno::Errno;
use nix::net::if_::if_nametoindex;
use rtnetlink::packet_core::{NLM_F_CREATE, NLM_F_EXCL, NLM_F_REPLACE};
use rtnetlink::packet_route::address::{AddressAttribute, AddressHeaderFlags, AddressMessage};
use rtnetlink::packet_route::link::{
    InfoBridge, InfoBridgePort, InfoData, InfoKind, InfoPortData, InfoPortKind, InfoVlan, InfoVrf,
    InfoVxlan, LinkAttribute, LinkFlags, LinkInfo, LinkMessage,
};
use rtnetlink::packet_route::neighbour::{
    NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage, NeighbourState,
};
use rtnetlink::packet_route::route::{
    RouteAttribute, RouteMessage, RouteMetric, RouteScope, RouteType,
};
use rtnetlink::packet_route::rule::{RuleAction, RuleAttribute, RuleMessage};
use rtnetlink::packet_route::{AddressFamily, RouteNetlinkMessage as Message};
use trilith_node::ports::VXLAN;
use trilith_node::vm_networks::kernel::{Hop, Kind, Object, Route, Rule, Step};
use trilith_node::vm_networks::names::{self, GROUP, PROTOCOL, SELECTOR};
use trilith_node::vm_networks::notices::Notice;
use trilith_types::names::MacAddr;

use super::Kernel;

/// The priority of the rules. That of the kernel's rule for VRFs is 1000.
const RULES: u32 = 900;
/// The metric of the last route in a VRF, which FRR reads as the highest distance.
const LAST: u32 = 4_278_198_272;

impl Kernel {
    /// Carries out a step. It is no error if something to remove is gone.
    pub(crate) fn apply(&mut self, step: &Step) -> io::Result<()> {
        let done = match step {
            Step::Sysctl(path, value) => std::fs::write(format!("/proc/sys/{path}"), value),
            Step::Create(name, kind) => {
                self.change(&Message::NewLink(new_link(name, kind)?), NLM_F_CREATE | NLM_F_EXCL)
            }
            Step::Delete(name) => self.change(&Message::DelLink(link(name, [])), 0),
            Step::Mtu(name, mtu) => self.set(link(name, [LinkAttribute::Mtu(*mtu)])),
            Step::Master(name, master) => {
                let master = master.as_deref().map_or(Ok(0), index)?;
                self.set(link(name, [LinkAttribute::Controller(master)]))
            }
            Step::Quiet(name, is_tunnel) => {
                let flags = vec![
                    InfoBridgePort::Learning(false),
                    InfoBridgePort::UnicastFlood(false),
                    InfoBridgePort::NeighSupress(*is_tunnel),
                ];
                let port = vec![
                    LinkInfo::PortKind(InfoPortKind::Bridge),
                    LinkInfo::PortData(InfoPortData::BridgePort(flags)),
                ];
                self.set(link(name, [LinkAttribute::LinkInfo(port)]))
            }
            Step::Up(name) => self.set_flags(name, LinkFlags::Up),
            Step::AllMulticast(name) => self.set_flags(name, LinkFlags::Allmulti),
            Step::Add(Object::Station(mac)) => self.take_over(*mac),
            // FRR would add its own entry again if it saw it deleted, so it is replaced.
            Step::Add(it @ Object::Neighbour(..)) => {
                self.change(&object(it, true)?, NLM_F_CREATE | NLM_F_REPLACE)
            }
            Step::Add(it) => self.change(&object(it, true)?, NLM_F_CREATE | NLM_F_EXCL),
            Step::Repeat(it) => self.repeat(it),
            Step::Remove(it) => object(it, false).and_then(|message| self.change(&message, 0)),
        };
        match (done, step) {
            (
                Err(error),
                Step::Remove(_) | Step::Delete(_) | Step::Repeat(_) | Step::AllMulticast(_),
            ) if is_gone(&error) => Ok(()),
            (done, _) => done,
        }
    }

    /// Adds a static forwarding entry. An entry that is replaced keeps FRR's flag `extern_learn`, and FRR would not announce
    /// it. With `NTF_USE`, the bridge first moves the entry as if it had learned it, which clears the flag.
    fn take_over(&mut self, mac: MacAddr) -> io::Result<()> {
        self.learn(&names::port(mac), mac)?;
        self.change(&Message::NewNeighbour(station(mac)?), NLM_F_CREATE | NLM_F_REPLACE)
    }

    /// Makes a bridge learn the address of a card at this link, as from a frame.
    pub(crate) fn learn(&mut self, link: &str, mac: MacAddr) -> io::Result<()> {
        let mut learned = station(mac)?;
        learned.header.ifindex = index(link)?;
        learned.header.flags |= NeighbourFlags::Use;
        self.change(&Message::NewNeighbour(learned), NLM_F_CREATE | NLM_F_REPLACE)
    }

    /// Sends the frames for a port to this node, with the same entries that FRR writes.
    pub(crate) fn redirect(&mut self, notice: &Notice, node: IpAddr) -> io::Result<()> {
        let Notice { arrived, network, addresses } = notice;
        let mut entry = neighbour(&names::tunnel(*network), node, *arrived)?;
        let header = &mut entry.header;
        (header.family, header.state) = (AddressFamily::Bridge, NeighbourState::Reachable);
        header.flags = NeighbourFlags::Own | NeighbourFlags::Controller;
        let mut entries = vec![entry];
        for address in addresses {
            let mut entry = neighbour(&names::bridge(*network), *address, *arrived)?;
            entry.header.state = NeighbourState::Noarp;
            entries.push(entry);
        }
        entries.into_iter().try_for_each(|mut entry| {
            entry.header.flags |= NeighbourFlags::ExtLearned;
            entry.attributes.retain(|it| !matches!(it, NeighbourAttribute::Protocol(_)));
            self.change(&Message::NewNeighbour(entry), NLM_F_CREATE | NLM_F_REPLACE)
        })
    }

    /// The kernel reports only changes, so the entry gets another valid state for a moment.
    fn repeat(&mut self, entry: &Object) -> io::Result<()> {
        let wanted = object(entry, true)?;
        let Message::NewNeighbour(mut other) = wanted.clone() else { return Ok(()) };
        other.header.state = NeighbourState::Reachable;
        let both = [Message::NewNeighbour(other), wanted];
        both.iter().try_for_each(|message| self.change(message, NLM_F_REPLACE))
    }

    pub(super) fn set_flags(&mut self, name: &str, flags: LinkFlags) -> io::Result<()> {
        let mut message = link(name, []);
        (message.header.flags, message.header.change_mask) = (flags, flags);
        self.set(message)
    }

    pub(super) fn set(&mut self, link: LinkMessage) -> io::Result<()> {
        self.change(&Message::NewLink(link), 0)
    }
}

fn is_gone(error: &io::Error) -> bool {
    let errno = Errno::from_raw(error.raw_os_error().unwrap_or_default());
    matches!(errno, Errno::ENOENT | Errno::ESRCH | Errno::ENODEV | Errno::EADDRNOTAVAIL)
}

pub(super) fn index(link: &str) -> io::Result<u32> {
    Ok(if_nametoindex(link)?)
}

fn family(address: IpAddr) -> AddressFamily {
    if address.is_ipv6() { AddressFamily::Inet6 } else { AddressFamily::Inet }
}

pub(super) fn link(name: &str, attributes: impl IntoIterator<Item = LinkAttribute>) -> LinkMessage {
    let mut message = LinkMessage::default();
    message.attributes =
        [LinkAttribute::IfName(name.to_owned())].into_iter().chain(attributes).collect();
    message
}

fn new_link(name: &str, kind: &Kind) -> io::Result<LinkMessage> {
    let (kind, data, more) = match kind {
        Kind::Vrf(table) => (InfoKind::Vrf, InfoData::Vrf(vec![InfoVrf::TableId(*table)]), None),
        // With snooping, multicast would depend on a querier.
        Kind::Bridge(mac) => {
            let data = InfoData::Bridge(vec![InfoBridge::MulticastSnooping(false)]);
            (InfoKind::Bridge, data, mac.map(|mac| LinkAttribute::Address(mac.0.into())))
        }
        Kind::Tunnel(vni, own) => {
            let data = vec![
                InfoVxlan::Id(*vni),
                InfoVxlan::Local(*own),
                InfoVxlan::Port(VXLAN),
                InfoVxlan::Learning(false),
            ];
            (InfoKind::Vxlan, InfoData::Vxlan(data), None)
        }
        Kind::Vlan(parent, id) => (
            InfoKind::Vlan,
            InfoData::Vlan(vec![InfoVlan::Id(*id)]),
            Some(LinkAttribute::Link(index(parent)?)),
        ),
        Kind::Other => return Err(Errno::ENODEV.into()),
    };
    let info = LinkAttribute::LinkInfo(vec![LinkInfo::Kind(kind), LinkInfo::Data(data)]);
    Ok(link(name, [LinkAttribute::Group(GROUP), info].into_iter().chain(more)))
}

/// The request to add an object, or to remove it.
fn object(object: &Object, add: bool) -> io::Result<Message> {
    Ok(match (object, add) {
        (Object::Address(link, net), true) => Message::NewAddress(address(link, *net)?),
        (Object::Address(link, net), false) => Message::DelAddress(address(link, *net)?),
        (Object::Station(mac), true) => Message::NewNeighbour(station(*mac)?),
        (Object::Station(mac), false) => Message::DelNeighbour(station(*mac)?),
        (Object::Neighbour(link, ip, mac), true) => {
            Message::NewNeighbour(neighbour(link, *ip, *mac)?)
        }
        (Object::Neighbour(link, ip, mac), false) => {
            Message::DelNeighbour(neighbour(link, *ip, *mac)?)
        }
        (Object::Route(it), true) => Message::NewRoute(route(it)?),
        (Object::Route(it), false) => Message::DelRoute(route(it)?),
        (Object::Rule(it), true) => Message::NewRule(rule(*it)),
        (Object::Rule(it), false) => Message::DelRule(rule(*it)),
    })
}

fn address(link: &str, net: IpNet) -> io::Result<AddressMessage> {
    let mut message = AddressMessage::default();
    let header = &mut message.header;
    (header.family, header.index, header.prefix_len) =
        (family(net.addr()), index(link)?, net.prefix_len());
    header.flags = AddressHeaderFlags::Nodad;
    message.attributes =
        vec![AddressAttribute::Local(net.addr()), AddressAttribute::Address(net.addr())];
    Ok(message)
}

/// A static forwarding entry, which the kernel calls `NUD_NOARP`.
fn station(mac: MacAddr) -> io::Result<NeighbourMessage> {
    let mut message = NeighbourMessage::default();
    let header = &mut message.header;
    (header.family, header.ifindex) = (AddressFamily::Bridge, index(&names::port(mac))?);
    (header.state, header.flags) = (NeighbourState::Noarp, NeighbourFlags::Controller);
    message.attributes = vec![NeighbourAttribute::LinkLayerAddress(mac.0.into())];
    Ok(message)
}

fn neighbour(link: &str, address: IpAddr, mac: MacAddr) -> io::Result<NeighbourMessage> {
    let mut message = NeighbourMessage::default();
    let header = &mut message.header;
    (header.family, header.ifindex, header.state) =
        (family(address), index(link)?, NeighbourState::Permanent);
    message.attributes = vec![
        NeighbourAttribute::Destination(match address {
            IpAddr::V4(address) => NeighbourAddress::Inet(address),
            IpAddr::V6(address) => NeighbourAddress::Inet6(address),
        }),
        NeighbourAttribute::LinkLayerAddress(mac.0.into()),
        NeighbourAttribute::Protocol(PROTOCOL.into()),
    ];
    Ok(message)
}

fn route(Route { hop, table, to, mtu }: &Route) -> io::Result<RouteMessage> {
    let (kind, more) = match hop {
        Hop::Unreachable => (RouteType::Unreachable, vec![RouteAttribute::Priority(LAST)]),
        Hop::Blackhole => (RouteType::BlackHole, Vec::new()),
        Hop::Link(link) => (RouteType::Unicast, vec![RouteAttribute::Oif(index(link)?)]),
        Hop::Via(link, via) => (
            RouteType::Unicast,
            vec![RouteAttribute::Oif(index(link)?), RouteAttribute::Gateway((*via).into())],
        ),
    };
    let mut message = RouteMessage::default();
    let header = &mut message.header;
    (header.address_family, header.destination_prefix_length) =
        (family(to.addr()), to.prefix_len());
    (header.protocol, header.kind) = (PROTOCOL.into(), kind);
    header.scope =
        if matches!(hop, Hop::Link(_)) { RouteScope::Link } else { RouteScope::Universe };
    message.attributes =
        vec![RouteAttribute::Table(*table), RouteAttribute::Destination(to.addr().into())];
    message.attributes.extend(more);
    message.attributes.extend(mtu.map(|mtu| RouteAttribute::Metrics(vec![RouteMetric::Mtu(mtu)])));
    Ok(message)
}

fn rule(Rule { is_ipv6, mark, table }: Rule) -> RuleMessage {
    let mut message = RuleMessage::default();
    message.header.family = if is_ipv6 { AddressFamily::Inet6 } else { AddressFamily::Inet };
    message.header.action = RuleAction::ToTable;
    message.attributes = vec![
        RuleAttribute::Priority(RULES),
        RuleAttribute::FwMark(mark),
        RuleAttribute::FwMask(SELECTOR),
        RuleAttribute::Table(table),
        RuleAttribute::Protocol(PROTOCOL.into()),
    ];
    message
}
