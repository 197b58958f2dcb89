//! Explains the way of the first packet of a connection. It follows the records as the rules of the nodes do, and sends
//! nothing.

use std::collections::BTreeMap;
use std::net::IpAddr;

use trilith_node::vm_networks::answers::METADATA;
use trilith_types::names::{NetName, NodeId, NodeName, Span};
use trilith_types::networks::acl::{Action, Direction};
use trilith_types::networks::catalog::{Catalog, Member};
use trilith_types::networks::rules::{Peer, Protocol, Rule};
use trilith_types::networks::{Exit, Kind, Public, Site, Target};

use super::api::Way;
use crate::records::Refusal;

/// Everything that decides the way.
#[derive(Debug, Clone, Copy)]
pub struct World<'a> {
    /// The records.
    pub catalog: &'a Catalog,
    /// The cluster file.
    pub site: &'a Site,
    /// The names of the nodes.
    pub nodes: &'a BTreeMap<NodeId, NodeName>,
    /// The addresses of the nodes on the upstream network.
    pub upstream: &'a BTreeMap<NodeId, Vec<IpAddr>>,
}

/// A port with one of its addresses; `None`: its network records none.
type End<'a> = (Member<'a>, Option<IpAddr>);
/// The reason why a packet is dropped.
type Dropped = String;

/// Explains a connection. `from` and `to` are names of VMs or addresses.
///
/// # Errors
/// A VM has no port, or both ends are addresses outside of the cluster.
pub fn explain(world: World<'_>, from: &str, to: &str, protocol: Protocol) -> Result<Way, Refusal> {
    let mut walk = Walk { world, protocol, way: Way::default() };
    let result = match (from.parse::<IpAddr>(), to.parse::<IpAddr>()) {
        (Ok(from), Ok(to)) => walk.enter(from, to),
        (Ok(from), Err(_)) => walk.enter_to(from, &world.ports(to)?),
        (Err(_), Ok(to)) => walk.towards(&world.ports(from)?, to),
        (Err(_), Err(_)) => walk.between(&world.ports(from)?, &world.ports(to)?),
    };
    Ok(Way { dropped: result.err(), ..walk.way })
}

impl<'a> World<'a> {
    /// The ports of a VM, in the order of its cards.
    fn ports(self, vm: &str) -> Result<Vec<Member<'a>>, Refusal> {
        let mut ports: Vec<_> = self
            .catalog
            .members()
            .filter(|it| it.card.name.as_str() == vm && !it.card.deleted)
            .collect();
        ports.sort_by_key(|it| it.port.card);
        let reason =
            || format!("no VM {vm} has a port: `trilith network port list` shows all ports");
        Some(ports).filter(|it| !it.is_empty()).ok_or_else(|| Refusal::Wrong(reason()))
    }

    fn node(self, member: Member<'_>) -> Result<&'a NodeName, Dropped> {
        member
            .card
            .node
            .and_then(|id| self.nodes.get(&id))
            .ok_or_else(|| format!("{} does not run", member.card.name))
    }

    fn zone(self, member: Member<'_>) -> u16 {
        self.catalog.records.zone(member.network)
    }
}

struct Walk<'a> {
    world: World<'a>,
    protocol: Protocol,
    way: Way,
}

impl<'a> Walk<'a> {
    fn note(&mut self, step: impl Into<String>) {
        self.way.steps.push(step.into());
    }

    fn between(&mut self, from: &[Member<'a>], to: &[Member<'a>]) -> Result<(), Dropped> {
        let pairs = from.iter().flat_map(|from| to.iter().map(move |to| (*from, *to)));
        let near = pairs.filter(|(from, to)| self.world.zone(*from) == self.world.zone(*to));
        if let Some((from, to)) = near.min_by_key(|(from, to)| from.network.name != to.network.name)
        {
            let address =
                to.port.addresses.iter().copied().find(|it| from.port.address_like(*it).is_some());
            if address.is_none() && from.network.is_managed() {
                return Err("the two networks have no address family in common".into());
            }
            let source = address.and_then(|it| from.port.address_like(it));
            self.send((from, source), address)?;
            self.cross(from, to)?;
            return self.receive((to, address), source);
        }
        let outer = to.iter().find_map(|to| self.outer(*to, None));
        let reason = "the VMs share no tenant or bridged network, and the second has no routed or public address";
        self.towards(from, outer.ok_or(reason)?)
    }

