//! Reads links, addresses, routes, rules, neighbours and forwarding entries.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;
use rtnetlink::packet_route::address::{AddressAttribute, AddressMessage, AddressScope};
use rtnetlink::packet_route::link::{
    InfoBridgePort, InfoData, InfoKind, InfoPortData, InfoVlan, InfoVrf, InfoVxlan, LinkAttribute,
    LinkExtentMask, LinkFlags, LinkInfo, LinkMessage, Prop,
};
use rtnetlink::packet_route::neighbour::{
    NeighbourAddress, NeighbourAttribute, NeighbourMessage, NeighbourState,
};
use rtnetlink::packet_route::route::{
    RouteAddress, RouteAttribute, RouteMessage, RouteMetric, RouteType,
};
use rtnetlink::packet_route::rule::{RuleAttribute, RuleMessage};
use rtnetlink::packet_route::{AddressFamily, RouteNetlinkMessage as Message};
use trilith_node::network::NicSelector;
use trilith_node::vm_networks::kernel::{Hop, Kind, Link, Object, Observed, Route, Rule, Seen};
use trilith_node::vm_networks::names::{self, GROUP, PROTOCOL};
use trilith_types::names::MacAddr;

use super::Kernel;

/// The value of the first item in a list that matches a pattern.
macro_rules! find {
    ($list:expr, $pattern:pat => $value:expr) => {
        $list.iter().find_map(|item| match item {
            $pattern => Some($value),
            _ => None,
        })
    };
}

/// The names of the links by their index.
type Names = BTreeMap<u32, String>;

impl Kernel {
    /// Reads everything but the ports that have sent a frame.
    pub(crate) fn observe(&mut self) -> io::Result<Observed> {
        let mut request = LinkMessage::default();
        request.attributes.push(LinkAttribute::ExtMask(vec![LinkExtentMask::SkipStats]));
        let links: Vec<Message> = self.dump(&Message::GetLink(request))?.collect();
        let links =
            links.iter().filter_map(|message| find!([message], Message::NewLink(link) => link));
        let name = |link: &LinkMessage| find!(link.attributes, LinkAttribute::IfName(name) => name.clone());
        let names: Names =
            links.clone().filter_map(|link| Some((link.header.index, name(link)?))).collect();
        let open = links.clone().filter(|link| link.header.flags.contains(LinkFlags::Allmulti));
        let all_multicast = open.filter_map(name).collect();
        let macvtaps = links.clone().filter(|link| is_macvtap(link)).filter_map(name).collect();
        let macs = links.clone().filter_map(|link| Some((name(link)?, ethernet(link)?))).collect();
        let links = links.filter_map(|link| Some((name(link)?, seen(link, &names)))).collect();
        let mut observed = Observed { links, all_multicast, macvtaps, macs, ..Observed::default() };
        for request in requests() {
            for message in self.dump(&request)? {
                note(&message, &names, &mut observed);
            }
        }
        Ok(observed)
    }
}

/// The lists to read. Forwarding entries come last: a port that is activated meanwhile gets them first.
fn requests() -> Vec<Message> {
    let mut all = vec![Message::GetAddress(AddressMessage::default())];
    for family in [AddressFamily::Inet, AddressFamily::Inet6] {
        let (mut routes, mut rules) = (RouteMessage::default(), RuleMessage::default());
        (routes.header.address_family, routes.header.table, routes.header.protocol) =
            (family, 0, PROTOCOL.into());
        rules.header.family = family;
        all.extend([Message::GetRoute(routes), Message::GetRule(rules)]);
    }
    for family in [AddressFamily::Inet, AddressFamily::Inet6, AddressFamily::Bridge] {
        let mut neighbours = NeighbourMessage::default();
        (neighbours.header.family, neighbours.header.state) = (family, NeighbourState::None);
        all.push(Message::GetNeighbour(neighbours));
    }
    all
}

/// Adds an object to the state; `None`: it does not matter.
fn note(message: &Message, names: &Names, observed: &mut Observed) -> Option<()> {
    match message {
        Message::NewAddress(it) => address(it, names, observed)?,
        Message::NewRoute(it) => observed.objects.extend(route(it, names).map(Object::Route)),
        Message::NewRule(it) => observed.objects.extend(rule(it).map(Object::Rule)),
        Message::NewNeighbour(it) => neighbour(it, names, observed)?,
        _ => return None,
    }
    Some(())
}

