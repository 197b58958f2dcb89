//! The desired links, addresses, routes and entries of this node.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;
use trilith_config::cluster_file::Subnet;
use trilith_types::networks::{self, Exit, Tenant};

use super::answers::METADATA;
use super::kernel::{Desired, Hop, Kind, Link, Object, Route, Rule, Step, plan};
use super::names;
use super::scope::{Placed, Scope};

/// The kernel's main routing table.
const MAIN: u32 = 254;

impl<'a> Scope<'a> {
    /// The steps that bring the kernel into its desired state. The rules must be in force before.
    pub fn steps(&self) -> Vec<Step> {
        plan(&self.desired(), self.observed)
    }

    pub(super) fn desired(&self) -> Desired {
        let mut desired = Desired::default();
        for tenant in self.tenants.values() {
            self.vrf(tenant, &mut desired);
            self.exits(tenant, &mut desired);
        }
        for placed in self.networks.values() {
            self.bridge(placed, &mut desired);
        }
        for local in self.ports.values().filter(|local| local.index.is_some()) {
            let Some(Placed { bridge, mtu, .. }) = self.networks.get(&local.member.network.name)
            else {
                continue;
            };
            let link = Link { kind: Kind::Other, mtu: Some(*mtu), master: Some(bridge.clone()) };
            desired.links.insert(local.name.clone(), link);
            for tagged in &local.tagged {
                let kind = Kind::Vlan(local.name.clone(), tagged.id);
                let master = Some(names::lan(tagged.network.number));
                desired.links.insert(tagged.name.clone(), Link { kind, mtu: Some(*mtu), master });
            }
            desired.learning.extend(local.is_unfiltered().then(|| local.name.clone()));
            desired.objects.extend(if local.is_active { self.entries(local) } else { Vec::new() });
        }
        // FRR announces a prefix once it has a route, so a coordinator gets no packets before it can pass them on.
        let announced = self.settings.site.routed.iter().filter(|_| self.settings.coordinator);
        desired.objects.extend(announced.map(|prefix| route(MAIN, *prefix, Hop::Blackhole)));
        desired
    }

    fn vrf(&self, tenant: &'a Tenant, desired: &mut Desired) {
        let (name, table) = (names::vrf(tenant.number), names::table(tenant.number.into()));
        desired
            .links
            .insert(name.clone(), Link { kind: Kind::Vrf(table), mtu: None, master: None });
        desired.objects.insert(Object::Address(name, IpAddr::from(METADATA).into()));
        // Without these, a lookup would go on in the node's own table.
        for like in [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()] {
            desired.objects.insert(route(table, everything(like), Hop::Unreachable));
        }
        for (member, address) in
            self.publics(tenant).flat_map(|public| self.catalog.targets(public))
        {
            let Some(placed) = self.networks.get(&member.network.name) else { continue };
            let mark = names::mark(tenant.number, member.port.number);
            let hop = Hop::Via(placed.bridge.clone(), address);
            desired.objects.insert(route(names::table(mark), everything(address), hop));
            desired.objects.insert(rule(address, mark));
        }
    }

    /// The routes between a tenant and the upstream network. The rules decide which packets may use them.
    fn exits(&self, tenant: &'a Tenant, desired: &mut Desired) {
        let has_exit = self.managed(tenant).any(|it| it.network.exit() != Some(Exit::None));
        let Some(link) =
            self.upstream.filter(|_| has_exit || self.publics(tenant).next().is_some())
        else {
            return;
        };
        let (table, mtu) = (names::table(tenant.number.into()), self.settings.upstream_mtu);
        for own in &self.settings.upstream {
            desired.objects.insert(Object::Route(Route {
                hop: Hop::Link(link.into()),
                table,
                to: own.trunc(),
                mtu,
            }));
            desired.objects.insert(rule(own.addr(), tenant.number.into()));
        }
        for gateway in self.settings.site.gateways.iter().copied() {
            if self.settings.upstream.iter().all(|own| Subnet::is_outside(*own, gateway)) {
                desired.objects.insert(route(table, gateway.into(), Hop::Link(link.into())));
            }
            let hop = Hop::Via(link.into(), gateway);
            desired.objects.insert(Object::Route(Route {
                hop,
                table,
                to: everything(gateway),
                mtu,
            }));
        }
    }

    fn bridge(&self, placed: &Placed<'a>, desired: &mut Desired) {
        let Placed { network, bridge, trunk, mtu } = placed;
        let link =
            |kind, master: Option<&String>| Link { kind, mtu: Some(*mtu), master: master.cloned() };
        match (&network.kind, trunk) {
            (networks::Kind::Managed { vni, .. }, _) => {
                let vrf = names::vrf(self.catalog.records.zone(network));
                desired.links.insert(
                    bridge.clone(),
                    link(Kind::Bridge(Some(names::gateway(*vni))), Some(&vrf)),
                );
                let tunnel = link(Kind::Tunnel(*vni, self.tunnel_end()), Some(bridge));
                desired.links.insert(names::tunnel(network.number), tunnel);
                let gateways = network
                    .subnets
                    .iter()
                    .filter_map(|it| IpNet::new(it.gateway?, it.net.prefix_len()).ok());
                desired
                    .objects
                    .extend(gateways.map(|address| Object::Address(bridge.clone(), address)));
            }
            (networks::Kind::Bridged { vlan: Some(id), .. }, Some(trunk)) => {
                desired.links.insert(bridge.clone(), link(Kind::Bridge(None), None));
                desired.links.insert(
                    names::vlan(network.number),
                    link(Kind::Vlan((*trunk).into(), *id), Some(bridge)),
                );
            }
            // The agent has created the bridge.
            (networks::Kind::Bridged { .. }, _) => {}
        }
    }
}

fn route(table: u32, to: IpNet, hop: Hop) -> Object {
    Object::Route(Route { hop, table, to, mtu: None })
}

fn rule(like: IpAddr, mark: u32) -> Object {
    Object::Rule(Rule { is_ipv6: like.is_ipv6(), mark, table: names::table(mark) })
}

/// The destination of a default route in the family of an address.
fn everything(like: IpAddr) -> IpNet {
    IpNet::new_assert(like, 0).trunc()
}