    fn towards(&mut self, ports: &[Member<'a>], to: IpAddr) -> Result<(), Dropped> {
        let catalog = self.world.catalog;
        let usable = ports
            .iter()
            .filter(|it| it.port.addresses.is_empty() || it.port.address_like(to).is_some());
        let from = *usable
            .min_by_key(|it| it.network.subnet_of(to).is_none())
            .ok_or("the VM has no address of this family")?;
        let source = from.port.address_like(to);
        let is_managed = from.network.is_managed();
        if is_managed
            && (to == METADATA || from.network.subnets.iter().any(|it| it.gateway == Some(to)))
        {
            return self.service(from);
        }
        self.send((from, source), Some(to))?;
        let zone = self.world.zone(from);
        if let Some(peer) = catalog
            .members()
            .find(|it| self.world.zone(*it) == zone && it.port.addresses.contains(&to))
        {
            self.cross(from, peer)?;
            return self.receive((peer, Some(to)), source);
        }
        let Some(source) = source.filter(|_| is_managed) else {
            self.note("leaves by the trunk: your switches and routers decide the rest");
            return Ok(());
        };
        self.route(from, source, to)
    }

    /// A connection from a managed network to an address that no port of the tenant has.
    fn route(&mut self, from: Member<'a>, source: IpAddr, to: IpAddr) -> Result<(), Dropped> {
        let (catalog, site) = (self.world.catalog, self.world.site);
        if let Some(network) =
            catalog.records.managed(&from.network.tenant).find(|it| it.subnet_of(to).is_some())
        {
            return Err(format!("no port in the network {} has the address {to}", network.name));
        }
        if catalog
            .records
            .publics
            .values()
            .any(|it| it.address == to && it.tenant == from.network.tenant)
        {
            self.note(format!(
                "the VM's own node takes the connection, which gets the source address {to}"
            ));
            return self.translate(to, to);
        }
        if site.closed.iter().any(|net| net.contains(&to)) {
            return Err(format!(
                "{to} is an address of the cluster's own machines, which VMs cannot reach"
            ));
        }
        let source = self.leave(from, source)?;
        if site.routed.iter().any(|prefix| prefix.contains(&to)) {
            self.enter(source, to)
        } else {
            Ok(())
        }
    }

    /// A connection to the gateway or to the metadata service.
    fn service(&mut self, from: Member<'a>) -> Result<(), Dropped> {
        let node = self.world.node(from)?;
        let open = ["icmp", "udp:53", "udp:67", "udp:123", "tcp:53", "tcp:80"];
        if !open.contains(&self.protocol.to_string().as_str()) {
            return Err(format!(
                "{node} answers only ping, DHCP, DNS, NTP and the metadata service"
            ));
        }
        self.note(format!(
            "{node}, the node of {}, answers; security groups do not apply",
            from.card.name
        ));
        Ok(())
    }

    /// Returns the source address with which the packet leaves the cluster.
    fn leave(&mut self, from: Member<'a>, source: IpAddr) -> Result<IpAddr, Dropped> {
        let (node, name) = (self.world.node(from)?, &from.network.name);
        if !self.world.site.has_gateway(source) {
            return Err("the upstream network has no gateway for this address family".into());
        }
        let public = self
            .publics_of(from)
            .find(|it| it.service.is_none() && it.address.is_ipv4() == source.is_ipv4());
        let (how, source) = match (public, from.network.exit()) {
            (Some(public), _) => {
                (format!("with the public address {}", public.address), public.address)
            }
            (None, Some(Exit::Routed)) => ("with its own address".to_owned(), source),
            (None, Some(Exit::Nat)) if self.world.site.nat => {
                let mut own = from
                    .card
                    .node
                    .and_then(|id| self.world.upstream.get(&id))
                    .into_iter()
                    .flatten();
                let own =
                    own.find(|it| it.is_ipv4() == source.is_ipv4()).copied().unwrap_or(source);
                (
                    format!(
                        "with the node's address {own} (NAT): the connection ends when the VM moves"
                    ),
                    own,
                )
            }
            _ => {
                return Err(format!(
                    "the network {name} has no exit: `trilith network set {name} --exit nat` gives it one"
                ));
            }
        };
        self.note(format!("leaves {node} by the upstream network, {how}"));
        Ok(source)
    }

    fn enter_to(&mut self, from: IpAddr, ports: &[Member<'a>]) -> Result<(), Dropped> {
        if let Some(address) = ports.iter().find_map(|to| self.outer(*to, Some(from))) {
            return self.enter(from, address);
        }
        let bridged = ports.iter().find(|it| !it.network.is_managed());
        let to = *bridged.ok_or("the VM has no routed or public address for this connection")?;
        self.note("arrives by the trunk, if your switches and routers pass it");
        self.receive((to, to.port.address_like(from)), Some(from))
    }

    /// A connection from outside to an address of a routed prefix.
    fn enter(&mut self, from: IpAddr, to: IpAddr) -> Result<(), Dropped> {
        let prefix = self.world.site.routed.iter().find(|prefix| prefix.contains(&to));
        let prefix = prefix
            .ok_or_else(|| format!("{to} is in no routed prefix, so it does not lead to a VM"))?;
        self.note(format!("the upstream router sends {prefix} to a coordinator"));
        let mut routed =
            self.world.catalog.members().filter(|it| it.network.exit() == Some(Exit::Routed));
        match routed.find(|it| it.port.addresses.contains(&to)) {
            Some(member) => self.receive((member, Some(to)), Some(from)),
            None => self.translate(from, to),
        }
    }

    /// A connection to a public address.
    fn translate(&mut self, from: IpAddr, to: IpAddr) -> Result<(), Dropped> {
        let catalog = self.world.catalog;
        let public = catalog.records.publics.values().find(|it| it.address == to && self.takes(it));
        let public = public.ok_or_else(|| format!("no VM gets {} at {to}", self.protocol))?;
        let targets = catalog.targets(public);
        let names: Vec<&str> = targets.iter().map(|(it, _)| it.card.name.as_str()).collect();
        let (member, address) =
            *targets.first().ok_or_else(|| format!("{} has no healthy VM", public.name))?;
        self.note(format!("the public address {} leads to {}", public.name, names.join(" or ")));
        if let Some(service) = public.service {
            self.protocol = one_port(service.transport, service.to);
        }
        self.receive((member, Some(address)), Some(from))
    }

    fn takes(&self, public: &Public) -> bool {
        public.service.is_none_or(|it| one_port(it.transport, it.port) == self.protocol)
    }

    fn publics_of(&self, member: Member<'a>) -> impl Iterator<Item = &'a Public> + use<'a> {
        self.world.catalog.records.publics.values().filter(move |it| match &it.target {
            Target::Port(mac) => *mac == member.port.mac,
            Target::Group(name) => member.card.is_balanced_in(name),
        })
    }

    /// An address at which this connection can reach a port from outside.
    fn outer(&self, to: Member<'a>, like: Option<IpAddr>) -> Option<IpAddr> {
        let publics = self.publics_of(to).filter(|it| self.takes(it)).map(|it| it.address);
        let routed =
            to.port.addresses.iter().copied().filter(|_| to.network.exit() == Some(Exit::Routed));
        publics.chain(routed).find(|it| like.is_none_or(|like| like.is_ipv4() == it.is_ipv4()))
    }

    fn cross(&mut self, from: Member<'a>, to: Member<'a>) -> Result<(), Dropped> {
        let (here, there) = (self.world.node(from)?, self.world.node(to)?);
        if from.network.name != to.network.name {
            self.note(format!("{here} routes it into the network {}", to.network.name));
        }
        match &to.network.kind {
            _ if here == there && from.card.sriov.or(to.card.sriov).is_some() => {
                self.note(format!("is switched by the NIC of the trunk on {here}"));
            }
            _ if here == there => self.note(format!("stays on {here}")),
            Kind::Managed { vni, .. } => {
                self.note(format!("goes from {here} directly to {there} by VXLAN {vni}"));
            }
            Kind::Bridged { trunk, .. } => {
                self.note(format!("goes from {here} to {there} by the trunk {trunk}"));
            }
        }
        Ok(())
    }

    fn send(&mut self, from: End<'a>, to: Option<IpAddr>) -> Result<(), Dropped> {
        self.visit("leaves", from)?;
        self.acl(from, Direction::Out, to)?;
        self.filter(from.0, "outbound", to)
    }

    fn receive(&mut self, to: End<'a>, from: Option<IpAddr>) -> Result<(), Dropped> {
        self.visit("reaches", to)?;
        self.acl(to, Direction::In, from)?;
        self.filter(to.0, "inbound", from)
    }

    fn visit(&mut self, verb: &str, (member, address): End<'a>) -> Result<(), Dropped> {
        let (Member { port, card, network }, node) = (member, self.world.node(member)?);
        let mtu = self.world.site.mtu(network).ok_or_else(|| {
            format!("the cluster file no longer provides the network {}", network.name)
        })?;
        self.way.mtu = Some(self.way.mtu.unwrap_or(mtu).min(mtu));
        let address = address.map_or_else(|| port.mac.to_string(), |it| it.to_string());
        let kind = if card.sriov.is_some() { "virtual function" } else { "port" };
        self.note(format!(
            "{verb} the {kind} of {} (card {}, {address}) in the network {} on {node}",
            card.name,
            port.card + 1,
            network.name
        ));
        Ok(())
    }

    fn acl(
        &mut self,
        (member, own): End<'a>,
        direction: Direction,
        peer: Option<IpAddr>,
    ) -> Result<(), Dropped> {
        let rule = own
            .zip(peer)
            .and_then(|ends| member.network.deciding_rule(direction, self.protocol, ends));
        let Some(rule) = rule else { return Ok(()) };
        let text = format!("the rule {} in the ACL of {}", rule.name, member.network.name);
        if rule.action == Action::Drop {
            return Err(format!("{text} forbids it"));
        }
        self.note(format!("passes by {text}"));
        Ok(())
    }

    fn filter(
        &mut self,
        member: Member<'a>,
        direction: &str,
        peer: Option<IpAddr>,
    ) -> Result<(), Dropped> {
        let Member { card, .. } = member;
        if card.groups.is_empty() {
            self.note("passes: the port has no security group");
            return Ok(());
        }
        let groups =
            card.groups.iter().filter_map(|name| self.world.catalog.records.groups.get(name));
        let mut rules = groups.flat_map(|group| {
            let rules = if direction == "inbound" { &group.inbound } else { &group.outbound };
            rules.iter().map(move |rule| (&group.name, rule))
        });
        let Some((group, rule)) = rules.find(|(_, rule)| self.allows(rule, member, peer)) else {
            let names: Vec<&str> = card.groups.iter().map(NetName::as_str).collect();
            return Err(format!(
                "no {direction} rule of {} allows {} at the port of {}",
                names.join(" or "),
                self.protocol,
                card.name
            ));
        };
        self.note(format!("passes by the {direction} rule {rule} of the group {group}"));
        Ok(())
    }

    fn allows(&self, rule: &Rule, own: Member<'a>, peer: Option<IpAddr>) -> bool {
        let is_peer = |wanted: &Peer, peer: IpAddr| match wanted {
            Peer::Prefix(net) => net.contains(&peer),
            Peer::Group(name) => self.world.catalog.members().any(|it| {
                it.network.tenant == own.network.tenant
                    && it.card.groups.contains(name)
                    && it.port.addresses.contains(&peer)
            }),
        };
        rule.protocol.includes(self.protocol)
            && rule
                .peer
                .as_ref()
                .is_none_or(|wanted| peer.is_some_and(|peer| is_peer(wanted, peer)))
    }
}

fn one_port(transport: trilith_types::networks::Transport, port: u16) -> Protocol {
    Protocol::Ports(transport, Some(Span::new(port.into(), port.into())))
}
