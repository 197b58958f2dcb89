//! The tenants, networks and ports that this node has.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use ipnet::IpNet;
use trilith_types::names::{MacAddr, NetName};
use trilith_types::networks::addresses::overlap;
use trilith_types::networks::catalog::{Catalog, Member};
use trilith_types::networks::{Exit, Kind, Network, Public, Tenant};
use trilith_types::vms::hardware::Sriov;

use super::kernel::{Object, Observed};
use super::names;
use super::notices::Notice;
use super::settings::Settings;

/// The part of the records that concerns this node, at one moment.
#[derive(Debug)]
pub struct Scope<'a> {
    pub(super) settings: &'a Settings,
    pub(super) catalog: &'a Catalog,
    pub(super) observed: &'a Observed,
    /// The tenants that have a VRF here.
    pub(super) tenants: BTreeMap<&'a NetName, &'a Tenant>,
    /// The networks that have a bridge here.
    pub(super) networks: BTreeMap<&'a NetName, Placed<'a>>,
    /// The ports whose VM is here or will start here.
    pub(super) ports: BTreeMap<MacAddr, Local<'a>>,
    /// The link of the upstream network.
    pub(super) upstream: Option<&'a str>,
    /// What cannot be set up, for people.
    pub problems: Vec<String>,
}

/// A network on this node.
#[derive(Debug)]
pub(super) struct Placed<'a> {
    pub(super) network: &'a Network,
    pub(super) bridge: String,
    /// The link that carries its VLAN.
    pub(super) trunk: Option<&'a str>,
    pub(super) mtu: u32,
}

/// A port on this node.
#[derive(Debug)]
pub(super) struct Local<'a> {
    pub(super) member: Member<'a>,
    /// The name of its interface.
    pub(super) name: String,
    /// The index of its interface; `None`: it does not exist yet.
    pub(super) index: Option<u32>,
    /// Whether this node should have its entries.
    pub(super) is_active: bool,
    /// Its tagged VLANs.
    pub(super) tagged: Vec<Tagged<'a>>,
}

/// A tagged VLAN of an unfiltered port.
#[derive(Debug)]
pub(super) struct Tagged<'a> {
    /// The name of its link.
    pub(super) name: String,
    pub(super) id: u16,
    pub(super) network: &'a Network,
}

impl Local<'_> {
    pub(super) fn is_unfiltered(&self) -> bool {
        self.member.card.unfiltered.is_some() && !self.member.network.is_managed()
    }

    /// The names of its interface and of the links of its tagged VLANs.
    pub(super) fn links(&self) -> impl Iterator<Item = &String> {
        self.tagged.iter().map(|it| &it.name).chain([&self.name])
    }
}

/// What to do when a waiting port sends its first frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Arrival {
    /// The index of its interface.
    pub index: u32,
    /// Its entries, which make the other nodes send to this one.
    pub entries: Vec<Object>,
    /// The notices to send, each with the address of its node.
    pub notices: Vec<(IpAddr, Notice)>,
    /// The address of the node that has its connections.
    pub from: Option<IpAddr>,
    /// Its zone for connection tracking, which is also the mark of its connections.
    pub zone: u16,
    /// Its addresses; empty: they are unknown, so all connections of the zone are copied.
    pub addresses: Vec<IpAddr>,
    /// For each tagged VLAN, the link at the port and the link at the trunk. QEMU announces a card only without a tag.
    pub vlans: Vec<(String, String)>,
}

