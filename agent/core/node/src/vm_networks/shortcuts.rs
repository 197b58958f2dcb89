//! Shortcuts through the rules at the ports, for the bulk of the traffic: TCP inside one managed network. Each gives the
//! same result as the rules behind it, with one lookup instead of seven.

use std::collections::BTreeMap;

use trilith_types::networks::Network;

use super::names::{self, GROUP};
use super::ruleset::{FAMILIES, Family, Table};
use super::scope::Scope;

/// The first rules for each frame. `ether type` excludes frames with a VLAN tag, which `meta protocol` would not.
fn entrance() -> String {
    format!(
        "iifgroup {GROUP} iif vmap @tunnels
        ether type ip ip protocol tcp iif . ether saddr . ip saddr vmap @senders4
        ether type ip6 ip6 nexthdr tcp iif . ether saddr . ip6 saddr vmap @senders6"
    )
}

impl Scope<'_> {
    /// Adds the shortcuts for the networks that have a port here. They must come first in the chain `guard`.
    pub(super) fn shortcuts(&self, table: &mut Table) {
        // The kernel has a faster hash table for sets with a size. A change can hold the old and the new elements.
        table.declare("tunnels", "type iface_index : verdict; size 1024");
        for Family { v, .. } in FAMILIES {
            let kind = format!("type iface_index . ether_addr . ipv{v}_addr : verdict; size 10240");
            table.declare(format!("senders{v}"), kind);
        }
        table.rules("guard", entrance());
        let mut networks = BTreeMap::new();
        for (mac, local) in self.ports.iter().filter(|(_, it)| it.member.network.is_managed()) {
            let network = local.member.network;
            networks.insert(network.number, network);
            let Some(index) = local.index else { continue };
            for address in &local.member.port.addresses {
                let (map, key) = (
                    format!("senders{}", Family::of(*address).v),
                    format!("{index} . {mac} . {address}"),
                );
                table.map(map, key, format!("jump inside-{}", network.number));
            }
        }
        for network in networks.into_values() {
            self.inside(network, table);
        }
    }

    /// Chooses the zone of a frame between two VMs of a network.
    fn inside(&self, network: &Network, table: &mut Table) {
        let (chain, zone) =
            (format!("inside-{}", network.number), self.catalog.records.zone(network));
        let rules = network.subnets.iter().filter_map(|subnet| {
            let (ip, net, gateway) = (Family::of(subnet.net.addr()).ip, subnet.net, subnet.gateway?);
            Some(format!("{ip} daddr {net} {ip} saddr {net} {ip} daddr != {gateway} ct zone set {zone} accept\n"))
        });
        table.rules(&chain, rules.collect::<String>());
        if let Some(tunnel) = self.observed.links.get(&names::tunnel(network.number)) {
            table.map("tunnels", tunnel.index, format!("jump {chain}"));
        }
    }
}
