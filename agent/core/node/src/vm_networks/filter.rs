//! The rules at the ports of VMs, in the family `bridge`: they drop forged frames, and apply the security groups. Only a
//! port sees both directions of a connection, because the answer to a routed packet arrives by a tunnel.
//!
//! Connections inside a tenant are tracked in its zone. Those that cross its border have the zone only in their original
//! direction, because nothing in an answer to NAT tells the tenant. Each connection has its zone as its mark.

use std::collections::BTreeSet;
use std::net::IpAddr;

use trilith_types::names::NetName;
use trilith_types::networks::catalog::Member;
use trilith_types::networks::rules::{Peer, Rule};
use trilith_types::networks::{Group, Kind, Tenant};

use super::answers::METADATA;
use super::names::{self, LOCAL, TAGGED};
use super::ruleset::{FAMILIES, Family, Table};
use super::scope::{Local, Scope};

/// The messages of neighbour discovery and of multicast listeners that a host sends.
const DISCOVERY: &str = "nd-neighbor-solicit, nd-neighbor-advert, nd-router-solicit, mld-listener-report, \
    mld2-listener-report, mld-listener-done";

/// Drops a frame with a VLAN tag. The kernel has removed the permitted tags of an unfiltered port before.
const NO_TAG: &str = "ether type { 0x8100, 0x88a8 } drop";

/// Frames from a VM. The responder has read DHCP requests before the bridge sees them. 0x8035 is the frame with which QEMU
/// announces a VM that has moved. In a managed network, any link-local address but that of the gateway may be used for
/// neighbour discovery; in a bridged one it could be the router's.
fn from_vm() -> String {
    format!(
        "{NO_TAG}
        iifname @unfiltered return
        iifname . ether saddr != @cards drop
        iifname . arp saddr ether != @cards drop
        udp dport {{ 68, 546 }} drop
        udp sport 67 drop
        icmpv6 type {{ nd-router-advert, nd-redirect }} drop
        iifname @unchecked return
        udp dport {{ 67, 547 }} drop
        meta protocol 0x8035 return
        iifname . ip saddr @own4 return
        iifname . arp saddr ip @own4 return
        arp saddr ip 0.0.0.0 return
        icmpv6 type nd-neighbor-advert iifname . icmpv6 taddr != @own6 jump other_target
        iifname . ip6 saddr @own6 return
        ip6 saddr :: icmpv6 type {{ nd-neighbor-solicit, nd-router-solicit, mld2-listener-report }} return
        iifname != @bridged ip6 saddr fe80::/10 iifname . ip6 saddr != @gateway6 icmpv6 type {{ {DISCOVERY} }} return
        drop"
    )
}

impl<'a> Scope<'a> {
    /// The table of the family `bridge`.
    pub(super) fn filter(&self) -> Table {
        let mut table = Table::default();
        table.declare("cards", "type ifname . ether_addr");
        for set in ["unchecked", "bridged", "guarded", "unfiltered"] {
            table.declare(set, "type ifname");
        }
        for Family { v, .. } in FAMILIES {
            table.declare(format!("own{v}"), format!("type ifname . ipv{v}_addr"));
            table.declare(format!("gateway{v}"), format!("type ifname . ipv{v}_addr"));
        }
        table.hook("guard", "filter hook prerouting priority -300");
        self.shortcuts(&mut table);
        table.rules("guard", format!("{} jump from_vm", names::from_ports()));
        table.rules("guard", format!("iifname \"{TAGGED}*\" {NO_TAG}"));
        table.rules("from_vm", from_vm());
        let rule =
            "iifname != @bridged icmpv6 taddr fe80::/10 iifname . icmpv6 taddr != @gateway6 return";
        table.rules("other_target", format!("{rule}\ndrop"));
        // The node itself is not in a bridged network.
        table.hook("to_node", "filter hook input priority 0");
        table.rules("to_node", "iifname @bridged drop\niifname \"tr-vlan*\" drop");
        table.rules("to_node", format!("iifname \"{TAGGED}*\" drop"));
        self.rates(&mut table);
        for local in self.ports.values() {
            add_port(local, &mut table);
        }
        if self.is_stateful() {
            self.zones(&mut table);
            self.groups(&mut table);
            self.acls(&mut table);
        }
        table
    }