fn mac(bytes: &[u8]) -> Option<MacAddr> {
    bytes.try_into().ok().map(MacAddr)
}

/// The Ethernet address of a link. That of the loopback link has only zeros.
fn ethernet(link: &LinkMessage) -> Option<MacAddr> {
    find!(link.attributes, LinkAttribute::Address(bytes) => mac(bytes))?.filter(|it| it.0 != [0; 6])
}

fn is_macvtap(link: &LinkMessage) -> bool {
    let info = find!(link.attributes, LinkAttribute::LinkInfo(info) => info);
    info.is_some_and(|info| info.contains(&LinkInfo::Kind(InfoKind::MacVtap)))
}

fn seen(message: &LinkMessage, names: &Names) -> Seen {
    let all = &message.attributes;
    let info = find!(all, LinkAttribute::LinkInfo(info) => &info[..]).unwrap_or_default();
    let is_own = all.contains(&LinkAttribute::Group(GROUP));
    let port = find!(info, LinkInfo::PortData(InfoPortData::BridgePort(port)) => port);
    let aliases = find!(all, LinkAttribute::PropList(list) => list).into_iter().flatten();
    let is_card = matches!(find!(info, LinkInfo::Kind(kind) => kind), None | Some(InfoKind::Veth));
    Seen {
        index: message.header.index,
        link: Link {
            kind: is_own.then(|| kind(all, info, names)).flatten().unwrap_or(Kind::Other),
            mtu: find!(all, LinkAttribute::Mtu(mtu) => *mtu),
            master: find!(all, LinkAttribute::Controller(index) => names.get(index).cloned())
                .flatten(),
        },
        is_own,
        is_up: message.header.flags.contains(LinkFlags::Up),
        learns: port.is_some_and(|port| port.contains(&InfoBridgePort::Learning(true))),
        aliases: aliases
            .filter_map(|it| find!([it], Prop::AltIfName(name) => name.clone()))
            .collect(),
        card: if is_card { card(all) } else { NicSelector::default() },
    }
}

fn kind(all: &[LinkAttribute], info: &[LinkInfo], names: &Names) -> Option<Kind> {
    match find!(info, LinkInfo::Data(data) => data)? {
        InfoData::Vrf(data) => find!(data, InfoVrf::TableId(table) => Kind::Vrf(*table)),
        InfoData::Vxlan(data) => Some(Kind::Tunnel(
            find!(data, InfoVxlan::Id(id) => *id)?,
            find!(data, InfoVxlan::Local(own) => *own)?,
        )),
        InfoData::Vlan(data) => {
            let parent = names.get(find!(all, LinkAttribute::Link(index) => index)?)?;
            find!(data, InfoVlan::Id(id) => Kind::Vlan(parent.clone(), *id))
        }
        InfoData::Bridge(_) => {
            let address = find!(all, LinkAttribute::Address(bytes) => mac(bytes))?;
            Some(Kind::Bridge(address.filter(|own| own.0[..3] == names::gateway(0).0[..3])))
        }
        _ => None,
    }
}

/// The properties by which the cluster file chooses a network card.
fn card(all: &[LinkAttribute]) -> NicSelector {
    let permanent = find!(all, LinkAttribute::PermAddress(bytes) => bytes);
    let name = find!(all, LinkAttribute::IfName(name) => name.as_str()).unwrap_or_default();
    let device = std::fs::canonicalize(format!("/sys/class/net/{name}/device")).unwrap_or_default();
    let last = |path: &std::path::Path| Some(path.file_name()?.to_str()?.to_owned());
    NicSelector {
        name: None,
        mac: permanent
            .or(find!(all, LinkAttribute::Address(bytes) => bytes))
            .and_then(|it| mac(it)),
        // The device of a virtio card is below its PCI device.
        pci: device.ancestors().filter_map(last).find(|name| name.contains(':')),
        driver: std::fs::read_link(device.join("driver")).ok().and_then(|path| last(&path)),
    }
}

fn address(message: &AddressMessage, names: &Names, observed: &mut Observed) -> Option<()> {
    let link = names
        .get(&message.header.index)
        .filter(|_| message.header.scope == AddressScope::Universe)?;
    let address = find!(message.attributes, AddressAttribute::Address(address) => *address)?;
    if observed.links.get(link)?.is_own {
        observed.objects.insert(Object::Address(
            link.clone(),
            IpNet::new(address, message.header.prefix_len).ok()?,
        ));
    } else {
        observed.addresses.insert(address, link.clone());
    }
    Some(())
}

