//! Renders the routing of a ring: external BGP on each link to a neighbour, over link-local addresses (BGP unnumbered,
//! RFC 8950). Each node announces its address and passes on those of the others, so the shortest working path is used.
//!
//! These sessions carry only the addresses of their ring, and no other session carries those. They have no password:
//! only the neighbour is on the cable, and a new password would separate the nodes until all have it.
//!
//! They also have no BFD, but the shortest timers of BGP: after a link has lost its carrier, FRR 10.3 waits for a BFD
//! session that it no longer has, and never connects again.
//!
//! The kernel chooses the source address. FRR's `set src` does not reach routes that arrive before it is loaded.

use std::fmt::Write as _;

use ipnet::IpNet;
use trilith_config::cluster_file::{FrrPeer, NetworkName, RingLink};

use crate::frr::{Neighbor, Remote};
use crate::render::Facts;

/// The node's addresses of one family in rings.
fn addresses(facts: Facts<'_>, v6: bool) -> Vec<(NetworkName, IpNet)> {
    let all =
        facts.rings().flat_map(|ring| ring.addresses.iter().map(|it| (ring.name, it.address)));
    all.filter(|(_, own)| own.addr().is_ipv6() == v6).collect()
}

/// Comments with the node's addresses, for the file whose change restarts FRR. A reload is not enough for new addresses:
/// FRR 10.3 does not fetch the routes again that the former filters have refused.
pub(super) fn restart_mark(facts: Facts<'_>) -> String {
    let mut text = String::new();
    for (name, own) in [false, true].into_iter().flat_map(|v6| addresses(facts, v6)) {
        let _ = writeln!(text, "# Address in the ring {name}: {own}");
    }
    text
}

/// The lines before the section of BGP. Neighbours find each other by router advertisements.
pub(super) fn general(facts: Facts<'_>) -> String {
    let mut text =
        filters("ip", &addresses(facts, false)) + &filters("ipv6", &addresses(facts, true));
    for RingLink { bridge, .. } in facts.rings().flat_map(|ring| &ring.ring) {
        let _ = writeln!(text, "interface {bridge}\n ipv6 nd ra-interval 1\nexit\n!");
    }
    text
}

/// A prefix list for each ring, and `no-ring` for all other routes.
fn filters(ip: &str, addresses: &[(NetworkName, IpNet)]) -> String {
    let mut text = String::new();
    for (number, (name, own)) in (1..).zip(addresses) {
        let hosts = format!("{} ge {}", own.trunc(), own.max_prefix_len());
        let _ = writeln!(text, "{ip} prefix-list ring-{name} seq 1 permit {hosts}");
        let _ = writeln!(text, "{ip} prefix-list no-ring seq {number} deny {hosts}");
    }
    if !addresses.is_empty() {
        let _ = writeln!(text, "{ip} prefix-list no-ring seq 9 permit any\n!");
    }
    text
}

/// The sessions with the neighbours.
pub(super) fn neighbors(facts: Facts<'_>) -> String {
    let asn = RingLink::asn(facts.node.id);
    let local = format!("local-as {asn} no-prepend replace-as");
    let mut text = String::new();
    for RingLink { bridge, .. } in facts.rings().flat_map(|ring| &ring.ring) {
        let first = "interface v6only remote-as external";
        for setting in [first, &local, "timers 1 3", "timers connect 1"] {
            let _ = writeln!(text, " neighbor {bridge} {setting}");
        }
    }
    text
}

/// The lines in the section of one address family. `routers` are the upstream routers.
pub(super) fn family(facts: Facts<'_>, v6: bool, routers: &[&FrrPeer]) -> String {
    let mut text = String::new();
    for (name, own) in addresses(facts, v6) {
        let _ = writeln!(text, "  network {}", IpNet::from(own.addr()));
        for RingLink { bridge, .. } in facts.node.network(name).iter().flat_map(|it| &it.ring) {
            let _ = writeln!(text, "  neighbor {bridge} activate");
            let _ = writeln!(text, "  neighbor {bridge} prefix-list ring-{name} in");
            let _ = writeln!(text, "  neighbor {bridge} prefix-list ring-{name} out");
        }
    }
    if !text.is_empty() {
        text.push_str("  neighbor cluster prefix-list no-ring out\n");
        for router in routers.iter().filter(|it| it.address.is_ipv6() == v6) {
            let _ = writeln!(text, "  neighbor {} prefix-list no-ring in", router.address);
            let _ = writeln!(text, "  neighbor {} prefix-list no-ring out", router.address);
        }
    }
    text
}

/// The sessions that the subject `frr` monitors.
pub(super) fn sessions(facts: Facts<'_>) -> impl Iterator<Item = (Remote, Neighbor)> {
    facts.rings().flat_map(|ring| &ring.ring).map(|RingLink { nic, bridge }| {
        let name = format!("the neighbour on {nic}");
        (Remote::Link(bridge.clone()), Neighbor { name, bfd: false })
    })
}
