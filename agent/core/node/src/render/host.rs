//! Renders the host name and the configuration of name resolution.

use std::fmt::Write as _;
use std::net::IpAddr;

use trilith_config::cluster_file::NetworkName;

use super::{Facts, HEADER};
use crate::services::owned::host::{HOSTNAME, HOSTS, RESOLVER, UNIT};
use crate::services::{Desired, DesiredUnit, File};

/// Maximum number of DNS servers that the C library uses (`MAXNS` in resolv.h).
const MOST_SERVERS: usize = 3;

/// Host name and name resolution of every node.
pub fn desired(facts: Facts<'_>) -> Desired {
    let mut desired = Desired::default();
    desired.files.insert(HOSTNAME.into(), File::new(hostname(facts)));
    desired.files.insert(HOSTS.into(), File::new(hosts(facts)));
    desired.files.insert(RESOLVER.into(), File::new(resolver(facts)));
    desired.units.insert(UNIT, DesiredUnit::default().reloads_on(HOSTNAME));
    desired
}

/// `/etc/hostname`: the node's short name.
fn hostname(facts: Facts<'_>) -> String {
    format!("{}\n", facts.node.name)
}

/// `/etc/hosts`: the addresses of every node on the cluster network, so that no quorum depends on a DNS server.
fn hosts(facts: Facts<'_>) -> String {
    let mut text =
        format!("{HEADER}127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n");
    for node in facts.config.nodes.values() {
        let network = node.network(NetworkName::Cluster);
        let addresses: Vec<IpAddr> =
            network.iter().flat_map(|net| &net.addresses).map(|a| a.address.addr()).collect();
        for address in addresses {
            let _ = writeln!(text, "{address} {} {}", facts.full_name(node), node.name);
        }
    }
    text
}

/// `/etc/resolv.conf`: the DNS servers of the cluster file. Without any, name resolution fails at once.
fn resolver(facts: Facts<'_>) -> String {
    let mut text = format!("{HEADER}search {}\n", facts.config.domain);
    for server in facts.config.dns_servers.iter().take(MOST_SERVERS) {
        let _ = writeln!(text, "nameserver {server}");
    }
    text.push_str("options timeout:2 attempts:2\n");
    text
}