    /// Chooses the zone of each frame before the kernel tracks it.
    fn zones(&self, table: &mut Table) {
        table.declare("zones", "type ifname : verdict");
        table.declare("owners", "type ifname : verdict");
        table.declare("routers", "type ifname : ether_addr");
        // The VMs of a tenant share the sockets of the responder.
        table.declare("rates", "type ifname; flags dynamic, timeout; timeout 1m");
        table.rules("to_gateway", "update @rates { iifname limit rate over 2000/second burst 2000 packets } drop\nnotrack accept");
        for Family { ip, v } in FAMILIES {
            table.declare(format!("public{v}"), format!("type ipv{v}_addr"));
            // A frame for a public address comes from a coordinator. The node must route it, to translate the address.
            let rules = format!(
                "iifname . {ip} daddr @gateway{v} goto to_gateway
                iifname \"tr-vx*\" {ip} daddr @public{v} ether daddr set iifname map @routers meta pkttype set host"
            );
            table.rules("guard", rules);
        }
        // Other bridges track only the node's own connections.
        table.rules("guard", "meta ibrname vmap @zones\nmeta pkttype != host notrack");
        for placed in self.networks.values() {
            let (zone, bridge) =
                (self.catalog.records.zone(placed.network), quoted(&placed.bridge));
            table.map("zones", &bridge, format!("goto zone-{zone}"));
            table.map("owners", &bridge, format!("jump owner-{zone}"));
            if let Kind::Managed { vni, .. } = placed.network.kind {
                table.map(
                    "routers",
                    quoted(&names::tunnel(placed.network.number)),
                    names::gateway(vni),
                );
            } else {
                table.rules(format!("zone-{zone}"), format!("ct zone set {zone}"));
                own(zone, table);
            }
        }
        for tenant in self.tenants.values() {
            self.zone(tenant, table);
        }
    }

    fn zone(&self, tenant: &'a Tenant, table: &mut Table) {
        let (zone, mut inside) = (tenant.number, self.subnets(tenant, None));
        inside.extend(
            ["224.0.0.0/3", "fe80::/10", "ff00::/8"]
                .iter()
                .filter_map(|it| it.parse::<ipnet::IpNet>().ok()),
        );
        for family @ Family { ip, .. } in FAMILIES {
            let rule = family
                .among(&inside)
                .map(|all| format!("{ip} saddr {all} {ip} daddr {all} ct zone set {zone} accept"));
            table.rules(format!("zone-{zone}"), rule.unwrap_or_default());
        }
        table.rules(format!("zone-{zone}"), format!("ct original zone set {zone}"));
        own(zone, table);
        for public in self.publics(tenant) {
            table.insert(format!("public{}", Family::of(public.address).v), public.address);
        }
    }

    /// The rules of the groups that have a port here.
    fn groups(&self, table: &mut Table) {
        exceptions(table);
        let used: BTreeSet<&NetName> =
            self.ports.values().flat_map(|it| &it.member.card.groups).collect();
        let groups: Vec<&Group> =
            used.iter().filter_map(|name| self.catalog.records.groups.get(*name)).collect();
        for Group { name, inbound, outbound, .. } in &groups {
            table.declare(format!("ports-{name}"), "type ifname");
            table.rules("inbound", format!("oifname @ports-{name} jump in-{name}"));
            table.rules("outbound", format!("iifname @ports-{name} jump out-{name}"));
            table.rules(
                format!("in-{name}"),
                inbound.iter().map(|rule| allow(rule, "saddr")).collect::<String>(),
            );
            table.rules(
                format!("out-{name}"),
                outbound.iter().map(|rule| allow(rule, "daddr")).collect::<String>(),
            );
        }
        table.rules("inbound", "drop");
        table.rules("outbound", "drop");
        for local in self.ports.values() {
            for name in local
                .member
                .card
                .groups
                .iter()
                .filter(|it| self.catalog.records.groups.contains_key(*it))
            {
                table.insert(format!("ports-{name}"), quoted(&local.name));
            }
        }
        let rules = groups.iter().flat_map(|group| group.inbound.iter().chain(&group.outbound));
        self.peers(&rules.filter_map(Rule::group).collect(), table);
    }

