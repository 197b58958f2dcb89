//! The data for the responder, and the health checks of load balancers.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;
use trilith_types::names::{MacAddr, NetName, VmId};
use trilith_types::networks::catalog::Member;
use trilith_types::networks::{Exit, Kind, Network, Subnet, Target, Tenant};

use super::answers::{self, Address, Answers, DOMAIN, Router};
use super::names;
use super::scope::{Local, Scope};

/// The health check of a load balancer for one port on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Check {
    /// The VRF and the address to connect to; `None`: nothing is sent, and [`Self::is_healthy`] holds.
    pub probe: Option<(String, SocketAddr)>,
    /// The result before the first probe. A VM that arrives keeps that of its old node.
    pub is_healthy: bool,
}

/// The card with the default route of each VM, by whether it is for IPv6.
type Defaults<'a> = BTreeMap<(&'a VmId, bool), (bool, usize)>;

impl<'a> Scope<'a> {
    /// The data for the responder. It leaves out links that do not exist yet.
    pub fn answers(&self) -> Answers {
        let mut answers = Answers {
            resolvers: self.settings.resolvers.iter().map(|it| SocketAddr::new(*it, 53)).collect(),
            ..Answers::default()
        };
        // The first card with a way out gets the default route, or else the first one with a gateway.
        let mut defaults = Defaults::new();
        for Member { port, network, .. } in self.ports.values().map(|local| local.member) {
            let rank = (network.exit() == Some(Exit::None), port.card);
            for gateway in network.subnets.iter().filter_map(|subnet| subnet.gateway) {
                let best = defaults.entry((&port.vm, gateway.is_ipv6())).or_insert(rank);
                *best = rank.min(*best);
            }
        }
        answers.ports = self
            .ports
            .values()
            .filter_map(|it| Some((it.name.clone(), self.answer(it, &defaults)?)))
            .collect();
        for tenant in self.tenants.values() {
            let vrf = names::vrf(tenant.number);
            let is_used = answers
                .ports
                .values()
                .any(|port| port.router.as_ref().is_some_and(|it| it.vrf == vrf));
            let Some(seen) = self.observed.links.get(&vrf).filter(|_| is_used) else { continue };
            answers.tenants.insert(vrf, self.without_names(tenant, seen.index));
        }
        for Member { port, card, network } in self.catalog.members().filter(|it| !it.card.deleted) {
            let Some(tenant) =
                answers.tenants.get_mut(&names::vrf(self.catalog.records.zone(network)))
            else {
                continue;
            };
            for domain in domains(network) {
                tenant
                    .names
                    .entry(format!("{}.{domain}", card.name))
                    .or_default()
                    .extend(&port.addresses);
            }
        }
        answers
    }

    fn without_names(&self, tenant: &'a Tenant, index: u32) -> answers::Tenant {
        answers::Tenant {
            index,
            names: BTreeMap::new(),
            zones: self.managed(tenant).filter_map(|it| own_zone(it.network)).collect(),
            subnets: self.subnets(tenant, None).into_iter().collect(),
        }
    }

    fn answer(&self, local: &Local<'a>, defaults: &Defaults<'a>) -> Option<answers::Port> {
        let Member { port, card, network } = local.member;
        let address = |own: &IpAddr| {
            let Subnet { net, gateway } = *network.subnet_of(*own)?;
            let is_default = defaults
                .get(&(&port.vm, own.is_ipv6()))
                .is_some_and(|(_, card)| *card == port.card);
            Some(Address { address: IpNet::new(*own, net.prefix_len()).ok()?, gateway, is_default })
        };
        let (dns, router) = match network.kind {
            Kind::Managed { vni, .. } => {
                let (vrf, domain) =
                    (names::vrf(self.catalog.records.zone(network)), domains(network).next()?);
                let gateways = network.subnets.iter().filter_map(|subnet| subnet.gateway).collect();
                (gateways, Some(Router { mac: names::gateway(vni), vrf, domain }))
            }
            Kind::Bridged { .. } if network.dns.is_empty() => {
                (self.settings.resolvers.clone(), None)
            }
            Kind::Bridged { .. } => (network.dns.clone(), None),
        };
        Some(answers::Port {
            index: local.index.filter(|_| !port.addresses.is_empty())?,
            vm: port.vm.clone(),
            name: card.name.clone(),
            keys: card.keys.clone(),
            user_data: card.user_data,
            card: port.card,
            mac: port.mac,
            mtu: self.networks.get(&network.name)?.mtu,
            addresses: port.addresses.iter().filter_map(address).collect(),
            dns,
            router,
        })
    }

    /// The health checks of the ports that have an interface here, by load balancer and port.
    pub fn checks(&self) -> BTreeMap<(NetName, MacAddr), Check> {
        let mut checks = BTreeMap::new();
        let publics = self
            .tenants
            .values()
            .flat_map(|tenant| self.publics(tenant).map(|it| (tenant.number, it)));
        let balancers = publics.filter(|(_, it)| matches!(it.target, Target::Group(_)));
        let members = balancers.flat_map(|(zone, public)| {
            self.catalog.candidates(public).into_iter().map(move |it| (zone, public, it))
        });
        for (zone, public, (member, address)) in members {
            let Some(local) = self.ports.get(&member.port.mac).filter(|it| it.index.is_some())
            else {
                continue;
            };
            let port = public.checked_port().filter(|_| local.is_active);
            let probe = port.map(|port| (names::vrf(zone), SocketAddr::new(address, port)));
            let is_healthy =
                member.card.healthy.contains(&public.name) || (local.is_active && probe.is_none());
            checks.insert((public.name.clone(), member.port.mac), Check { probe, is_healthy });
        }
        checks
    }
}

/// The DNS domains of a managed network. DHCP announces the first one.
fn domains(network: &Network) -> impl Iterator<Item = String> {
    network.domain.iter().map(ToString::to_string).chain([format!("{}.{DOMAIN}", network.name)])
}

/// The domain in which only the VMs of a network have names; `None`: the operator has given it as a domain of the site.
fn own_zone(network: &Network) -> Option<String> {
    let zone = format!("{}.{DOMAIN}", network.name);
    network.domain.as_ref().is_none_or(|it| it.as_str() != zone).then_some(zone)
}