fn route(message: &RouteMessage, names: &Names) -> Option<Route> {
    let (header, all) = (&message.header, &message.attributes);
    let ip = |address: &RouteAddress| match address {
        RouteAddress::Inet(address) => Some(IpAddr::from(*address)),
        RouteAddress::Inet6(address) => Some(IpAddr::from(*address)),
        _ => None,
    };
    let link = || names.get(find!(all, RouteAttribute::Oif(index) => index)?).cloned();
    let hop = match (header.kind, find!(all, RouteAttribute::Gateway(via) => via)) {
        (RouteType::Unreachable, _) => Hop::Unreachable,
        (RouteType::BlackHole, _) => Hop::Blackhole,
        (_, None) => Hop::Link(link()?),
        (_, Some(via)) => Hop::Via(link()?, ip(via)?),
    };
    let is_ipv6 = header.address_family == AddressFamily::Inet6;
    let any = if is_ipv6 { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() };
    let to = find!(all, RouteAttribute::Destination(to) => to).map_or(Some(any), ip)?;
    let metrics = find!(all, RouteAttribute::Metrics(metrics) => metrics);
    (u8::from(header.protocol) == PROTOCOL).then_some(Route {
        hop,
        table: find!(all, RouteAttribute::Table(table) => *table)?,
        to: IpNet::new(to, header.destination_prefix_length).ok()?,
        mtu: metrics.and_then(|metrics| find!(metrics, RouteMetric::Mtu(mtu) => *mtu)),
    })
}

fn rule(message: &RuleMessage) -> Option<Rule> {
    let all = &message.attributes;
    find!(all, RuleAttribute::Protocol(protocol) => u8::from(*protocol))
        .filter(|it| *it == PROTOCOL)?;
    Some(Rule {
        is_ipv6: message.header.family == AddressFamily::Inet6,
        mark: find!(all, RuleAttribute::FwMark(mark) => *mark)?,
        table: find!(all, RuleAttribute::Table(table) => *table)?,
    })
}

/// A neighbour or a forwarding entry. For a card on another node, the bridge has an entry that names the tunnel, and the
/// tunnel has one that names the node.
fn neighbour(message: &NeighbourMessage, names: &Names, observed: &mut Observed) -> Option<()> {
    let (header, all) = (&message.header, &message.attributes);
    let link = names.get(&header.ifindex)?;
    let is_own = observed.links.get(link)?.is_own;
    let is_tunnel = matches!(observed.links.get(link)?.link.kind, Kind::Tunnel(..));
    let mac = find!(all, NeighbourAttribute::LinkLayerAddress(bytes) => mac(bytes))??;
    let address =
        find!(all, NeighbourAttribute::Destination(address) => address).and_then(|it| match it {
            NeighbourAddress::Inet(address) => Some(IpAddr::from(*address)),
            NeighbourAddress::Inet6(address) => Some(IpAddr::from(*address)),
            NeighbourAddress::Other(bytes) => {
                <[u8; 4]>::try_from(&bytes[..]).ok().map(IpAddr::from)
            }
            _ => None,
        });
    match (header.family, header.state, address) {
        (AddressFamily::Bridge, _, None) if is_tunnel => {
            observed.remote.entry(mac).or_default();
        }
        // The tunnel sends broadcasts to the nodes in its entries without an address.
        (AddressFamily::Bridge, _, Some(node)) if mac.0 == [0; 6] => {
            observed.tunnel_ends.entry(link.clone()).or_default().insert(node);
        }
        // The kernel lists the entries of the bridge before those of its port.
        (AddressFamily::Bridge, _, Some(node)) => *observed.remote.get_mut(&mac)? = Some(node),
        (AddressFamily::Bridge, NeighbourState::Noarp, None) if *link == names::port(mac) => {
            observed.objects.insert(Object::Station(mac));
        }
        (_, NeighbourState::Permanent, Some(address)) if is_own => {
            observed.objects.insert(Object::Neighbour(link.clone(), address, mac));
        }
        (_, _, Some(address)) if !is_own && mac.0 != [0; 6] => {
            observed.neighbours.insert(address, mac);
        }
        _ => {}
    }
    Some(())
}
