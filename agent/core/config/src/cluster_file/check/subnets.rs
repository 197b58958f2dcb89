//! Checks the subnets of a core network with their gateways: the common one, those of racks, and those of single nodes.

use std::net::IpAddr;

use ipnet::IpNet;

use super::networks::{Core, CoreSubnet, Users, check_subnet, is_host, misfit, unusable};
use super::{Check, given_or, routes};
use crate::cluster_file::given::{Given, Table};
use crate::cluster_file::known_requests::ROUTES;
use crate::cluster_file::merge::MergedNode;
use crate::cluster_file::problem::error;
use crate::cluster_file::raw::RawFamily;
use crate::cluster_file::spots::Spot;
use crate::cluster_file::{Config, NetworkName, Node, Subnet};

const SUBNET: &str = "write `subnet: 10.0.0.0/24` (or an IPv6 one below ipv6)";

/// One address family of a network.
pub(super) struct Family<'a> {
    pub(super) check: Check<'a>,
    pub(super) name: NetworkName,
    pub(super) v4: bool,
    pub(super) nodes: &'a [MergedNode],
}

/// A place in the file that can have a subnet and a gateway.
struct Entry {
    users: Users,
    subnet: Given<IpNet>,
    gateway: Given<IpAddr>,
}

impl Entry {
    fn new<S, A>(users: Users, subnet: &Given<S>, gateway: &Given<A>) -> Self
    where
        S: Copy + Into<IpNet>,
        A: Copy + Into<IpAddr>,
    {
        Self {
            users,
            subnet: subnet.clone().map(Into::into),
            gateway: gateway.clone().map(Into::into),
        }
    }
}

impl Family<'_> {
    /// All subnets of the family.
    pub(super) fn subnets<S, A>(&self, raw: &Given<RawFamily<S, A>>) -> Vec<CoreSubnet>
    where
        S: Copy + Into<IpNet>,
        A: Copy + Into<IpAddr>,
    {
        let Some((raw, parent)) = raw.at() else { return Vec::new() };
        let mut entries = vec![Entry::new(Users::Others, &raw.subnet, &raw.gateway)];
        for (label, rack) in raw.racks.get().into_iter().flat_map(Table::entries) {
            let Some((rack, spot)) = rack.at() else { continue };
            self.check.need(&rack.subnet, spot, "subnet", SUBNET);
            entries.push(Entry::new(Users::Rack(label.clone()), &rack.subnet, &rack.gateway));
        }
        for node in self.nodes {
            let own = node.own(self.name, self.v4);
            entries
                .extend(own.map(|it| Entry::new(Users::Node(node.spot), &it.subnet, &it.gateway)));
        }
        if entries.iter().all(|entry| entry.subnet.is_absent()) {
            self.check.need(&raw.subnet, parent, "subnet", SUBNET);
            return Vec::new();
        }
        let on_link = given_or(&raw.on_link, false);
        let mut subnets = self.distinct(&entries, on_link);
        if let Some((address, spot)) = raw.floating.at() {
            self.place_floating(&mut subnets, (*address).into(), spot);
        }
        for subnet in &mut subnets {
            subnet.offset = raw.offset.get().copied();
        }
        routes::add(self.check, &raw.routes, &mut subnets, on_link);
        subnets
    }

    /// Checks the entries, and joins equal ones.
    fn distinct(&self, entries: &[Entry], on_link: bool) -> Vec<CoreSubnet> {
        let mut nets = entries.iter().filter_map(|entry| entry.subnet.get());
        let is_routed = nets.next().is_some_and(|first| nets.any(|other| other != first));
        let key = |it: &CoreSubnet| (it.net, it.gateway.map(|(address, _)| address));
        let mut subnets: Vec<CoreSubnet> = Vec::new();
        for subnet in entries.iter().filter_map(|entry| self.one(entry, is_routed, on_link)) {
            match subnets.iter_mut().find(|known| key(known) == key(&subnet)) {
                Some(known) => known.users.extend(subnet.users),
                None => subnets.push(subnet),
            }
        }
        subnets
    }

    fn one(&self, entry: &Entry, is_routed: bool, on_link: bool) -> Option<CoreSubnet> {
        let Self { check, name, .. } = *self;
        if let Some((_, spot)) = entry.gateway.at().filter(|_| entry.subnet.is_absent()) {
            let help = "write `subnet` beside it, or remove it";
            check.tell(error(spot, "this gateway has no subnet").on_key().help(help));
        }
        let (net, spot) = entry.subnet.at()?;
        let (refused, net) = (!check_subnet(check, *net, spot, &entry.users), net.trunc());
        if is_routed && !refused && entry.gateway.is_absent() {
            let reason = format!("the nodes in {net} cannot reach the other subnets of {name}");
            check.tell(
                error(spot, reason).help("write the router's address as `gateway` beside it"),
            );
        }
        let has_use = is_routed || name == NetworkName::Upstream || entry.users != Users::Others;
        let gateway = entry.gateway.at().filter(|_| !refused).and_then(|(address, spot)| {
            if !has_use {
                let reason =
                    format!("{name} cannot have a gateway: the default route uses upstream");
                check.tell(error(spot, reason).on_key().help(ROUTES));
            }
            (has_use && is_router(check, net, *address, spot, on_link)).then_some((*address, spot))
        });
        let (users, routes) = (vec![entry.users.clone()], Vec::new());
        Some(CoreSubnet {
            net,
            spot,
            refused,
            gateway,
            floating: None,
            offset: None,
            routes,
            users,
        })
    }

    /// Gives the floating address to the subnet that contains it.
    fn place_floating(&self, subnets: &mut [CoreSubnet], address: IpAddr, spot: Spot) {
        let index = subnets.iter().position(|it| it.net.contains(&address)).unwrap_or_default();
        if let Some(subnet) = subnets.get_mut(index).filter(|subnet| !subnet.refused) {
            subnet.floating =
                is_host(self.check, subnet.net, address, spot).then_some((address, spot));
        }
    }
}

