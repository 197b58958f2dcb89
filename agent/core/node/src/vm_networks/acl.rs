//! Applies the ACLs of networks at their ports. The ACLs have their own base chains, so that neither an ACL nor a security
//! group can accept what the other drops. A node without ACLs has no such chains.

use std::collections::BTreeMap;

use trilith_types::networks::Network;
use trilith_types::networks::acl::Direction;

use super::filter::quoted;
use super::names::LOCAL;
use super::ruleset::{Family, Table};
use super::scope::Scope;

impl Scope<'_> {
    /// Adds the ACLs of the networks that have a port here.
    pub(super) fn acls(&self, table: &mut Table) {
        for (direction, hook, port) in [
            (Direction::In, "filter hook postrouting priority 10", "oifname"),
            (Direction::Out, "filter hook prerouting priority -90", "iifname"),
        ] {
            let (base, mut networks) = (format!("acl-{direction}"), BTreeMap::new());
            for local in
                self.ports.values().filter(|it| it.member.network.rules(direction).count() > 0)
            {
                let chain = format!("{base}-{}", local.member.network.name);
                table.map(&base, quoted(&local.name), format!("goto {chain}"));
                networks.insert(chain, local.member.network);
            }
            if !networks.is_empty() {
                table.declare(&base, "type ifname : verdict");
                table.hook(&base, hook);
                table.rules(&base, format!("ct state established,related accept\nmeta protocol {{ ip, ip6 }} {port} vmap @{base}"));
            }
            for (chain, network) in networks {
                table.rules(chain, rules(network, direction).join("\n"));
            }
        }
    }
}

/// The rules of a network, after those that pass the packets of its gateway and those inside the network.
fn rules(network: &Network, direction: Direction) -> Vec<String> {
    let (gateway, peer) = match direction {
        Direction::In => (format!("meta mark & {LOCAL} != 0 accept"), "saddr"),
        Direction::Out => ("ct state untracked accept".to_owned(), "daddr"),
    };
    let unrouted = format!(
        "ip daddr 224.0.0.0/3 accept\nip6 daddr ff00::/8 accept\nip6 {peer} fe80::/10 accept"
    );
    let inside = network
        .subnets
        .iter()
        .map(|it| format!("{} {peer} {} accept", Family::of(it.net.addr()).ip, it.net));
    let own =
        network.rules(direction).map(|it| format!("{} comment \"{}\"", it.nftables(), it.name));
    [gateway, unrouted].into_iter().chain(inside).chain(own).collect()
}