    /// The addresses of the members of the groups that rules name, on all nodes.
    fn peers(&self, groups: &BTreeSet<&NetName>, table: &mut Table) {
        for (name, Family { v, .. }) in
            groups.iter().flat_map(|name| FAMILIES.map(|family| (name, family)))
        {
            table.declare(format!("members{v}-{name}"), format!("type ipv{v}_addr"));
        }
        for Member { port, card, .. } in self.catalog.members() {
            let names = card.groups.iter().filter(|name| groups.contains(name));
            for (name, address) in
                names.flat_map(|name| port.addresses.iter().map(move |it| (name, it)))
            {
                table.insert(format!("members{}-{name}", Family::of(*address).v), address);
            }
        }
    }
}

/// The rules before those of the groups: they pass open connections, and what every host needs.
fn exceptions(table: &mut Table) {
    table.hook("leaving", "filter hook prerouting priority -100");
    // A connection that has its zone in both directions cannot be one of another tenant.
    table.rules("leaving", "ct state established ct reply zone != 0 accept");
    table.rules("leaving", "meta ibrname vmap @owners\niifname @guarded goto outbound");
    table.hook("arriving", "filter hook postrouting priority 0");
    table.rules("arriving", "ct state established accept\noifname @guarded goto inbound");
    let (known, other) =
        ("ct state established,related accept", "meta protocol { arp, 0x8035 } accept");
    let discovery = format!(
        "icmpv6 type {{ {DISCOVERY}, nd-router-advert, mld-listener-query }} ip6 hoplimit {{ 1, 255 }} accept"
    );
    // Only frames for the gateway and for neighbour discovery leave untracked.
    let outbound = "meta protocol != { ip, ip6 } drop\nct state untracked accept\nudp dport { 67, 547 } accept";
    table.rules(
        "outbound",
        format!("{known}\n{other}\n{discovery}\n{outbound}\nct state invalid drop"),
    );
    let inbound = format!(
        "meta mark & {LOCAL} != 0 accept\noifname @unchecked udp dport {{ 68, 546 }} accept"
    );
    table.rules(
        "inbound",
        format!("{known}\n{other}\n{discovery}\n{inbound}\nct state invalid,untracked drop"),
    );
}

fn add_port(local: &Local<'_>, table: &mut Table) {
    let (Member { port, card, network }, name) = (local.member, quoted(&local.name));
    table.insert("cards", format!("{name} . {}", port.mac));
    let mut add = |set: &str, address: IpAddr| {
        table.insert(format!("{set}{}", Family::of(address).v), format!("{name} . {address}"));
    };
    for address in port.addresses.iter().copied().chain([names::link_local(port.mac).into()]) {
        add("own", address);
    }
    if let Kind::Managed { vni, .. } = network.kind {
        let fixed = [METADATA.into(), names::link_local(names::gateway(vni)).into()];
        for address in network.subnets.iter().filter_map(|subnet| subnet.gateway).chain(fixed) {
            add("gateway", address);
        }
    }
    let sets = [
        ("unchecked", network.subnets.is_empty()),
        ("bridged", !network.is_managed()),
        ("unfiltered", local.is_unfiltered()),
        ("guarded", !card.groups.is_empty()),
    ];
    for (set, _) in sets.into_iter().filter(|(_, is_member)| *is_member) {
        table.insert(set, &name);
    }
}

/// Marks new connections, and drops a frame that matches a connection of another tenant or of the node.
fn own(zone: u16, table: &mut Table) {
    table.rules(
        format!("owner-{zone}"),
        format!("ct state new ct mark set {zone}\nct mark != {zone} drop"),
    );
}

/// The lines for a rule of a group. `end` is the field with the address of the peer.
fn allow(Rule { protocol, peer }: &Rule, end: &str) -> String {
    let protocol = protocol.nftables();
    let peers = match peer {
        None => vec![String::new()],
        Some(Peer::Prefix(net)) => vec![format!("{} {end} {net} ", Family::of(net.addr()).ip)],
        Some(Peer::Group(name)) => {
            FAMILIES.map(|Family { ip, v }| format!("{ip} {end} @members{v}-{name} ")).into()
        }
    };
    peers.iter().flat_map(|peer| [peer, &protocol, " accept\n"]).collect()
}

/// The name of a link in nftables. A name from the cluster file cannot end the text.
pub(super) fn quoted(link: &str) -> String {
    format!("\"{}\"", link.replace('"', "?"))
}
