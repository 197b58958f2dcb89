//! Warns of values that are still those of the template that `trilith cluster init` writes.

use std::collections::HashSet;
use std::net::IpAddr;

use trilith_types::machine_marks::is_example_mac;
use trilith_types::names::Host;

use super::marks::node_macs;
use super::networks::{Core, CoreSubnet};
use super::{Check, items};
use crate::cluster_file::merge::MergedNode;
use crate::cluster_file::problem::warning;
use crate::cluster_file::raw::RawFile;
use crate::cluster_file::spots::Spot;

/// Warns of the template's MAC addresses, subnets and servers. An address inside a reported subnet
/// is not reported again.
pub(super) fn template(check: Check<'_>, file: &RawFile, nodes: &[MergedNode], cores: &[Core]) {
    let mut known = HashSet::new();
    for (mac, spot) in nodes.iter().flat_map(node_macs) {
        if is_example_mac(mac) && known.insert(mac) {
            let reason = format!("{mac} is the template's: write the server's own");
            let help = "a server that boots without a node bundle shows its addresses";
            check.tell(warning(spot, reason).help(help));
        }
    }
    let is_example = |subnet: &&CoreSubnet| is_documentation(subnet.net.addr());
    let subnets: Vec<&CoreSubnet> =
        cores.iter().filter_map(|core| core.subnets.iter().find(is_example)).collect();
    for subnet in &subnets {
        let reason = format!("{} is the template's: write your own network", subnet.net);
        let help = "this range is only for documentation (RFC 5737, RFC 3849); private addresses \
                    are 10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16 and fd00::/8";
        check.tell(warning(subnet.spot, reason).help(help));
    }
    for (address, spot) in servers(file, nodes) {
        let is_reported = subnets.iter().any(|subnet| subnet.net.contains(&address));
        if is_documentation(address) && !is_reported {
            let reason = format!("{address} is the template's: write the address of your server");
            let help = "this address is only for documentation (RFC 5737, RFC 3849)";
            check.tell(warning(spot, reason).help(help));
        }
    }
}

/// The addresses of time servers, DNS servers and management controllers.
fn servers(file: &RawFile, nodes: &[MergedNode]) -> Vec<(IpAddr, Spot)> {
    let time = file.time.get().into_iter().flat_map(|time| items(&time.servers));
    let bmcs = nodes.iter().filter_map(|node| node.bmc.get()?.address.at());
    let hosts = time.chain(bmcs).filter_map(|(host, spot)| match host {
        Host::Address(address) => Some((*address, spot)),
        Host::Name(_) => None,
    });
    let dns = file.dns.get().into_iter().flat_map(|dns| items(&dns.servers));
    hosts.chain(dns.map(|(address, spot)| (address.0, spot))).collect()
}

/// Whether an address is in a range that is only for documentation (RFC 5737, RFC 3849, RFC 9637).
fn is_documentation(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(v4) => v4.is_documentation(),
        IpAddr::V6(v6) => {
            matches!(v6.segments(), [0x2001, 0x0db8, ..] | [0x3fff, 0..=0x0fff, ..])
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_for_documentation_are_recognised() {
        for (address, expected) in [
            ("192.0.2.254", true),
            ("198.51.100.1", true),
            ("203.0.113.0", true),
            ("2001:db8:1::1", true),
            ("3fff:fff::1", true),
            ("192.0.3.1", false),
            ("10.0.0.1", false),
            ("fd00::1", false),
            ("3fff:1000::1", false),
        ] {
            assert_eq!(is_documentation(address.parse().unwrap()), expected, "{address}");
        }
    }
}