impl<'a> Scope<'a> {
    /// Selects the records for this node.
    pub fn new(settings: &'a Settings, catalog: &'a Catalog, observed: &'a Observed) -> Self {
        let upstream = settings.upstream.iter().find_map(|own| observed.addresses.get(&own.addr()));
        let (tenants, networks, ports) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        let upstream = upstream.map(String::as_str);
        let mut scope = Self {
            settings,
            catalog,
            observed,
            tenants,
            networks,
            ports,
            upstream,
            problems: Vec::new(),
        };
        let mut ports: Vec<Local<'a>> =
            catalog.members().filter_map(|it| scope.local(it)).collect();
        let tagged = ports.iter().flat_map(|it| &it.tagged).map(|it| &it.network.name);
        let used: BTreeSet<&NetName> =
            ports.iter().map(|it| &it.member.network.name).chain(tagged).collect();
        let records = &catalog.records;
        // Packets from outside arrive at any coordinator.
        let is_entry = |it: &Network| settings.coordinator && it.exit() == Some(Exit::Routed);
        let wanted = records
            .networks
            .values()
            .filter(|it| it.is_managed() && (used.contains(&it.name) || is_entry(it)));
        let public = records.publics.values().filter(|_| settings.coordinator).map(|it| &it.tenant);
        let tenants = wanted.map(|it| &it.tenant).chain(public);
        scope.tenants = tenants.filter_map(|name| records.tenants.get_key_value(name)).collect();
        for network in records.networks.values() {
            let is_here = if network.is_managed() {
                scope.tenants.contains_key(&network.tenant)
            } else {
                used.contains(&network.name)
            };
            match is_here.then(|| scope.place(network)) {
                Some(Ok(placed)) => drop(scope.networks.insert(&network.name, placed)),
                Some(Err(reason)) => {
                    scope.problems.push(format!("network {}: {reason}", network.name));
                }
                None => {}
            }
        }
        ports.retain(|it| scope.networks.contains_key(&it.member.network.name));
        for local in &mut ports {
            local.tagged.retain(|it| scope.networks.contains_key(&it.network.name));
        }
        scope.ports = ports.into_iter().map(|it| (it.member.port.mac, it)).collect();
        scope
    }