/// Checks that the nodes in a subnet can use a router with this address, and reports if not.
pub(super) fn is_router(
    check: Check<'_>,
    net: IpNet,
    address: IpAddr,
    spot: Spot,
    on_link: bool,
) -> bool {
    let mut help = "write the router's address".to_owned();
    let reason = if !Subnet::is_outside(net, address) {
        misfit(net, address).filter(|_| net.contains(&address))
    } else if on_link {
        // Some providers give their routers an address in 169.254.0.0/16.
        let is_link_local = matches!(address, IpAddr::V4(v4) if v4.is_link_local());
        unusable(address).filter(|_| !is_link_local).map(|what| format!("{address} is {what}"))
    } else {
        let family = if address.is_ipv4() { "ipv4" } else { "ipv6" };
        help = format!(
            "{help} in the subnet; if it is on the link with this address, as with rented \
             servers, write `on_link: true` below `{family}` of the network"
        );
        misfit(net, address)
    };
    let Some(reason) = reason else { return true };
    check.tell(error(spot, reason).help(help));
    false
}

/// Compares the networks that have several subnets with their nodes.
pub(super) fn compare(check: Check<'_>, cores: &[Core], config: &Config) {
    for core in cores.iter().filter(|core| core.valid().is_routed()) {
        for subnet in &core.subnets {
            let Some((address, spot)) = subnet.floating else { continue };
            let is_elsewhere = |node: &&Node| {
                let mut own = node.network(core.name).into_iter().flat_map(|it| &it.addresses);
                !own.any(|it| it.address.contains(&address))
            };
            if let Some(Node { name, .. }) = config.full_coordinators().find(is_elsewhere) {
                let reason = format!(
                    "coordinator {name} is not in {}, so it cannot hold {address}",
                    subnet.net
                );
                let help =
                    "remove `floating`, or put all coordinators into one subnet of this network";
                check.tell(error(spot, reason).help(help));
            }
        }
        if let Some(node) = config.nodes.values().find(|it| has_unclear_source(it, core.name)) {
            let reason = format!(
                "{} is routed over IPv6 and shares its link on {}, so packets could leave with the \
                 address of the other network",
                core.name, node.name
            );
            let help = "give each network a VLAN or NIC of its own, or use `same_as`";
            check.tell(error(core.spot, reason).help(help));
        }
    }
}

/// Whether a network with only IPv6 has the same link as another one. The kernel chooses among the IPv6 addresses of a
/// link by their likeness to the destination, and not by the gateway (RFC 6724, 5).
fn has_unclear_source(node: &Node, name: NetworkName) -> bool {
    node.network(name).is_some_and(|own| {
        own.addresses.iter().all(|it| it.address.addr().is_ipv6())
            && node.networks.iter().any(|other| other.name != name && other.link == own.link)
    })
}