    fn local(&self, member: Member<'a>) -> Option<Local<'a>> {
        let (mac, observed) = (member.port.mac, self.observed);
        let name = names::port(mac);
        let index = observed.links.get(&name).map(|seen| seen.index);
        let is_placed = member.card.node == Some(self.settings.node);
        // While a VM moves, both nodes have its interface, and its record names the old one.
        let is_active = index.is_some()
            && (observed.objects.contains(&Object::Station(mac))
                || observed.heard.contains(&mac)
                || (is_placed && !observed.remote.contains_key(&mac)));
        // The interface of a card with macvtap is no port of a bridge.
        let is_bridged = member.card.sriov != Some(Sriov::Macvtap);
        (is_bridged && (is_placed || index.is_some())).then(|| Local {
            member,
            name,
            index,
            is_active,
            tagged: self.tagged(member),
        })
    }

    fn tagged(&self, member: Member<'a>) -> Vec<Tagged<'a>> {
        let catalog = self.catalog;
        let find = |id: u16| {
            let network = catalog.records.beside(member.network, id)?;
            Some(Tagged { name: names::tagged(member.port.number, id), id, network })
        };
        member.card.unfiltered.iter().flat_map(|it| &it.vlans).copied().filter_map(find).collect()
    }

    fn place(&self, network: &'a Network) -> Result<Placed<'a>, String> {
        let site = &self.settings.site;
        let mtu =
            site.mtu(network).ok_or("`vm_networks` in the cluster file no longer provides it")?;
        if let Some(subnet) =
            network.subnets.iter().find(|it| site.core.iter().any(|core| overlap(*core, it.net)))
        {
            return Err(format!("{} overlaps a core network", subnet.net));
        }
        let Kind::Bridged { trunk, vlan } = &network.kind else {
            return Ok(Placed { network, bridge: names::bridge(network.number), trunk: None, mtu });
        };
        let link = self.settings.trunks.get(trunk).and_then(|link| self.observed.find(link));
        let link = link.ok_or_else(|| format!("the link of the trunk {trunk} is missing"))?;
        let bridge = vlan.map_or_else(|| link.to_owned(), |_| names::lan(network.number));
        Ok(Placed { network, bridge, trunk: vlan.map(|_| link), mtu })
    }

    /// The ports that have an interface and wait for its first frame.
    pub fn waiting(&self) -> BTreeMap<MacAddr, Arrival> {
        let arrival = |local: &Local<'a>| {
            let Member { port, card, network } = local.member;
            let placed = card.node.filter(|id| *id != self.settings.node);
            let placed = placed.and_then(|id| Some(self.settings.nodes.get(&id)?.address));
            let from = self.observed.remote.get(&port.mac).copied().flatten().or(placed);
            let links = |it: &Tagged<'a>| (it.name.clone(), names::vlan(it.network.number));
            let arrival = Arrival {
                index: local.index.filter(|_| !local.is_active)?,
                entries: self.entries(local),
                notices: self.notices(local.member),
                from: from.filter(|_| network.is_managed() || !card.groups.is_empty()),
                zone: self.catalog.records.zone(network),
                addresses: port.addresses.clone(),
                vlans: local.tagged.iter().map(links).collect(),
            };
            Some((port.mac, arrival))
        };
        self.ports.values().filter_map(arrival).collect()
    }

    /// The entries of a port while it is active.
    pub(super) fn entries(&self, local: &Local<'a>) -> Vec<Object> {
        let Member { port, network, .. } = local.member;
        let bridge =
            self.networks.get(&network.name).filter(|_| network.is_managed()).map(|it| &it.bridge);
        let neighbours = port
            .addresses
            .iter()
            .filter_map(|it| Some(Object::Neighbour(bridge?.clone(), *it, port.mac)));
        std::iter::once(Object::Station(port.mac)).chain(neighbours).collect()
    }

    /// The address of this node's end of the tunnels.
    pub(super) fn tunnel_end(&self) -> Ipv4Addr {
        match self.settings.nodes.get(&self.settings.node).map(|own| own.address) {
            Some(IpAddr::V4(address)) => address,
            // Such a cluster has no managed networks.
            Some(IpAddr::V6(_)) | None => Ipv4Addr::UNSPECIFIED,
        }
    }

    /// The managed networks of a tenant on this node.
    pub(super) fn managed(&self, tenant: &'a Tenant) -> impl Iterator<Item = &Placed<'a>> + Clone {
        self.networks
            .values()
            .filter(move |it| it.network.is_managed() && it.network.tenant == tenant.name)
    }

    /// The subnets of a tenant's managed networks; with `exit`, only of those that have this way out.
    pub(super) fn subnets(&self, tenant: &'a Tenant, exit: Option<Exit>) -> Vec<IpNet> {
        let networks =
            self.managed(tenant).filter(|it| exit.is_none() || it.network.exit() == exit);
        let nets = networks.flat_map(|it| &it.network.subnets).map(|it| it.net);
        let site = &self.settings.site;
        // The cluster file may have changed since the records were checked.
        nets.filter(|net| match exit {
            Some(Exit::Nat) => site.nat,
            Some(Exit::Routed) => site.routed.iter().any(|prefix| prefix.contains(net)),
            Some(Exit::None) | None => true,
        })
        .collect()
    }

    /// The public addresses of a tenant that are in a routed prefix.
    pub(super) fn publics(&self, tenant: &'a Tenant) -> impl Iterator<Item = &'a Public> + use<'a> {
        let routed = &self.settings.site.routed;
        let is_routed =
            move |it: &&Public| routed.iter().any(|prefix| prefix.contains(&it.address));
        self.catalog
            .records
            .publics
            .values()
            .filter(move |it| it.tenant == tenant.name)
            .filter(is_routed)
    }

    /// Whether a port is active on this node.
    pub(super) fn is_active(&self, mac: MacAddr) -> bool {
        self.ports.get(&mac).is_some_and(|local| local.is_active)
    }

    /// Whether the bridges of this node must track connections.
    pub fn is_stateful(&self) -> bool {
        !self.tenants.is_empty() || self.ports.values().any(|it| !it.member.card.groups.is_empty())
    }
}
